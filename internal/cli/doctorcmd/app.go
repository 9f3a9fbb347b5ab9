package doctorcmd

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/revokd/revokd/internal/cli/cmdutil"
	"github.com/revokd/revokd/internal/revocation"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// appHelp and appExamples are the parts of the command's help that describe --url.
const (
	appHelp = `

With --url it then tests your running application, and REVOKES the first token: use a test account.
Each URL must accept the token first, and reject it within --timeout of the logout. It must also
reject spellings of it that lenient verifiers accept. The other tokens must stay valid, or with
--everywhere be rejected too, at each URL and at the node. Each URL is called 40 times or more.

To test two instances, give --url and --logout-url of one, and --second-url of the other. That route
gets the token as soon as the logout returns, and must reject it at once.

A route is "[METHOD] URL [BODY]", where the body is JSON or a form. In a route or a header, {token}
and {refresh} stand for the tokens. No redirect is followed, and no proxy is used.

A route accepts a token with a status of 2xx. It rejects one with 401, 403, or whatever it gave the
forged token, such as 422, 500 or a redirect to the same login page. Other answers are reported as
unproven, and so is a token that expires within 30 s.

Status 429 is no rejection. The doctor waits for up to --timeout, and then stops calling that route.
The logout is unproven unless a --url has rejected the token 20 times by then, and --refresh-url 10
times. That and --logout-url get 17 requests that must fail, so a run fits a limit of 20 failures.

The node can neither revoke nor check an opaque refresh token, so the doctor adds the note
opaque_refresh. To test that your application ends it, give both --logout-url and --refresh-url.

Your application may also revoke a JWT refresh token in its own database. With --refresh-url, that
route's answer decides, and a token that the node still calls active gets only the note
still_active. If the node revokes it for too short a time, add --ignore outlived.

For CI there is --json, with the lists problems, notes and notShown. Only problems give exit code 3.`
	appExamples = `
  revokd doctor "$T" --url http://127.0.0.1:8080/me
  revokd doctor "$LAPTOP" "$PHONE" --url "$APP/me" --logout-url "DELETE $APP/session" --cookie session
  revokd doctor "$T" --url "$APP1/me" --logout-url "$APP1/logout" --second-url "$APP2/me"
  revokd doctor "$T" --refresh-token "$REFRESH" --url "$APP/me" --refresh-url "$APP/token refresh_token={refresh}"`
)

const (
	// How many times in a row a URL must accept a valid token, and refuse a revoked one. One answer is not enough,
	// because a load balancer may hide an instance that differs.
	requiredAcceptances, requiredRefusals = 10, 20
	// requiredRenewalRefusals is the same for the refresh route, which often allows only 20 failures in 15 minutes.
	requiredRenewalRefusals = 14
	// fewestRenewalRefusals do if its rate limit allows no more.
	fewestRenewalRefusals = 10

	// maxClockSkew is how far the application's clock is assumed to be ahead at most. A token that expires within this
	// time is unfit for the test, because the application may reject it as expired and not as revoked.
	maxClockSkew = 30 * time.Second

	// Suggested fixes that several checks print.
	adviceLogOutOnlySession = "log out only the session, or add --everywhere if the route is meant to end all"
	adviceLogOutEverywhere  = "log out everywhere in that route, and pass tokens of one user"
	adviceAddSessionID      = "give all tokens of a login the same random sid, also when they are renewed"
	adviceRateLimit         = "wait until the rate limit ends or exempt this machine from it, and test a new login"
)

// appTest implements doctor --url. It logs a session out, and checks over HTTP that a running application rejects that
// session's tokens afterwards.
type appTest struct {
	urlFlags, headers, cookieNames []string
	logoutFlag, refreshFlag        string
	secondFlag                     string
	everywhere                     bool
	ignored                        []string // kinds of problems

	env                          *cmdutil.Env
	report                       *report
	node                         revokdv1connect.RevocationServiceClient
	protectedRoutes              []*route
	refusingRoutes               []*route      // the protectedRoutes that refuse the revoked token
	logoutRoute, refreshRoute    *route        // from --logout-url and --refresh-url; nil if not given
	secondRoute                  *route        // from --second-url, and the last of protectedRoutes; nil if not given
	initialTokens, currentTokens sessionTokens // tokens of the session under test: as given, and after renewals
	siblingToken                 string        // a second access token of that session, if it was renewed
	otherTokens                  []string      // the access tokens of other devices
	renewedTokens                []tokenReport // the tokens of that session after the renewals
	refusals                     []expectation // those that have been seen, and are yet to be repeated
	otherDeviceRefusals          int           // number of (URL, other device) pairs refused after the logout
}

