package redisimport

import (
	"testing"
	"time"
)

// Revocations end when their keys do, and two imports find the same end.
func TestUntil(t *testing.T) {
	first := time.Date(2026, 12, 1, 12, 0, 0, 0, time.UTC)
	lifetime := 24 * time.Hour
	at := func(now time.Time, e expiryQuery, answer int64) time.Time {
		l := List{cfg: Config{Now: func() time.Time { return now }, Lasting: now.Add(lifetime)}}
		return l.expiryOf(&e, answer)
	}
	exact, left := expiryQuery{command: "PEXPIRETIME", clockOffset: 2 * time.Second}, expiryQuery{command: "PTTL"}
	end := first.Add(time.Hour)
	if got := at(first, exact, end.UnixMilli()); !got.Equal(end.Add(2 * time.Second)) {
		t.Errorf("a key that ends at %v: %v by the clock of the node", end, got)
	}
	if got := at(first, left, time.Hour.Milliseconds()); !got.Equal(end) {
		t.Errorf("a key that ends in an hour: %v", got)
	}
	const ever = 100 * 365 * 24 * time.Hour
	for name, of := range map[string]func(time.Time) time.Time{
		"without an end":           func(now time.Time) time.Time { return at(now, exact, -1) },
		"without an end, Redis 6":  func(now time.Time) time.Time { return at(now, left, -1) },
		"in a hundred years":       func(now time.Time) time.Time { return at(now, exact, first.Add(ever).UnixMilli()) },
		"in 100 years, Redis 6":    func(now time.Time) time.Time { return at(now, left, ever.Milliseconds()) },
		"beyond any time, Redis 6": func(now time.Time) time.Time { return at(now, left, 1<<63-1) },
	} {
		got, next := of(first), of(first.Add(time.Hour))
		if got.Before(first.Add(time.Hour+lifetime)) || got.After(first.Add(maxTTL)) || !got.Equal(next) {
			t.Errorf("a key that ends %s: %v, and an hour later %v", name, got, next)
		}
	}
	lifetime = 399 * 24 * time.Hour
	for _, answer := range []int64{-1, first.Add(ever).UnixMilli()} {
		if got := at(first, exact, answer); !got.IsZero() { // the node keeps it for as long as tokens live
			t.Errorf("tokens live for %v, and the revocation of one ends at %v", lifetime, got)
		}
	}
}
