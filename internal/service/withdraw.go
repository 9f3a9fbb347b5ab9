package service

import (
	"context"

	"github.com/revokd/revokd/internal/revocation"
)

// WithdrawalRequest returns the write request that takes back the denies of a token's session and jti. For a token
// without iat, it also takes back the cutoffs that reject it. The token may have expired.
func (w *Writer) WithdrawalRequest(ctx context.Context, raw string) WriteRequest {
	req := WriteRequest{Target: ByPrepared, Request: revocation.Request{Action: revocation.Withdraw}}
	// Without a key, the token stands for its ids, which the administrator could name as well.
	t, err := w.checker.verifyFor(ctx, nil, writeToken{"token", raw, w.checker.Keyless()}, ignoreRefetch)
	if t == nil {
		req.Err = err
		return req
	}

	// The node finds the rules to withdraw from Request.Token. The matches are set only so that a confirmation code or
	// an idempotency key is valid for this token's ids and no others.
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
