package node

import "github.com/revokd/revokd/revocation"

// Summarize returns the summary of verified claims for [Node.Clears]. s is their former summary, or zero. For revokd's
// own packages only.
func (n *Node) Summarize(c *revocation.Claims, s revocation.Summary) revocation.Summary {
	n.table.Summarize(c, n.now.Load(), &s)
	return s
}

// Clears is [Node.CheckFresh] for a cached token that has not been parsed, and of which only the summary is known. Only
// an Active verdict is final. After any other the caller must parse the token and check its claims.
// For revokd's own packages only.
func (n *Node) Clears(s revocation.Summary, o CheckOptions) (v revocation.Verdict) {
	f := n.freshness.Load() // loaded first, so that the table is at least as fresh as f says
	// While the sample for dry runs wants more checks, the caller has to take the path that has the claims.
	if o.Freshness == FreshnessNow || n.dryRuns.budget.Load() > 0 ||
		!n.table.Clears(&s, n.now.Load(), &n.tokenStats.checkedKinds) {
		return v
	}
	v.Status = revocation.Active
	n.applyStaleness(&v, f, o)
	return v
}
