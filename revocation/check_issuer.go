package revocation

import (
	"math"
	"strings"
	"sync/atomic"
)

// issuerSteps is the list of lookup steps of a check, specialised for one issuer: whatever depends only on iss is
// precomputed.
type issuerSteps struct {
	issuer   string
	settings *Settings // nil: the settings of the issuer must be looked up
	plain    int64     // see [Settings.plain]
	steps    []step
	lanes    lanes // none in the common route
}

// maxCachedIssuers is the number of issuers with a route of their own. Tokens of other issuers take the common route.
const maxCachedIssuers = 64

// issuerStepsCache caches a route for each issuer. An issuer gets its route with its first token, whether or not the policy lists
// it.
type issuerStepsCache struct {
	first  atomic.Pointer[issuerSteps] // the first issuer; most nodes have only one
	common issuerSteps
	known  atomic.Int32
	slots  [2 * maxCachedIssuers]atomic.Pointer[issuerSteps] // hash table with linear probing

	layouts layouts // of the summaries that were made with these routes
}

// newIssuerStepsCache returns the route cache for v, prefilled for the issuers in old.
func newIssuerStepsCache(v *snapshot, old *issuerStepsCache) *issuerStepsCache {
	r := &issuerStepsCache{common: issuerSteps{steps: v.steps, plain: math.MinInt64}}
	if old == nil {
		return r
	}
	for i := range old.slots {
		if held := old.slots[i].Load(); held != nil {
			r.find(v, held.issuer)
		}
	}
	return r
}

// stepsFor returns the lookup steps that are precomputed for the token's issuer.
func (v *snapshot) stepsFor(c *Claims) *issuerSteps {
	if r := v.firstIssuerSteps(c); r != nil {
		return r
	}
	iss := &c.known[placeIssuer]
	if iss.kind > KindString {
		return &v.byIssuer.common // a value that is not a string cannot name an issuer
	}
	return v.byIssuer.find(v, iss.s)
}

// firstIssuerSteps is the part of route that can be inlined. It returns nil unless the token is of the first issuer.
func (v *snapshot) firstIssuerSteps(c *Claims) *issuerSteps {
	if r, iss := v.byIssuer.first.Load(), &c.known[placeIssuer]; r != nil && iss.kind <= KindString && r.issuer == iss.s {
		return r
	}
	return nil
}

// slotOf returns an issuer's index in routes.slots. It hashes the end and the middle of the name, where the issuers of
// one provider differ.
func slotOf(issuer string) int {
	h := uint64(len(issuer))
	if len(issuer) >= 8 {
		h = h*issuerMix ^ word(issuer, len(issuer)-8)
		h = h*issuerMix ^ word(issuer, (len(issuer)-8)/2)
	}
	return int(h * issuerMix >> 57)
}

const issuerMix = 0x9e3779b97f4a7c15 // an odd number with evenly spread bits

// find returns the route of an issuer, and creates it if needed. It returns the common route if the cache is full.
func (r *issuerStepsCache) find(v *snapshot, issuer string) *issuerSteps {
	for at, i := slotOf(issuer), 0; i < len(r.slots); i++ {
		slot := &r.slots[(at+i)%len(r.slots)]
		held := slot.Load()
		if held == nil {
			if r.known.Load() >= maxCachedIssuers || len(issuer) > MaxValueBytes {
				break
			}
			if made := newIssuerSteps(v, strings.Clone(issuer)); slot.CompareAndSwap(nil, made) {
				r.first.CompareAndSwap(nil, made)
				r.known.Add(1)
				return made
			}
			held = slot.Load()
		}
		if held.issuer == issuer {
			return held
		}
	}
	return &r.common
}

func newIssuerSteps(v *snapshot, issuer string) *issuerSteps {
	settings := v.policy.settings(issuer)
	r := &issuerSteps{issuer: issuer, settings: settings, plain: settings.plain(), steps: make([]step, len(v.steps))}
	name := String(issuer)
	for i, s := range v.steps {
		r.steps[i] = s.of(&name)
	}
	r.lanes.assign(r.steps)
	return r
}

// ordinary reports whether the token's times obviously allow Active.
func (r *issuerSteps) ordinary(c *Claims, now int64) bool {
	return c.hasIAT && c.hasExp && c.exp >= now && c.exp-c.iat <= r.plain
}

// checkLifetime is [Settings.checkLifetime] with a fast path for ordinary tokens.
func (r *issuerSteps) checkLifetime(v *snapshot, c *Claims, now, slack int64, wall func() int64) (issued int64, cause Cause) {
	if r.ordinary(c, now) {
		return c.iat, CauseNone
	}
	settings := r.settings
	if settings == nil {
		settings = v.policy.settings(c.Issuer())
	}
	return settings.checkLifetime(c, now, slack, wall)
}
