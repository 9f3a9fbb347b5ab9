package server

import (
	"bytes"
	"context"
	"io"
	"math"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"time"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/audit"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/shared/transport/bearer"
)

// Headers that several protocols use.
const (
	// HeaderAfter carries a consistency token. The response to a write returns it, and a check that sends it back is
	// guaranteed to take that write into account.
	HeaderAfter     = "Revokd-After"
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
	// callerCtx is canceled when the caller disconnects. It is set only for a call that continues after a disconnect;
	// see [Route.Revokes].
	callerCtx context.Context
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

	// Reverse proxies and identity providers send no revokd credential, so their routes get special treatment.
	route := s.route(r.URL.Path)
	sender := senderOf(r.Context())
	sender.Addr, sender.TLS = r.RemoteAddr, r.TLS
	if sender.Zone != access.Outside {
		if route.Open == Proxy || route.Open == Signed {
			// A trusted connection is never evicted. Mark it only after the request has finished, so that a client
			// cannot hold on to a connection by stalling its first request.
			defer markTrusted(r.Context(), sender)
		}
		if route.Open == Proxy {
			s.serveProxyRoute(w, r, route)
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
	if route.SecretField != "" {
		r = s.takeSecretFromForm(r, req)
	}
	if err := s.admit(r, req); err != nil {
		req.Refuse(r.Context(), err)
		s.refuse(w, r, err)
		return
	}
	if s.refuseIfClusterExpected(w, r) {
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

// serveProxyRoute runs the handler of a [Proxy] route. A body of ordinary size is read even if the memory budget
// [Limits.Total] is used up. Refusing it could let a revoked token pass, because some proxies allow a request when
// their auth subrequest fails.
func (s *Server) serveProxyRoute(w http.ResponseWriter, r *http.Request, route *Route) {
	if route.MaxBody > 0 {
		body := &Body{
			ReadCloser: r.Body, server: s, limit: int64(route.MaxBody + grpcPrefixBytes),
			budgetExemptBytes: 2 * MaxProxyHeaders,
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
	sender.Forwarded = r.TLS == nil && isForwarded(r.Header)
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

// isForwarded reports whether a request has one of the headers that reverse proxies add.
func isForwarded(h http.Header) bool {
	return h["X-Forwarded-For"] != nil || h["X-Real-Ip"] != nil || h["Forwarded"] != nil || h["Via"] != nil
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

// takeSecretFromForm sets the sender's bearer token from [Route.SecretField], if the request would be refused without
// it. It returns the request with a body that the handler can read again.
func (s *Server) takeSecretFromForm(r *http.Request, req *Request) *http.Request {
	sender := &req.Sender
	if sender.HasSecret || sender.Certified() || sender.Zone == access.Outside || s.Guard.Credentials() == nil {
		return r
	}

	body := &Body{ReadCloser: r.Body, server: s, limit: int64(req.route.MaxBody)}
	defer body.Release(math.MaxInt64)
	text, _ := body.Text(-1)   // a body that cannot be read
	form, _ := ParseForm(text) // or parsed has no secret
	sender.Secret = form.Get(req.route.SecretField)
	sender.HasSecret = sender.Secret != ""

	r = r.WithContext(r.Context()) // a copy, because a handler must not change its request
	r.Body = io.NopCloser(bytes.NewReader(text))
	return r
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
		// Allow a missing Host header: some health checks omit it, but browsers never do.
		if s.TLS == nil && r.Host != "" && !s.isAllowedHost(r.Host) {
			return refusal.ErrHost
		}
		if crossOrigin.Check(r) != nil {
			return refusal.ErrCrossSite
		}
		return nil
	}

	// Callers on an --app-network may know the node by any name, so Host cannot be compared with a list. Recognize web
	// pages by other signs: their POST requests have an Origin header, and their GET requests after DNS rebinding have
	// the attacker's domain as Host, which contains a dot.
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
	ctx, inTime := s.applyDeadlineHeader(context.WithValue(r.Context(), requestKey{}, req), w, r)
	if !inTime {
		return
	}

	// A revocation continues if its caller disconnects.
	route := req.route
	detach := route.Revokes && s.detachedSlots.Take()
	if detach {
		defer s.detachedSlots.Free()
		req.callerCtx = ctx
		ctx = detachedContext{s.detachedCtx, ctx}
		// The fast path watches for a disconnect only once Done is called. Call it, so that logIfCallerGone works.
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
			limit += grpcPrefixBytes
		}
	// A download has no deadline. If its credential is removed, cancel the call itself, because the connection may stay
	// open for other callers behind the same proxy.
	default:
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

	// An RPC method normally writes its own audit entry. It is not called if the body is too large or unreadable, so
	// those refusals are audited here.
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
