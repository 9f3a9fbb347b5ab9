package revocation

import (
	"math"
	"strings"
	"sync/atomic"
)

// issuerSteps is the list of lookup steps of a check, specialized for one issuer: whatever depends only on iss is
// precomputed. The generic steps of an [issuerStepsCache] precompute nothing, and work for any issuer.
type issuerSteps struct {
	issuer   string    // the iss claim that the steps are specialized for
	settings *Settings // the issuer's settings; nil in the generic steps, which look them up for each token
	// maxOrdinaryLifetime is the largest exp - iat, in milliseconds, that hasOrdinaryTimes accepts. It is math.MinInt64
	// if the verdict may depend on other settings too.
	maxOrdinaryLifetime int64
	steps               []step // one for each of snapshot.steps, in the same order
	lanes               lanes  // the steps on jti, sid or sub, which are hashed together; none in the generic steps
}

// maxCachedIssuers is the number of issuers that get steps of their own. Tokens of further issuers use the generic
// steps.
const maxCachedIssuers = 64

// issuerStepsCache holds the [issuerSteps] of one snapshot. An issuer gets its entry with its first token, whether or
// not the policy lists it. Entries are never removed.
type issuerStepsCache struct {
	firstAdded atomic.Pointer[issuerSteps] // the entry that was added first; most nodes have only one issuer
	generic    issuerSteps                 // for tokens whose issuer has no entry
	// count is the number of entries in slots. Concurrent additions can take it a little beyond maxCachedIssuers.
	count atomic.Int32
	slots [2 * maxCachedIssuers]atomic.Pointer[issuerSteps] // hash table with linear probing

	layouts summaryLayoutSet // the shared half of each [Summary] that was made from these steps
}

// newIssuerStepsCache returns the cache for the snapshot v. It is prefilled for the issuers in old, the cache of the
// previous snapshot, which may be nil.
func newIssuerStepsCache(v *snapshot, old *issuerStepsCache) *issuerStepsCache {
	cache := &issuerStepsCache{generic: issuerSteps{steps: v.steps, maxOrdinaryLifetime: math.MinInt64}}
	if old == nil {
		return cache
	}
	for i := range old.slots {
		if entry := old.slots[i].Load(); entry != nil {
			cache.findOrAdd(v, entry.issuer)
		}
	}
	return cache
}

// stepsFor returns the lookup steps for the token's issuer.
func (v *snapshot) stepsFor(c *Claims) *issuerSteps {
	if r := v.firstIssuerSteps(c); r != nil {
		return r
	}
	iss := &c.known[placeIssuer]
	if iss.kind > KindString {
		return &v.byIssuer.generic // a value that is not a string cannot name an issuer
	}
	return v.byIssuer.findOrAdd(v, iss.s)
}

// firstIssuerSteps is the part of stepsFor that is small enough to be inlined. It returns nil unless the token comes
// from the issuer that was cached first.
func (v *snapshot) firstIssuerSteps(c *Claims) *issuerSteps {
	if r, iss := v.byIssuer.firstAdded.Load(), &c.known[placeIssuer]; r != nil &&
		iss.kind <= KindString && r.issuer == iss.s {
		return r
	}
	return nil
}

// issuerStartIndex returns the index in issuerStepsCache.slots at which the search for an issuer starts. It hashes the
// end and the middle of the name, where the issuers of one provider differ.
func issuerStartIndex(issuer string) int {
	h := uint64(len(issuer))
	if len(issuer) >= 8 {
		h = h*issuerHashMultiplier ^ uint64At(issuer, len(issuer)-8)
		h = h*issuerHashMultiplier ^ uint64At(issuer, (len(issuer)-8)/2)
	}
	return int(h * issuerHashMultiplier >> 57) // the top 7 bits, for 128 slots
}

// issuerHashMultiplier mixes the bits in issuerStartIndex. It is 2^64 divided by the golden ratio, as in Fibonacci
// hashing.
const issuerHashMultiplier = 0x9e3779b97f4a7c15

// findOrAdd returns the steps of an issuer, and creates them if needed. It returns the generic steps if the cache is
// full or the name is too long.
func (cache *issuerStepsCache) findOrAdd(v *snapshot, issuer string) *issuerSteps {
	for start, i := issuerStartIndex(issuer), 0; i < len(cache.slots); i++ {
		slot := &cache.slots[(start+i)%len(cache.slots)]
		entry := slot.Load()
		if entry == nil {
			if cache.count.Load() >= maxCachedIssuers || len(issuer) > MaxValueBytes {
				break
			}

			added := newIssuerSteps(v, strings.Clone(issuer))
			if slot.CompareAndSwap(nil, added) {
				cache.firstAdded.CompareAndSwap(nil, added)
				cache.count.Add(1)
				return added
			}
			entry = slot.Load() // another goroutine has filled the slot, possibly for this issuer
		}

		if entry.issuer == issuer {
			return entry
		}
	}
	return &cache.generic
}

// newIssuerSteps specializes the steps of v for one issuer.
func newIssuerSteps(v *snapshot, issuer string) *issuerSteps {
	settings := v.policy.settings(issuer)
	r := &issuerSteps{
		issuer:              issuer,
		settings:            settings,
		maxOrdinaryLifetime: settings.fastPathLifetime(),
		steps:               make([]step, len(v.steps)),
	}

	name := String(issuer)
	for i, s := range v.steps {
		r.steps[i] = s.forIssuer(&name)
	}
	r.lanes.assign(r.steps)
	return r
}

// hasOrdinaryTimes reports whether the token's times obviously allow Active: it has iat and exp, has not expired, and
// does not live longer than its issuer's tokens may. False means only that [Settings.checkLifetime] must decide.
func (r *issuerSteps) hasOrdinaryTimes(c *Claims, now int64) bool {
	return c.hasIAT && c.hasExp && c.exp >= now && c.exp-c.iat <= r.maxOrdinaryLifetime
}

// checkLifetime is [Settings.checkLifetime] with a fast path for ordinary tokens.
func (r *issuerSteps) checkLifetime(
	v *snapshot, c *Claims, now, slack int64, wall func() int64,
) (issued int64, cause Cause) {
	if r.hasOrdinaryTimes(c, now) {
		return c.iat, CauseNone
	}
	settings := r.settings
	if settings == nil {
		settings = v.policy.settings(c.Issuer())
	}
	return settings.checkLifetime(c, now, slack, wall)
}
