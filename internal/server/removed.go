package server

import (
	"context"
	"crypto/tls"
	"runtime"
	"slices"
	"time"

	"github.com/revokd/revokd/internal/access"
)

// This file closes a connection when the CA of its client certificate, or every credential that it has used, is
// removed. To that end it registers the connection in the guard's [trust.Set].

// removedCredentialGrace is how long a connection stays open after its credential was removed. In a rotation, a client
// may have a new certificate and still use a connection that it opened with the old one. Closing that at once would
// fail requests.
const removedCredentialGrace = time.Second

// closeAfterGrace ends the connection after its next response, or after removedCredentialGrace at the latest.
func (c *conn) closeAfterGrace() {
	c.credentialRemoved.Store(true)
	time.AfterFunc(removedCredentialGrace, func() { _ = c.Close() }) // harmless if the connection is already closed
}

// tlsConfig returns a copy of s.TLS that registers each connection in the guard's [trust.Set] during the handshake, and
// makes it wait for its turn. It returns nil without TLS.
func (s *Server) tlsConfig() *tls.Config {
	if s.TLS == nil {
		return nil
	}
	s.handshakes.turns = make(Slots, runtime.GOMAXPROCS(0))
	cfg := s.TLS.Clone()
	cfg.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		current, err := s.TLS.GetConfigForClient(hello)
		if err != nil {
			return nil, err
		}
		c := hello.Conn.(*conn)
		if err := s.handshakes.awaitTurn(hello.Context(), c); err != nil {
			return nil, err
		}
		return s.Guard.Trusted().Handshake(c.ctx, current, c.closeAfterGrace), nil
	}
	return cfg
}

// MarkCaller is like [MarkAuthenticated], and also records the caller, so that the connection ends when all
// credentials that it has used are removed. The caller may be nil.
func MarkCaller(ctx context.Context, caller *access.Caller) {
	c, ok := ctx.Value(connKey{}).(*conn)
	if !ok {
		return
	}
	c.markAuthenticated()
	if caller == nil || slices.ContainsFunc(c.knownCallers(), caller.SameCredential) {
		return
	}

	c.listener.mu.Lock()
	before := c.knownCallers()
	c.callers.Store(new(append(slices.Clip(before), caller)))
	c.listener.mu.Unlock()
	if before == nil {
		c.listener.server.Guard.Trusted().Add(c.ctx, c.hasCredential, c.closeAfterGrace)
	}
}

func (c *conn) knownCallers() []*access.Caller { return *c.callers.Load() }

// hasCredential reports whether any credential that the connection has used is still configured. One is enough, because
// a proxy sends the tokens of many callers over one connection, and a client may have switched to a new token.
func (c *conn) hasCredential() bool {
	return slices.ContainsFunc(c.knownCallers(), c.listener.server.Guard.Credentials().Has)
}
