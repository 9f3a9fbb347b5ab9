package revocation

import (
	"hash/maphash"
	"math"
	"slices"
	"sync"
	"time"
)

// A refresh token need not say what it is, and its access tokens may have all of its claims, also sid and gen. Two
// things tell them apart. The [Mark] of a session, which every node has, ends a grace period after the token that it
// has spent. And the node that was asked knows the lifetimes of the tokens that it has rotated.

const (
	// maxRotatedKinds limits [RotatedKinds], which starts anew when it is full.
	maxRotatedKinds = 4096
	// minUndatedRefreshLeft is how many milliseconds a token without iat must outlive the rotation that has overtaken
	// it to count as a refresh token. Its lifetime is unknown, and few access tokens live so long.
	minUndatedRefreshLeft = int64(90 * time.Minute / time.Millisecond)
)

// RotatedKinds has the lifetimes of the untyped tokens that a node has rotated, by [Policy.rotationKind]. The zero
// value is empty. It is safe for concurrent use.
type RotatedKinds struct {
	mu    sync.Mutex
	kinds map[uint64]rotatedKind
}

// rotatedKind has the range of a kind's lifetimes, and its latest grace period, in milliseconds.
type rotatedKind struct{ shortest, longest, grace int64 }

// Add records that c has been rotated with this grace period.
func (k *RotatedKinds) Add(p *Policy, c *Claims, grace time.Duration, now int64) {
	if IsRefresh(c) {
		return
	}
	key, lifetime := p.rotationKind(c), lifetimeOf(c, now)

	k.mu.Lock()
	defer k.mu.Unlock()
	if k.kinds == nil || len(k.kinds) == maxRotatedKinds {
		k.kinds = map[uint64]rotatedKind{}
	}
	held, known := k.kinds[key]
	if !known {
		held.shortest = lifetime
	}
	k.kinds[key] = rotatedKind{min(held.shortest, lifetime), max(held.longest, lifetime), grace.Milliseconds()}
}

// Rotates reports whether r, which does not call itself a refresh token, is one that rotates. stored is the record with
// the [Mark] of its session, or zero. grace is the grace period to assume if k knows none. If access is set, r is said
// to be an access token, and counts only if it has provably been spent. issuerTypes is [TokenStats.TypesRefresh].
func (k *RotatedKinds) Rotates(
	p *Policy, r *Refresh, stored Record, grace time.Duration, access, issuerTypes bool,
) bool {
	c := r.Claims
	k.mu.Lock()
	kind, known := k.kinds[p.rotationKind(c)]
	k.mu.Unlock()
	if !known {
		kind.grace = grace.Milliseconds()
	}

	mark := MarkOf(stored.Value)
	spentAt, spentExp := int64(mark.Second)*1000, int64(stored.ExpiresAt)*1000-kind.grace
	overtaken, dated, lifetime := r.Generation < mark.Generation, hasOwnIAT(c), lifetimeOf(c, spentAt)
	sameLifetime := known && dated && withinSecond(lifetime, kind.longest)
	sameExp := withinSecond(c.exp, spentExp)

	switch {
	case stored.Class == 0:
		return sameLifetime && !access
	case r.sessionDerived, // from this very token
		sameLifetime && (overtaken || !access),
		sameExp && r.Generation == mark.Generation-1 && c.iat < spentAt:
		return true
	case access, !known && (issuerTypes || HasType(c)):
		return false
	case known && dated && (lifetime < kind.shortest || lifetime > kind.longest):
		return sameExp // a session with a fixed end shortens each successor
	}

	// No refresh token lives shorter than the spent one had left. A doubt ends the session, which only costs a login.
	return lifetime >= spentExp-spentAt-1000 || !dated && overtaken && lifetime >= minUndatedRefreshLeft
}

// withinSecond reports whether two times in milliseconds differ only as rounding to seconds can make them.
func withinSecond(a, b int64) bool { return max(a, b)-1000 <= min(a, b) }

// rotationKind returns the hash of c's issuer, types and claim names. It leaves out the claims that a rotation adds,
// and those that a token has only if it was passed whole.
func (p *Policy) rotationKind(c *Claims) uint64 {
	var h maphash.Hash
	h.SetSeed(idHashSeed)
	h.WriteString(c.Issuer())

	ignored := [...]string{"gen", authTime, p.settings(c.Issuer()).roleClaims()[sessionRole], HeaderKID}
	for _, o := range c.others {
		if !slices.Contains(ignored[:], o.name) && !NodeClaim(o.name) {
			h.WriteByte(0)
			h.WriteString(o.name)
		}
		if kind, _ := o.value.AsString(); slices.Contains(typeClaims[:], o.name) {
			h.WriteString(kind)
		}
	}
	return h.Sum64()
}

// lifetimeOf returns for how many milliseconds c is valid. Without iat, it counts from the given time.
func lifetimeOf(c *Claims, from int64) int64 {
	switch {
	case !c.hasExp:
		return math.MaxInt64
	case hasOwnIAT(c):
		return c.exp - c.iat
	}
	return c.exp - from
}

// hasOwnIAT reports whether c says when it was issued itself. orig_iat may be the time of the login.
func hasOwnIAT(c *Claims) bool { return c.hasIAT && !c.usesOrigIAT }

// HasType reports whether the token says what it is, in a claim such as typ or token_use.
func HasType(c *Claims) bool {
	return slices.ContainsFunc(typeClaims[:], func(name string) bool { return c.Lookup(name).kind == KindString })
}
