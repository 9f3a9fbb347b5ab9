package redis

import (
	"errors"
	"net"
	"os"
	"sync"
	"time"
)

const (
	maxUnsent = 64 << 20 // bytes in the backlogs of all connections
	// unsentWait is how long a backlog may stand still. The connection then ends, so that other clients have room.
	unsentWait = 30 * time.Second
)

// backlog has the answers that a client has not read yet, and a goroutine that sends them. Many libraries send a whole
// pipeline before they read. If the goroutine of the connection waited for such a client, each would wait for the
// other.
type backlog struct {
	server *Server
	sender sync.WaitGroup
	run    func() // one function for all senders, so that none allocates

	mu      sync.Mutex
	to      net.Conn
	waiting []byte
	busy    bool  // the sender is running
	err     error // of a write
}

// idle reports whether all answers have been sent.
func (b *backlog) idle() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return !b.busy && b.err == nil
}

// add sends a copy of p after the earlier answers, and does not wait. If it returns false, [backlog.drain] must come
// before the next call.
func (b *backlog) add(to net.Conn, p []byte) (room bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.err != nil {
		return false
	}
	b.to, b.waiting = to, append(b.waiting, p...)
	b.renew() // the client is still sending
	if !b.busy {
		if b.run == nil {
			b.run = b.send
		}
		b.busy = true
		b.sender.Add(1)
		go b.run()
	}
	return b.server.unsent.Add(int64(len(p))) <= maxUnsent
}

// renew gives a client more time to read. A connection that refuses the deadline refuses the write too.
func (b *backlog) renew() { _ = b.to.SetWriteDeadline(b.server.cfg.Now().Add(unsentWait)) }

// send writes until nothing is waiting.
func (b *backlog) send() {
	defer b.sender.Done()
	b.mu.Lock()
	defer b.mu.Unlock()
	to, whole := b.to, b.waiting
	for len(b.waiting) > 0 && b.err == nil {
		piece := b.waiting[:min(len(b.waiting), flushAt)]
		b.mu.Unlock()
		_, err := to.Write(piece)
		b.mu.Lock()
		b.server.unsent.Add(-int64(len(piece)))
		if b.waiting, b.err = b.waiting[len(piece):], err; len(b.waiting) > 0 {
			b.renew()
		}
	}
	b.server.unsent.Add(-int64(len(b.waiting)))
	if b.busy, b.waiting = false, nil; cap(whole) <= smallBuffer {
		b.waiting = whole[:0]
	}
	if b.err != nil {
		_ = to.SetReadDeadline(time.Unix(1, 0)) // ends the connection, unless it has ended
		return
	}
	_ = to.SetWriteDeadline(time.Time{}) // for writes without the backlog
}

// drain waits until all answers have been sent, and reports whether they have. No call of add may be under way.
func (b *backlog) drain() (ok bool) {
	b.sender.Wait()
	return b.err == nil
}

// close sends what is left at the end of a connection. A stranger causes no line in the log.
func (b *backlog) close(known bool) {
	if !b.drain() && known && errors.Is(b.err, os.ErrDeadlineExceeded) {
		b.server.cfg.Logger.Warn("a connection was closed because its client does not read the answers; a pipeline may be too long", "client", b.to.RemoteAddr().String())
	}
}
