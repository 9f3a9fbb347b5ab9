package gateway

import (
	"context"
	"net/http"
	"strings"
	"time"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/service"
)

// The paths. Envoy appends the path of the client, and Caddy its query.
const (
	CheckPath   = "/gateway/check"
	RequirePath = "/gateway/require"
)

// Gateway answers proxies. It is also the collector of its metrics.
type Gateway struct {
	settings Settings
	checker  *service.Checker
	*counters
}

// New returns a Gateway. The settings must be valid.
func New(s Settings, c *service.Checker) *Gateway {
	s.UserHeader = http.CanonicalHeaderKey(s.UserHeader)
	return &Gateway{settings: s, checker: c, counters: newCounters()}
}

// Routes implements [server.Front].
func (g *Gateway) Routes() []server.Route {
	return []server.Route{
		{Path: CheckPath, Subtree: true, Open: server.Proxy, Handler: g.handler(false)},
		{Path: RequirePath, Subtree: true, Open: server.Proxy, Handler: g.handler(true)},
		{Path: EnvoyPath, Open: server.Proxy, Handler: g.envoyHandler()},
	}
}

// Intercept implements [server.Shortcut]. It refuses a proxy that would take a page for the answer to its question.
func (g *Gateway) Intercept(w http.ResponseWriter, r *http.Request) bool {
	if path := r.URL.Path; path != "/" && path != "/healthz" && path != "/readyz" {
		return false
	}
	fromProxy := r.Header["X-Forwarded-Uri"] != nil || r.Header["X-Original-Uri"] != nil ||
		service.HasToken(strings.Join(r.Header["Authorization"], " "))
	if fromProxy {
		http.Error(w, "this page lets every request pass: a gateway asks "+CheckPath, http.StatusMisdirectedRequest)
	}
	return fromProxy
}

func (g *Gateway) handler(require bool) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		defer g.time(time.Now())
		h := w.Header()
		if r.ContentLength != 0 && r.ProtoMajor == 1 {
			// Proxies send the length of a body that they keep. Go would wait for it before it answers.
			_ = http.NewResponseController(w).EnableFullDuplex() // HTTP/1 supports it
			h["Connection"] = closing
		}
		d := g.judge(r.Context(), question{
			authorization: r.Header["Authorization"], cookies: r.Header["Cookie"], after: r.Header[server.HeaderAfter],
			require: require, stranger: g.stranger(r),
		})
		g.headers(d, func(name string, value []string) { h[name] = value })
		if status := forms[d.answer].status; status != http.StatusOK {
			w.WriteHeader(status)
		}
	}
}

// stranger reports whether the sender may not vouch for a token: it is neither on this machine nor has a certificate.
func (g *Gateway) stranger(r *http.Request) bool {
	return g.settings.Verified && !access.Sender{TLS: r.TLS}.Certified() && !access.AddrOf(r.RemoteAddr).IsLoopback()
}

// question has the parts of a request that matter, whatever its protocol is.
type question struct {
	authorization, cookies, after []string // values of headers
	require, stranger             bool
}

// decision is the answer to a question.
type decision struct {
	answer service.Status // or required
	cause  string         // of Unknown
	user   string
}

func (d decision) passes() bool { return d.answer == service.NoToken || d.answer == service.Active }

// judge decides about a request. If it has several tokens, all must be active, because the application may take any.
func (g *Gateway) judge(ctx context.Context, q question) decision {
	d := decision{answer: service.NoToken}
	if len(q.authorization) > 1 {
		d.answer = service.Invalid
	} else if len(q.authorization) == 1 {
		d = g.check(ctx, q.authorization[0], &q)
	}
	if g.settings.Cookie != "" && d.passes() {
		d = g.checkCookies(ctx, &q, d)
	}
	if d.answer == service.NoToken && q.require {
		d.answer = required
	}
	g.count(d)
	return d
}

// checkCookies judges the cookies that have the configured name. d is the decision so far.
func (g *Gateway) checkCookies(ctx context.Context, q *question, d decision) decision {
	for _, line := range q.cookies {
		for pair := range strings.SplitSeq(line, ";") {
			value, _ := cookieValue(pair, g.settings.Cookie)
			next := g.check(ctx, value, q)
			if !next.passes() {
				return next
			}
			if d.answer == service.NoToken {
				d = next
			}
		}
	}
	return d
}

// check judges a text that may have a token in it.
func (g *Gateway) check(ctx context.Context, text string, q *question) decision {
	if text == "" {
		return decision{answer: service.NoToken}
	}
	a := g.checker.Check(ctx, service.Question{After: q.after, Text: service.Text{
		Value: text, OtherIssuers: g.settings.OtherIssuers, Verified: g.settings.Verified, Stranger: q.stranger,
	}})
	d := decision{answer: a.Status, cause: a.Cause}
	if a.Token != nil {
		server.MarkAuthenticated(ctx)
		d.user = a.Token.User
	}
	return d
}
