package redis

import (
	"errors"
	"net"
	"os"
	"sync"
	"time"
)

const (
	maxUnsentBytes = 64 << 20 // limit on the total size of all connections' backlogs
	// backlogTimeout is how long a client may read none of its backlog. The connection is then closed, to free the
	// memory.
	backlogTimeout = 30 * time.Second
)

// backlog queues the replies that a client has not read yet, and sends them from a goroutine of its own. Many libraries
// send a whole pipeline before they read. If the connection's goroutine blocked in a write to such a client, the two
// would deadlock.
type backlog struct {
	server   *Server
	sender   sync.WaitGroup
	sendFunc func() // b.send, bound once so that starting the goroutine does not allocate

	mu      sync.Mutex // guards the fields below; not held during a write
	conn    net.Conn
	queued  []byte
	sending bool  // the sender is running
	err     error // the first write error
}

// idle reports whether all answers have been sent.
func (b *backlog) idle() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return !b.sending && b.err == nil
}

// add queues a copy of p and does not wait. It returns false if a write has failed or all backlogs together are too
// large. The caller must then call [backlog.drain] before it adds more.
func (b *backlog) add(to net.Conn, p []byte) (room bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.err != nil {
		return false
	}

	b.conn = to
	b.queued = append(b.queued, p...)
	b.extendDeadline() // the client is still sending commands, so give it more time to read
	if !b.sending {
		if b.sendFunc == nil {
			b.sendFunc = b.send
		}
		b.sending = true
		b.sender.Add(1)
		go b.sendFunc()
	}
	return b.server.unsentBytes.Add(int64(len(p))) <= maxUnsentBytes
}

// extendDeadline gives the client another backlogTimeout to read. It ignores the error, because a broken connection
// also fails the next write.
func (b *backlog) extendDeadline() {
	_ = b.conn.SetWriteDeadline(b.server.cfg.Now().Add(backlogTimeout))
}

// send writes the queued replies until none is left or a write fails. It runs in its own goroutine.
func (b *backlog) send() {
	defer b.sender.Done()
	b.mu.Lock()
	defer b.mu.Unlock()

	to := b.conn
	whole := b.queued
	for len(b.queued) > 0 && b.err == nil {
		piece := b.queued[:min(len(b.queued), flushThreshold)]
		b.mu.Unlock()
		_, err := to.Write(piece)
		b.mu.Lock()
		b.server.unsentBytes.Add(-int64(len(piece)))
		b.queued = b.queued[len(piece):]
		b.err = err
		if len(b.queued) > 0 {
			b.extendDeadline()
		}
	}

	// Drop what could not be sent, and keep the buffer for reuse if it is small.
	b.server.unsentBytes.Add(-int64(len(b.queued)))
	b.sending = false
	b.queued = nil
	if cap(whole) <= smallBuffer {
		b.queued = whole[:0]
	}

	if b.err != nil {
		_ = to.SetReadDeadline(time.Unix(1, 0)) // wakes the reader, which then closes the connection
		return
	}
	_ = to.SetWriteDeadline(time.Time{}) // the deadline must not apply to later writes that bypass the backlog
}

// drain waits for the sending goroutine to exit, and reports whether all replies were sent. It must not be called
// concurrently with add.
func (b *backlog) drain() (ok bool) {
	b.sender.Wait()
	return b.err == nil
}

// close waits for the remaining replies when a connection ends. It logs a timeout only for an authenticated client.
func (b *backlog) close(authenticated bool) {
	if !b.drain() && authenticated && errors.Is(b.err, os.ErrDeadlineExceeded) {
		b.server.cfg.Logger.Warn("a connection was closed because its client does not read the answers; "+
			"a pipeline may be too long", "client", b.conn.RemoteAddr().String())
	}
}
