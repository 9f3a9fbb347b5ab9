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
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/shared/transport"
	"github.com/revokd/revokd/internal/shared/transport/bearer"
)

// Headers that several protocols use.
const (
	HeaderAfter     = "Revokd-After" // consistency token: a write returns it, and a check that sends it sees that write
	HeaderRequestID = "X-Request-Id" // identifies the request in the audit log or the server's log
)

// Request is the server's state for one request. A handler gets it with [RequestOf].
type Request struct {
	access.Call
	Sender  access.Sender
	Header  http.Header
	Body    Body
	Control *http.ResponseController

	server         *Server
	route          *Route
	responseHeader http.Header
	began          time.Time
	callerCtx      context.Context // in a detached call, ends when the caller disconnects; otherwise nil
}

type requestKey struct{}

// RequestOf returns the request that the context of a handler belongs to.
func RequestOf(ctx context.Context) *Request { return ctx.Value(requestKey{}).(*Request) }

// Path returns the path of the route.
func (r *Request) Path() string { return r.route.Path }

// Header values that all responses share, to save allocations.
var noSniff, noStore = []string{"nosniff"}, []string{"no-store"}

// ServeHTTP applies the rules for all requests, and calls the handler of the route.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	defer s.recoverPanic(w, r.URL.Path)
	closeIfShed(w, r)

	// Requests of proxies and identity providers have rules of their own.
	route := s.route(r.URL.Path)
	sender := access.Sender{Addr: r.RemoteAddr, Zone: zoneOf(r.Context()), TLS: r.TLS}
	if sender.Zone != access.Outside {
		if route.Open == Proxy || route.Open == Signed {
			// Marking protects the connection from eviction. Defer it, so that a client must first finish a request.
			defer markTrusted(r.Context(), sender)
		}
		if route.Open == Proxy {
			s.callForProxy(w, r, route)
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
	h["X-Content-Type-Options"] = noSniff
	h["Cache-Control"] = noStore

	req := s.newRequest(w, r, route, sender)
	if err := s.admit(r, req); err != nil {
		req.Refuse(r.Context(), err)
		s.refuse(w, r, err)
		return
	}
	if s.refuseAlone(w, r) {
		return
	}

	switch {
	case route.Method != "" && r.Method != route.Method && (r.Method != "HEAD" || route.Method != "GET"):
		req.RefuseMethod(r.Context(), w, route.Method)
	case isRPCPath(r.URL.Path) && lacksContentType(r):
		req.Refuse(r.Context(), refusal.Bad("content-type", "malformed", "", ""))
		http.Error(w, "JSON needs a header: -H 'content-type: application/json'", http.StatusUnsupportedMediaType)
	default:
		s.runHandler(w, r, req)
	}
}

// callForProxy runs the handler of a [Proxy] route. A body of ordinary size is exempt from [Limits.Total], because some
// proxies let a request pass if its auth subrequest fails.
func (s *Server) callForProxy(w http.ResponseWriter, r *http.Request, route *Route) {
	if route.MaxBody > 0 {
		body := &Body{
			ReadCloser: r.Body, server: s, limit: int64(route.MaxBody + envelopeBytes),
			exemptBytes: 2 * MaxProxyHeaders,
		}
		defer body.Release(math.MaxInt64)
		r = r.WithContext(r.Context()) // a copy, because a handler must not change its request
		r.Body = body
	}
	route.Handler(w, r)
}

func (s *Server) newRequest(w http.ResponseWriter, r *http.Request, route *Route, sender access.Sender) *Request {
	header := r.Header["Authorization"]
	if route.Authorization != nil {
		header = route.Authorization(r)
	}
	req := &Request{
		Call: access.Call{From: r.RemoteAddr, Method: route.Audit}, Sender: WithSecret(sender, header),
		Header: r.Header, Control: http.NewResponseController(w), server: s, route: route, began: time.Now(),
		responseHeader: w.Header(),
	}

	if route.Audit != "" {
		req.ID = audit.NewRequestID()
		req.Trace = r.Header.Get("Traceparent")
		w.Header().Set(HeaderRequestID, req.ID)
		if isRPCPath(route.Path) {
			req.Service, _, _ = strings.Cut(route.Path[1:], "/")
		}
	}
	return req
}

// WithSecret returns s with the bearer token from its Authorization headers. More than one header counts as an invalid
// token.
func WithSecret(s access.Sender, authorization []string) access.Sender {
	s.Secret = ""
	s.HasSecret = authorization != nil
	if len(authorization) == 1 {
		s.Secret = bearer.FromHeader(authorization[0])
	}
	return s
}

// admit returns an error if a request may not reach its handler. For a route with roles it also sets req.Caller.
func (s *Server) admit(r *http.Request, req *Request) (err error) {
	open := req.route.Open
	zone := req.Sender.Zone
	if open == Signed && zone != access.Outside {
		return nil
	}
	if err := s.checkHostAndOrigin(r, zone); err != nil {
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
		MarkCaller(r.Context(), req.Caller)
	case zone != access.Outside:
		markTrusted(r.Context(), req.Sender)
	}
	return nil
}

// markTrusted counts a connection as authenticated if it has a client certificate, or no TLS: a port without TLS is
// only reachable from trusted networks.
func markTrusted(ctx context.Context, s access.Sender) {
	if s.TLS == nil || s.Certified() {
		MarkAuthenticated(ctx)
	}
}

var crossOrigin http.CrossOriginProtection

// checkHostAndOrigin refuses requests from web pages: cross-site requests and DNS rebinding. With TLS every Host is
// accepted, because the browser checks it against the certificate.
func (s *Server) checkHostAndOrigin(r *http.Request, zone access.Zone) error {
	if zone == access.Usual {
		if s.TLS == nil && r.Host != "" && !s.ownsHost(r.Host) { // browsers always send it; health checks may not
			return refusal.ErrHost
		}
		if crossOrigin.Check(r) != nil {
			return refusal.ErrCrossSite
		}
		return nil
	}

	// From an application network (access.Apps) the node may be reached by any name, so there is no list of hosts. But
	// browsers send Origin with every POST, and a GET that uses DNS rebinding has a host name with a dot.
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

// runHandler runs the handler within the limits of its route.
func (s *Server) runHandler(w http.ResponseWriter, r *http.Request, req *Request) {
	ctx, inTime := s.withDeadline(context.WithValue(r.Context(), requestKey{}, req), w, r)
	if !inTime {
		return
	}

	// A revocation continues if its caller disconnects, unless the caller has opted out with HeaderHedged.
	route := req.route
	detach := route.Revokes && r.Header[transport.HeaderHedged] == nil && s.detachedSlots.Take()
	if detach {
		defer s.detachedSlots.Free()
		req.callerCtx = ctx
		ctx = detachedContext{s.detachedCtx, ctx}
		// On the fast path, it takes a call of Done to start watching for the disconnect.
		defer time.AfterFunc(disconnectWatchDelay, func() { req.callerCtx.Done() }).Stop()
	}

	// Choose the deadline and the body limit.
	limit := int64(route.MaxBody)
	var done func()
	switch {
	case route.Stream:
		limit = math.MaxInt64 - 1 // no limit for the stream as a whole; each message has its own
		ctx, done = s.Guard.StreamContext(ctx, req.Caller)
	case route.Detached:
		ctx, done = context.WithTimeout(context.WithoutCancel(ctx), s.Drain)
	case route.FastPathMethod != "" && (IsJSON(r.Header) || IsProto(r.Header)):
		ctx, done = WithTimeout(ctx, s.Limits.Deadline)
	case limit > 0:
		ctx, done = context.WithTimeout(ctx, s.Limits.Deadline)
		if strings.HasPrefix(r.Header.Get("Content-Type"), "application/grpc") {
			limit += envelopeBytes
		}
	default: // a download has no deadline, and may share its connection with other callers
		ctx, done = s.Guard.CallContext(ctx, req.Caller)
	}
	defer done()
	r = r.WithContext(ctx)
	if limit > 0 {
		req.Body.ReadCloser = r.Body
		req.Body.server = s
		req.Body.limit = limit
		r.Body = &req.Body
		defer req.Body.Release(math.MaxInt64)
	}

	if !isRPCPath(route.Path) || route.Stream {
		route.Handler(w, r)
		return
	}

	// For a unary RPC, refusals of the body are audited here, because the method is never called.
	if r.ContentLength > limit {
		req.Refuse(ctx, req.Body.tooLargeError())
		s.refuse(w, r, req.Body.tooLargeError())
		return
	}
	route.Handler(w, r)
	if req.Body.err != nil { // Connect has answered without calling the method
		req.Refuse(ctx, req.Body.err)
	}
}

// Refuse writes the audit entry for a request that was refused before it reached the service, if its route is audited.
func (r *Request) Refuse(ctx context.Context, err error) {
	if r.route.Audit != "" && r.server.Refused != nil {
		r.server.Refused(ctx, r.Call, err)
	}
}

// RefuseMethod answers 405 to a request whose HTTP method is not want, and audits the refusal.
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

// isRPCPath reports whether a path is that of an RPC method.
func isRPCPath(path string) bool {
	return strings.HasPrefix(path, "/revokd.v1.") || strings.HasPrefix(path, "/grpc.")
}

// lacksContentType reports whether a POST has a body with no content type, or with one that curl or an HTML form sends
// by default.
func lacksContentType(r *http.Request) bool {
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
