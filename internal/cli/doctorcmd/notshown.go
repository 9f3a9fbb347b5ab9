package doctorcmd

import (
	"slices"
	"strings"
)

// addNotShown lists in r.NotShown what could not be tested with the given flags and tokens, so that the user does not
// mistake "0 problems" for a complete test.
func (a *appTest) addNotShown(r *report) {
	// Without a session id, a logout misses the session's renewed tokens. Warn of that even if no renewal was seen,
	// because an application may renew tokens in any response. Skip the warning if the logout has revoked the tokens of
	// all devices.
	endedAll := a.otherDeviceRefusals > 0 && a.otherDeviceRefusals == len(a.otherTokens)*len(a.refusingRoutes)
	sessionless := func(t tokenReport) bool { return t.Login == 1 && !t.Refresh && t.SessionClaim == "" }
	if !endedAll && slices.ContainsFunc(r.Tokens, sessionless) {
		r.Notes = append(r.Notes, problem{
			Kind: "no_session",
			Message: "the token has no session id, so a logout does not revoke this login's earlier or renewed " +
				"tokens: " + adviceAddSessionID + ", or name their session's claim with the nodes' --session-claim",
		})
	}

	app := r.App != nil
	refresh := slices.ContainsFunc(r.Tokens, func(t tokenReport) bool { return t.Refresh && t.Login <= 1 })
	signature := a.currentTokens.access[strings.LastIndexByte(a.currentTokens.access, '.')+1:]
	for _, gap := range []struct {
		open            bool
		kind, what, how string
	}{
		{!app, "application", "that your application refuses a revoked token", "add --url"},
		{
			len(a.refusingRoutes) < len(a.protectedRoutes), "application",
			"that your application's logout works: all or part of it is untested", "fix the problems first",
		},
		{app && a.logoutRoute == nil, "logout_route", "that your logout route revokes anything", "add --logout-url"},
		{
			!slices.ContainsFunc(r.Tokens, func(t tokenReport) bool { return t.Login > 1 }), "second_login",
			"what a logout does to other devices", "pass a valid token of a second login",
		},
		{
			!refresh && a.refreshRoute == nil, "refresh_token",
			"that a logout ends the refresh token", "if the first login has one, add --refresh-token",
		},
		{
			r.hasOpaqueRefresh() && (a.logoutRoute == nil || a.refreshRoute == nil), "refresh_token",
			"that a logout ends the refresh token, which the node cannot check",
			"run with --url, --logout-url and --refresh-url",
		},
		{
			app && a.refreshRoute == nil && !r.hasOpaqueRefresh(), "renewal",
			"that a logout stops renewals", "add --refresh-url",
		},
		{
			app && a.secondRoute == nil, "second_instance",
			"that another instance rejects the token as soon as the logout returns", "add --second-url",
		},
		{app && !a.everywhere, "everywhere", "that your application can log out all devices", "add --everywhere"},
		{
			app && (a.everywhere || len(a.otherTokens) == 0), "outage",
			"that the routes still accept a valid token after the logout", "pass two tokens, without --everywhere",
		},
		{
			len(a.refusingRoutes) > 0 && !strings.ContainsAny(signature, "-_"), "spellings",
			"that the routes refuse the other base64 alphabet, in which this signature is the same", "test a new login",
		},
	} {
		if gap.open {
			r.NotShown = append(r.NotShown, problem{gap.kind, gap.what, gap.how})
		}
	}
}
