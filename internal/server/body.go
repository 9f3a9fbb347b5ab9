package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/internal/refusal"
)

// MaxForm is the largest size of a form or of the message of a provider, which is hardly more than its token.
const MaxForm = 64 << 10

// Body limits the size of a request, and of all requests together. One goroutine reads it at a time. Its errors are
// counted, and Connect passes them on to the caller.
type Body struct {
	io.ReadCloser
	server      *Server
	limit, read int64
	failed      error

	fresh atomic.Int64 // bytes read since Take
	mu    sync.Mutex
	held  int64 // bytes counted in server.pending
}

func (b *Body) Read(p []byte) (int, error) {
	if b.failed != nil {
		return 0, b.failed
	}
	n, err := b.ReadCloser.Read(p[:min(int64(len(p)), b.limit-b.read+1)])
	b.read += int64(n)
	b.fresh.Add(int64(n))
	b.mu.Lock()
	b.held += int64(n)
	b.mu.Unlock()
	switch total := b.server.pending.Add(int64(n)); {
	case b.read > b.limit:
		n, err = 0, b.tooLarge()
	case total > b.server.Limits.Total:
		n, err = 0, refusal.ErrOverload
	case err == nil || errors.Is(err, io.EOF):
		return n, err
	case errors.Is(err, os.ErrDeadlineExceeded):
		err = refusal.ErrSlow
	default:
		err = refusal.ErrBody
	}
	b.failed = b.server.Error(err, "", "")
	return n, b.failed
}

func (b *Body) tooLarge() error {
	limit := fmt.Sprintf("at most %d bytes", b.limit)
	return fmt.Errorf("%w: %w", refusal.ErrTooLarge, refusal.Bad("body", "too_large", "", limit))
}

// Take returns the number of bytes that were read since the last call.
func (b *Body) Take() int64 { return b.fresh.Swap(0) }

// Release returns up to n bytes of the body to the common limit.
func (b *Body) Release(n int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	n = min(n, b.held)
	b.held -= n
	b.server.pending.Add(-n)
}

// All reads the whole body. size is the length that the request claims, or -1.
func (b *Body) All(size int64) ([]byte, error) {
	text := make([]byte, 0, min(max(size, 0), leanBytes)+1) // with room to find the end
	for {
		n, err := b.Read(text[len(text):cap(text)])
		switch text = text[:len(text)+n]; {
		case err == io.EOF:
			return text, nil
		case err != nil:
			return nil, err
		case len(text) == cap(text):
			text = slices.Grow(text, 512)
		}
	}
}

// Form reads the body as a form.
func (b *Body) Form() (url.Values, error) {
	text, err := io.ReadAll(b)
	if err != nil {
		return nil, err
	}
	return ParseForm(text)
}

// ParseForm parses a body as a form, whatever its Content-Type says.
func ParseForm(text []byte) (url.Values, error) {
	form, err := url.ParseQuery(string(text))
	if err != nil {
		return nil, refusal.Bad("body", "malformed", "", "a form: application/x-www-form-urlencoded")
	}
	return form, nil
}

// OnlyValue returns the value of a field that a form must have exactly once.
func OnlyValue(form url.Values, field string) (string, error) {
	if values := form[field]; len(values) == 1 && values[0] != "" {
		return values[0], nil
	}
	return "", refusal.Bad(field, "missing", "", "one")
}

// SendFile answers with the bytes that write writes. An error after the first byte interrupts the answer, so the file
// needs a checksum at its end.
func SendFile(w http.ResponseWriter, r *http.Request, write func(io.Writer) error) {
	req := RequestOf(r.Context())
	s, file := req.server, &download{Request: req, w: w}
	_ = req.Control.SetReadDeadline(time.Time{}) // the deadline of the request would end the answer
	// Making the file may take seconds before the first byte. Each write sets its own deadline.
	_ = req.Control.SetWriteDeadline(time.Now().Add(s.Limits.Read + s.Limits.Deadline))
	switch coded := req.Done(write(file)); {
	case coded != nil && file.begun:
		panic(http.ErrAbortHandler)
	case coded != nil:
		_ = s.refuser.Write(w, r, coded) // the caller has gone
	}
}

// download writes to a caller that must keep reading.
type download struct {
	*Request
	w     http.ResponseWriter
	begun bool
}

func (d *download) Write(p []byte) (int, error) {
	select {
	case <-d.server.stopping:
		return 0, refusal.ErrStopping
	default:
	}
	if !d.begun {
		d.begun = true
		d.w.Header().Set("Content-Type", "application/octet-stream")
	}
	err := d.Control.SetWriteDeadline(time.Now().Add(d.server.Limits.Read))
	n := 0
	if err == nil {
		n, err = d.w.Write(p)
	}
	if err != nil { // the caller has gone, which is no fault of the node
		err = fmt.Errorf("%w: %w", context.Canceled, err)
	}
	return n, err
}

// Slots limits how many calls of a kind run at the same time.
type Slots chan struct{}

// Take reports whether a slot was free. The caller must then call Free.
func (s Slots) Take() bool {
	select {
	case s <- struct{}{}:
		return true
	default:
		return false
	}
}

// Free returns a slot.
func (s Slots) Free() { <-s }
