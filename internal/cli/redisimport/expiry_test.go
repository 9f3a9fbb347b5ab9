package redisimport

import (
	"testing"
	"time"

	"github.com/revokd/revokd/internal/revocation"
)

// An imported revocation expires when its Redis key does. A key without a TTL gets no end, in a form that is the
// same for a repeated import.
func TestExpiryIsKeyExpiryOrStableDefault(t *testing.T) {
	first := time.Date(2026, 12, 1, 12, 0, 0, 0, time.UTC)
	expiry := func(now time.Time, e expiryQuery, answer int64) time.Time {
		l := List{cfg: Config{Now: func() time.Time { return now }}}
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

	const years = 5 * revocation.Year
	if got, want := expiry(first, relative, years.Milliseconds()), first.Add(years); !got.Equal(want) {
		t.Errorf("expiryOf(PTTL of five years) = %v, want %v", got, want)
	}

	// A key without a TTL, or with a longer one than a record can have, lasts for good.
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
		endless := revocation.Endless(uint32(got.Unix()), first.UnixMilli())
		if !endless || got.After(first.Add(revocation.Unlimited)) || !got.Equal(next) {
			t.Errorf("%s: expiryOf = %v, and an hour later %v; want one time that means no end", name, got, next)
		}
	}
}
