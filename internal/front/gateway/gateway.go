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

// The URL paths, one for each mode. Envoy appends the client's path to them, and Caddy the client's query.
const (
	CheckPath   = "/gateway/check"
	RequirePath = "/gateway/require"
	RenewPath   = "/gateway/renew"
	OpenPath    = "/gateway/open"
)

// mode is the policy that a proxy selects by the URL path. Requests with active tokens pass in every mode. The modes
// differ in how they treat missing tokens, expired tokens and outages.
type mode uint8

const (
	modeCheck   mode = iota // requests without a JWT pass
	modeRequire             // only requests with an active token pass
	modeRenew               // requests without a JWT or with an expired one pass
	// modeOpen is like modeCheck, but fails open: a validly signed JWT also passes while the replica is stale or not
	// ready.
	modeOpen
)

// modePaths holds the URL path of each [mode], indexed by mode.
var modePaths = [...]string{CheckPath, RequirePath, RenewPath, OpenPath}

// Gateway tells reverse proxies whether to let a request pass. It implements [server.Front], and collects its own
// metrics.
type Gateway struct {
	settings Settings
	checker  *service.Checker

	cookieNames, tokenParameters, allowedOrigins []string // parsed from settings

	lacksKey   bool          // neither revokd nor the proxy verifies tokens
	searchTime time.Duration // maxSearchTime, except in tests

	*counters
}

// New returns a Gateway. The settings must be valid.
func New(s Settings, c *service.Checker) *Gateway {
	s.UserHeader = http.CanonicalHeaderKey(s.UserHeader)
	g := &Gateway{settings: s, checker: c, counters: newCounters(), searchTime: maxSearchTime}
	g.lacksKey = c.Keyless() && !s.Verified
	g.cookieNames = splitList(s.Cookie)
	g.tokenParameters = slices.Clone(defaultTokenParameters)
	g.allowedOrigins = splitList(s.Origins)
	for _, name := range splitList(s.Query) {
		g.tokenParameters = append(g.tokenParameters, string(appendNormalizedName(nil, name)))
	}
	return g
}

// Routes implements [server.Front].
func (g *Gateway) Routes() []server.Route {
	var list []server.Route
	for m, path := range modePaths {
		list = append(list, server.Route{
			Path: path, Subtree: true, Open: server.Proxy, FastPathMethod: http.MethodGet, Handler: g.handler(mode(m)),
		})
	}
	return append(list, server.Route{
		Path: EnvoyPath, Open: server.Proxy, MaxBody: maxEnvoyRequest, Handler: g.envoyHandler(),
	})
}

// Intercept implements [server.Interceptor]. It answers 421 if a misconfigured proxy sends its auth request to "/",
// "/healthz" or "/readyz", because the proxy would take their 200 as permission for every request.
func (g *Gateway) Intercept(w http.ResponseWriter, r *http.Request) bool {
	if path := r.URL.Path; path != "/" && path != "/healthz" && path != "/readyz" {
		return false
	}

	// Tell a proxy from a health probe: only a proxy sends a forwarded URL or a JWT.
	var s tokenSearch
	s.extractTokens(strings.Join(r.Header["Authorization"], " "), false)
	fromProxy := r.Header["X-Forwarded-Uri"] != nil || r.Header["X-Original-Uri"] != nil || s.tokens != nil
	if fromProxy {
		http.Error(w, "this page lets every request pass: a gateway asks "+CheckPath, http.StatusMisdirectedRequest)
	}
	return fromProxy
}

// handler returns the HTTP handler for a mode.
func (g *Gateway) handler(m mode) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		defer g.sampleLatency(time.Now())
		h := w.Header()
		if r.ContentLength != 0 && r.ProtoMajor == 1 {
			// Some proxies send the client's Content-Length but not the body. net/http would wait for the body before
			// it responds.
			_ = http.NewResponseController(w).EnableFullDuplex() // net/http supports it for HTTP/1
			h["Connection"] = connectionClose
		}

		q := authRequest{mode: m, untrusted: g.isUntrustedProxy(r), urls: r.URL.RawQuery}
		for name, values := range r.Header {
			q.addHeader(name, values...)
		}
		d := g.decide(r.Context(), &q)

		g.setHeaders(d, func(name string, value []string) { h[name] = value })
		h["Content-Length"] = zeroLength
		if status := responses[d.answer].status; status != http.StatusOK {
			w.WriteHeader(status)
		}
	}
}

// isUntrustedProxy reports whether the sender of r must be denied verdicts under --gateway-verified. That flag turns
// off signature verification, so a sender could ask about any user. Only senders on loopback or with a client
// certificate may do that. Without the flag, the result is always false.
func (g *Gateway) isUntrustedProxy(r *http.Request) bool {
	return g.settings.Verified && !access.Sender{TLS: r.TLS}.Certified() && !access.AddrOf(r.RemoteAddr).IsLoopback()
}
