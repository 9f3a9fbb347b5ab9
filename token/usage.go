package token

import "sync/atomic"

// manyRejected is how many tokens a set of keys may reject, before it has verified any, until it is reported. A few
// stale or forged tokens may come before the first good one.
const manyRejected = 20

// usage shows whether a set of keys is the right one, which its text cannot. All keys of a set share it: one that is
// kept for a rotation need not have signed anything.
type usage struct {
	verified atomic.Bool
	rejected atomic.Int64 // counts only until a token is verified
}

// accept notes that the set has verified a signature.
func (u *usage) accept() {
	if !u.verified.Load() { // a store for each token would make the cores contend
		u.verified.Store(true)
	}
}

// reject notes that the set has rejected a token. It returns true once, when [usage.noneVerified] becomes true.
func (u *usage) reject() bool { return !u.verified.Load() && u.rejected.Add(1) == manyRejected }

// noneVerified reports whether the set has rejected many tokens and verified none.
func (u *usage) noneVerified() bool { return !u.verified.Load() && u.rejected.Load() >= manyRejected }
