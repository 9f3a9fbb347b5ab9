package revocation

import (
	"hash/maphash"
	"math"
	"slices"
	"strings"
	"sync"
	"time"
)

// A refresh token need not say what it is, and its access tokens may have all of its claims, also sid and gen. What
// always tells them apart is that it lives much longer. So a token counts as one that rotates if it lives at least half
// as long as those that have rotated: in its own session, which every node knows from the [Mark], or with the same
// claim names, which only the node knows that was asked. A doubt ends a session, because that only costs a login.

const (
	// maxRotatedKinds limits [RotatedKinds], which starts anew when it is full.
	maxRotatedKinds = 4096
	// minUndatedRefreshLeft is how many milliseconds a token without iat must outlive the rotation that has overtaken
	// it to count as a refresh token. Its lifetime is unknown, and few access tokens live so long.
	minUndatedRefreshLeft = int64(90 * time.Minute / time.Millisecond)
)

// RotatedKinds has the lifetimes of the untyped refresh tokens that a node has rotated, by a hash of their issuer and
// claim names. The zero value is empty. It is safe for concurrent use.
type RotatedKinds struct {
	mu    sync.Mutex
	kinds map[uint64]rotatedKind
}

// rotatedKind describes the longest-lived token of a kind. Its fields are in milliseconds.
type rotatedKind struct{ lifetime, grace, until int64 }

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
	if held := k.kinds[key]; lifetime >= held.lifetime || held.until < now {
		k.kinds[key] = rotatedKind{lifetime, grace.Milliseconds(), now + min(lifetime, maxFiniteLifetime)}
	}
}

// Rotates reports whether r, a token that does not say what it is, is a refresh token that rotates. stored is the
// record with the [Mark] of its session, or zero. grace is the grace period to assume if k knows none.
func (k *RotatedKinds) Rotates(p *Policy, r *Refresh, stored Record, grace time.Duration, now int64) bool {
	c := r.Claims
	k.mu.Lock()
	kind, known := k.kinds[p.rotationKind(c)]
	k.mu.Unlock()

	switch {
	case known && lifetimeOf(c, now) >= kind.lifetime/2:
		return true
	case stored.Class == 0:
		return false
	case r.sessionDerived: // from this very token
		return true
	case !known:
		kind.grace = grace.Milliseconds()
	}

	// The mark outlasts the token that it has spent by the grace period.
	mark := MarkOf(stored.Value)
	spentAt := int64(mark.Second) * 1000
	spentLeft := int64(stored.ExpiresAt)*1000 - kind.grace - spentAt
	lifetime := lifetimeOf(c, spentAt)
	return lifetime >= spentLeft/2 ||
		!hasOwnIAT(c) && r.Generation < mark.Generation && lifetime >= minUndatedRefreshLeft
}

// rotationKind returns the hash of c's issuer and claim names. It leaves out the claims that a rotation adds, and those
// that a token has only if it was passed whole.
func (p *Policy) rotationKind(c *Claims) uint64 {
	ignored := [...]string{"gen", authTime, p.settings(c.Issuer()).roleClaims()[sessionRole], HeaderKID}
	var h maphash.Hash
	h.SetSeed(idHashSeed)
	h.WriteString(c.Issuer())
	for _, o := range c.others {
		if !slices.Contains(ignored[:], o.name) && !NodeClaim(o.name) {
			h.WriteByte(0)
			h.WriteString(o.name)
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

// IsAccess reports whether the token declares itself an access token: a claim such as token_use begins with "access".
func IsAccess(c *Claims) bool {
	return slices.ContainsFunc(typeClaims[:], func(name string) bool {
		kind, _ := c.Lookup(name).AsString()
		return strings.HasPrefix(strings.ToLower(kind), "access")
	})
}
