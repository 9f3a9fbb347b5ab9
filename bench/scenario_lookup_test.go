package main

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/revocation"
)

// Every filled store rejects exactly the revoked tokens. The benchmark writes a node's journal directly, so a change of
// its format could otherwise leave the store empty unnoticed.
func TestFilledStores(t *testing.T) {
	inScope(t, withProgram(t), func(r *rig) error {
		const count = 300
		nodes, err := r.filledCluster(t.Context(), lookupVoters, count, len(shapes))
		if err != nil {
			return err
		}
		stores, err := r.storesInMemory(t.Context(), nodes, count, len(shapes))
		if err != nil {
			return err
		}

		// The Redis stores are tested only if Redis is installed.
		switch redis, err := r.filledRedis(t.Context(), count); {
		case err == nil:
			others, err := r.redisStores(t.Context(), redis.addr, len(shapes), denylists...)
			if err != nil {
				return err
			}
			for _, s := range others {
				testVerdicts(t, s, count)
			}
		case !errors.Is(err, errMissing):
			return err
		}

		single, err := r.singleNodeStore(t.Context(), count, len(shapes))
		if err != nil {
			return err
		}
		testVerdicts(t, single, count)

		for _, s := range stores {
			testVerdicts(t, s, count)
			if err := s.writeFor(t.Context(), 3*time.Millisecond); err != nil {
				return err
			}
		}
		return nil
	})
}

// testVerdicts checks that s rejects the first count logins, and accepts as many others. Where a whole user was logged
// out, it must accept a token issued after the cutoff.
func testVerdicts(t *testing.T, s store, count int) {
	t.Helper()
	for i := range 2 * count {
		for issued, revoked := range map[time.Time]bool{
			beforeCutoff: i < count,
			started:      i < count && i%len(shapes) != userShape,
		} {
			p, err := newProbe(revokedLogin(i, len(shapes)), issued)
			if err != nil {
				t.Fatal(err)
			}
			if got, want := s.check(&p), statusOf(revoked); got != want {
				t.Errorf("%s: check(login %d, issued %s after the cutoff) = %v, want %v",
					s.name, i, issued.Sub(cutoff), got, want)
			}
		}
	}
}

// All probes are active tokens, but cutoffPercent of them belong to a user whose older tokens are revoked.
func TestSomeProbesHaveAnOldCutoff(t *testing.T) {
	probes, err := newProbes(smallStore)
	if err != nil {
		t.Fatal(err)
	}

	s, hits := mapStore(smallStore, len(shapes)), 0
	for _, p := range probes {
		if got := s.check(&p); got != revocation.Active {
			t.Fatalf("check(%v) = %v, want Active", p.ids, got)
		}
		p.iat = uint32(beforeCutoff.Unix())
		if s.check(&p) == revocation.Revoked {
			hits++
		}
	}
	if got := (100*hits + len(probes)/2) / len(probes); got != cutoffPercent {
		t.Errorf("check rejects %d %% of the backdated probes, want %v %%", got, cutoffPercent)
	}
}

// answering returns a store that drops its writes, and has one verdict for all tokens.
func answering(status revocation.Status) store {
	return store{"constant", func(*probe) revocation.Status { return status }, func(string) error { return nil }}
}

// findsRevoked refuses a store that accepts every token, which would be fast only because it is empty.
func TestEmptyStoreIsNotMeasured(t *testing.T) {
	if answering(revocation.Active).findsRevoked(100, 3) == nil {
		t.Error("findsRevoked on an empty store = nil, want an error")
	}
}

// Each workload measures a correct store, and fails on one that answers Unknown. The workload with a writer also fails
// on a store that drops writes.
func TestWorkloadsCheckVerdicts(t *testing.T) {
	probes, err := newProbes(smallStore)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // so that the writer does not wait for a dropped write
	turn := func(w workload, s store) (sample, error) {
		return w.turn(&reader{store: s, probes: probes[:100]}, ctx, 3*time.Millisecond)
	}

	for _, w := range []workload{inLoop, firstSight, activeTokens, withWriter, withPauses, afterSleep} {
		if got, err := turn(w, mapStore(smallStore, len(shapes))); err != nil || len(got.latencies) == 0 {
			t.Errorf("turn on maps%s = %d checks, %v, want some and no error", w.suffix, len(got.latencies), err)
		}
		if _, err := turn(w, answering(revocation.Unknown)); !errors.Is(err, errNotActive) {
			t.Errorf("turn on a stale store%s = %v, want %v", w.suffix, err, errNotActive)
		}
	}

	if _, err := turn(withWriter, answering(revocation.Active)); err == nil {
		t.Error("turn on a store that drops writes = nil, want an error")
	}
}
