package server

import (
	"bytes"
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

// MaxForm is the size limit in bytes for a form or a message from an identity provider, which holds little more than
// one token.
const MaxForm = 64 << 10

// Body is a request body that enforces the size limit of its route and [Limits.Total]. One goroutine reads it at a
// time. Its errors are counted in the metrics, and are Connect errors, which Connect passes on to the caller.
type Body struct {
	io.ReadCloser
	server            *Server
	limit, bytesRead  int64 // in bytes
	budgetExemptBytes int64 // a body below this size is read even if Limits.Total is used up
	err               error // once set, every Read returns it

	bytesSinceTake atomic.Int64 // bytes read since the last call of Take
	mu             sync.Mutex
	reservedBytes  int64 // bytes counted in server.pendingBytes; guarded by mu
}

func (b *Body) Read(p []byte) (int, error) {
	if b.err != nil {
		return 0, b.err
	}

	// Read up to one byte beyond the limit, to detect a body that exceeds it.
	n, err := b.ReadCloser.Read(p[:min(int64(len(p)), b.limit-b.bytesRead+1)])
	b.bytesRead += int64(n)
	b.addReserved(int64(n))
	switch total := b.server.pendingBytes.Add(int64(n)); {
	case b.bytesRead > b.limit:
		n, err = 0, b.tooLargeError()
	case total > b.server.Limits.Total && b.bytesRead >= b.budgetExemptBytes:
		n, err = 0, b.overloadError()
	case err == nil || errors.Is(err, io.EOF):
		return n, err
	case errors.Is(err, os.ErrDeadlineExceeded):
		err = refusal.ErrSlow
	default:
		err = refusal.ErrBody
	}

	b.err = b.server.Error(err, "", "")
	return n, b.err
}

// addReserved records that this body uses n more bytes of the server's memory budget, [Limits.Total]. The caller is
// responsible for adding n to server.pendingBytes.
func (b *Body) addReserved(n int64) {
	b.bytesSinceTake.Add(n)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.reservedBytes += n
}

func (b *Body) overloadError() error {
	limit := fmt.Sprintf("%d bytes for all requests together", b.server.Limits.Total)
	return refusal.Verbose(refusal.Because(refusal.ErrOverload, limit))
}

func (b *Body) tooLargeError() error {
	limit := fmt.Sprintf("at most %d bytes", b.limit)
	return refusal.Verbose(fmt.Errorf("%w: %w", refusal.ErrTooLarge, refusal.Bad("body", "too_large", "", limit)))
}

// Take returns the number of bytes that were read or reserved since the last call of Take.
func (b *Body) Take() int64 { return b.bytesSinceTake.Swap(0) }

// Release returns at most n of the bytes read so far to [Limits.Total], the memory budget that all requests share.
func (b *Body) Release(n int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	n = min(n, b.reservedBytes)
	b.reservedBytes -= n
	b.server.pendingBytes.Add(-n)
}

// All reads the whole body. size is the request's Content-Length, or -1.
func (b *Body) All(size int64) ([]byte, error) {
	text := make([]byte, 0, min(max(size, 0), maxFastRequestBytes)+1) // +1 leaves room for the read that finds EOF
	for {
		n, err := b.Read(text[len(text):cap(text)])
		text = text[:len(text)+n]
		switch {
		case err == io.EOF:
			return text, nil
		case err != nil:
			return nil, err
		case len(text) == cap(text):
			text = slices.Grow(text, max(512, len(text)))
		}
	}
}

// Form reads the body as a form.
func (b *Body) Form() (url.Values, error) {
	text, err := b.Text(-1)
	if err != nil {
		return nil, err
	}
	return ParseForm(text)
}

// ParseForm parses a body as a form, whatever its Content-Type says.
func ParseForm(text []byte) (url.Values, error) {
	if bytes.Count(text, []byte("&")) >= ValuesOfOne {
		return nil, ErrValues
	}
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

// SendFile streams the output of write as the response. An error after the first byte can only cut the response short,
// so the file should end in a checksum by which the client detects that.
func SendFile(w http.ResponseWriter, r *http.Request, write func(io.Writer) error) {
	req := RequestOf(r.Context())
	s := req.server
	file := &downloadWriter{Request: req, w: w}
	_ = req.Control.SetReadDeadline(time.Time{}) // an expired read deadline would abort a long download
	// Making the file may take seconds before the first byte. Each write sets its own deadline.
	_ = req.Control.SetWriteDeadline(time.Now().Add(s.Limits.Read + s.Limits.Deadline))

	switch coded := req.Done(write(file)); {
	case coded != nil && file.begun:
		panic(http.ErrAbortHandler)
	case coded != nil:
		_ = s.errorWriter.Write(w, r, coded) // fails only if the client has gone
	}
}

// downloadWriter is the writer of [SendFile]. Each write has a deadline, so a client that stops reading is
// disconnected.
type downloadWriter struct {
	*Request
	w     http.ResponseWriter
	begun bool
}

func (d *downloadWriter) Write(p []byte) (int, error) {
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
	if err != nil { // the client has disconnected, which must not count as an internal error
		err = fmt.Errorf("%w: %w", context.Canceled, err)
	}
	return n, err
}

// Slots is a semaphore that limits how many calls of one kind run at the same time.
type Slots chan struct{}

// Take acquires a slot without waiting. If it returns true, the caller must call Free.
func (s Slots) Take() bool {
	select {
	case s <- struct{}{}:
		return true
	default:
		return false
	}
}

// Free releases a slot that Take has acquired.
func (s Slots) Free() { <-s }
