package server

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/shared/pki"
)

// Route describes an HTTP endpoint: its path, its handler, who may call it, and its limits.
type Route struct {
	Path string
	// Subtree makes the route also match all paths below Path. Elements such as ".." in them are not resolved.
	Subtree bool
	// Method is the allowed HTTP method; GET also allows HEAD. If it is empty, the handler must check the method.
	Method  string
	Handler http.HandlerFunc

	// Roles lists the roles that may call the route. For a route that needs no credential, Open gives the reason
	// instead. Exactly one of the two must be set.
	Roles []pki.Role
	Open  Openness
	// Authorization extracts the credential of a request as "Bearer ..." header values. If it is nil, the Authorization
	// header is used as it is.
	Authorization func(*http.Request) []string
	// SecretField names a field of the request's form that may have the bearer token, if no header has one. It needs
	// Roles and MaxBody.
	SecretField string
	// ProofHeaders are the request headers, in canonical form, with which the sender of a [Signed] request proves its
	// identity. A sidecar forwards them to the node.
	ProofHeaders []string

	// MaxBody is the size limit of the request body, in bytes. A route with a limit also gets [Limits.Deadline]. If
	// MaxBody is 0, the handler must limit how much it reads.
	MaxBody int
	// Stream marks a long-lived call, which has neither a body limit nor a deadline. It is canceled when the caller's
	// credential becomes invalid.
	Stream bool
	// Detached lets a call continue when the client disconnects. Many identity providers send a logout only once, and
	// wait only a few seconds.
	Detached bool
	// Revokes is like Detached, for an RPC that revokes tokens, but the call keeps its usual deadline. At most
	// [Limits.Connections] such calls are detached at once. If one fails after its caller has left, that is logged.
	Revokes bool
	// Audit is the route's name in the audit log. It is set if the route changes anything, and the server then also
	// audits the requests that it refuses itself.
	Audit string
	// FastPathMethod is the method with which requests may take the HTTP/1.1 fast path: GET without a body, or POST
	// with JSON or Protobuf. The handler must set Content-Length in its usual response. It must not stream, use
	// Request.Control, or keep or change the request.
	FastPathMethod string
}

// Openness says why a route needs no credential.
type Openness string

// The reasons why a route may need no credential.
const (
	// Anybody is for a page without secrets.
	Anybody Openness = "anybody"
	// SignIn is for pages with their own login. Requests from application networks are refused, because people's
	// credentials would cross those networks unencrypted.
	SignIn Openness = "sign-in"
	// Signed is for requests that carry their own proof, such as a signed token. Host and Origin are not checked.
	Signed Openness = "signed"
	// Proxy is like Signed, for a reverse proxy's auth subrequests. Long headers are allowed, and no [Request] is made.
	Proxy Openness = "proxy"
)

// Front is a protocol front end: a set of routes. It may also implement meter.Collector to export metrics.
type Front interface{ Routes() []Route }

// Interceptor is a [Front] that also sees requests for routes that are not its own. A server has at most one.
type Interceptor interface {
	// Intercept may answer a request for a route that is open to anybody, and reports whether it has.
	Intercept(w http.ResponseWriter, r *http.Request) bool
}

// Mount adds the routes of a protocol. It must be called before Serve.
func (s *Server) Mount(f Front) error {
	if i, ok := f.(Interceptor); ok {
		s.interceptor = i
	}
	return s.Add(f.Routes()...)
}

// Add adds routes. It must be called before Serve.
func (s *Server) Add(routes ...Route) error {
	for _, r := range routes {
		switch {
		case (len(r.Roles) == 0) == (r.Open == ""):
			return fmt.Errorf("server: route %s: want either roles, or the reason why it needs none", r.Path)
		case s.routes[r.Path] != nil:
			return fmt.Errorf("server: route %s: the path has a route already", r.Path)
		}
		s.routes[r.Path] = &r
		if r.Subtree {
			s.subtreeRoutes = append(s.subtreeRoutes, &r)
		}
	}
	return nil
}

// Routes returns all routes, sorted by path.
func (s *Server) Routes() (list []Route) {
	for _, path := range slices.Sorted(maps.Keys(s.routes)) {
		list = append(list, *s.routes[path])
	}
	return list
}

// notFoundRoute handles unknown paths. It answers 404 to callers of any role, rather than 403, so that a client can
// tell that the node is too old to have a method.
var notFoundRoute = Route{Roles: access.Readers, Handler: http.NotFound}

func (s *Server) route(path string) *Route {
	for _, r := range s.subtreeRoutes {
		if isUnder(path, r.Path) {
			return r
		}
	}
	if r := s.routes[path]; r != nil {
		return r
	}
	return &notFoundRoute
}

// isUnder reports whether a path is root or lies below it.
func isUnder(path, root string) bool {
	rest, ok := strings.CutPrefix(path, root)
	return ok && (rest == "" || rest[0] == '/')
}

// JSON writes value as a JSON response. With status 503 it also sets Retry-After to one second.
func JSON(w http.ResponseWriter, status int, value any) {
	w.Header().Set("Content-Type", "application/json")
	if status == http.StatusServiceUnavailable {
		w.Header().Set("Retry-After", "1")
	}
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(value) // fails only if the client has gone
}
