package server

import (
	"context"
	"errors"
	"net"
	"os"
	"sync"
	"time"
)

// disconnectContext is the context of the requests on a fast-path connection. It is canceled when the client
// disconnects. Detecting a disconnect takes a goroutine that reads from the connection. Few handlers need that, so the
// goroutine is started only when a handler calls Done.
type disconnectContext struct {
	context.Context
	cancel context.CancelFunc
	stream net.Conn

	mu      sync.Mutex // guards the fields below
	serving bool       // a handler is running
	// readAhead is nil unless watch has been started for this request. When watch ends, it sends what it has read:
	// the first byte of the next request, or nothing.
	readAhead chan []byte
}

// expiredDeadline is a deadline that ends a read at once.
var expiredDeadline = time.Unix(1, 0)

func (h *disconnectContext) Done() <-chan struct{} {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.serving && h.readAhead == nil {
		h.readAhead = make(chan []byte, 1)
		_ = h.stream.SetReadDeadline(time.Time{}) // if this fails, so does the read in watch
		go h.watch(h.readAhead)
	}
	return h.Context.Done()
}

// watch cancels the context if the client disconnects. As in net/http, it stops at the first byte of the next request.
func (h *disconnectContext) watch(read chan<- []byte) {
	b := make([]byte, 1)
	n, err := h.stream.Read(b)
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		h.cancel()
	}
	read <- b[:n]
}

func (h *disconnectContext) beginRequest() {
	h.mu.Lock()
	h.serving = true
	h.mu.Unlock()
}

// endRequest is called after the handler has returned, and stops watch. If watch was running, the caller must set a new
// read deadline, and early may hold the first byte of the next request.
func (h *disconnectContext) endRequest() (early []byte, watched bool) {
	h.mu.Lock()
	read := h.readAhead
	h.serving = false
	h.readAhead = nil
	h.mu.Unlock()
	if read == nil {
		return nil, false
	}
	_ = h.stream.SetReadDeadline(expiredDeadline) // interrupts watch; if this fails, so does watch's read
	return <-read, true
}
