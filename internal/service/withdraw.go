package service

import (
	"context"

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
