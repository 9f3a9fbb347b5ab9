package doctorcmd

import (
	"context"
	"fmt"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/cli/cmdutil"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// checkNodeVerdicts compares the node's verdict on each token with what the logout should have done.
func (a *appTest) checkNodeVerdicts(ctx context.Context) error {
	// Check the token that was sent with the logout first. After a renewal it may not be among the given tokens.
	for i, t := range append([]tokenReport{{raw: a.currentTokens.access, Login: 1}}, a.report.Tokens...) {
		if i > 0 && (t.Login == 0 || t.raw == a.currentTokens.access) {
			continue
		}
		name := ifElse(i == 0, a.logoutTokenName(), fmt.Sprint("token ", i))
		res, err := askNode(ctx, a.env, a.node.Check, t.raw)

		revoked := res.GetVerdict() == revokdv1.Verdict_VERDICT_REVOKED
		const active = " is still active at the node after the logout"
		switch {
		case err != nil:
			return fmt.Errorf("check after the logout: %s: %w", name, err)
		case !revoked && res.GetVerdict() != revokdv1.Verdict_VERDICT_ACTIVE:
			return fmt.Errorf("check after the logout: %s: the verdict is unknown: %s", name, res.GetUnknownCause())
		case revoked == (t.Login == 1 || a.everywhere): // as expected
		case revoked:
			a.report.addProblem("revokes_too_much", name+", of another login, is revoked at the node after the logout",
				adviceLogOutOnlySession)
		case i == 0:
			a.report.addProblem("not_revoked", "the token"+active,
				"call revokd's logout in that route, do not hide its errors, and give the application these nodes")
		case t.Login > 1:
			a.report.addProblem("survives", name+", of another login,"+active, adviceLogOutEverywhere)
		case a.refreshRoute != nil: // the application may have revoked it in its database, which the routes will show
			a.report.Notes = append(a.report.Notes,
				problem{Kind: "still_active", Message: name + active + ", so only the application can refuse it"})
		default:
			a.report.addProblem("survives", name+", the refresh token,"+active,
				"call revokd's logout in that route, and pass it the refresh token ({refresh} in --logout-url) or "+
					"give both tokens one sid; if the application revokes it elsewhere, show that with --refresh-url")
		}
		a.addStep(&route{name: "revokd check"}, name, response{result: ifElse(revoked, "revoked", "active")}, 0)
	}
	return a.checkLifetimes(ctx)
}

// askNode calls Check or Explain for a token, with a fresh read.
func askNode[Res any](
	ctx context.Context, c *cmdutil.Env,
	method func(context.Context, *connect.Request[revokdv1.CheckRequest]) (*connect.Response[Res], error), raw string,
) (*Res, error) {
	req := &revokdv1.CheckRequest{
		Subject: &revokdv1.CheckRequest_Token{Token: raw}, Freshness: revokdv1.Freshness_FRESHNESS_NOW,
	}
	res, err := cmdutil.Call(ctx, c, method, req)
	// The report cannot say whether a key is here: a sidecar forwards the dry run, but answers checks itself.
	if isUnknownIssuer(err) {
		req.Verified = true
		if stated, statedErr := cmdutil.Call(ctx, c, method, req); statedErr == nil {
			return stated, nil
		}
	}
	return res, err
}

// checkForgedLogout checks that forged tokens at the logout route revoke nothing. Without a key, the node cannot notice
// that an application calls a token verified which is not.
func (a *appTest) checkForgedLogout(ctx context.Context) error {
	if a.logoutRoute == nil || !a.report.keyless() {
		return nil
	}

	// The status proves nothing, because many logout routes give the same one to everybody.
	a.call(ctx, a.logoutRoute, a.currentTokens.forged())
	res, err := cmdutil.Call(ctx, a.env, a.node.Check, &revokdv1.CheckRequest{
		Subject:  &revokdv1.CheckRequest_Token{Token: a.currentTokens.access},
		Verified: true, Freshness: revokdv1.Freshness_FRESHNESS_NOW,
	})
	if err != nil {
		return fmt.Errorf("check after a forged logout: %w", err)
	}
	if res.GetVerdict() == revokdv1.Verdict_VERDICT_REVOKED {
		a.report.addProblem("unprotected",
			a.logoutRoute.name+" has revoked the login for a forged token, so anybody can log anybody out",
			"verify the signature in that route before you mark the token as verified")
	}
	return nil
}

// isUnknownIssuer reports whether err is the refusal that a node or sidecar without a key gives for a token.
func isUnknownIssuer(err error) bool {
	if err == nil {
		return false
	}
	_, _, detail := cmdutil.Describe(err)
	return detail.GetKind() == "unknown_issuer"
}
