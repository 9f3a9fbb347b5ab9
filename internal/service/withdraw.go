package service

import (
	"context"

	"github.com/revokd/revokd/revocation"
)

// Withdrawal returns the write request that takes back the denies of a token's session and jti. For a token without
// iat, it also takes back the cutoffs that reject it. The token may have expired.
func (w *Writer) Withdrawal(ctx context.Context, raw string) WriteRequest {
	req := WriteRequest{Target: ByLogout, Request: revocation.Request{Action: revocation.Withdraw}}
	t, err := w.checker.verify(ctx, "token", raw)
	if t == nil {
		req.Err = err
		return req
	}

	// The token selects the rules. The matches tie the confirmation code and the idempotency key to its ids.
	policy := w.node.Policy()
	place, err := policy.Token(t.Claims)
	req.Request.Token = t.Claims
	req.Match = place.Match
	req.Err = err
	for _, matchOf := range []func(*revocation.Claims) (revocation.Match, error){policy.Session, policy.User} {
		if m, err := matchOf(t.Claims); err == nil {
			req.Also = append(req.Also, m)
		}
	}
	return req
}
