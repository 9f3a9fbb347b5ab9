package main

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"runtime/debug"
	"slices"
	"time"
)

// The numbers of revocations. They are of tokens alone, or spread evenly over all shapes.
const largeStore, smallStore = 1_000_000, 10_000

// lookupVoters is the size of the cluster that the client follows.
const lookupVoters = 3

func lookupTable(count, kinds int) string {
	what := "token, session and user"
	if kinds == 1 {
		what = "the token alone"
	}
	return fmt.Sprintf("Lookup of %s, %s revocations", what, size(count))
}

// workload is how the stores of a table are read, in turns of a span.
type workload struct {
	suffix string // of the table's title
	turn   func(*reader, context.Context, time.Duration) (sample, error)
	span   time.Duration
}

// newSuffix ends the title of a table in which no cache has seen a token before.
const newSuffix = ", new tokens"

var (
	firstSight   = workload{newSuffix, (*reader).singly, 20 * time.Millisecond}
	activeTokens = workload{", 10 k active tokens", (*reader).whileCached, 20 * time.Millisecond}
	inLoop       = workload{"", (*reader).inLoop, 20 * time.Millisecond}
	withWriter   = workload{", 2 readers and a writer", (*reader).withWriter, 60 * time.Millisecond}
	withPauses   = workload{", checks 1 ms apart", (*reader).withPauses, 125 * time.Millisecond}
	afterSleep   = workload{", after 1 ms of sleep", (*reader).afterSleep, 50 * time.Millisecond}
)

// measureLookups returns the scenario with revocations of so many shapes.
func measureLookups(kinds int) func(context.Context, *rig) error {
	return func(ctx context.Context, r *rig) error {
		for _, nominal := range []int{largeStore, smallStore} {
			if err := r.scope(func(r *rig) error { return measureLookupsAt(ctx, r, nominal, kinds) }); err != nil {
				return err
			}
		}
		return nil
	}
}

func measureLookupsAt(ctx context.Context, r *rig, nominal, kinds int) error {
	count := r.scaled(nominal)
	probes, err := newProbes(count)
	if err != nil {
		return err
	}
	redis, err := r.filledRedis(ctx, count)
	if err != nil && !errors.Is(err, errMissing) {
		return err
	}
	return lookups{lookupTable(nominal, kinds), probes, count, kinds}.measureOnCluster(ctx, r, redis)
}

// lookups are checks of the probes in stores with count revocations of so many shapes.
type lookups struct {
	table        string
	probes       []probe
	count, kinds int
}

// measureOnCluster fills a cluster, and compares its lookups with those of the other stores. redis may be nil.
func (l lookups) measureOnCluster(ctx context.Context, r *rig, redis *redisServer) error {
	nodes, err := r.filledCluster(ctx, lookupVoters, l.count, l.kinds)
	if err != nil {
		return err
	}
	stores, err := r.storesInMemory(ctx, nodes, l.count, l.kinds)
	if err != nil {
		return err
	}

	all := slices.Clone(stores)
	if redis != nil {
		plain, err := r.redisStores(ctx, redis.addr, l.kinds, plainRedis)
		if err != nil {
			return err
		}
		all = append(all, plain...)
	}
	if err := l.compare(ctx, r, inLoop, all); err != nil {
		return err
	}

	// Two of the tables get further comparisons.
	switch l.table {
	case lookupTable(largeStore, len(shapes)):
		if err := l.compareWithCaches(ctx, r, stores, redis); err != nil {
			return err
		}
		return l.compare(ctx, r, withWriter, stores)
	case lookupTable(smallStore, len(shapes)): // the cache misses of a large store would hide the staleness clock
		return l.compareWithSingleNode(ctx, r, stores)
	}
	return nil
}

// compareWithCaches adds the clients that cache Redis, unless that is nil.
func (l lookups) compareWithCaches(ctx context.Context, r *rig, stores []store, redis *redisServer) error {
	if redis != nil {
		cached, err := r.redisStores(ctx, redis.addr, l.kinds, denylists...)
		if err != nil {
			return err
		}
		stores = slices.Concat(stores, cached)
	}

	// A store that asks Redis does not get through the probes even once.
	if err := l.compare(ctx, r, firstSight, stores); err != nil {
		return err
	}
	l.probes = l.probes[:r.scaled(activeCount)]
	return l.compare(ctx, r, activeTokens, stores)
}

func (l lookups) compareWithSingleNode(ctx context.Context, r *rig, stores []store) error {
	single, err := r.singleNodeStore(ctx, l.count, l.kinds)
	if err != nil {
		return err
	}
	stores = append(stores, single)
	if err := l.compare(ctx, r, withPauses, stores); err != nil {
		return err
	}
	return l.compare(ctx, r, afterSleep, stores)
}

// compare times the stores while the garbage collector is off, which favours those that are full of pointers.
func (l lookups) compare(ctx context.Context, r *rig, w workload, stores []store) error {
	var list []contender
	for _, s := range stores {
		if err := s.findsRevoked(l.count, l.kinds); err != nil {
			return err
		}
		own := &reader{store: s, probes: l.probes}
		list = append(list, contender{s.name, func(d time.Duration) (sample, error) { return w.turn(own, ctx, d) }})
	}
	runtime.GC()
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	return r.takeTurns(ctx, l.table+w.suffix, 9, w.span, list...)
}
