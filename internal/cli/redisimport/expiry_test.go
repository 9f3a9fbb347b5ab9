package redisimport

import (
	"testing"
	"time"
)

// A revocation expires when its key does, and a repeated import computes the same expiry.
func TestExpiryFollowsKey(t *testing.T) {
	first := time.Date(2026, 12, 1, 12, 0, 0, 0, time.UTC)
	lifetime := 24 * time.Hour
	expiry := func(now time.Time, e expiryQuery, answer int64) time.Time {
		l := List{cfg: Config{Now: func() time.Time { return now }, Lasting: now.Add(lifetime)}}
		return l.expiryOf(&e, answer)
	}
	absolute, relative := expiryQuery{command: "PEXPIRETIME", clockOffset: 2 * time.Second},
		expiryQuery{command: "PTTL"}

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
		if got.Before(first.Add(time.Hour+lifetime)) || got.After(first.Add(maxTTL)) || !got.Equal(next) {
			t.Errorf("%s: expiryOf = %v, and an hour later %v; want one time between the lifetime and maxTTL",
				name, got, next)
		}
	}

	// If that rounded expiry would exceed maxTTL, the choice is left to the node.
	// just under maxTTL, which is about 400 days
	lifetime = 399 * 24 * time.Hour
	for _, answer := range []int64{noTTL, first.Add(century).UnixMilli()} {
		if got := expiry(first, absolute, answer); !got.IsZero() {
			t.Errorf("expiryOf(%d) with a token lifetime of %v = %v, want the zero time", answer, lifetime, got)
		}
	}
}
