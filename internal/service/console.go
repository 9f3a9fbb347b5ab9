package service

import (
	"context"
	"slices"
	"time"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/view"
)

// The methods of this file are for the web console. They work only with the Checker of a node, not of a sidecar or
// gateway.

// EachStanding calls fn for each rule that also rejects future logins, such as a block, until fn returns false. It
// scans the whole table.
func (c *Checker) EachStanding(fn func(revocation.Standing) bool) {
	c.node.Table().EachStanding(c.node.Now(), fn)
}

// IsStanding reports whether the rule with fingerprint f is in force and also rejects future logins, as a block does.
func (c *Checker) IsStanding(f revocation.Fingerprint) bool {
	_, ok := c.node.Table().Standing(f, c.node.Now())
	return ok
}

// RulesOut reports whether it is certain that no rule with the given claim names and [revocation.Class] matches a
// token, although claims may hold only some of the token's claims.
func (c *Checker) RulesOut(claims *revocation.Claims, names []string, class revocation.Class) bool {
	return c.node.Table().RulesOut(claims, names, class, c.node.Now())
}

// NeedsIssuer reports whether the caller's writes must name their issuer, because there is no default issuer for this
// caller.
func (w *Writer) NeedsIssuer(by *access.Caller) bool {
	_, err := w.defaultIssuer(by)
	return err != nil
}

// PredictLoginAfterCutoff predicts whether a new login would be accepted after a cutoff for m; see
// [node.Node.AfterCutoff].
func (c *Checker) PredictLoginAfterCutoff(m revocation.Match) revocation.Outlook {
	return c.node.AfterCutoff(m)
}

// Fresh reports whether the node has caught up with a majority within its staleness limit.
func (c *Checker) Fresh() bool { return c.node.FreshFor() > 0 }

// consoleSessionIssuer is the iss under which console sessions are revoked. Checks do one lookup per set of claim names
// in use, so reusing the set {iss, jti} of ordinary revocations costs them nothing.
const consoleSessionIssuer = "revokd:console"

// SignedOut reports whether a console session has been revoked, or may have been. Only [Writer.SignOut] revokes one;
// rules for all tokens do not apply to it.
func (c *Checker) SignedOut(id string) bool {
	var claims revocation.Claims
	_ = claims.Set("iss", revocation.String(consoleSessionIssuer)) // the names are valid
	_ = claims.Set("jti", revocation.String(id))

	if !c.node.Standing(context.Background(), view.MaxReadWait).Answers() {
		return true
	}
	_, steps := c.node.Explain(&claims)
	for _, s := range steps {
		if s.Found != nil && s.Found.Class == revocation.ClassDeny && slices.Contains(s.Shape.Names, "jti") {
			return true
		}
	}
	return false
}

// Limits of [Writer.SignOut].
const (
	signOutAckTimeout   = 3 * time.Second // how long to wait for the other nodes
	readOnlySignOutRate = 5               // sign-outs per second for each read-only credential
)

// SignOut revokes a console session for its remaining lifetime, left, and waits for all nodes. Every caller may revoke
// its own session, whatever its role and grants. Errors are those of [Writer.Write].
func (w *Writer) SignOut(ctx context.Context, by Call, id string, left time.Duration) (Receipt, error) {
	values := map[string]revocation.Value{"jti": revocation.String(id)}
	if !w.node.Policy().Together {
		values["iss"] = revocation.String(consoleSessionIssuer)
	}
	req := WriteRequest{Target: ByPrepared}
	req.Match, req.Err = revocation.NewMatch(values)
	req.ExpiresAt = max(w.checker.Clocks()) + left.Milliseconds()
	req.Reason = revocation.ReasonLogout

	// Anybody may sign out, so lift the caller's limits on grants, actions and records, in a copy. A read-only
	// credential gets a small rate limit for this write.
	if by.Caller != nil {
		unrestricted := *by.Caller
		unrestricted.Grants = nil
		unrestricted.Actions = 0
		unrestricted.Records = 0
		if !unrestricted.Has(access.Writers) {
			unrestricted.Rate = readOnlySignOutRate
		}
		by.Caller = &unrestricted
	}

	var options Options
	options.Ack = node.AckAll
	options.AckTimeout = signOutAckTimeout
	// Ignore cancellation, because the browser tab may close at once.
	results, receipt, err := w.Write(context.WithoutCancel(ctx), by, []WriteRequest{req}, options)
	if err == nil {
		err = results[0].Err
	}
	return receipt, err
}
