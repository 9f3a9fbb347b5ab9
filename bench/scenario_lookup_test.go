package main

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/revokd/revokd/revocation"
)

// The journal is filled behind the node's back, so a change of its format must not leave a store that finds nothing.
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
			if got := s.check(&p); got != statusOf(revoked) {
				t.Errorf("%s answers %v for id %d, issued %s after the cutoff", s.name, got, i, issued.Sub(cutoff))
			}
		}
	}
}

func TestSomeProbesHaveAnOldCutoff(t *testing.T) {
	probes, err := newProbes(smallStore)
	if err != nil {
		t.Fatal(err)
	}
	s, hits := mapStore(smallStore, len(shapes)), 0
	for _, p := range probes {
		if s.check(&p) != revocation.Active {
			t.Fatalf("%v is revoked", p.ids)
		}
		p.iat = uint32(beforeCutoff.Unix())
		if s.check(&p) == revocation.Revoked {
			hits++
		}
	}
	if got := (100*hits + len(probes)/2) / len(probes); got != cutoffPercent {
		t.Errorf("%d %% have a cutoff", got)
	}
}

// answering returns a store that drops its writes, and has one verdict for all tokens.
func answering(status revocation.Status) store {
	return store{"constant", func(*probe) revocation.Status { return status }, func(string) error { return nil }}
}

func TestEmptyStoreIsNotMeasured(t *testing.T) {
	if answering(revocation.Active).findsRevoked(100, 3) == nil {
		t.Error("a store that finds nothing has passed")
	}
}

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
			t.Errorf("maps%s: %d checks, %v", w.suffix, len(got.latencies), err)
		}
		if _, err := turn(w, answering(revocation.Unknown)); !errors.Is(err, errNotActive) {
			t.Errorf("a stale store%s: %v", w.suffix, err)
		}
	}
	if _, err := turn(withWriter, answering(revocation.Active)); err == nil {
		t.Error("a store that drops writes has passed")
	}
}
