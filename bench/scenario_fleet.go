package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"
)

// library is measured in an application, and in a fleet of workers. Its command has a line for each of the two.
type library struct {
	application application
	language    string
	inFlight    []int // of the tables about new tokens

	// A JIT compiler needs seconds in each process. So only the first workers of a fleet are warmed up in full, and
	// their CPU time stands for that of all. The others get the same traffic.
	timed  int
	warmUp int      // calls of each timed worker to its server
	noJIT  []string // flags that keep the optimizing compilers of the others from taking the cores
}

var (
	pythonLibrary = library{pythonApplication, "Python", []int{1}, 32, shortWarmUp, nil}
	nodeLibrary   = library{nodeApplication, "Node.js", []int{16, 1}, 3, 8000, []string{"--no-opt"}}
	javaLibrary   = library{javaApplication, "Java", []int{1}, 3, 15_000, []string{"-XX:TieredStopAtLevel=1"}}
)

// shortWarmUp is enough calls to load all code and open all connections.
const shortWarmUp = 30

// The traffic of a fleet, whatever its size.
const (
	fleetRate       = 1000 // checks a second
	fleetLogins     = 200  // in use
	checksPerLogout = 10 * requestsPerLogin
)

func (l library) fleetTable(processes int) string {
	return fmt.Sprintf("A check in %s: a fleet of %d", l.language, processes)
}

func (l library) newTokenTable(inFlight int) string {
	return fmt.Sprintf("A new token in %s: %d in flight", l.language, inFlight)
}

func (l library) measure(ctx context.Context, r *rig) error {
	application, worker, _ := strings.Cut(r.command, "\n")
	if err := r.scope(func(r *rig) error {
		r.command = application
		return l.application.measure(ctx, r)
	}); err != nil {
		return err
	}

	r.command = worker
	return l.measureFleets(ctx, r)
}

func (l library) measureFleets(ctx context.Context, r *rig) error {
	sizes := []int{32, 8, 1} // falling, so that each worker warms up only once
	if r.quick {
		sizes = []int{2, 1}
	}
	own, peer, err := l.startFleets(ctx, r, sizes[0])
	if err != nil {
		return err
	}

	for _, size := range sizes {
		own.shrink(size)
		peer.shrink(size)
		if err := l.measureFleet(ctx, r, own, peer); err != nil {
			return err
		}
	}

	// A service's cache is full and its heap has grown. Until then the kernel's work for new pages would count.
	for _, f := range []*fleet{peer, own} {
		if _, err := newTokens(l.inFlight[0])(f, time.Duration(r.scaled(1500))*time.Millisecond, false); err != nil {
			return err
		}
	}
	for _, callers := range l.inFlight {
		err := r.compareFleets(ctx, l.newTokenTable(callers), 300*time.Millisecond, newTokens(callers), own, peer)
		if err != nil {
			return err
		}
	}
	return nil
}

func (l library) measureFleet(ctx context.Context, r *rig, own, peer *fleet) error {
	if err := errors.Join(peer.fillCaches(ctx), own.fillCaches(ctx)); err != nil {
		return err
	}
	table, span := l.fleetTable(len(own.workers)), checksPerLogout*time.Second/fleetRate
	if len(own.workers) > 4*l.timed {
		span *= 2 // for enough checks in the timed workers
	}

	// The metrics are not read between turns, where the node would collect their garbage on the clock.
	checks := own.checks
	before, err := syncVerdicts(own.url)
	if err != nil {
		return err
	}
	if err := r.compareFleets(ctx, table, span, spreadChecks, own, peer); err != nil {
		return err
	}
	after, err := syncVerdicts(own.url)
	if err != nil {
		return err
	}

	r.add(table, revokdName, uncached, (after-before)/float64(own.checks-checks))
	r.add(table, redisName, uncached, 1)
	return nil
}

func (r *rig) compareFleets(ctx context.Context, table string, span time.Duration, run load, own, peer *fleet) error {
	// A library works in the background, so only the peer can show what the lines alone cost.
	overhead, err := peer.overhead(run, span/5)
	if err != nil {
		return err
	}
	return r.takeTurns(ctx, table, 5, span,
		contender{revokdName, own.turn(run, overhead)}, contender{redisName, peer.turn(run, overhead)})
}

// fleet is a server with its workers, and the users who are logged in.
type fleet struct {
	url     string
	pid     int // of the server
	revoke  func(login) error
	workers []*worker
	timed   int
	logins  []string
	checks  int
}

func (l library) startFleets(ctx context.Context, r *rig, size int) (own, peer *fleet, err error) {
	n, redis, err := r.startDenylists(ctx)
	if err != nil {
		return nil, nil, err
	}
	own = &fleet{url: "http://" + n.addr, pid: n.proc.Pid(), revoke: func(l login) error {
		return n.call("RevocationService/Revoke", map[string]string{"token": l.token()}, new(struct{}))
	}}
	peer = &fleet{url: "redis://" + redis.addr, pid: redis.pid(), revoke: func(l login) error {
		return redis.Set(ctx, l[tokenShape], 1, lifetime).Err()
	}}

	for _, f := range []*fleet{peer, own} {
		f.workers, f.timed, f.logins = make([]*worker, size), l.timed, newLogins(fleetLogins)
		r.onExit(func() { f.shrink(0) })
		if err := inParallel(ctx, size, func(i int) (err error) {
			calls, flags := shortWarmUp, l.noJIT
			if i < l.timed && !r.quick {
				calls, flags = l.warmUp, nil
			}
			if f.workers[i], err = r.startWorker(f.url, flags); err != nil {
				return err
			}
			return f.workers[i].warmUp(calls, f == own)
		}); err != nil {
			return nil, nil, fmt.Errorf("with %s: %w", f.url, err)
		}
	}
	return own, peer, nil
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
func syncVerdicts(url string) (sum float64, err error) {
	res, err := httpClient.Get(url + "/metrics")
	if err != nil {
		return 0, err
	}
	defer res.Body.Close()

	text, err := io.ReadAll(res.Body)
	for line := range strings.Lines(string(text)) {
		if err == nil && strings.HasPrefix(line, "revokd_sync_verdicts_total{") {
			var count float64
			count, err = strconv.ParseFloat(strings.Fields(line)[1], 64)
			sum += count
		}
	}
	return sum, err
}
