package view

import "time"

// Level says which voters a replica must have caught up with to answer Active.
type Level uint8

// The levels. Package client exports the first three under the same numbers.
const (
	Quorum Level = iota // a majority
	All
	Any // none: the replica may be stale
	Now // a majority, after the check has begun: a fresh read
)

// CheckOptions set the consistency that a check requires.
type CheckOptions struct {
	Freshness    Level
	MaxStaleness time.Duration // how long ago the replica may have caught up; 0: its own setting
	// Synthetic says that the claims do not come from a real token, so they must not be sampled for warnings and dry
	// runs.
	Synthetic bool
	// Repeated says that the check is made again when a record arrives, so it need not wait for a lease.
	Repeated bool
}
