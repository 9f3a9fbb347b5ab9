package replica

import (
	"context"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/view"
)

// These methods are for the middleware of package client.

// Inspect is a check for claims that may be forged, so the nodes learn nothing from them. The steps are those of the
// records at hand, and may be incomplete.
func (r *Replica) Inspect(claims *revocation.Claims) (v revocation.Verdict, steps []revocation.Step) {
	_, steps = r.Explain(claims)
	r.Check(context.Background(), claims, view.CheckOptions{Freshness: r.cfg.Freshness, Synthetic: true}, &v)
	return v, steps
}

// UserClaim returns the claim that names the users of an issuer. It may not be known until a node has answered.
func (r *Replica) UserClaim(issuer string) (claim string, known bool) {
	switch {
	case r.snap.Load().phase != empty:
		return r.Policy().Settings(issuer).UserClaim, true
	case r.cfg.UserClaim == "sub": // the nodes may have none, so the fallback claims count
		return "", true
	}
	return r.cfg.UserClaim, r.cfg.UserClaim != ""
}

// Limited reports whether the tokens of an issuer are known to have a limited lifetime.
func (r *Replica) Limited(issuer string) bool {
	return r.snap.Load().phase != empty && r.Policy().Settings(issuer).MaxTokenLifetime != revocation.Unlimited
}

// Logger returns the log of the replica.
func (r *Replica) Logger() hclog.Logger { return r.log }

// Advice returns the log for what a developer must see even if that of the replica is off.
func (r *Replica) Advice() hclog.Logger { return r.cfg.Advice }

// Go calls run in a goroutine. Close cancels its context and waits for it.
func (r *Replica) Go(run func(context.Context)) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return ErrClosed
	}
	r.spawn(run)
	return nil
}
