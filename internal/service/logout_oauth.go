package service

import (
	"cmp"
	"context"

	"github.com/revokd/revokd/revocation"
)

// RevokeToken revokes a token as RFC 7009 asks: a refresh token with its session, and any other alone. refresh is the
// caller's hint, and unreadable says why the protocol could not parse the request.
func (w *Writer) RevokeToken(
	ctx context.Context, by Call, raw string, refresh bool, unreadable error,
) (Receipt, error) {
	p := &logoutPlan{writer: w, by: by.Caller, policy: w.node.Policy()}
	t, err := (*presented)(nil), unreadable
	if err == nil {
		t, err = p.verify(ctx, "token", raw, refresh)
	}
	switch {
	case err != nil:
		p.orders = []WriteRequest{{Target: ByToken, Err: err}}
	case t.refresh:
		p.endSession(t)
	default:
		p.endToken(t.Claims)
		p.endSuccessors(t)
	}
	for i := range p.orders {
		p.orders[i].Reason = revocation.ReasonLogout
	}
	results, receipt, err := w.WriteSigned(ctx, by, p.orders, Options{})
	for i := range results {
		err = cmp.Or(err, results[i].Err)
	}
	w.logNoMatch(&by, p.notes)
	return receipt, err
}
