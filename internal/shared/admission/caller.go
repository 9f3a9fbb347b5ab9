package admission

import (
	"slices"

	"github.com/revokd/revokd/internal/revocation"
)

// Caller is the author of a write, with its rights and limits.
type Caller struct {
	// Name identifies the caller. Callers with the same name share a rate limit, and a limit on how many distinct sets
	// of claim names ("shapes") they may revoke by.
	Name string
	// Records is a quota for each of Grants: the largest number of live records written on this node within that grant.
	// The records of all callers with the same grant count together. 0: no limit.
	Records int
	// Grants limits a remote caller to scopes such as one tenant: the claims that it revokes by must include all claims
	// of at least one grant. Without grants everything is allowed.
	Grants []revocation.Match

	// The other fields are for callers from the network. A program that uses the node directly leaves them empty.

	// Remote marks a network caller: Grants and rates apply, and a write that denies every token needs a confirmation.
	Remote bool
	// Admin exempts the caller from grants, rate limits, quotas and the limit on sets of claim names. An admin must be
	// able to write when another writer is out of control.
	Admin bool
	// ID names the credential in logs. A confirmation code (see [ConfirmError]) is valid only for the ID that got it.
	ID string
	// Rate is the number of records per second that the caller may write. If it is 0, the node's default [Rates] apply.
	Rate int
	// Stream says that the caller uses a stream. It gets the rate limit of streams, and backpressure instead of a
	// refusal.
	Stream bool
	// Actions is the set of writes that the caller may make within its grants. If it is 0, all are allowed.
	Actions Actions
	// Advice is appended to the refusal of a write that Actions lacks.
	Advice string
	// Idle says that the call is known to change nothing, so it is not charged to a rate limit.
	Idle bool
}

// isLimited reports whether limits apply to the caller. The nil Caller has none.
func (c *Caller) isLimited() bool { return c != nil && !c.Admin }

// shapeOwner returns the id under which the revocation table counts this caller's shapes. A shape is a set of claim
// names to revoke by, and each writer may introduce only a few. Admins are exempt.
func (c *Caller) shapeOwner() revocation.Definer {
	if !c.isLimited() {
		return revocation.Admin
	}
	return revocation.DefinerOf(c.Name)
}

// Granted reports whether m is within one of the caller's Grants, or the caller has none.
func (c *Caller) Granted(m revocation.Match) bool {
	return len(c.Grants) == 0 || slices.ContainsFunc(c.Grants, func(g revocation.Match) bool { return m.Contains(g) })
}

// Narrow adds the claims of one of the caller's Grants to m, the match that revokes a certain token. A caller that is
// limited to tenant=acme may not revoke {jti=x}, for example, but it may revoke {jti=x, tenant=acme}.
//
// lookup returns the token's claims. Narrow uses the first grant whose claim values the token has, and returns m
// unchanged if there is none. An error means that the result would have too many claims.
func (c *Caller) Narrow(m revocation.Match, lookup func(claim string) revocation.Value) (revocation.Match, error) {
	for _, g := range c.Grants {
		values := map[string]revocation.Value{}
		for _, name := range m.Names() {
			values[name], _ = m.Get(name)
		}
		within := true
		for _, name := range g.Names() {
			v, _ := g.Get(name)
			values[name] = v
			within = within && Alike(name, v, lookup(name))
		}
		if within {
			return revocation.NewMatch(values)
		}
	}
	return m, nil
}

// LimitedID returns c.ID unless c may log out and block every user, and then "". c may be nil.
func (c *Caller) LimitedID() string {
	if c == nil || c.Admin || len(c.Grants) == 0 && (c.Actions == 0 || c.Actions&(Logout|Block) == Logout|Block) {
		return ""
	}
	return c.ID
}
