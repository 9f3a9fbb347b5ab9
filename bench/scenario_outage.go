package main

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9/logging"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/revocation"
)

const (
	// outageSpan is longer than a Go client's default MaxStaleness.
	outageSpan = 35 * time.Second

	shortStaleness = 3 * time.Second
	shortName      = "revokd, `MaxStaleness` of 3 s"
)

// scaledOutage returns outageSpan, or less in a quick run.
func (r *rig) scaledOutage() time.Duration {
	if r.quick {
		return 2 * shortStaleness
	}
	return outageSpan
}

func outageTable(f fault) string { return "A Go service whose connections are " + string(f) }

// measureOutage cuts services off from their servers, and revokes a token that each has accepted. All contenders run at
// the same time, because they mostly wait.
func measureOutage(ctx context.Context, r *rig) error {
	logging.Disable() // go-redis would log each failed dial

	// The nodes must poll each other often enough for the strictest client.
	nodes, err := r.startCluster(ctx, lookupVoters, "--max-staleness", shortStaleness.String())
	if err != nil {
		return err
	}
	writer, err := r.replicaStore(ctx, nodes)
	if err != nil {
		return err
	}
	redis, err := r.startRedis(ctx, "redis")
	if err != nil {
		return err
	}

	// Each store accepts the token before the cut.
	token, err := writer.acceptNew()
	if err != nil {
		return err
	}
	connected, cut := context.WithCancel(ctx)
	defer cut()
	stores := map[fault][]store{}
	for _, f := range faults {
		if stores[f], err = r.storesBehind(ctx, link{connected, f}, nodes[0], redis); err != nil {
			return err
		}
		for _, s := range stores[f] {
			if s.check(token) != revocation.Active {
				return fmt.Errorf("%s: %w", s.name, errNotActive)
			}
		}
	}

	cut()
	id := token.ids[tokenShape]
	if err := errors.Join(writer.revoke(id), redis.revokeAndPublish(ctx, id)); err != nil {
		return err
	}
	r.watchOutage(ctx, stores, token)
	return ctx.Err()
}

// storesBehind returns Go clients and denylists that reach their servers only through a link.
func (r *rig) storesBehind(ctx context.Context, l link, n *node, redis *redisServer) (stores []store, err error) {
	addr, err := l.to(r, n.addr)
	if err != nil {
		return nil, err
	}
	for _, name := range []string{revokdName, shortName} {
		cfg := client.Config{Addrs: []string{addr}}
		if name == shortName {
			cfg.MaxStaleness = shortStaleness
		}
		c, err := r.openClientWith(ctx, cfg)
		if err != nil {
			return nil, err
		}
		stores = append(stores, store{name: name, check: checkBy(c)})
	}

	if addr, err = l.to(r, redis.addr); err != nil {
		return nil, err
	}
	others, err := r.redisStores(ctx, addr, len(shapes), denylists...)
	return append(stores, others...), err
}

// watchOutage adds for how long each store accepts the revoked token, and for how long good tokens that are new to it.
func (r *rig) watchOutage(ctx context.Context, stores map[fault][]store, revoked *probe) {
	ctx, cancel := context.WithTimeout(ctx, r.scaledOutage())
	defer cancel()

	var reports []func()
	for _, f := range faults {
		fmt.Println("   " + outageTable(f))
		for _, s := range stores[f] {
			bad := lastSuccess(ctx, func() bool { return s.check(revoked) == revocation.Active })
			good := lastSuccess(ctx, func() bool {
				_, err := s.acceptNew()
				return err == nil
			})
			reports = append(reports, func() {
				r.add(outageTable(f), s.name, passes, bad().Seconds())
				r.add(outageTable(f), s.name, serves, good().Seconds())
			})
		}
	}

	<-ctx.Done()
	for _, report := range reports {
		report()
	}
}

// lastSuccess calls try every 10 ms until ctx ends. The function that it returns says how long after the start try last
// succeeded, or never if it still does. That does not wait for try, which may hang.
func lastSuccess(ctx context.Context, try func() bool) func() time.Duration {
	began := time.Now()
	var last atomic.Int64
	go func() {
		for ; ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
			if try() {
				last.Store(int64(time.Since(began)))
			}
		}
	}()

	return func() time.Duration {
		if took := time.Duration(last.Load()); time.Since(began)-took > time.Second {
			return took
		}
		return never
	}
}
