package main

import (
	"context"
	"fmt"
	"math"
	"runtime/debug"
	"sync"
	"time"

	"github.com/maypok86/otter/v2"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/revocation"
)

const (
	mapName   = "Go maps"
	otterName = "otter"
)

// store gives the verdict for a token, and revokes a token by its id.
type store struct {
	name   string
	check  checkFunc
	revoke func(id string) error // nil if the store is measured without a writer
}

type checkFunc = func(*probe) revocation.Status

func checkBy(c *client.Client) checkFunc {
	return func(p *probe) revocation.Status { return c.Check(p.claims).Status }
}

func statusOf(revoked bool) revocation.Status {
	if revoked {
		return revocation.Revoked
	}
	return revocation.Active
}

// storesInMemory returns a Go client of filled nodes, and maps and caches with the same revocations.
func (r *rig) storesInMemory(ctx context.Context, nodes []*node, count, kinds int) ([]store, error) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // filling makes little garbage, and collections double its time
	maps := make(chan store, 1)
	go func() { maps <- mapStore(count, kinds) }()
	caches, err := r.otterStore(count, kinds)
	if err != nil {
		return nil, err
	}
	replica, err := r.replicaStore(ctx, nodes)
	return []store{replica, <-maps, caches}, err
}

// replicaStore is a Go client that knows all nodes as voters.
func (r *rig) replicaStore(ctx context.Context, nodes []*node) (store, error) {
	c, err := r.openClient(ctx, nodes[0])
	if err != nil {
		return store{}, err
	}
	if got := len(c.Status().Voters); got != len(nodes) {
		return store{}, fmt.Errorf("the client knows %d voters of %d", got, len(nodes))
	}
	return store{
		name:   revokdName,
		check:  checkBy(c),
		revoke: func(id string) error { return revokeByID(ctx, c, id) },
	}, nil
}

// issuedBefore is what the maps and otter hold for an id of a shape: tokens with an earlier iat are revoked.
func issuedBefore(shape int) uint32 {
	if shape == userShape {
		return uint32(cutoff.Unix())
	}
	return math.MaxUint32
}

// mapStore has a map for each shape, under one RWMutex.
func mapStore(count, kinds int) store {
	type entry struct{ issuedBefore, expires uint32 }
	var mu sync.RWMutex
	now, expires := uint32(started.Unix()), uint32(started.Add(lifetime).Unix())
	maps := make([]map[string]entry, kinds)
	for k := range maps {
		maps[k] = make(map[string]entry, count/kinds)
	}
	for i := range count {
		maps[i%kinds][id(i)] = entry{issuedBefore(i % kinds), expires}
	}
	check := func(p *probe) revocation.Status {
		revoked := false
		mu.RLock()
		for k, m := range maps {
			e := m[p.ids[k]]
			revoked = revoked || p.iat < e.issuedBefore && now <= e.expires
		}
		mu.RUnlock()
		return statusOf(revoked)
	}
	return store{mapName, check, func(id string) error {
		mu.Lock()
		defer mu.Unlock()
		maps[tokenShape][id] = entry{issuedBefore(tokenShape), expires}
		return nil
	}}
}

// otterStore has a cache for each shape, with the fastest settings: the coarse clock, and no maximum size.
func (r *rig) otterStore(count, kinds int) (store, error) {
	var caches []*otter.Cache[string, uint32]
	for range kinds {
		c, err := otter.New(&otter.Options[string, uint32]{
			InitialCapacity: count / kinds, Clock: otter.NewCoarseClock(time.Second),
			ExpiryCalculator: otter.ExpiryWriting[string, uint32](lifetime),
		})
		if err != nil {
			return store{}, err
		}
		r.onExit(func() { c.StopAllGoroutines() })
		caches = append(caches, c)
	}
	for i := range count {
		caches[i%kinds].Set(id(i), issuedBefore(i%kinds))
	}
	check := func(p *probe) revocation.Status {
		for k, c := range caches {
			if before, _ := c.GetIfPresent(p.ids[k]); p.iat < before {
				return revocation.Revoked
			}
		}
		return revocation.Active
	}
	return store{otterName, check, func(id string) error {
		caches[tokenShape].Set(id, issuedBefore(tokenShape))
		return nil
	}}, nil
}

// findsRevoked makes sure that a store is not fast because it is empty.
func (s store) findsRevoked(count, kinds int) error {
	for k := range kinds {
		for _, i := range []int{k, count/2 + k, count - 1 - k} {
			if err := s.rejects(revokedLogin(i, kinds)); err != nil {
				return fmt.Errorf("revocation %d: %w", i, err)
			}
		}
	}
	return nil
}

func (s store) rejects(l login) error {
	p, err := newProbe(l, beforeCutoff)
	if err != nil {
		return err
	}
	if got := s.check(&p); got != revocation.Revoked {
		return fmt.Errorf("%s answers %v for a revoked token", s.name, got)
	}
	return nil
}