// An expectation says that a route must refuse a token, and which problem to report if it does not.
type expectation struct {
	route           *route
	tokens          sessionTokens
	whom, kind, fix string
}

// sessionTokens holds the access token and the refresh token of one session.
type sessionTokens struct {
	access, refresh string
	scheme          *string // what precedes the token in Authorization; nil means "Bearer "
}

// forged returns the tokens with wrong signatures.
func (l sessionTokens) forged() sessionTokens {
	return sessionTokens{access: corruptSignature(l.access), refresh: corruptSignature(l.refresh)}
}

// appReport is the result of an [appTest].
type appReport struct {
	LogoutSent bool         `json:"logoutSent"`
	Steps      []reportStep `json:"steps"`
}

// A reportStep is a row of an appReport: the logout itself, or how a route or the node judged a token afterwards.
type reportStep struct {
	Route  string `json:"route"`
	Token  string `json:"token"`
	Result string `json:"result"`
	Status int    `json:"status,omitempty"`
	Millis int64  `json:"ms,omitempty"` // duration of the logout, or the time from its end until the refusal
}

func (a *appTest) addFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringArrayVar(&a.urlFlags, "url", nil, "a `route` of your application that needs a login (GET); repeatable")
	f.StringVar(&a.secondFlag, "second-url", "",
		"such a `route` of another instance, which must reject the token as soon as the logout returns")
	f.StringVar(&a.logoutFlag, "logout-url", "", "log out through this `route` (POST) instead of at the node")
	f.StringVar(&a.refreshFlag, "refresh-url", "",
		"the `route` that renews tokens (POST); without {refresh}, the refresh token takes the access token's place")
	f.BoolVar(&a.everywhere, "everywhere", false, "test a logout of all devices")
	f.StringSliceVar(&a.cookieNames, "cookie", nil,
		"send the token in the cookie of this `name` instead of Authorization; after a comma, the refresh token's")
	f.StringArrayVar(&a.headers, "header", nil, "another `header` for all routes, as \"Name: value\"; repeatable")
}

// run tests the application, if --url was given. r must already hold the node's diagnosis of the tokens; run sets r.App
// and adds the problems that it finds. An error means that the test could not run.
func (a *appTest) run(ctx context.Context, c *cmdutil.Env, r *report) (err error) {
	access := r.rawTokens(false)
	switch {
	case len(a.urlFlags)+len(a.headers)+len(a.cookieNames) == 0 && a.logoutFlag+a.refreshFlag+a.secondFlag == "" &&
		!a.everywhere:
		return nil
	case len(a.urlFlags) == 0:
		return cmdutil.Usagef("missing argument: --url, a route of the application that needs a login")
	case len(access) == 0:
		return cmdutil.Usagef("missing argument: an access token")
	case a.everywhere && len(access) == 1:
		return cmdutil.Usagef("missing argument: the token of a second login, for --everywhere")
	}

	a.env = c
	a.report = r
	r.App = &appReport{Steps: []reportStep{}}
	a.initialTokens.access, a.otherTokens = access[0], access[1:]
	for _, t := range r.Tokens {
		// Login is 1 for the session under test, and 0 for a refresh token that the node cannot verify.
		if t.Refresh && t.Login <= 1 {
			a.initialTokens.refresh = t.raw
		}
	}
	a.currentTokens = a.initialTokens
	if err := a.parseRoutes(); err != nil {
		return err
	}

	if a.node, err = c.RevocationService(); err != nil {
		return err
	}

	// The dry run may have warned that the refresh token stays valid unless the application passes it to the logout.
	// Drop that guess if this test will observe the result, through the refresh route or by checking the token itself.
	if a.logoutRoute != nil &&
		(a.refreshRoute != nil || a.initialTokens.refresh != "" && !r.hasOpaqueRefresh() && !a.everywhere) {
		tested := func(p problem) bool { return p.Kind == revocation.NoteNeedsRefreshToken }
		r.Problems = slices.DeleteFunc(r.Problems, tested)
	}

	for _, stage := range []func(context.Context) error{
		a.checkExpiry, a.checkBeforeLogout, a.checkRenewalWorks, a.checkForgedLogout, a.logOutAndCheck,
	} {
		if err == nil && !slices.ContainsFunc(r.Problems, stopsTest) {
			err = stage(ctx)
		}
	}
	return cmp.Or(ctx.Err(), err)
}

