package server

import (
	"context"
	"errors"
	"runtime"
	"sync/atomic"

	"github.com/revokd/revokd/internal/shared/platform"
)

// busyHandshakes is the number of waiting handshakes from which the server is busy.
const busyHandshakes = 32

var errClientGone = errors.New("the client has given up before the handshake")

// handshakeQueue lets only as many TLS handshakes compute as there are processors. Go's run queue has no priorities, so
// a thousand new connections would delay the open ones for a second, and make their clients reconnect too.
type handshakeQueue struct {
	turns   Slots
	waiting atomic.Int32
}

// awaitTurn is called when c has sent its ClientHello. The turn lasts until the server next uses the socket, so a
// client cannot prolong it. awaitTurn fails if the client has hung up, as many have after a pause of the node.
func (q *handshakeQueue) awaitTurn(ctx context.Context, c *conn) error {
	if !q.turns.Take() {
		q.waiting.Add(1)
		defer q.waiting.Add(-1)
		select {
		case q.turns <- struct{}{}:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	c.turn.Store(q)
	runtime.Gosched() // the turn before has woken this goroutine, which put it ahead of all others

	data, ended := platform.Peek(c.Conn)
	c.awaitedCertificate = !data && !ended
	if ended {
		return errClientGone
	}
	return nil
}

// endTurn lets the next handshake compute, if c has a turn.
func (c *conn) endTurn() {
	if c.turn.Load() == nil { // as in nearly every write
		return
	}
	if q := c.turn.Swap(nil); q != nil {
		q.turns.Free()
	}
}

// Busy reports whether new connections arrive faster than the server can take them.
func (s *Server) Busy() bool { return s.handshakes.waiting.Load() >= busyHandshakes }
