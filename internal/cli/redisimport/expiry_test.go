package redisimport

import (
	"testing"
	"time"
)

// An imported revocation expires when its Redis key does. A key without a usable TTL gets a default expiry, which is
// the same for a repeated import.
func TestExpiryIsKeyExpiryOrStableDefault(t *testing.T) {
	first := time.Date(2026, 12, 1, 12, 0, 0, 0, time.UTC)
	lifetime := 24 * time.Hour // the node's maximum token lifetime
	expiry := func(now time.Time, e expiryQuery, answer int64) time.Time {
		l := List{cfg: Config{Now: func() time.Time { return now }, Lasting: now.Add(lifetime)}}
		return l.expiryOf(&e, answer)
	}
	// Redis 7 reports an absolute expiry, here on a clock 2 s behind the node's. Redis 6 reports only the time left.
	absolute := expiryQuery{command: "PEXPIRETIME", clockOffset: 2 * time.Second}
	relative := expiryQuery{command: "PTTL"}

	// A key's own expiry is converted to the node's clock.
	end := first.Add(time.Hour)
	if got := expiry(first, absolute, end.UnixMilli()); !got.Equal(end.Add(2 * time.Second)) {
		t.Errorf("expiryOf(PEXPIRETIME %v) = %v, want 2 s later", end, got)
	}
	if got := expiry(first, relative, time.Hour.Milliseconds()); !got.Equal(end) {
		t.Errorf("expiryOf(PTTL of an hour) = %v, want %v", got, end)
	}

	// For a key without a TTL, or with one above maxTTL, the revocation outlasts the token lifetime. Its expiry is
	// rounded up to a week, so an import an hour later gets the same one.
	const noTTL = -1 // Redis's reply for a key without a TTL
	const century = 100 * 365 * 24 * time.Hour
	for name, importAt := range map[string]func(time.Time) time.Time{
		"no TTL":          func(now time.Time) time.Time { return expiry(now, absolute, noTTL) },
		"no TTL, Redis 6": func(now time.Time) time.Time { return expiry(now, relative, noTTL) },
		"in a hundred years": func(now time.Time) time.Time {
			return expiry(now, absolute,
				first.Add(century).UnixMilli())
		},
		"in 100 years, Redis 6": func(now time.Time) time.Time {
			return expiry(now, relative,
				century.Milliseconds())
		},
		"largest TTL, Redis 6": func(now time.Time) time.Time { return expiry(now, relative, 1<<63-1) },
	} {
		got, next := importAt(first), importAt(first.Add(time.Hour))
		tooEarly, tooLate := got.Before(first.Add(time.Hour+lifetime)), got.After(first.Add(maxTTL))
		if tooEarly || tooLate || !got.Equal(next) {
			t.Errorf("%s: expiryOf = %v, and an hour later %v; want one time between the lifetime and maxTTL",
				name, got, next)
		}
	}

	// With a lifetime just under maxTTL (about 400 days), the rounded expiry would exceed maxTTL. expiryOf then returns
	// the zero time, which leaves the choice to the node.
	lifetime = 399 * 24 * time.Hour
	for _, answer := range []int64{noTTL, first.Add(century).UnixMilli()} {
		if got := expiry(first, absolute, answer); !got.IsZero() {
			t.Errorf("expiryOf(%d) with a token lifetime of %v = %v, want the zero time", answer, lifetime, got)
		}
	}
}
