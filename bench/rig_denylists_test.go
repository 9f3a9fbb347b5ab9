package main

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

// Each caching Redis denylist answers a repeated check without asking Redis, and every denylist sees a new revocation.
// Otherwise the comparison would be unfair.
func TestDenylistsCacheAndFollowWrites(t *testing.T) {
	ctx := t.Context()
	probes, err := newProbes(smallStore)
	if err != nil {
		t.Fatal(err)
	}
	inScope(t, options{}, func(r *rig) error {
		redis, err := r.startRedis(ctx, "redis")
		if errors.Is(err, errMissing) {
			t.Skip(err)
		}
		if err != nil {
			return err
		}
		stores, err := r.redisStores(ctx, redis.addr, len(shapes), denylists...)
		if err != nil {
			return err
		}

		for _, s := range stores {
			var misses [2]string // of Redis, after each pass
			for pass := range misses {
				if _, err := (&reader{store: s, probes: probes}).timeNext(activeCount); err != nil {
					return fmt.Errorf("%s: %w", s.name, err)
				}
				misses[pass] = redis.InfoMap(ctx, "stats").Item("Stats", "keyspace_misses")
			}
			if asked, want := misses[0] != misses[1], s.name == redisName; asked != want {
				t.Errorf("%s asks Redis again for a token: %v, want %v", s.name, asked, want)
			}

			s.revoke = func(id string) error { return redis.revokeAndPublish(ctx, id) }
			if took, err := s.passesAfterWrite(); err != nil || s.name == redisName && took != 0 {
				t.Errorf("%s: passesAfterWrite = %s, %v, want a rejection, at once without a cache", s.name, took, err)
			}
		}
		return nil
	})
}

// A store that accepts a token at first, and not later, is timed to its last acceptance.
func TestLastSuccess(t *testing.T) {
	for _, want := range []time.Duration{0, 7 * time.Second, never} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), outageSpan)
			defer cancel()
			began := time.Now()
			result := lastSuccess(ctx, func() bool { return time.Since(began) <= want })

			<-ctx.Done()
			if got := result(); got != want {
				t.Errorf("lastSuccess = %s, want %s", got, want)
			}
			time.Sleep(time.Second) // lets the last pause end
		})
	}
}
