package gateway

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/token"
)

// decision is the result of checking a request.
type decision struct {
	answer     service.Status // may also be one of the gateway's own values, such as required
	cause      string         // why the answer is Unknown
	agedOut    bool           // the token is older than the configured lifetime, although its exp has not passed
	user       string         // the verified user, if --gateway-user-header is set
	deadCookie string         // the name of a cookie that the browser should remove
	origin     []string       // the request's Origin if --gateway-origins lists it; for the CORS headers
}

// weight ranks the answers by severity. A request with several tokens gets the most severe one, because the application
// may use any of them. So a token with an unknown verdict does not hide a revoked one.
var weight = [len(forms)]uint8{
	service.NoToken: 0, refresh: 0, service.Active: 1, unchecked: 2, service.Unknown: 3, service.Expired: 4,
	service.Invalid: 5, service.Revoked: 6,
}

// evaluation is the state of one request while its tokens are checked.
type evaluation struct {
	decision
	question question
	checker  *service.Checker
	settings *Settings
	search   search
	count    int  // number of tokens checked so far
	named    bool // decision.user was taken from an access token; it may still be empty
}

// ended is a canceled context, for checks that must not wait.
var ended = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

// judge checks every token in a request, and returns the combined decision.
func (g *Gateway) judge(ctx context.Context, q *question) decision {
	e := evaluation{
		decision: decision{answer: service.NoToken}, question: *q, checker: g.checker, settings: &g.settings,
	}

	// Check each place that may hold a token. With several Authorization headers, it is unknown which one the
	// application reads.
	if q.authorizations > 1 {
		e.note(service.Invalid)
	} else {
		e.examine(ctx, q.authorization, true)
	}
	for _, name := range g.cookies {
		e.examineCookies(ctx, name)
	}
	for pair := range strings.SplitSeq(q.urls, "&") {
		e.examine(ctx, g.parameterValue(pair), false)
	}
	e.examine(ctx, q.protocols, false)

	if e.answer == service.NoToken && q.mode == modeRequire {
		e.answer = required
	}
	if i := slices.Index(g.origins, q.origin); i >= 0 {
		e.origin = g.origins[i : i+1]
	}
	g.count(e.decision)
	return e.decision
}

// note merges answer into the request's decision, and returns answer.
func (e *evaluation) note(answer service.Status) service.Status {
	e.answer = heavier(e.answer, answer)
	return answer
}

func heavier(a, b service.Status) service.Status {
	if weight[b] > weight[a] {
		return b
	}
	return a
}

// examineCookies checks the cookies with this name. It marks a cookie with a rejected token for deletion, because the
// browser would otherwise keep sending it.
func (e *evaluation) examineCookies(ctx context.Context, name string) {
	var room [2]cookie
	list, ok := readCookies(room[:0], e.question.cookies, name)
	for _, c := range list {
		if e.search.refused { // an earlier value ended the search, so this cookie is unchecked
			return
		}

		answer := service.Invalid
		if ok {
			answer = e.examine(ctx, c.value, false)
		}

		// Do not delete a cookie that may hold more than the expired token: it could have the refresh token too.
		shared := answer == service.Expired && (strings.Contains(c.value, ",") ||
			slices.ContainsFunc(e.search.tokens, func(f found) bool { return f.wrapped }))
		if weight[e.note(answer)] >= weight[service.Expired] && !shared && e.deadCookie == "" {
			e.deadCookie = name + c.suffix
		}
	}
}

// examine checks every token in text, and returns the most severe answer. If header is true, text is the Authorization
// header. That may hold only one token, whose issuer must be configured unless --gateway-other-issuers is set.
func (e *evaluation) examine(ctx context.Context, text string, header bool) service.Status {
	if text == "" || e.search.refused {
		return service.NoToken
	}

	// Most values are simply a token, and need no search.
	answer := e.check(ctx, service.Text{Value: text}, header)
	if answer != service.NoToken {
		return answer
	}

	before := len(e.search.tokens)
	e.search.in(text, 0)
	tokens := e.search.tokens[before:]
	if e.search.refused || header && len(tokens) > 1 {
		return e.note(service.Invalid)
	}

	for _, f := range tokens {
		// A token of an unconfigured issuer may be ignored, but not if it contains "bearer": an application that strips
		// that word reads a different payload, and so perhaps a configured issuer.
		doubtful := strings.Contains(strings.ToLower(f.raw), "bearer")
		others := (!header || f.wrapped || e.settings.OtherIssuers) && !doubtful
		text := service.Text{Value: f.raw, IsBareToken: true, IgnoreOtherIssuers: others}
		answer = heavier(answer, e.check(ctx, text, header))
	}
	return answer
}

// check runs one check on the service, applies the mode, and merges the answer into the decision.
func (e *evaluation) check(ctx context.Context, text service.Text, header bool) service.Status {
	text.Verified, text.Untrusted = e.settings.Verified, e.question.untrusted
	// Only the first token of a request waits for the writes that Revokd-After names.
	q, waits := service.CheckRequest{Text: text, After: e.question.after, NoWait: e.count > 0}, ctx
	if e.question.mode == modeOpen { // never wait: a client could provoke a timeout and so fail open
		q.After, waits = nil, ended
	}
	a := e.checker.Check(waits, q)
	if a.Status == service.NoToken {
		return a.Status
	}

	e.count++
	if e.count > maxTokens {
		e.search.refused = true
		return e.note(service.Invalid)
	}

	isRefresh := a.IsRefresh()
	if a.Verified() {
		server.MarkAuthenticated(ctx)
		if !isRefresh && !e.named && e.settings.UserHeader != "" {
			e.user, e.named = a.User(), true
		}
	}

	switch cause := a.Verdict.Cause; {
	case e.question.mode == modeRenew && errors.Is(a.Err, token.ErrExpired):
		return service.NoToken
	case isRefresh && header && e.question.mode == modeRequire:
		// The application would use this refresh token as the credential, whatever other tokens come with it. One in
		// a cookie is tolerated, because browsers send it along with the access token.
		return e.note(heavier(a.Status, service.Invalid))
	case isRefresh && a.Status == service.Active:
		// A spent refresh token passes too. It must reach the application, whose call of Rotate detects the reuse.
		return refresh
	case e.question.mode == modeOpen && a.Status == service.Unknown &&
		(cause == revocation.CauseNotReady || cause == revocation.CauseStale):
		return e.note(unchecked) // fail open only for these causes, which a client cannot provoke
	case a.Status == service.Unknown:
		e.cause = a.Cause
	case cause == revocation.CauseExpired:
		e.agedOut = e.agedOut || e.checker.Hint(&a) != ""
	}
	return e.note(a.Status)
}
