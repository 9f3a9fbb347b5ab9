package server

import (
	"context"
	"math"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"time"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/audit"
	"github.com/revokd/revokd/internal/bearer"
	"github.com/revokd/revokd/internal/refusal"
)

// Headers that several fronts use.
const (
	HeaderAfter     = "Revokd-After" // in the answer to a write, and in checks that must not miss that write
	HeaderRequestID = "X-Request-Id" // names a line in the audit or in the log
)

// Request has what the server knows about a request. A handler finds it with [RequestOf].
type Request struct {
	access.Call
	Sender  access.Sender
	Header  http.Header
	Body    Body
	Control *http.ResponseController

	server *Server
	route  *Route
	began  time.Time
}

type requestKey struct{}

// RequestOf returns the request that the context of a handler belongs to.
func RequestOf(ctx context.Context) *Request { return ctx.Value(requestKey{}).(*Request) }

// Path returns the path of the route.
func (r *Request) Path() string { return r.route.Path }

// All answers share these values of headers.
var noSniff, noStore = []string{"nosniff"}, []string{"no-store"}

// ServeHTTP applies the rules for all requests, and calls the handler of the route.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	defer s.recovered(w, r.URL.Path)
	route, sender := s.route(r.URL.Path), access.Sender{Addr: r.RemoteAddr, Zone: zoneOf(r.Context()), TLS: r.TLS}
	if sender.Zone != access.Outside {
		if route.Open == Proxy || route.Open == Signed {
			defer markTrusted(r.Context(), sender) // only when the request has arrived whole
		}
		if route.Open == Proxy {
			route.Handler(w, r)
			return
		}
		if route.Open == Anybody && s.interceptor != nil && s.interceptor.Intercept(w, r) {
			return
		}
	}
	if headerBytes(r) > MaxHeaderBytes {
		http.Error(w, "the headers are too long", http.StatusRequestHeaderFieldsTooLarge)
		return
	}
	h := w.Header()
	h["X-Content-Type-Options"], h["Cache-Control"] = noSniff, noStore
	req := s.newRequest(w, r, route, sender)
	if err := s.admit(r, req); err != nil {
		req.Refuse(r.Context(), err)
		s.refuse(w, r, err)
		return
	}
	switch {
	case route.Method != "" && r.Method != route.Method && (r.Method != "HEAD" || route.Method != "GET"):
		req.RefuseMethod(r.Context(), w, route.Method)
	case isCall(r.URL.Path) && untyped(r):
		req.Refuse(r.Context(), refusal.Bad("content-type", "malformed", "", ""))
		http.Error(w, "JSON needs a header: -H 'content-type: application/json'", http.StatusUnsupportedMediaType)
	default:
		s.call(w, r, req)
	}
}

func (s *Server) newRequest(w http.ResponseWriter, r *http.Request, route *Route, sender access.Sender) *Request {
	header := r.Header["Authorization"]
	if route.Authorization != nil {
		header = route.Authorization(r)
	}
	req := &Request{
		Call: access.Call{From: r.RemoteAddr, Method: route.Audit}, Sender: WithSecret(sender, header),
		Header: r.Header, Control: http.NewResponseController(w), server: s, route: route, began: time.Now(),
	}
	if route.Audit != "" {
		req.ID, req.Trace = audit.NewRequestID(), r.Header.Get("Traceparent")
		w.Header().Set(HeaderRequestID, req.ID)
		if isCall(route.Path) {
			req.Service, _, _ = strings.Cut(route.Path[1:], "/")
		}
	}
	return req
}

// WithSecret returns the sender with the bearer token in its Authorization headers. Several headers are a wrong token.
func WithSecret(s access.Sender, authorization []string) access.Sender {
	if s.Secret, s.HasSecret = "", authorization != nil; len(authorization) == 1 {
		s.Secret = bearer.FromHeader(authorization[0])
	}
	return s
}

// admit decides whether a request reaches its handler, and finds the caller.
func (s *Server) admit(r *http.Request, req *Request) (err error) {
	open, zone := req.route.Open, req.Sender.Zone
	if open == Signed && zone != access.Outside {
		return nil
	}
	if err := s.screen(r, zone); err != nil {
		return err
	}
	switch {
	case open == SignIn && zone != access.Usual:
		return refusal.ErrNotForApps
	case open == SignIn:
		return nil
	case open != Anybody:
		if req.Caller, err = s.Guard.Authorize(req.Sender, req.route.Roles); err != nil {
			return err
		}
		MarkAuthenticated(r.Context())
	case zone != access.Outside:
		markTrusted(r.Context(), req.Sender)
	}
	return nil
}

