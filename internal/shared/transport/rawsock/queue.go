package rawsock

import "sync"

// Queue is a writer that never waits for the network. It writes what the socket takes, and keeps the rest for Flush.
// It belongs below TLS, which cannot resume a partial write.
//
// One goroutine may flush while others write. A nil Queue is always empty.
type Queue struct {
	Conn Conn

	mu       sync.Mutex
	rest     []byte
	flushing bool // Flush is writing, without mu
}

// Write never fails. The next Flush reports what has gone wrong.
func (q *Queue) Write(p []byte) (int, error) {
	q.mu.Lock()
	defer q.mu.Unlock()

	rest := p
	if len(q.rest) == 0 && !q.flushing {
		rest = q.Conn.TryWrite(p)
	}
	q.rest = append(q.rest, rest...)
	return len(p), nil
}

// Empty reports whether the socket has taken all that was written.
func (q *Queue) Empty() bool {
	if q == nil {
		return true
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.rest) == 0 && !q.flushing
}

// Flush waits until the socket has taken all that was written, or its write deadline has passed. After an error the
// queue has the bytes that are still unsent.
func (q *Queue) Flush() error {
	if q == nil {
		return nil
	}
	q.mu.Lock()
	defer q.mu.Unlock()

	for len(q.rest) > 0 {
		b := q.rest
		q.rest, q.flushing = nil, true
		q.mu.Unlock()
		n, err := q.Conn.Write(b)
		q.mu.Lock()

		q.flushing = false
		if err != nil {
			q.rest = append(b[n:], q.rest...)
			return err
		}
	}
	return nil
}
