package service

import (
	"cmp"
	"context"

	"github.com/revokd/revokd/internal/revocation"
)

// RevokeToken revokes a token as RFC 7009 asks: a refresh token with its session, and any other token alone. refresh is
// the caller's hint that it is a refresh token. parseErr, if not nil, says why the protocol could not parse the
// request, which is then refused and audited.
func (w *Writer) RevokeToken(
	ctx context.Context, by Call, raw string, refresh bool, parseErr error,
) (Receipt, error) {
	p := w.newLogoutPlan(by.Caller)
	var t *requestToken
	err := parseErr
	if err == nil {
		t, err = p.verify(ctx, writeToken{field: "token", raw: raw}, refresh)
	}

	switch {
	case err != nil:
		p.requests = []WriteRequest{{Target: ByToken, Err: err}}
	case t.refresh:
		p.endSession(t)
	default:
		p.endToken(t.Claims)
		p.endSuccessors(t) // in case it is a refresh token that does not say so
	}
	for i := range p.requests {
		p.requests[i].Reason = revocation.ReasonLogout
	}

	results, receipt, err := w.WriteWithoutCredential(ctx, by, p.requests, Options{})
	for i := range results {
		err = cmp.Or(err, results[i].Err)
	}
	w.warnIfTokensMissed(&by, p.notes)
	return receipt, err
}