// markTrusted marks a connection that has no TLS, or a certificate. Strangers cannot reach a port without TLS.
func markTrusted(ctx context.Context, s access.Sender) {
	if s.TLS == nil || s.Certified() {
		MarkAuthenticated(ctx)
	}
}

var crossOrigin http.CrossOriginProtection

// screen refuses requests from web pages. A page can make a browser send requests to this machine, and can let its own
// name point to it. With TLS every name is accepted, because the certificate would have to contain it.
func (s *Server) screen(r *http.Request, zone access.Zone) error {
	if zone == access.Usual {
		if s.TLS == nil && !s.ownsHost(r.Host) {
			return refusal.ErrHost
		}
		if crossOrigin.Check(r) != nil {
			return refusal.ErrCrossSite
		}
		return nil
	}
	// The node can have any name on a network of applications, so Host does not give a web page away. But browsers send
	// an Origin with every POST, and the name of a page that reads an answer has a dot.
	name := hostName(r.Host)
	_, notAddr := netip.ParseAddr(name)
	probe := r.URL.Path == "/healthz" || r.URL.Path == "/readyz"
	switch {
	case r.Header.Get("Origin") != "":
		return refusal.ErrCrossSite
	case r.Method != http.MethodPost && notAddr != nil && strings.Contains(name, ".") && !probe:
		return refusal.ErrHost
	}
	return nil
}

// call runs the handler within the limits of its route.
func (s *Server) call(w http.ResponseWriter, r *http.Request, req *Request) {
	route, ctx, done := req.route, context.WithValue(r.Context(), requestKey{}, req), func() {}
	limit := int64(route.MaxBody)
	switch {
	case route.Stream:
		limit = math.MaxInt64 - 1 // there is a limit for each message
		ctx, done = s.Guard.StreamContext(ctx, req.Caller)
	case route.Detached:
		ctx, done = context.WithTimeout(context.WithoutCancel(ctx), s.Drain)
	case route.Lean != "" && IsJSON(r.Header):
		ctx, done = WithTimeout(ctx, s.Limits.Deadline)
	case limit > 0:
		ctx, done = context.WithTimeout(ctx, s.Limits.Deadline)
		if strings.HasPrefix(r.Header.Get("Content-Type"), "application/grpc") {
			limit += envelopeBytes
		}
	}
	defer done()
	if r = r.WithContext(ctx); limit > 0 {
		req.Body.ReadCloser, req.Body.server, req.Body.limit, r.Body = r.Body, s, limit, &req.Body
		defer req.Body.Release(math.MaxInt64)
	}
	if !isCall(route.Path) || route.Stream {
		route.Handler(w, r)
		return
	}
	if r.ContentLength > limit {
		req.Refuse(ctx, req.Body.tooLarge())
		s.refuse(w, r, req.Body.tooLarge())
	} else if route.Handler(w, r); req.Body.failed != nil { // Connect has answered without calling the method
		req.Refuse(ctx, req.Body.failed)
	}
}

// Refuse records a request that has not reached the service, if its route is audited.
func (r *Request) Refuse(ctx context.Context, err error) {
	if r.route.Audit != "" && r.server.Refused != nil {
		r.server.Refused(ctx, r.Call, err)
	}
}

// RefuseMethod answers a request that does not have the wanted method.
func (r *Request) RefuseMethod(ctx context.Context, w http.ResponseWriter, want string) {
	r.Refuse(ctx, refusal.Bad("method", "not_allowed", "", ""))
	w.Header().Set("Allow", want)
	http.Error(w, "use the method "+want, http.StatusMethodNotAllowed)
}

func headerBytes(r *http.Request) int {
	size := len(r.RequestURI)
	for name, values := range r.Header {
		for _, v := range values {
			size += len(name) + len(v) + len(": \r\n")
		}
	}
	return size
}

// isCall reports whether a path is that of an RPC method.
func isCall(path string) bool {
	return strings.HasPrefix(path, "/revokd.v1.") || strings.HasPrefix(path, "/grpc.")
}

// untyped reports whether a request has the default content type of curl or of forms in web pages.
func untyped(r *http.Request) bool {
	kind, _, _ := strings.Cut(r.Header.Get("Content-Type"), ";")
	switch kind {
	case "", "text/plain", "application/x-www-form-urlencoded", "multipart/form-data":
		return r.Method == http.MethodPost && r.ContentLength != 0
	}
	return false
}

// hostName returns the name or address in a Host header, without port and brackets.
func hostName(host string) string {
	name, _, err := net.SplitHostPort(host)
	if err != nil {
		name = host
	}
	return strings.TrimSuffix(strings.TrimPrefix(strings.ToLower(name), "["), "]")
}
