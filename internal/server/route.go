package server

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/revokd/revokd/internal/pki"
)

// Route is a path with everything that the server must know about it.
type Route struct {
	Path    string
	Subtree bool   // the route also has all paths below Path, as the client has written them
	Method  string // GET includes HEAD; empty: the handler decides
	Handler http.HandlerFunc

	// A route has either Roles or Open.
	Roles []pki.Role
	Open  Openness
	// Authorization returns the credential of a request as headers with the scheme Bearer. Nil: the header as it is.
	Authorization func(*http.Request) []string

	MaxBody int  // bytes; a call with a body also gets a deadline. 0: the handler limits what it reads
	Stream  bool // there is neither a limit nor a deadline, and the call ends with the caller's credential
	// Detached lets a call go on when its sender hangs up. Many send a logout once, and wait only a few seconds.
	Detached bool
	// Audit is the name of the route in the audit, if the route changes anything. The server records its own refusals.
	Audit string
	// Lean is the method with which requests may take the lean path: GET without a body, or POST with JSON. The handler
	// sets Content-Length in its usual answer. It does not stream, use Request.Control, or keep or change the request.
	Lean string
}

// Openness says why a route needs no credential.
type Openness string

// The kinds of routes without roles.
const (
	// Anybody is for a page without secrets.
	Anybody Openness = "anybody"
	// SignIn is for pages that identify people themselves. Networks of applications are refused, because the
	// credentials of people would cross them unencrypted.
	SignIn Openness = "sign-in"
	// Signed is for senders that prove their right by the token that they send. Host and Origin are not checked.
	Signed Openness = "signed"
	// Proxy is Signed for the questions of a proxy. They may have long headers, and they get no [Request].
	Proxy Openness = "proxy"
)

// Front speaks a protocol on the routes that it returns. A front that is a prometheus.Collector also has metrics.
type Front interface{ Routes() []Route }

// Interceptor is a front that sees requests for the routes of others. There can be one.
type Interceptor interface {
	// Intercept may answer a request for a route that is open to anybody, and reports whether it has.
	Intercept(w http.ResponseWriter, r *http.Request) bool
}

// Mount adds the routes of a front. It must be called before Serve.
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
		if s.routes[r.Path] = &r; r.Subtree {
			s.subtrees = append(s.subtrees, &r)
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

// noRoute has no roles, so only callers that need no credential learn that a path does not exist.
var noRoute = Route{Handler: http.NotFound}

func (s *Server) route(path string) *Route {
	for _, r := range s.subtrees {
		if Under(path, r.Path) {
			return r
		}
	}
	if r := s.routes[path]; r != nil {
		return r
	}
	return &noRoute
}

// Under reports whether a path is root or lies below it.
func Under(path, root string) bool {
	rest, ok := strings.CutPrefix(path, root)
	return ok && (rest == "" || rest[0] == '/')
}

func healthz(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	fmt.Fprintln(w, "ok")
}

func (s *Server) readyz(w http.ResponseWriter, _ *http.Request) {
	answer := struct {
		Ready      bool     `json:"ready"`
		WaitingFor []string `json:"waitingFor,omitempty"`
		Warnings   []string `json:"warnings,omitempty"`
	}{WaitingFor: s.WaitingFor()}
	if s.Warnings != nil {
		answer.Warnings = s.Warnings()
	}
	status := http.StatusOK
	if answer.Ready = len(answer.WaitingFor) == 0; !answer.Ready {
		status = http.StatusServiceUnavailable
	}
	JSON(w, status, answer)
}

// JSON answers with a value. With the status 503 it asks the caller to try again in a second.
func JSON(w http.ResponseWriter, status int, value any) {
	if w.Header().Set("Content-Type", "application/json"); status == http.StatusServiceUnavailable {
		w.Header().Set("Retry-After", "1")
	}
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(value) // the caller has gone
}
