package transport

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strconv"
	"sync"
	"time"
)

const (
	// HeaderDeadline is the time after which a node must not begin a write, in Unix milliseconds of the node's clock.
	HeaderDeadline = "Revokd-Deadline"
	// HeaderTime has the node's current time in Unix milliseconds. A node sends it when it refuses a write whose
	// deadline has passed, so it also means that nothing was written.
	HeaderTime = "Revokd-Time"
	// HeaderBegan is the time of the caller's first attempt at a write, in the unit and clock of HeaderDeadline. A
	// caller that sends it also answers HeaderReuse.
	HeaderBegan = "Revokd-Began"
	// HeaderReuse comes with HeaderTime if a node has found spent refresh tokens, and lists their positions in the
	// request. The node ends their sessions when the request comes again with that header. An attempt that its caller
	// has abandoned does not come again.
	HeaderReuse = "Revokd-Reuse"

	// WriteWindow is the time from sending a write until its deadline. A write that a slow node has refused as late is
	// sent again with a longer window.
	WriteWindow = time.Second

	// nodeClockTTL is how long a time that a node has reported is used to estimate that node's clock. The two clocks
	// drift apart by only a few milliseconds meanwhile.
	nodeClockTTL = time.Minute
	// maxSends is how often RoundTrip sends one write at most. The first request may be refused because the node's
	// clock is still unknown, and the second because the node is slow, or asks to confirm a reuse.
	maxSends = 3
)

var errLate = errors.New("the node is too slow: it keeps refusing the write as late")

// Deadlines is a transport that gives writes a deadline. Packet loss or a frozen node can delay a request until its
// caller has succeeded on another node. A logout that is carried out that late would revoke the user's next login.
//
// The deadline is in the node's time, so the caller's wall clock does not matter. A node reports its time when it
// refuses a write as late, and the write is then sent again.
type Deadlines struct {
	Base http.RoundTripper

	clocks sync.Map // a nodeClock for each host
}

// nodeClock is a time that a node has reported, and the local time at which the report arrived. The report is a little
// old by then, so deadlines that are computed from it are early rather than late.
type nodeClock struct {
	ms      int64
	arrived time.Time
}

type writeBeganKey struct{}

// WithWrite returns a context for the attempts at a write that begins now. Its unary calls get a deadline from
// [Deadlines].
func WithWrite(ctx context.Context) context.Context {
	return context.WithValue(ctx, writeBeganKey{}, time.Now())
}

// RoundTrip implements [http.RoundTripper].
func (d *Deadlines) RoundTrip(r *http.Request) (*http.Response, error) {
	began, isWrite := r.Context().Value(writeBeganKey{}).(time.Time)
	if r.GetBody == nil || !isWrite {
		return d.Base.RoundTrip(r)
	}

	body, window := r.Body, WriteWindow
	var reuse []string
	for sends := 1; ; sends++ {
		sent := time.Now()
		attempt := d.withDeadline(r, body, began, window)
		attempt.Header[HeaderReuse] = reuse
		res, err := d.Base.RoundTrip(attempt)
		if err != nil || res.Header[HeaderTime] == nil {
			return res, err
		}

		// The node has refused the write as late, and reported its clock. A malformed time is read as 0, which only
		// makes the node refuse the next request too.
		ms, _ := strconv.ParseInt(res.Header.Get(HeaderTime), 10, 64)
		d.clocks.Store(r.URL.Host, nodeClock{ms, time.Now()})
		_, _ = io.CopyN(io.Discard, res.Body, 4<<10) // so that the connection is used again
		_ = res.Body.Close()
		if sends == maxSends {
			return nil, errLate
		}

		window, reuse = max(window, 2*time.Since(sent)), res.Header[HeaderReuse]
		if body, err = r.GetBody(); err != nil {
			return nil, err
		}
	}
}

// withDeadline returns a copy of r with a deadline by the node's clock: window from now, or the deadline of r's context
// if that is sooner. If the node's clock is unknown, the deadline is 0, so that the node refuses the write and reports
// its time.
func (d *Deadlines) withDeadline(
	r *http.Request, body io.ReadCloser, began time.Time, window time.Duration,
) *http.Request {
	r = r.Clone(r.Context())
	r.Body = body
	if end, ok := r.Context().Deadline(); ok {
		window = min(window, time.Until(end))
	}

	var deadline int64
	stored, _ := d.clocks.Load(r.URL.Host)
	if c, ok := stored.(nodeClock); ok && time.Since(c.arrived) < nodeClockTTL {
		deadline = c.ms + (time.Since(c.arrived) + window).Milliseconds()
		r.Header.Set(HeaderBegan, strconv.FormatInt(c.ms+began.Sub(c.arrived).Milliseconds(), 10))
	}
	r.Header.Set(HeaderDeadline, strconv.FormatInt(deadline, 10))
	return r
}

// CloseIdleConnections forwards [http.Client.CloseIdleConnections] to the base transport.
func (d *Deadlines) CloseIdleConnections() { (&http.Client{Transport: d.Base}).CloseIdleConnections() }
