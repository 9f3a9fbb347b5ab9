package main

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/maypok86/otter/v2"

	"github.com/revokd/revokd/revocation"
)

const (
	mapName   = "map"
	otterName = "otter"
)

// The numbers of revocations, and of the shapes that they are spread over evenly.
var lookupSizes, lookupShapes = []int{1_000_000, 10_000}, []int{len(shapes), 1}

func lookupTable(count, kinds int) string {
	what := "token, session and user"
	if kinds == 1 {
		what = "the token alone"
	}
	return fmt.Sprintf("Lookup of %s, %s revocations", what, size(count))
}

func measureLookups(ctx context.Context, r *rig) error {
	probes, err := newProbes()
	if err != nil {
		return err
	}
	for _, nominal := range lookupSizes {
		if err := r.scope(func(r *rig) error { return measureLookupsAt(ctx, r, nominal, probes) }); err != nil {
			return err
		}
	}
	return nil
}

func measureLookupsAt(ctx context.Context, r *rig, nominal int, probes []probe) error {
	count := r.scaled(nominal)
	redis, err := r.filledRedis(ctx, count)
	if err != nil && !errors.Is(err, errMissing) {
		return err
	}
	for _, kinds := range lookupShapes {
		if err := r.scope(func(r *rig) error {
			n, err := r.filledNode(ctx, count, kinds)
			if err != nil {
				return err
			}
			stores, err := r.storesInMemory(ctx, n, count, kinds)
			if err != nil {
				return err
			}
			if redis != nil {
				stores = append(stores, redisStore(ctx, redis, kinds))
			}
			return r.compareLookups(ctx, lookupTable(nominal, kinds), stores, probes, count, kinds)
		}); err != nil {
			return err
		}
	}
	return nil
}

// probe is a verified token, in the form that each store takes.
type probe struct {
	ids    login
	claims *revocation.Claims
}

func newProbe(l login) (probe, error) {
	claims, err := revocation.ParseClaims(l.payload())
	return probe{l, claims}, err
}

// probeCount is so large that the CPU cache cannot hold the parts of a large store that the probes hit.
const probeCount = 1 << 17

// newProbes returns tokens that are not revoked, as nearly all are that a service sees.
func newProbes() (probes []probe, err error) {
	probes = make([]probe, probeCount)
	for i := 0; i < len(probes) && err == nil; i++ {
		probes[i], err = newProbe(newLogin())
	}
	return probes, err
}

// touch reads the token into the CPU cache, where it is when a service has just parsed it.
func (p *probe) touch() (sum byte) {
	for i, claim := range shapes {
		value, _ := p.claims.Lookup(claim).AsString()
		sum += value[0] + value[len(value)-1] + p.ids[i][0] + p.ids[i][len(value)-1]
	}
	iss, _ := p.claims.Lookup("iss").AsString()
	return sum + iss[0]
}

// store gives the verdict for a token.
type store struct {
	name  string
	check func(*probe) revocation.Status
}

func statusOf(revoked bool) revocation.Status {
	if revoked {
		return revocation.Revoked
	}
	return revocation.Active
}

// storesInMemory returns a Go client of a filled node, and maps and caches with the same revocations.
func (r *rig) storesInMemory(ctx context.Context, n *node, count, kinds int) ([]store, error) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // filling makes little garbage, and collections double its time
	maps := make(chan store, 1)
	go func() { maps <- mapStore(count, kinds) }()
	caches, err := r.otterStore(count, kinds)
	if err != nil {
		return nil, err
	}
	c, err := r.openClient(ctx, n)
	if err != nil {
		return nil, err
	}
	replica := store{revokdName, func(p *probe) revocation.Status { return c.Check(p.claims).Status }}
	return []store{replica, <-maps, caches}, nil
}

// mapStore has a map from id to expiry for each shape, under one RWMutex.
func mapStore(count, kinds int) store {
	var mu sync.RWMutex
	maps, now := make([]map[string]int64, kinds), started.Unix()
	for k := range maps {
		maps[k] = make(map[string]int64, count/kinds)
	}
	for i := range count {
		maps[i%kinds][id(i)] = started.Add(lifetime).Unix()
	}
	return store{mapName, func(p *probe) revocation.Status {
		revoked := false
		mu.RLock()
		for k, m := range maps {
			revoked = revoked || m[p.ids[k]] >= now
		}
		mu.RUnlock()
		return statusOf(revoked)
	}}
}

