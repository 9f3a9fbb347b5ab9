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

// decision is the answer to a question.
type decision struct {
	answer     service.Status // or required, or unchecked
	cause      string         // of Unknown
	user       string
	deadCookie string   // the name of a cookie that the browser should remove
	origin     []string // the origin of the request, if its pages may read a refusal with cookies
}

// weight orders the answers. A request with several tokens gets the heaviest one, because the application may take any.
// So a token that nobody can judge does not hide a revoked one.
var weight = [len(forms)]uint8{
	service.NoToken: 0, service.Active: 1, unchecked: 2, service.Unknown: 3, service.Expired: 4, service.Invalid: 5,
	service.Revoked: 6,
}

// trial is the work on one question.
type trial struct {
	decision
	question question
	checker  *service.Checker
	settings *Settings
	search   search
	count    int // of the tokens that were judged
}

// ended is a context in which nothing waits.
var ended = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

// judge decides about a request.
func (g *Gateway) judge(ctx context.Context, q *question) decision {
	t := trial{decision: decision{answer: service.NoToken}, question: *q, checker: g.checker, settings: &g.settings}
	if q.authorizations > 1 {
		t.note(service.Invalid)
	} else {
		t.examine(ctx, q.authorization, true)
	}
	for _, name := range g.cookies {
		t.examineCookies(ctx, name)
	}
	for pair := range strings.SplitSeq(q.urls, "&") {
		t.examine(ctx, g.parameterValue(pair), false)
	}
	t.examine(ctx, q.protocols, false)
	if t.answer == service.NoToken && q.mode == modeRequire {
		t.answer = required
	}
	if i := slices.Index(g.origins, q.origin); i >= 0 {
		t.origin = g.origins[i : i+1]
	}
	g.count(t.decision)
	return t.decision
}

// note lets an answer count for the request, and returns it.
func (t *trial) note(answer service.Status) service.Status {
	t.answer = heavier(t.answer, answer)
	return answer
}

func heavier(a, b service.Status) service.Status {
	if weight[b] > weight[a] {
		return b
	}
	return a
}

// examineCookies judges the cookies that have a name. A browser would send a dead one for ever, so it is removed.
func (t *trial) examineCookies(ctx context.Context, name string) {
	var room [2]cookie
	list, ok := readCookies(room[:0], t.question.cookies, name)
	for _, c := range list {
		if t.search.refused { // by another text, so nothing can be said about this one
			return
		}
		answer := service.Invalid
		if ok {
			answer = t.examine(ctx, c.value, false)
		}
		// An expired token may share its cookie with the refresh token that renews it.
		shared := answer == service.Expired && (strings.Contains(c.value, ",") ||
			slices.ContainsFunc(t.search.tokens, func(f found) bool { return f.wrapped }))
		if weight[t.note(answer)] >= weight[service.Expired] && !shared && t.deadCookie == "" {
			t.deadCookie = name + c.suffix
		}
	}
}

// examine judges every token in a text, and returns the heaviest answer. header says that the text is Authorization,
// which has at most one token, and one of a configured issuer.
func (t *trial) examine(ctx context.Context, text string, header bool) service.Status {
	if text == "" || t.search.refused {
		return service.NoToken
	}
	answer := t.check(ctx, service.Text{Value: text})
	if answer != service.NoToken {
		return answer
	}
	before := len(t.search.tokens)
	t.search.in(text, 0)
	tokens := t.search.tokens[before:]
	if t.search.refused || header && len(tokens) > 1 {
		return t.note(service.Invalid)
	}
	for _, f := range tokens {
		// An application that removes this word reads another payload, and so perhaps another issuer.
		doubtful := strings.Contains(strings.ToLower(f.raw), "bearer")
		others := (!header || f.wrapped || t.settings.OtherIssuers) && !doubtful
		answer = heavier(answer, t.check(ctx, service.Text{Value: f.raw, Found: true, OtherIssuers: others}))
	}
	return answer
}

// check asks the service about a text.
func (t *trial) check(ctx context.Context, text service.Text) service.Status {
	text.Verified, text.Stranger = t.settings.Verified, t.question.stranger
	q, waits := service.Question{Text: text, After: t.question.after, NoWait: t.count > 0}, ctx
	if t.question.mode == modeOpen { // a client that can make the proxy wait can make it see an outage
		q.After, waits = nil, ended
	}
	a := t.checker.Check(waits, q)
	if a.Status == service.NoToken {
		return a.Status
	}
	if t.count++; t.count > maxTokens {
		t.search.refused = true
		return t.note(service.Invalid)
	}
	if a.Token != nil {
		server.MarkAuthenticated(ctx)
		if t.answer == service.NoToken {
			t.user = a.Token.User
		}
	}
	switch cause := a.Verdict.Cause; {
	case t.question.mode == modeRenew && errors.Is(a.Err, token.ErrExpired):
		return service.NoToken
	case t.question.mode == modeOpen && a.Status == service.Unknown &&
		(cause == revocation.CauseNotReady || cause == revocation.CauseStale):
		return t.note(unchecked) // only these causes do not depend on what the client has sent
	case a.Status == service.Unknown:
		t.cause = a.Cause
	}
	return t.note(a.Status)
}
