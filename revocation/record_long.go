package revocation

import (
	"fmt"
	"time"
)

// Year is an upper bound for a year, however an issuer counts it: with a leap day and a change of daylight saving time.
// A multiple of it is thus a limit, and never the exact lifetime of a token. For revokd's own packages only.
const Year = (366*24 + 1) * time.Hour

// Unlimited is the MaxTokenLifetime of tokens that are valid until they are revoked. They need neither exp nor iat. It
// is 50 years, because the expiry of a record has 32 bits, and withdrawals rely on later writes expiring later.
const Unlimited = 50 * Year

// longCeiling is the ceiling of a policy with a lifetime above MaxCeiling.
const longCeiling = Unlimited + 24*time.Hour

// flagLong is set in a record whose limit is longCeiling instead of MaxCeiling. A table sets it in all new records once
// it has had such a policy or such a record, so that an unblock outlives a long block even if the lifetime is lowered.
const flagLong = 1 << 10

// ceiling returns how far after its writing a record with these flags may expire.
func ceiling(flags uint16) time.Duration {
	if flags&flagLong != 0 {
		return longCeiling
	}
	return MaxCeiling
}

// blockRetention returns for how many milliseconds after its timestamp a block or unblock is kept.
func (r *Record) blockRetention() int64 { return (ceiling(r.Flags) + MaxAheadAbsolute).Milliseconds() }

// Long reports whether the table may hold records that last longer than [MaxCeiling], which releases before 0.5 refuse.
// For revokd's own packages only.
func (t *Table) Long() bool { return t.long.Load() || t.Policy().Ceiling > MaxCeiling }

// flags returns the flags that all new records of the table have.
func (t *Table) flags() uint16 {
	if t.Long() {
		return flagLong
	}
	return 0
}

// FormatLifetime returns a lifetime as an operator writes it. For revokd's own packages only.
func FormatLifetime(d time.Duration) string {
	switch {
	case d == Unlimited:
		return "unlimited"
	case d > 0 && d%Year == 0:
		return fmt.Sprintf("%dy", d/Year)
	}
	return d.String()
}
