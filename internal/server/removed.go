package server

import (
	"context"
	"net/http"
	"slices"
	"sync"

	"github.com/revokd/revokd/internal/access"
)

// A TLS handshake checks a certificate once, and a backup or a long poll is authorized once. So the server remembers
// which credentials each connection has used, and closes the connection when they are removed from the cluster secret.

// identified has the open connections on which a caller has authenticated, with one caller for each credential.
type identified struct {
	mu    sync.Mutex
	conns map[*conn][]*access.Caller
}

// MarkCaller is like [MarkAuthenticated], and also records the caller for [Server.CloseRemoved]. The caller may be nil.
func MarkCaller(ctx context.Context, caller *access.Caller) {
	c, ok := ctx.Value(connKey{}).(*conn)
	if !ok {
		return
	}
	c.markAuthenticated()
	if last := c.caller.Load(); caller == nil || last != nil && last.SameCredential(caller) {
		return
	}
	s := c.listener.server
	s.identified.mu.Lock()
	callers := s.identified.conns[c]
	if !c.closed && !slices.ContainsFunc(callers, caller.SameCredential) {
		callers = append(callers, caller)
		s.identified.conns[c] = callers
	}
	c.caller.Store(caller)
	s.identified.mu.Unlock()
	if s.restsOnRemoved(callers) { // CloseRemoved has run since the caller was authorized
		_ = c.Conn.Close() // its handler notices that and closes it again
	}
}

// markCertificate records a connection's certificate at its first request, because routes without roles trust the
// handshake alone. If the secret has been removed since, the connection ends, and its client gets a new certificate.
func (s *Server) markCertificate(r *http.Request) {
	if c, ok := r.Context().Value(connKey{}).(*conn); ok && r.TLS != nil {
		c.certified.Do(func() {
			if caller := s.Guard.Credentials().DerivedCertificate(r.TLS); caller != nil {
				MarkCaller(r.Context(), caller)
			}
		})
	}
}

// CloseRemoved closes the connections of all protocols that rest on credentials which are no longer in the cluster
// secret, and returns their number. Call it after [access.Guard.SetCredentials].
func (s *Server) CloseRemoved() int {
	var removed []*conn
	s.identified.mu.Lock()
	for c, callers := range s.identified.conns {
		if s.restsOnRemoved(callers) {
			removed = append(removed, c)
		}
	}
	s.identified.mu.Unlock()
	for _, c := range removed {
		_ = c.Conn.Close() // its handler notices that and closes it again
	}
	return len(removed)
}

// restsOnRemoved reports whether a connection with these callers must end. A certificate belongs to the connection as a
// whole. Tokens belong to single requests, so a connection stays while one of its tokens is left: it may be a proxy's,
// or that of a client which has switched to a new token.
func (s *Server) restsOnRemoved(callers []*access.Caller) bool {
	left := false
	for _, c := range callers {
		removed := s.Guard.Removed(c)
		if removed && !c.ByToken() {
			return true
		}
		left = left || !removed
	}
	return len(callers) > 0 && !left
}

// forget drops the callers of a connection that is being closed.
func (i *identified) forget(c *conn) {
	i.mu.Lock()
	defer i.mu.Unlock()
	c.closed = true
	delete(i.conns, c)
}
