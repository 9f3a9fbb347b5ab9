package node

import (
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/view"
)

// Clears is a fast check of a cached token by its [revocation.Summary], without parsing the token. It can only prove a
// token Active. After any other verdict the caller must parse the token and call [Node.CheckAfter].
func (n *Node) Clears(s revocation.Summary, o view.CheckOptions) (v revocation.Verdict) {
	f := n.freshness.Load() // loaded first, so that the table is at least as fresh as f says
	// Give no verdict while checks are being sampled for dry runs. Sampling needs the claims, so the caller must make a
	// full check.
	if o.Freshness == view.Now || n.checkSampler.budget.Load() > 0 ||
		!n.table.Clears(&s, n.now.Load(), &n.tokenStats.checkedKinds) {
		return v
	}
	v.Status = revocation.Active
	n.applyStaleness(&v, f, o)
	return v
}
