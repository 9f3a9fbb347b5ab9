// Package trust ends the connections and calls whose CA, cluster secret or bearer token has been removed.
//
// A handshake checks a certificate only once, and a stream is authorized only once. So each connection or long call is
// added to a [Set] together with its check, and [Set.Recheck] repeats all checks. That works for every kind of
// credential, and for both incoming and outgoing connections.
package trust

import (
	"context"
	"crypto/tls"
	"sync"
)

// Set holds open connections and running calls. The zero Set is empty. It may be used concurrently.
type Set struct {
	open sync.Map // its keys are of type *entry
}

type entry struct {
	done    <-chan struct{}
	trusted func() bool
	abort   func()
}

// Add tracks a connection or a call until ctx is done. If trusted returns false, now or during a Recheck, the Set calls
// end, which must abort the connection or call and so cancel ctx. Both functions may be called repeatedly and
// concurrently.
func (s *Set) Add(ctx context.Context, trusted func() bool, end func()) {
	s.add(ctx, trusted, end)
	if !trusted() { // the credential may have been removed after the caller checked it, but before it was added here
		end()
	}
}

func (s *Set) add(ctx context.Context, trusted func() bool, end func()) {
	e := &entry{ctx.Done(), trusted, end}
	s.open.Store(e, nil)
	context.AfterFunc(ctx, func() { s.open.Delete(e) })
}

// Handshake returns a copy of cfg for a single connection. During the TLS handshake, that copy adds the connection to
// s, with ctx and end as in [Set.Add]. Each Recheck then calls cfg.VerifyConnection again, with HandshakeComplete set
// in the state.
func (s *Set) Handshake(ctx context.Context, cfg *tls.Config, end func()) *tls.Config {
	own := cfg.Clone()
	if verify := cfg.VerifyConnection; verify != nil {
		own.VerifyConnection = func(state tls.ConnectionState) error {
			later := state
			later.HandshakeComplete = true
			// Add the connection before verifying it. If its CA is removed concurrently, either the Recheck finds the
			// connection, or verify already fails.
			s.add(ctx, func() bool { return verify(later) == nil }, end)
			return verify(state)
		}
	}
	return own
}

// Recheck aborts the connections and calls that are no longer trusted, waits until their contexts are done, and returns
// how many there were.
func (s *Set) Recheck() int {
	var ending []*entry
	for key := range s.open.Range {
		if e := key.(*entry); !e.trusted() {
			e.abort()
			ending = append(ending, e)
		}
	}

	for _, e := range ending {
		<-e.done
	}
	return len(ending)
}
