package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"time"
)

// application serves GET /me behind a check of the bearer token.
//
// Its command takes arguments PORT=URL, and serves on each port: with revokd if the URL is that of a node, and with a
// denylist of token ids if it is one of Redis. All share one process, and so the same compiled code. The key of the
// tokens is in JWT_SECRET.
type application struct {
	title  string
	tokens int           // in use
	warmUp time.Duration // of each server, for the JIT compiler
}

var (
	goApplication     = application{"Go, net/http", activeCount, 100 * time.Millisecond}
	pythonApplication = application{"Python, FastAPI", 1000, 200 * time.Millisecond}
	nodeApplication   = application{"Node.js, Express", 1000, 1500 * time.Millisecond}
	javaApplication   = application{"Java, Spring", 1000, 5 * time.Second}
)

// distance is the round trip from an application to Redis and to the node, as within a data centre.
const (
	distance  = 500 * time.Microsecond
	farSuffix = ": 0.5 ms of round trip"
)

func (a application) table(far bool) string {
	if far {
		return "A request in " + a.title + farSuffix
	}
	return "A request in " + a.title + ": loopback"
}

// denylistSize is the number of revocations while requests are measured.
const denylistSize = 100_000

// startDenylists starts a node and Redis with the same revocations.
func (r *rig) startDenylists(ctx context.Context, nodeFlags ...string) (*node, *redisServer, error) {
	n, err := r.filledNode(ctx, r.scaled(denylistSize), len(shapes), nodeFlags...)
	if err != nil {
		return nil, nil, err
	}
	redis, err := r.filledRedis(ctx, r.scaled(denylistSize))
	return n, redis, err
}

func (a application) measure(ctx context.Context, r *rig) error {
	n, redis, err := r.startDenylists(ctx)
	if err != nil {
		return err
	}
	delay, err := r.delayFor(distance, redis.addr)
	if err != nil {
		return err
	}
	farNode, err := r.fixedRelay(n.addr, delay)
	if err != nil {
		return err
	}
	farRedis, err := r.fixedRelay(redis.addr, delay)
	if err != nil {
		return err
	}

	// The first half of the servers is near, and the second half far.
	names, near, far := []string{revokdName}, []string{"http://" + n.addr}, []string{"http://" + farNode}
	for _, d := range denylists {
		if a == goApplication || d.name == redisName {
			names = append(names, d.name)
			near, far = append(near, d.scheme+"://"+redis.addr), append(far, d.scheme+"://"+farRedis)
		}
	}
	servers, err := a.start(ctx, r, n, append(near, far...)...)
	if err != nil {
		return err
	}
	if err := a.compare(ctx, r, false, redis.addr, names, servers[:len(names)]); err != nil {
		return err
	}
	return a.compare(ctx, r, true, farRedis, names, servers[len(names):])
}

// compare times requests at one distance from Redis and the node: with tokens that repeat, and with new ones.
func (a application) compare(
	ctx context.Context, r *rig, far bool, redis string, names []string, servers []*traffic,
) error {
	var repeated, once []contender
	for i, t := range servers {
		repeated = append(repeated, contender{names[i], closedLoop(1, t.request)})
		once = append(once, contender{names[i], closedLoop(1, t.requestNew)})
	}
	pings, err := r.pinger(redis)
	if err != nil {
		return err
	}
	briefly := func(span time.Duration) (sample, error) { return pings.turn(span / 5) }
	repeated = append(repeated, contender{pings.name, briefly})

	span := 100 * time.Millisecond
	if far {
		span = 150 * time.Millisecond // for enough calls to have a p99
	}
	if err := r.takeTurns(ctx, a.table(far), 10, span, repeated...); err != nil {
		return err
	}
	return r.takeTurns(ctx, a.table(far)+newSuffix, 10, span/2, once...)
}

// start returns a server for each URL, warmed up.
func (a application) start(ctx context.Context, r *rig, n *node, urls ...string) (servers []*traffic, err error) {
	const conns = 16
	command := strings.Fields(r.command)
	if len(command) == 0 {
		self, err := os.Executable()
		if err != nil {
			return nil, err
		}
		command = []string{self, "-serve"}
	}

	// One process serves all URLs, each on a port of its own.
	addrs, err := freeAddrs(len(urls))
	if err != nil {
		return nil, err
	}
	for i, url := range urls {
		command = append(command, portOf(addrs[i])+"="+url)
	}
	if _, err := r.launch(ctx, r.dir, listening(addrs...), command...); err != nil {
		return nil, err
	}

	for i, url := range urls {
		t, err := r.newTraffic(addrs[i], conns, r.scaled(a.tokens))
		if err == nil && strings.HasPrefix(url, "http:") {
			err = awaitNoCalls(ctx, t, n)
		}
		if err != nil {
			return nil, fmt.Errorf("with %s: %w", url, err)
		}
		servers = append(servers, t)
	}

	rounds := 5
	if r.quick {
		rounds = 0
	}
	for range rounds {
		for _, t := range servers {
			_, err1 := closedLoop(conns, t.request)(a.warmUp / 10)
			_, err2 := closedLoop(conns, t.requestNew)(a.warmUp / 10)
			if err := errors.Join(err1, err2); err != nil {
				return nil, err
			}
		}
	}
	for i, t := range servers {
		if strings.HasPrefix(urls[i], "redis:") { // the denylist caches nothing
			continue
		}
		if err := t.showAll(); err != nil {
			return nil, err
		}
	}
	return servers, nil
}

// awaitNoCalls sends new tokens until few of them reach the node, as when a library has loaded its filter. The
// application must still reject a revoked token then.
func awaitNoCalls(ctx context.Context, t *traffic, n *node) error {
	const tokens, few = 100, 5
	if err := until(ctx, func() error {
		before, err := syncVerdicts("http://" + n.addr)
		for i := 0; i < tokens && err == nil; i++ {
			err = t.requestNew(0)
		}
		after, err2 := syncVerdicts("http://" + n.addr)
		if err := errors.Join(err, err2); err != nil || after-before <= few {
			return err
		}
		return fmt.Errorf("%g of %d new tokens have needed a call, so the filter is not on", after-before, tokens)
	}); err != nil {
		return err
	}
	return t.send(0, revokedLogin(0, 1).token(), http.StatusUnauthorized)
}
