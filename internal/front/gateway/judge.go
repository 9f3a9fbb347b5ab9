package gateway

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/token"
)

// decision is the result of checking a request.
type decision struct {
	answer          service.Status // may also be one of the gateway's own values, such as statusTokenRequired
	cause           string         // why the answer is Unknown
	exceedsLifetime bool           // the token is older than the configured lifetime, although its exp has not passed
	user            string         // the verified user, if --gateway-user-header is set
	removals        []string       // the Set-Cookie values that delete rejected cookies
	numbered        bool           // the proxy needs a header of its own for each of removals
	origin          []string       // the request's Origin if --gateway-origins lists it; for the CORS headers
}

// severity ranks the answers; a higher number is more severe. A request with several tokens gets the most severe of
// their answers, because the application may use any of them.
var severity = [len(responses)]uint8{
	service.NoToken: 0, statusRefreshToken: 0, service.Active: 1, statusUnchecked: 2, service.Unknown: 3,
	service.Expired: 4, service.Invalid: 5, service.Revoked: 6,
}

// evaluation is the state of one request while its tokens are checked.
type evaluation struct {
	decision
	request    authRequest
	checker    *service.Checker
	settings   *Settings
	search     tokenSearch
	tokenCount int               // number of tokens checked so far
	waited     service.Waited    // they share one wait for a quorum
	userSet    bool              // the first verified access token has set decision.user, possibly to ""
	active     [maxTokens]string // the active access tokens in the named places; the other elements are empty

	strayActive     []string         // the active access tokens elsewhere
	unchecked       []string         // those of active and strayActive that only count as active in an outage
	refresh         []string         // the active refresh tokens in all places
	suspects        []suspect        // they get the request rejected, unless their tokens are leftovers
	rejectedCookies []rejectedCookie // they do
	renewedCookie   *suspect         // in [modeRenew]: the named cookie that is being checked
}

// canceledCtx is a canceled context, for checks that must not wait.
var canceledCtx = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

// decide checks every token in a request, and returns the combined decision.
func (g *Gateway) decide(ctx context.Context, q *authRequest) decision {
	e := evaluation{
		decision: decision{answer: service.NoToken}, request: *q, checker: g.checker, settings: &g.settings,
	}

	if g.lacksKey {
		g.checker.WarnKeyless()
		e.answer, e.cause = service.Unknown, causeNoKey
	} else {
		g.checkNamedPlaces(ctx, &e)
	}
	// If one cookie is revoked, find the others too, so that the same responses delete them all.
	if severity[e.answer] < severity[service.Unknown] || e.answer == service.Revoked && e.rejectedCookies != nil {
		g.checkElsewhere(ctx, &e)
	}
	if e.rejectedCookies != nil {
		e.removals, e.numbered = e.removalHeaders()
	}

	if e.answer == service.NoToken && q.mode == modeRequire {
		e.answer = statusTokenRequired
	}
	if i := slices.Index(g.allowedOrigins, q.origin); i >= 0 {
		e.origin = g.allowedOrigins[i : i+1]
	}
	g.count(e.decision)
	return e.decision
}

// checkNamedPlaces checks the places in which a token authenticates the request.
func (g *Gateway) checkNamedPlaces(ctx context.Context, e *evaluation) {
	// A request with several Authorization headers is rejected, because it is unknown which one the application reads.
	q := &e.request
	if q.authorizationCount > 1 {
		e.mergeAnswer(service.Invalid)
	} else {
		e.checkValue(ctx, q.authorization, true)
	}
	for _, name := range g.cookieNames {
		e.checkCookies(ctx, name)
	}
	for pair := range strings.SplitSeq(q.urls, "&") {
		e.checkValue(ctx, g.parameterValue(pair), false)
	}
	e.checkValue(ctx, q.protocols, false)
}

// mergeAnswer makes answer the answer of the whole request if it is more severe than the current one. It returns its
// argument.
func (e *evaluation) mergeAnswer(answer service.Status) service.Status {
	e.answer = moreSevere(e.answer, answer)
	return answer
}

func moreSevere(a, b service.Status) service.Status {
	if severity[b] > severity[a] {
		return b
	}
	return a
}

// checkCookies checks the cookies with this name. It marks a cookie with a rejected token for deletion, because the
// browser would otherwise keep sending it.
func (e *evaluation) checkCookies(ctx context.Context, name string) {
	var buf [2]cookie
	list, ok := readCookies(buf[:0], e.request.cookies, name)
	for _, c := range list {
		// The request is already rejected, and no more values are checked. Do not delete a cookie unchecked.
		if e.search.mustReject {
			return
		}

		answer, refreshBefore := service.Invalid, len(e.refresh)
		if ok {
			if e.request.mode == modeRenew {
				e.renewedCookie = &suspect{cookie: name + c.suffix, value: c.value, named: true}
			}
			answer = e.checkValue(ctx, c.value, false)
		}
		if e.renewedCookie != nil {
			e.suspects = append(e.suspects, *e.renewedCookie)
			e.renewedCookie = nil
		}

		// A cookie with commas or base64 may hold several values. Keep it if its token has merely expired, because it
		// may also hold the refresh token that the application needs for a new one.
		shared := answer == service.Expired && (strings.Contains(c.value, ",") ||
			slices.ContainsFunc(e.search.tokens, func(f foundToken) bool { return f.inBase64 }))
		rejected := severity[e.mergeAnswer(answer)] >= severity[service.Expired]
		if rejected && !shared {
			e.rejectedCookies = append(e.rejectedCookies,
				rejectedCookie{name + c.suffix, c.value, answer, len(e.refresh) > refreshBefore})
		}
	}
}