// stopsTest reports whether p rules out the test logout: it would prove nothing, or could revoke the tokens of real
// users, for example if all tokens have the same id.
func stopsTest(p problem) bool {
	return !slices.Contains([]string{revocation.NoteNeedsRefreshToken, revocation.NoteMayMiss, "cut_short"}, p.Kind)
}

// checkExpiry adds a problem if a token is about to expire, because the application might then refuse it even without a
// logout.
func (a *appTest) checkExpiry(context.Context) error {
	soon := func(t tokenReport) bool { return !t.EndsAt.IsZero() && time.Until(t.EndsAt) < maxClockSkew }
	if slices.ContainsFunc(a.report.Tokens, soon) {
		a.report.addProblem("unproven",
			fmt.Sprintf("a token expires within %v, so its refusal proves nothing", maxClockSkew),
			"pass new tokens, and for this test let them live a minute or more")
	}
	return nil
}

// checkBeforeLogout checks, before the logout, that each URL accepts the valid tokens and refuses a forged one.
func (a *appTest) checkBeforeLogout(ctx context.Context) error {
	for _, u := range a.protectedRoutes {
		// Send the forged token first. If valid tokens pass afterwards, its refusal was not due to an outage or a rate
		// limit.
		a.tryForged(ctx, u)
		for _, access := range append(slices.Repeat([]string{a.currentTokens.access}, requiredAcceptances),
			a.otherTokens...) {
			if got := a.call(ctx, u, sessionTokens{access: access}); got.result != accepted {
				a.addRouteProblem(got, "not_accepted",
					fmt.Sprintf("%s gives a valid token %v before the logout", u.name, got),
					"check the URL and its method; if the token belongs elsewhere, add --cookie or --header")
				break
			}
		}
	}
	return nil
}

// tryForged sends a token with a wrong signature to u, and adds a problem if it is accepted. It saves the response in
// u.forgedResponse, by which later calls recognize how this route refuses a token.
func (a *appTest) tryForged(ctx context.Context, u *route) {
	u.forgedResponse = a.call(ctx, u, a.currentTokens.forged())
	if u.forgedResponse.result == accepted {
		a.report.addProblem("unprotected", fmt.Sprintf("%s gives a forged token %v", u.name, u.forgedResponse),
			"verify the signature there, or name a route that needs a login and says so in its status")
	}
}

// checkRenewalWorks checks that the refresh route works before the logout. A refresh token may be single-use, so it
// extracts its successor from the response, as a client would. It renews twice, to verify that it has extracted the
// right value.
func (a *appTest) checkRenewalWorks(ctx context.Context) error {
	if a.refreshRoute == nil {
		return nil
	}

	fmt.Fprintf(a.env.Stderr, "Renewing twice with %s, which may spend the token.\n", a.refreshRoute.name)
	a.tryForged(ctx, a.refreshRoute)
	for _, fix := range []string{
		`pass an unused --refresh-token, and say where it goes: --refresh-url 'URL {"refresh":"{refresh}"}', ` +
			"or --cookie ACCESS,REFRESH. The route must renew a token of any age",
		`the first renewal worked: return the next token in a JSON field or cookie with "refresh" in its name`,
	} {
		got := a.call(ctx, a.refreshRoute, a.currentTokens)
		if got.result != accepted {
			a.addRouteProblem(got, "not_accepted",
				fmt.Sprintf("%s gives %v before the logout", a.refreshRoute.name, got), fix)
			return nil
		}

		a.currentTokens.refresh = a.extractRefreshToken(got)
		a.siblingToken = a.extractAccessToken(got)
		if a.currentTokens.refresh == "" || a.call(ctx, a.protectedRoutes[0], a.currentTokens).result == refused {
			// Continue with the new access token. Either the application has no refresh tokens and renews with the
			// access token, or the renewal has invalidated the old access token.
			a.currentTokens.access, a.siblingToken = a.siblingToken, a.initialTokens.access
		}
	}
	// A later refusal must come from the logout, not from these renewals.
	return cmp.Or(a.checkBeforeLogout(ctx), a.addRenewedTokens(ctx))
}

