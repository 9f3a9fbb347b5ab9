package main

import (
	"context"
	"slices"
	"testing"
	"time"
)

func TestMissedRevocation(t *testing.T) {
	s := &system{name: revokdName, seen: &sightings{nodes: 2}, timeout: time.Millisecond}
	s.revoke = func(_ context.Context, turn int, id string) error {
		s.seen.saw(0, id)
		if turn > 0 {
			s.seen.saw(1, id)
		}
		return nil
	}
	if _, err := s.propagate(t.Context(), 1000, 3*time.Millisecond); err == nil {
		t.Error("without packet loss it is no error")
	}
	r := &rig{result: new(result)}
	if err := r.sideBySide(t.Context(), blockedTable, 4*time.Second/lossRate, []*system{s}); err != nil {
		t.Fatal(err)
	}
	for m, want := range map[metric]bool{p50: false, slowest: true} {
		v, ok := r.value(blockedTable, revokdName, m)
		if !ok || isNever(v) != want {
			t.Errorf("%s is %s", m, m.format(v))
		}
	}
}

func TestNeverHasNoFactor(t *testing.T) {
	w := besideRedis(blockedTable, slowest)
	for values, want := range map[[2]float64][]string{
		{0.004, never.Seconds()}:           {"4 ms", "never", "better"},
		{never.Seconds(), 0.004}:           {"never", "4 ms", "**worse**"},
		{never.Seconds(), never.Seconds()}: {"never", "never", "equal"},
	} {
		got := rowsTable([]row{w}, runsOf(w, values[:]...)).lines[1][2:]
		if !slices.Equal(got, want) {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

func TestPlausibleLoss(t *testing.T) {
	for dropped, want := range map[float64]bool{0: false, 250: false, 470: true, 530: true, 1000: false} {
		if got := plausibleLoss(10_000, dropped, 0.05); got != want {
			t.Errorf("%g of 10 000 packets at 5 %%: %t", dropped, got)
		}
	}
}
