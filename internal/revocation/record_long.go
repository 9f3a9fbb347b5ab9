package revocation

import (
	"time"
)

// flagLong is the bit of Record.Flags that allows a record to last up to longCeiling (50 years) instead of MaxCeiling
// (400 days). A block or unblock has it only if it ends so late, or has replaced one that does.
const flagLong = 1 << 10

// ceilingForFlags returns how far after its writing a record with these flags may expire.
func ceilingForFlags(flags uint16) time.Duration {
	if flags&flagLong != 0 {
		return longCeiling
	}
	return MaxCeiling
}

// blockRetention returns for how many milliseconds after its timestamp a block or unblock is kept.
func (r *Record) blockRetention() int64 {
	return (ceilingForFlags(r.Flags) + MaxAheadAbsolute).Milliseconds()
}

// Endless reports whether a rule that expires at the Unix second expiresAt was given no end. Such a rule is stored with
// an expiry that is [Unlimited] ahead. now is in Unix milliseconds.
func Endless(expiresAt uint32, now int64) bool {
	return int64(expiresAt)*1000-now > (Unlimited / 2).Milliseconds()
}