// logOutAndCheck logs out the session of the first token, through --logout-url or else at the node, and checks the
// effect.
func (a *appTest) logOutAndCheck(ctx context.Context) error {
	what := "the first token's login"
	scope := revokdv1.LogoutScope_LOGOUT_SCOPE_UNSPECIFIED
	if a.everywhere {
		what = "all tokens of the first token's user"
		scope = revokdv1.LogoutScope_LOGOUT_SCOPE_EVERYWHERE
	}
	through := cmp.Or(a.logoutRoute, &route{name: "revokd logout"})
	fmt.Fprintf(a.env.Stderr, "Revoking %s with %s.\n", what, through.name)
	a.report.App.LogoutSent = true
	if a.secondRoute != nil {
		defer a.keepConnection(ctx, a.secondRoute)()
	}

	began := time.Now()
	var got response
	if a.logoutRoute == nil {
		_, err := cmdutil.Call(ctx, a.env, a.node.Logout, &revokdv1.LogoutRequest{
			Target: &revokdv1.LogoutRequest_Token{Token: a.currentTokens.access}, Scope: scope,
			// The node rejects a logout with a refresh token that it cannot verify.
			RefreshToken: ifElse(a.report.hasOpaqueRefresh(), "", a.currentTokens.refresh),
			Comment:      "revokd doctor", Options: &revokdv1.WriteOptions{IdempotencyKey: rand.Text()},
			Verified: a.report.keyless(), RefreshTokenVerified: a.report.keyless(),
		})
		if err != nil {
			return fmt.Errorf("logout: %w", err)
		}
	} else {
		got = a.call(ctx, a.logoutRoute, a.currentTokens)
	}

	if got.failure != "" || got.status >= http.StatusBadRequest {
		a.addRouteProblem(got, "logout_failed", fmt.Sprintf("%s gives %v", through.name, got),
			"see the application's log; --logout-url takes 'METHOD URL BODY', and --header a CSRF token")
		return nil
	}
	a.addStep(through, a.logoutTokenName(), response{result: "logout", status: got.status}, time.Since(began))
	return a.checkAfterLogout(ctx, time.Now())
}

// checkAfterLogout tests the node and all routes after the logout. logoutAt is the time at which the logout returned.
func (a *appTest) checkAfterLogout(ctx context.Context, logoutAt time.Time) error {
	// Call every URL once before polling any of them, so that the delay reported for one URL does not include the time
	// spent on polling the others. The second instance comes first.
	atOnce := make([]response, len(a.protectedRoutes))
	for i, u := range slices.Backward(a.protectedRoutes) {
		atOnce[i] = a.send(ctx, u, a.currentTokens)
	}
	answers := make([]response, len(a.protectedRoutes))
	for i, u := range a.protectedRoutes {
		answers[i] = a.awaitRefusal(ctx, u, a.currentTokens, atOnce[i], logoutAt)
		a.addStep(u, a.logoutTokenName(), answers[i], answers[i].at.Sub(logoutAt))
	}

	// Ask the node before calling the refresh route. That route may revoke the session when it sees a reused refresh
	// token, which would hide a failed logout.
	if err := a.checkNodeVerdicts(ctx); err != nil || a.report.hasProblem("not_revoked") {
		return err
	}

	for i, u := range a.protectedRoutes {
		if a.expectRefusal(answers[i], expectation{
			u, a.currentTokens, "the revoked token", "still_accepted",
			"check tokens with revokd on this route, in every instance, against these nodes, and before any cache",
		}) {
			a.refusingRoutes = append(a.refusingRoutes, u)
			a.checkRefusedAtOnce(u, atOnce[i], answers[i])
			a.checkOtherDevices(ctx, u, logoutAt)
		}
	}
	a.checkSiblingToken(ctx, logoutAt)
	a.checkRenewalRefused(ctx)

	// Do these last, so that their many requests cannot trigger a rate limit during the more important checks.
	a.repeatRefusals(ctx, logoutAt)
	for _, u := range a.refusingRoutes {
		a.reportSpellings(u, a.trySpellings(ctx, u))
	}
	return a.checkExpiry(ctx)
}

// checkOtherDevices checks that u still accepts the tokens of the other logins or, with --everywhere, refuses them.
func (a *appTest) checkOtherDevices(ctx context.Context, u *route, logoutAt time.Time) {
	for _, access := range a.otherTokens {
		l := sessionTokens{access: access}
		got := a.call(ctx, u, l)
		if a.everywhere {
			got = a.awaitRefusal(ctx, u, l, got, logoutAt)
			a.expectRefusal(got, expectation{u, l, "the other device", "other_device_accepted", adviceLogOutEverywhere})
		} else {
			a.expect(accepted, got, u, "the other device", "other_device_refused", adviceLogOutOnlySession)
		}
		a.addStep(u, "other device", got, 0)
		if got.result == refused {
			a.otherDeviceRefusals++
		}
	}
}

