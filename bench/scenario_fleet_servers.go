package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"
)

// fleet is a server with its workers, and the users who are logged in.
type fleet struct {
	name    string // of the contender
	addr    string // of the server
	pid     int    // of the server
	revoke  func(login) error
	asked   func() (float64, error) // how many tokens the server has checked
	workers []*worker
	timed   int
	logins  []string
	checks  int
}

func nodeFleet(name string, n *node) *fleet {
	return &fleet{
		name: name, addr: n.addr, pid: n.proc.Pid(),
		revoke: func(l login) error {
			return n.call("RevocationService/Revoke", map[string]string{"token": l.token()}, new(struct{}))
		},
		asked: func() (float64, error) { return syncVerdicts("http://" + n.addr) },
	}
}

func redisFleet(ctx context.Context, name string, redis *redisServer) *fleet {
	return &fleet{
		name: name, addr: redis.addr, pid: redis.pid(),
		revoke: func(l login) error { return redis.Set(ctx, l[tokenShape], 1, lifetime).Err() },
		asked: func() (calls float64, err error) {
			stats := redis.InfoMap(ctx, "commandstats")
			_, err = fmt.Sscanf(stats.Item("Commandstats", "cmdstat_exists"), "calls=%g", &calls)
			return calls, cmp.Or(stats.Err(), err)
		},
	}
}

// startFleets gives each fleet so many workers, and warms them up.
func (l library) startFleets(ctx context.Context, r *rig, size int, fleets ...*fleet) error {
	for _, f := range fleets {
		if err := l.startFleet(ctx, r, size, f); err != nil {
			return fmt.Errorf("%s: %w", f.name, err)
		}
	}
	return nil
}

func (l library) startFleet(ctx context.Context, r *rig, size int, f *fleet) error {
	f.workers, f.timed, f.logins = make([]*worker, size), l.timed, newLogins(fleetLogins)
	r.onExit(func() { f.shrink(0) })
	effort := func(i int) (calls int, flags []string) {
		if i < l.timed && !r.quick {
			return l.warmUp, nil
		}
		return shortWarmUp, l.noJIT
	}

	if err := inParallel(ctx, size, func(i int) (err error) {
		_, flags := effort(i)
		if f.workers[i], err = r.startWorker(flags); err != nil {
			return err
		}
		return f.workers[i].open(f.name, f.addr)
	}); err != nil {
		return err
	}
	// All at once, because a library asks for its filter only in its next long poll.
	if err := allAtOnce(size, func(i int) error { return f.workers[i].prepare(ctx, f.name) }); err != nil {
		return err
	}
	return inParallel(ctx, size, func(i int) error {
		calls, _ := effort(i)
		return f.workers[i].warmUp(calls, f.name)
	})
}

func (f *fleet) shrink(size int) {
	for _, w := range f.workers[size:] {
		if w != nil {
			w.stop()
		}
	}
	f.workers = f.workers[:size]
}

// syncVerdicts returns how many tokens a node has checked for libraries.
func syncVerdicts(url string) (float64, error) {
	return sumOfMetric(url, "revokd_sync_verdicts_total{")
}

// sumOfMetric adds up the series of a node or sidecar whose lines have a prefix.
func sumOfMetric(url, prefix string) (sum float64, err error) {
	res, err := httpClient.Get(url + "/metrics")
	if err != nil {
		return 0, err
	}
	defer res.Body.Close()

	text, err := io.ReadAll(res.Body)
	for line := range strings.Lines(string(text)) {
		if err == nil && strings.HasPrefix(line, prefix) {
			var count float64
			count, err = strconv.ParseFloat(strings.Fields(line)[1], 64)
			sum += count
		}
	}
	return sum, err
}
