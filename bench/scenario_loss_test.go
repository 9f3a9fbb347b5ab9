package main

import (
	"context"
	"slices"
	"testing"
	"time"
)

// A revocation that misses a node is an error, except in the scenario with packet loss, where its latency is "never".
func TestMissedRevocation(t *testing.T) {
	s := &system{name: revokdName, seen: &sightings{nodes: 2}, timeout: time.Millisecond}
	s.revoke = func(_ context.Context, turn int, id string) error {
		s.seen.saw(0, id)
		if turn > 0 { // node 1 misses the first revocation
			s.seen.saw(1, id)
		}
		return nil
	}

	if _, err := s.propagate(t.Context(), 1000, 3*time.Millisecond); err == nil {
		t.Error("propagate with a missed revocation = nil, want an error")
	}

	r := &rig{result: new(result)}
	if err := r.sideBySide(t.Context(), blockedTable, 4*time.Second/lossRate, []*system{s}); err != nil {
		t.Fatal(err)
	}
	for m, want := range map[metric]bool{p50: false, slowest: true} {
		v, ok := r.value(blockedTable, revokdName, m)
		if !ok || isNever(v) != want {
			t.Errorf("value(%s) = %s, %t, want a figure with isNever = %t", m, m.format(v), ok, want)
		}
	}
}

// A comparison with the latency "never" says better, worse or equal, without a factor such as 2x.
func TestNeverHasNoFactor(t *testing.T) {
	w := besideRedis(blockedTable, slowest)
	for values, want := range map[[2]float64][]string{
		{0.004, never.Seconds()}:           {"4 ms", "never", "better"},
		{never.Seconds(), 0.004}:           {"never", "4 ms", "**worse**"},
		{never.Seconds(), never.Seconds()}: {"never", "never", "equal"},
	} {
		got := rowsTable([]row{w}, runsOf(w, values[:]...)).lines[1][3:]
		if !slices.Equal(got, want) {
			t.Errorf("rowsTable(%v) = %q, want %q", values, got, want)
		}
	}
}

// A count of dropped packets is plausible only if it is near the configured rate, here 500 of 10 000.
func TestPlausibleLoss(t *testing.T) {
	for dropped, want := range map[float64]bool{0: false, 250: false, 470: true, 530: true, 1000: false} {
		if got := plausibleLoss(10_000, dropped, 0.05); got != want {
			t.Errorf("plausibleLoss(10000, %g, 0.05) = %t, want %t", dropped, got, want)
		}
	}
}
