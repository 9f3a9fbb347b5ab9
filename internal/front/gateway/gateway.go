package gateway

import (
	"net/http"
	"slices"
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
	RenewPath   = "/gateway/renew"
	OpenPath    = "/gateway/open"
)

// mode says which requests pass besides those with active tokens.
type mode uint8

const (
	modeCheck   mode = iota // those without a JWT
	modeRequire             // no others
	modeRenew               // those without a JWT, or with an expired one
	modeOpen                // those without a JWT, or with a genuine one while the view is missing or too old
)

// paths has the path of each mode.
var paths = [...]string{CheckPath, RequirePath, RenewPath, OpenPath}

// Gateway answers proxies. It is also the collector of its metrics.
type Gateway struct {
	settings Settings
	checker  *service.Checker

	cookies, parameters, origins []string // the lists of the settings

	*counters
}

// New returns a Gateway. The settings must be valid.
func New(s Settings, c *service.Checker) *Gateway {
	s.UserHeader = http.CanonicalHeaderKey(s.UserHeader)
	g := &Gateway{settings: s, checker: c, counters: newCounters()}
	g.cookies, g.parameters, g.origins = split(s.Cookie), slices.Clone(usualParameters), split(s.Origins)
	for _, name := range split(s.Query) {
		g.parameters = append(g.parameters, string(letters(nil, name)))
	}
	return g
}

// Routes implements [server.Front].
func (g *Gateway) Routes() []server.Route {
	var list []server.Route
	for m, path := range paths {
		list = append(list, server.Route{
			Path: path, Subtree: true, Open: server.Proxy, Lean: http.MethodGet, Handler: g.handler(mode(m)),
		})
	}
	return append(list, server.Route{Path: EnvoyPath, Open: server.Proxy, Handler: g.envoyHandler()})
}

// Intercept implements [server.Interceptor]. It refuses a proxy that would take a page for the answer to its question.
func (g *Gateway) Intercept(w http.ResponseWriter, r *http.Request) bool {
	if path := r.URL.Path; path != "/" && path != "/healthz" && path != "/readyz" {
		return false
	}
	var s search
	s.take(strings.Join(r.Header["Authorization"], " "), false)
	fromProxy := r.Header["X-Forwarded-Uri"] != nil || r.Header["X-Original-Uri"] != nil || s.tokens != nil
	if fromProxy {
		http.Error(w, "this page lets every request pass: a gateway asks "+CheckPath, http.StatusMisdirectedRequest)
	}
	return fromProxy
}

func (g *Gateway) handler(m mode) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		defer g.time(time.Now())
		h := w.Header()
		if r.ContentLength != 0 && r.ProtoMajor == 1 {
			// Proxies send the length of a body that they keep. Go would wait for it before it answers.
			_ = http.NewResponseController(w).EnableFullDuplex() // HTTP/1 supports it
			h["Connection"] = closing
		}
		q := question{mode: m, stranger: g.stranger(r), urls: r.URL.RawQuery}
		for p, name := range headerOf {
			q.add(part(p), r.Header[name]...)
		}
		d := g.judge(r.Context(), &q)
		g.headers(d, func(name string, value []string) { h[name] = value })
		h["Content-Length"] = noBody
		if status := forms[d.answer].status; status != http.StatusOK {
			w.WriteHeader(status)
		}
	}
}

// stranger reports whether the sender may not vouch for a token: it is neither on this machine nor has a certificate.
func (g *Gateway) stranger(r *http.Request) bool {
	return g.settings.Verified && !access.Sender{TLS: r.TLS}.Certified() && !access.AddrOf(r.RemoteAddr).IsLoopback()
}
