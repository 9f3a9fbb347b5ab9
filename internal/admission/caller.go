package admission

import (
	"slices"

	"github.com/revokd/revokd/revocation"
)

// Caller is the author of a write, with its rights and limits.
type Caller struct {
	// Name identifies the caller. Callers with the same name share a rate and a share of the shapes.
	Name string
	// Records is the largest number of live records on this node under each of Grants, from all callers that have the grant. 0: no limit.
	Records int
	// Grants limits what a remote caller may write: a match must contain all claims of one of them. Without grants every match is allowed.
	Grants []revocation.Match

	// The other fields are for callers from the network. A program that uses the node directly leaves them empty.

	// Remote: grants and rates apply, and a write that denies every token needs a confirmation.
	Remote bool
	// Admin: no grants, rates, quotas or shares of the shapes apply. An admin must be able to write when another writer is out of control.
	Admin bool
	// ID names the credential in logs. A confirmation is valid for one ID.
	ID string
	// Rate is the number of records per second that the caller may write. 0: see [Rates].
	Rate int
	// Stream: the caller uses a stream. It has the rate of streams, and waits for it instead of being refused.
	Stream bool
	// Actions limits what the caller may do within its grants. 0: no limit.
	Actions Actions
	// Idle: the call is known to change nothing, so it uses up no rate.
	Idle bool
}

// bound reports whether limits apply to the caller. The nil Caller has none.
func (c *Caller) bound() bool { return c != nil && !c.Admin }

// definer returns the definer for the table, which limits each writer's share of the shapes.
func (c *Caller) definer() revocation.Definer {
	if !c.bound() {
		return revocation.Admin
	}
	return revocation.DefinerOf(c.Name)
}

// Granted reports whether the caller may write a match.
func (c *Caller) Granted(m revocation.Match) bool {
	return len(c.Grants) == 0 || slices.ContainsFunc(c.Grants, func(g revocation.Match) bool { return m.Contains(g) })
}

// Narrow adds the claims of a grant to a match that was made from a token. That lets a caller with grants revoke by token. lookup returns the claims of the
// token. If the token is in no grant, the match does not change. The error says that there are too many claims.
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