// checkValue checks every token in text, and returns the most severe answer. If header is true, text is the
// Authorization header. That may hold only one token, whose issuer must be configured unless --gateway-other-issuers is
// set.
func (e *evaluation) checkValue(ctx context.Context, text string, header bool) service.Status {
	if text == "" || e.search.mustReject {
		return service.NoToken
	}

	// Most values are simply a token, and need no search.
	answer := e.checkToken(ctx, service.Text{Value: text}, header)
	if answer != service.NoToken {
		return answer
	}

	before := len(e.search.tokens)
	e.search.scan(text, 0)
	tokens := e.search.tokens[before:]
	if e.search.mustReject || header && len(tokens) > 1 {
		return e.mergeAnswer(service.Invalid)
	}

	for _, f := range tokens {
		// Tokens of issuers that are not configured are ignored in most places. A token that contains "bearer" is never
		// ignored: an application that strips this word decodes a different token, whose issuer may be configured.
		doubtful := strings.Contains(strings.ToLower(f.raw), "bearer")
		others := (!header || f.inBase64 || e.settings.OtherIssuers) && !doubtful
		text := service.Text{Value: f.raw, IsBareToken: true, IgnoreOtherIssuers: others}
		answer = moreSevere(answer, e.checkToken(ctx, text, header))
	}
	return answer
}

// checkToken checks one token, adjusts the answer to the request's [mode], and merges it into the decision. header says
// that the token is from the Authorization header.
func (e *evaluation) checkToken(ctx context.Context, text service.Text, header bool) service.Status {
	text.Verified = e.settings.Verified
	text.Untrusted = e.request.untrusted
	a := e.check(ctx, text)
	if a.Status == service.NoToken {
		return a.Status
	}

	e.tokenCount++
	if e.tokenCount > maxTokens {
		e.search.mustReject = true
		return e.mergeAnswer(service.Invalid)
	}

	raw := text.Value[strings.LastIndexByte(text.Value, ' ')+1:] // without the auth scheme
	isRefresh := a.IsRefresh()
	if e.renewedCookie != nil && a.Status == service.Revoked && isAccess(raw) {
		// As after a change of permissions. The browser sends the cookie anyway, and a refusal would end the session.
		e.renewedCookie.tokens = append(e.renewedCookie.tokens, strayToken{raw: raw, answer: a.Status})
		return service.NoToken
	}
	if a.Verified() {
		server.MarkAuthenticated(ctx)
		if !isRefresh && !e.userSet && e.settings.UserHeader != "" {
			e.user = a.User()
			e.userSet = true
		}
	}

	switch {
	case e.request.mode == modeRenew && errors.Is(a.Err, token.ErrExpired):
		return service.NoToken
	case isRefresh && header && e.request.mode == modeRequire:
		// Reject a refresh token in Authorization even if the request also has an access token, because the application
		// would authenticate by this header. A refresh token in a cookie is tolerated, because browsers always send it.
		return e.mergeAnswer(moreSevere(a.Status, service.Invalid))
	case isRefresh && a.Status == service.Active:
		// This includes a refresh token that was already exchanged for a new one. It must reach the application, whose
		// call of Rotate then detects the reuse and revokes the session.
		e.refresh = append(e.refresh, raw)
		return statusRefreshToken
	case (a.Status == service.Active || e.failsOpen(&a)) && e.authenticates() && e.checker.LacksAudience(raw):
		e.cause = causeNoAudience
		return e.mergeAnswer(service.Unknown)
	case a.Status == service.Active:
		e.active[e.tokenCount-1] = raw
	case e.failsOpen(&a):
		e.active[e.tokenCount-1], e.unchecked = raw, append(e.unchecked, raw)
		return e.mergeAnswer(statusUnchecked)
	case a.Status == service.Unknown:
		e.cause = a.Cause
	case a.Verdict.Cause == revocation.CauseExpired:
		e.exceedsLifetime = e.exceedsLifetime || e.checker.Hint(&a) != ""
	}
	return e.mergeAnswer(a.Status)
}

// check asks the checker about one token.
func (e *evaluation) check(ctx context.Context, text service.Text) (res service.CheckResult) {
	// The header Revokd-After makes a check wait until the replica has certain writes. Wait only once per request.
	q := service.CheckRequest{Text: text, After: e.request.awaitedWrites, NoWait: e.tokenCount > 0, Waited: e.waited}
	// The application may never read a token outside the named places, so no logout may fail for missing its like.
	q.Freshness.Synthetic = text.OnlyIfValid
	// A proxy that fails open lets a request pass on a timeout, so nothing that a client sends may make the check wait.
	if e.request.mode == modeOpen {
		q.After, q.Brief = nil, true
		ctx = canceledCtx
	}
	res = e.checker.Check(ctx, q)
	e.waited = res.Waited
	return res
}

// failsOpen reports whether the mode lets a token pass although its verdict is unknown. It does so only for causes that
// a client cannot provoke.
func (e *evaluation) failsOpen(a *service.CheckResult) bool {
	switch a.Verdict.Cause {
	case revocation.CauseNotReady, revocation.CauseStale, revocation.CauseUnanswered:
		return e.request.mode == modeOpen && a.Status == service.Unknown
	}
	return false
}

// authenticates reports whether the application may take the answer as proof of a login, and verify nothing itself.
func (e *evaluation) authenticates() bool {
	return !e.settings.Verified && (e.request.mode == modeRequire || e.settings.UserHeader != "")
}
