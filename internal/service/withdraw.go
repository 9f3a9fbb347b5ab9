package service

import (
	"context"

	"github.com/revokd/revokd/internal/shared/stepresult"
	"github.com/revokd/revokd/revocation"
)

// Withdrawal returns the order that withdraws the denies of a token's session and jti, and for a token without iat also
// the cutoffs. The token may have expired.
func (w *Writer) Withdrawal(ctx context.Context, raw string) WriteRequest {
	o := WriteRequest{Target: ByLogout, Request: revocation.Request{Action: revocation.Withdraw}}
	t, err := w.checker.verify(ctx, "token", raw)
	if t == nil {
		o.Err = err
		return o
	}
	// The token selects the rules. The matches tie the confirmation code and the idempotency key to its ids.
	policy := w.node.Policy()
	place, err := policy.Token(t.Claims)
	o.Request.Token, o.Match, o.Err = t.Claims, place.Match, err
	for _, of := range []func(*revocation.Claims) (revocation.Match, error){policy.Session, policy.User} {
		if m, err := of(t.Claims); err == nil {
			o.Also = append(o.Also, m)
		}
	}
	return o
}

// Advice says how to let new logins in, if a rule that rejects this token may reject them too. Otherwise it is empty.
func (c *Checker) Advice(e *Explanation) string {
	if advice := e.Remedy(); advice != "" {
		return advice
	}
	for _, s := range e.Steps {
		switch _, dated := c.Policy().IssuedAt(e.claims); {
		case s.Result != stepresult.Revokes:
		case !dated && (s.Class == revocation.ClassIssuedBefore || s.Found.DeniesID()),
			s.Class == revocation.ClassDeny && c.Policy().TokenRepeats(e.claims):
			return "new logins with the same claims are refused too, because " + revocation.UndatedAdvice(0) +
				". Or an administrator lets them in, and the old ones with them: revokd withdraw TOKEN"
		case s.Found.DeniesID():
			return "if new logins get the same session id or jti, they are refused too. An administrator lets them " +
				"in with this token: revokd withdraw TOKEN"
		}
	}
	return ""
}