// logoutTokenName returns the report's name for the access token that is sent with the logout.
func (a *appTest) logoutTokenName() string {
	return ifElse(a.currentTokens.access == a.initialTokens.access, "first token", "renewed token")
}

// logoutCoversSibling reports whether the logout must reach the session's other access tokens. Many applications have
// no session id, for which [appTest.addNotShown] adds a note and not a problem.
func (a *appTest) logoutCoversSibling() bool {
	return a.everywhere || a.report.Tokens[0].SessionClaim != ""
}

// checkSiblingToken checks that the session's other access token, which was not sent with the logout, is refused too.
func (a *appTest) checkSiblingToken(ctx context.Context, logoutAt time.Time) {
	// A route that still accepts the revoked token would accept this one for the same reason.
	if a.siblingToken == "" || a.siblingToken == a.currentTokens.access || a.report.hasProblem("still_accepted") {
		return
	}

	u := a.protectedRoutes[0]
	l := sessionTokens{access: a.siblingToken}
	got := a.call(ctx, u, l)
	if a.logoutCoversSibling() {
		got = a.awaitRefusal(ctx, u, l, got, logoutAt)
		a.expectRefusal(got, expectation{u, l, "another token of this login", "survives", adviceAddSessionID})
	}
	a.addStep(u, "same login", got, 0)
}

// checkRenewalRefused checks that the refresh route refuses the refresh token after the logout. It does not wait for a
// refusal, because one successful renewal revives the session. The original, already used refresh token is sent last:
// it may trigger the application's reuse detection, which would revoke the session and hide a failed logout.
func (a *appTest) checkRenewalRefused(ctx context.Context) {
	// Skip this without a refresh route. Also skip it if the logout went directly to the node and the node cannot
	// verify the refresh token, because that logout cannot have revoked it.
	if a.refreshRoute == nil || a.logoutRoute == nil && a.report.hasOpaqueRefresh() {
		return
	}

	u := a.refreshRoute
	got := a.repeat(ctx, u, a.currentTokens, a.call(ctx, u, a.currentTokens), requiredRenewalRefusals)
	if got.result == refused {
		if used := a.call(ctx, u, a.initialTokens); !used.rateLimited() {
			got = used
		}
	}
	a.expect(refused, got, u, "the refresh token", "refresh_accepted",
		"call rotate or a fresh check there, and revoke the refresh token at logout or give both tokens one sid")
	a.addStep(u, "refresh token", got, 0)
}

// expect reports whether got has the wanted result. If not, it adds a problem of the given kind, or of the kind
// "unproven" if the result is unclear.
func (a *appTest) expect(want string, got response, u *route, whom, kind, fix string) bool {
	if got.result == unclear {
		kind = "unproven"
		fix = "let your error handler answer a revoked token with 401; if this was an outage, test again"
	}
	if got.result != want {
		a.addRouteProblem(got, kind, fmt.Sprintf("%s gives %s %v after the logout", u.name, whom, got), fix)
	}
	return got.result == want
}

// addRouteProblem adds a problem with the response got. A rate limit is no fault of the route, but proves nothing.
func (a *appTest) addRouteProblem(got response, kind, message, fix string) {
	if got.rateLimited() {
		kind, message, fix = "unproven", message+", which is a rate limit", adviceRateLimit
	}
	a.report.addProblem(kind, message, fix)
}

// addStep adds a row to the report. took is rounded up to milliseconds.
func (a *appTest) addStep(u *route, whose string, got response, took time.Duration) {
	millis := (took + time.Millisecond - 1).Milliseconds()
	a.report.App.Steps = append(a.report.App.Steps, reportStep{u.name, whose, got.result, got.status, millis})
}

// print writes the steps as a table.
func (a *appReport) print(w io.Writer) {
	rows := [][]string{nil, {"ROUTE", "WITH", "RESULT"}}
	for _, s := range a.Steps {
		result := fmt.Sprintf("%s (%d) after %d ms", s.Result, s.Status, s.Millis)
		rows = append(rows, []string{s.Route, s.Token, zeroValueRemover.Replace(result)})
	}
	cmdutil.Table(w, rows)
}

// zeroValueRemover removes a status or a duration that does not apply from a row's result.
var zeroValueRemover = strings.NewReplacer(" (0)", "", " after 0 ms", "")