// otterStore has a cache for each shape, with the fastest settings: the coarse clock, and no maximum size.
func (r *rig) otterStore(count, kinds int) (store, error) {
	var caches []*otter.Cache[string, struct{}]
	for range kinds {
		c, err := otter.New(&otter.Options[string, struct{}]{
			InitialCapacity: count / kinds, Clock: otter.NewCoarseClock(time.Second),
			ExpiryCalculator: otter.ExpiryWriting[string, struct{}](lifetime),
		})
		if err != nil {
			return store{}, err
		}
		r.onExit(func() { c.StopAllGoroutines() })
		caches = append(caches, c)
	}
	for i := range count {
		caches[i%kinds].Set(id(i), struct{}{})
	}
	return store{otterName, func(p *probe) revocation.Status {
		for k, c := range caches {
			if _, revoked := c.GetIfPresent(p.ids[k]); revoked {
				return revocation.Revoked
			}
		}
		return revocation.Active
	}}, nil
}

// redisStore asks for all shapes in one EXISTS.
func redisStore(ctx context.Context, s *redisServer, kinds int) store {
	return store{redisName, func(p *probe) revocation.Status {
		found, err := s.Exists(ctx, p.ids[:kinds]...).Result()
		if err != nil {
			return revocation.Unknown
		}
		return statusOf(found > 0)
	}}
}

// compareLookups times the stores while the garbage collector is off, which favours those that are full of pointers.
func (r *rig) compareLookups(ctx context.Context, table string, all []store, probes []probe, count, kinds int) error {
	var list []contender
	for _, s := range all {
		if err := s.findsRevoked(count, kinds); err != nil {
			return err
		}
		list = append(list, contender{s.name, s.turns(probes)})
	}
	runtime.GC()
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	return r.takeTurns(ctx, table, 9, 20*time.Millisecond, list...)
}

// findsRevoked makes sure that a store is not fast because it is empty.
func (s store) findsRevoked(count, kinds int) error {
	for k := range kinds {
		for _, i := range []int{k, count/2 + k, count - 1 - k} {
			p, err := newProbe(revokedLogin(i, kinds))
			if err != nil {
				return err
			}
			if got := s.check(&p); got != revocation.Revoked {
				return fmt.Errorf("%s answers %v for revocation %d", s.name, got, i)
			}
		}
	}
	return nil
}

// clockCost is the median time between two readings of the clock. It is subtracted from each lookup.
var clockCost = sync.OnceValue(func() time.Duration {
	costs := make([]time.Duration, 100_000)
	for i := range costs {
		costs[i] = time.Since(time.Now())
	}
	return quantile(costs, 50)
})

var errNotActive = errors.New("a token that was not revoked is not active")

// turns returns a turn that times single lookups, and then counts lookups in a loop on all cores.
func (s store) turns(probes []probe) func(time.Duration) (sample, error) {
	next := 0
	return func(span time.Duration) (sample, error) {
		latencies, cost := make([]time.Duration, 0, probeCount), clockCost()
		for end := time.Now().Add(span); len(latencies) == 0 || time.Now().Before(end); next++ {
			p := &probes[next%probeCount]
			runtime.KeepAlive(p.touch()) // or the compiler may drop the reads
			began := time.Now()
			status := s.check(p)
			latencies = append(latencies, max(1, time.Since(began)-cost))
			if status != revocation.Active {
				return sample{}, errNotActive
			}
		}
		rate, err := s.onAllCores(probes, next, span)
		return sample{latencies, map[metric]float64{throughput: rate}}, err
	}
}

func (s store) onAllCores(probes []probe, first int, span time.Duration) (perSecond float64, err error) {
	var wg sync.WaitGroup
	var total atomic.Int64
	var failure firstError
	cores, began := runtime.GOMAXPROCS(0), time.Now()
	for core := range cores {
		wg.Go(func() {
			from, n := first+core*probeCount/cores, 0 // far apart, so that no core fills the cache for another
			for ; n == 0 || n%32 != 0 || time.Since(began) < span; n++ {
				if s.check(&probes[(from+n)%probeCount]) != revocation.Active {
					failure.set(errNotActive)
					return
				}
			}
			total.Add(int64(n))
		})
	}
	wg.Wait()
	return float64(total.Load()) / time.Since(began).Seconds(), failure.get()
}
