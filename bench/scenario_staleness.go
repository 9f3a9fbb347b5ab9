package main

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/revokd/revokd/internal/revocation"
)

const stalenessTable = "After another client's write has returned"

// measureStaleness revokes tokens that each store has just accepted. The reader of revokd follows another node than the
// writer, so its node may be the one outside the quorum. Both sides fsync.
func measureStaleness(ctx context.Context, r *rig) error {
	nodes, err := r.startCluster(ctx, lookupVoters)
	if err != nil {
		return err
	}
	writer, err := r.replicaStore(ctx, nodes)
	if err != nil {
		return err
	}
	reader, err := r.openClient(ctx, nodes[len(nodes)-1])
	if err != nil {
		return err
	}
	list := []contender{afterWrites(store{revokdName, checkBy(reader), writer.revoke})}

	redis, err := r.startRedis(ctx, "redis", fsyncAlways...)
	if err != nil {
		return err
	}
	stores, err := r.redisStores(ctx, redis.addr, len(shapes), denylists...)
	if err != nil {
		return err
	}
	for _, s := range stores {
		s.revoke = func(id string) error { return redis.revokeAndPublish(ctx, id) }
		list = append(list, afterWrites(s))
	}

	return r.takeTurns(ctx, stalenessTable, 3, 600*time.Millisecond, list...)
}

// afterWrites measures how many revoked tokens pass, and the mean time for which they do, over all writes.
func afterWrites(s store) contender {
	return contender{s.name, func(span time.Duration) (sample, error) {
		var writes, late, seconds float64
		for began := time.Now(); time.Since(began) < span; writes++ {
			took, err := s.passesAfterWrite()
			if err != nil {
				return sample{}, err
			}
			if took > 0 {
				late++
			}
			seconds += took.Seconds()
		}
		return sample{values: map[metric]float64{accepted: late / writes, passes: seconds / writes}}, nil
	}}
}

// passesAfterWrite returns the time from the return of a write to the start of the check that rejects its token. That
// is 0 if the first check does.
func (s store) passesAfterWrite() (took time.Duration, err error) {
	p, err := s.acceptNew()
	if err != nil {
		return 0, err
	}
	t, err := newTimer()
	if err != nil {
		return 0, err
	}
	defer t.Close()

	time.Sleep(rand.N(5 * time.Millisecond)) // or the writes would be in step with the polls of go-redis
	if err := s.revoke(p.ids[tokenShape]); err != nil {
		return 0, err
	}

	for written := time.Now(); s.check(p) != revocation.Revoked; took = time.Since(written) {
		if err := t.sleepUntil(time.Now().Add(20 * time.Microsecond)); err != nil || took > patience {
			return 0, cmp.Or(err, fmt.Errorf("a revoked token is not rejected after %s", took))
		}
	}
	return took, nil
}

// acceptNew returns a new token that the store has accepted, and so may have cached.
func (s store) acceptNew() (*probe, error) {
	p, err := newProbe(newLogin(), started)
	if err == nil && s.check(&p) != revocation.Active {
		err = fmt.Errorf("%s: %w", s.name, errNotActive)
	}
	return &p, err
}
