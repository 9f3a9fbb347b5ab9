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
	end     func()
}

// Add holds a connection or a call until ctx ends. If trusted reports false, now or at a Recheck, end is called. It
// must make ctx end soon. Both functions may be called repeatedly and concurrently.
func (s *Set) Add(ctx context.Context, trusted func() bool, end func()) {
	s.add(ctx, trusted, end)
	if !trusted() { // a Recheck may have run since the caller's own check
		end()
	}
}

func (s *Set) add(ctx context.Context, trusted func() bool, end func()) {
	e := &entry{ctx.Done(), trusted, end}
	s.open.Store(e, nil)
	context.AfterFunc(ctx, func() { s.open.Delete(e) })
}

// Handshake returns a copy of cfg for one connection, whose handshake adds that connection as in [Set.Add]. The check
// is cfg.VerifyConnection, which sees HandshakeComplete when it is repeated.
func (s *Set) Handshake(ctx context.Context, cfg *tls.Config, end func()) *tls.Config {
	own := cfg.Clone()
	if verify := cfg.VerifyConnection; verify != nil {
		own.VerifyConnection = func(state tls.ConnectionState) error {
			later := state
			later.HandshakeComplete = true
			// In this order, either a concurrent Recheck finds the connection or verify sees the removal.
			s.add(ctx, func() bool { return verify(later) == nil }, end)
			return verify(state)
		}
	}
	return own
}

// Recheck ends the connections and calls that are no longer trusted, waits for their end, and returns their number.
func (s *Set) Recheck() int {
	var ending []*entry
	for key := range s.open.Range {
		if e := key.(*entry); !e.trusted() {
			e.end()
			ending = append(ending, e)
		}
	}

	for _, e := range ending {
		<-e.done
	}
	return len(ending)
}
