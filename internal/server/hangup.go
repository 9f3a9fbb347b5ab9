package server

import (
	"context"
	"errors"
	"net"
	"os"
	"sync"
	"time"
)

// hangup is the context of the requests on a lean connection. It ends when the caller hangs up. Noticing that takes a
// goroutine that reads, so the goroutine starts only when a handler asks for Done, which few do.
type hangup struct {
	context.Context
	cancel context.CancelFunc
	stream net.Conn

	mu      sync.Mutex
	serving bool
	read    chan []byte // gets what the goroutine has read; nil without a goroutine
}

// longAgo is a deadline that ends a read at once.
var longAgo = time.Unix(1, 0)

func (h *hangup) Done() <-chan struct{} {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.serving && h.read == nil {
		h.read = make(chan []byte, 1)
		_ = h.stream.SetReadDeadline(time.Time{}) // the read reports an error
		go h.watch(h.read)
	}
	return h.Context.Done()
}

// watch ends at the first byte of a further request, as net/http does.
func (h *hangup) watch(read chan<- []byte) {
	b := make([]byte, 1)
	n, err := h.stream.Read(b)
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		h.cancel()
	}
	read <- b[:n]
}

// begin says that a handler runs.
func (h *hangup) begin() {
	h.mu.Lock()
	h.serving = true
	h.mu.Unlock()
}

// end says that the handler has returned. If the connection was watched, it needs a new deadline for reads, and early
// has the start of the next request.
func (h *hangup) end() (early []byte, watched bool) {
	h.mu.Lock()
	read := h.read
	h.serving, h.read = false, nil
	h.mu.Unlock()
	if read == nil {
		return nil, false
	}
	_ = h.stream.SetReadDeadline(longAgo) // fails only if the read fails too
	return <-read, true
}
