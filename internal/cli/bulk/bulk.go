// Package bulk streams a list of revocations from a file to a node.
//
// # Input
//
// A line is a JSON object of at most [MaxLine] bytes, in one of four forms:
//
//	{"jti":"...","iss":"...","exp":1767225600}
//	{"user":"...","iss":"...","issued_before":"2026-01-31T12:00:00Z"}, or with session, client or tenant
//	{"match":{"iss":"...","sub":"..."},"expires_at":"2026-01-31T12:00:00Z","issued_before":...,"below":{...}}
//	{"token":"...","scope":"session"}
//
// Each form can have a "reason". Empty lines and comments are skipped. [Open] also recognizes JSON arrays, CSV, tables
// printed by database clients, and plain lists of ids.
//
// # Guarantees
//
//   - Lines are sent and settled in order. A line is settled when the node has acknowledged it, or when the node or
//     this package has rejected it. [Progress] counts only settled lines.
//   - A rejected line does not stop the others. Any other error, such as a full or unreachable node, ends the stream.
//     Run then opens a new stream and resends all unsettled lines. It gives up after several attempts without progress.
//   - Delivery is therefore at least once. A repeated line changes nothing, except that one which revokes all tokens
//     issued so far, and has no "issued_before", then also revokes those issued between the two deliveries.
//   - At most [maxWindow] lines or [maxWindowBytes] are unsettled at a time, which bounds memory.
//
// # Concurrency
//
// [Run] calls the callbacks in its Config one at a time.
package bulk

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"
	"golang.org/x/sync/errgroup"

	"github.com/revokd/revokd/internal/shared/wire"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// Limits of the sliding window of unsettled lines, and of one message.
const (
	maxWindow      = 16 << 10
	maxWindowBytes = 16 << 20
	maxMessage     = 1000    // lines in one message
	maxMessageSize = 1 << 20 // bytes in one message; a message has at least one line
)

// maxIgnored limits the names that are kept, because each JSON object may have keys of its own.
const maxIgnored = 100

// Retry limit and exponential backoff for streams that fail without progress.
const (
	maxAttempts = 8
	firstPause  = 100 * time.Millisecond
	maxPause    = 5 * time.Second
)

// Progress counts the lines, from the start of the file, that are settled: acknowledged by the node or rejected.
type Progress struct {
	Offset         int64 `json:"offset"` // input bytes up to the end of the last settled line
	Line           int64 `json:"line"`   // number of the last settled line
	Revoked        int64 `json:"revoked"`
	Covered        int64 `json:"covered"`
	AlreadyExpired int64 `json:"already_expired"`
	Refused        int64 `json:"refused"`
}

// Refusal is a line that was rejected, with the reason.
type Refusal struct {
	Line int64
	Err  error               // set if the line could not be parsed
	Item *revokdv1.ItemError // set if the node rejected the line
}

// ErrUnconfirmed means that all lines are settled and durable on the node, but that the replication which Options.Ack
// asks for is not confirmed. If the node sent a receipt, it is among the details of the error.
var ErrUnconfirmed = errors.New("all lines are durable on the node, but it is not known which other nodes hold them")

// ErrInput wraps errors from reading the input.
var ErrInput = errors.New("read")

// Config configures [Run]. Service and Input are required.
type Config struct {
	Service revokdv1connect.RevocationServiceClient // must use HTTP/2
	Input   io.Reader                               // must begin at Start.Offset
	Form    Form                                    // the result of [Open]
	Start   Progress                                // the progress of an earlier run
	Options *revokdv1.WriteOptions
	Default *revokdv1.RevokeRequest // supplies the comment, and the reason for lines without one

	Decode func(line []byte) (*revokdv1.RevokeRequest, error) // if not nil, parses each line instead of Form

	Refused   func(Refusal) error     // called in the order of the lines; may be nil
	Settled   func(Progress) error    // called after each acknowledgment; may be nil
	Confirmed func(*revokdv1.Receipt) // gets the receipt that covers a whole stream; may be nil

	// Run calls these once, before it returns, if there is anything to tell. They may be nil.
	Noted   func([]*revokdv1.CountedNote) // gets the node's warnings, one of each kind
	Ignored func(columns []string)        // gets the quoted names of the first maxIgnored columns that were ignored

	pause func(ctx context.Context, attempt int) // for tests; nil: backoff with jitter
}

// Run sends lines until the input ends, and returns the progress. If it stops early, the error says why, and the
// progress tells where to resume. When ctx ends, Run returns without waiting for a blocked read of the input.
func Run(ctx context.Context, cfg Config) (Progress, error) {
	if cfg.pause == nil {
		cfg.pause = pause
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r := &run{cfg: cfg, progress: cfg.Start}
	r.changed.L = &r.mu
	stop := context.AfterFunc(ctx, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.changed.Broadcast()
	})
	defer stop()
	go r.read(ctx)

	err := r.connect(ctx)
	if len(r.ignored) > 0 && cfg.Ignored != nil {
		cfg.Ignored(r.ignored)
	}
	if len(r.notes) > 0 && cfg.Noted != nil {
		cfg.Noted(r.notes)
	}
	return r.snapshot(), err
}

// run is the state of one call of Run, shared by its reader, sender and receiver goroutines.
type run struct {
	cfg   Config
	notes []*revokdv1.CountedNote // of all streams; written by one receiver at a time

	mu      sync.Mutex // guards the fields below
	changed sync.Cond  // broadcast when these fields change or the context ends

	window   []parsedLine // unsettled lines in order
	bytes    int          // total size of the lines in window
	sent     int          // lines of the window that were sent on the current stream
	eof      bool         // there are no more lines
	readErr  error
	progress Progress
	ignored  []string // the columns that settled lines have ignored
}

type parsedLine struct {
	line, end int64
	size      int
	req       *revokdv1.RevokeRequest
	exp       bool  // the line called its expiry "exp"; errors must use that name
	err       error // why the line is not sent; req is then nil
	ignored   []string
}

// read parses the input into the window, and blocks while the window is full.
func (r *run) read(ctx context.Context) {
	lines := newLineReader(r.cfg.Input, r.cfg.Form, r.cfg.Start)
	lines.decode = r.cfg.Decode
	for {
		e, err := lines.next(r.cfg.Default)
		r.mu.Lock()
		for ctx.Err() == nil && (len(r.window) >= maxWindow || r.bytes >= maxWindowBytes) {
			r.changed.Wait()
		}
		if ctx.Err() != nil {
			r.mu.Unlock()
			return
		}
		if err != nil {
			r.eof = true
			if !errors.Is(err, io.EOF) {
				r.readErr = fmt.Errorf("%w: %w", ErrInput, err)
			}
			r.changed.Broadcast()
			r.mu.Unlock()
			return
		}
		r.window = append(r.window, e)
		r.bytes += e.size
		r.changed.Broadcast()
		r.mu.Unlock()
	}
}

// connect opens one stream after another until everything is settled.
func (r *run) connect(ctx context.Context) error {
	attempt := 0
	var err error // from the last stream
	for {
		if more, awaited := r.await(ctx); !more {
			if awaited == nil && err != nil && r.cfg.Options.GetAck() != revokdv1.AckLevel_ACK_LEVEL_LOCAL {
				awaited = fmt.Errorf("%w: %w", ErrUnconfirmed, err)
			}
			return awaited
		}
		before := r.snapshot()
		err = r.stream(ctx)
		after := r.snapshot()
		switch {
		case ctx.Err() != nil || err == nil:
			continue
		case !retriable(err):
			return err
		case after.Offset > before.Offset:
			attempt = 0
		}
		attempt++
		if attempt == maxAttempts {
			return err
		}
		r.cfg.pause(ctx, attempt)
	}
}

// await blocks until the window has lines to send, so that a stream is not opened before the input has any. more is
// false when all lines are settled, ctx has ended, or reading has failed.
func (r *run) await(ctx context.Context) (more bool, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for ctx.Err() == nil {
		if err := r.settle(0, nil); err != nil {
			return false, err
		}
		switch {
		case len(r.window) > 0:
			return true, nil
		case r.eof:
			return false, r.readErr
		}
		r.changed.Wait()
	}
	return false, context.Cause(ctx)
}

func (r *run) snapshot() Progress {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.progress
}

func pause(ctx context.Context, attempt int) {
	d := min(firstPause<<(attempt-1), maxPause)
	select {
	case <-time.After(d/2 + rand.N(d/2)):
	case <-ctx.Done():
	}
}

// errFinal marks an error that a retry cannot fix.
type errFinal struct{ error }

func (e errFinal) Unwrap() error { return e.error }

func retriable(err error) bool {
	if errors.As(err, new(errFinal)) {
		return false
	}
	switch connect.CodeOf(err) {
	case connect.CodeInvalidArgument, connect.CodeUnauthenticated, connect.CodePermissionDenied,
		connect.CodeUnimplemented, connect.CodeNotFound, connect.CodeFailedPrecondition, connect.CodeOutOfRange:
		return false
	}
	return true
}

// stream sends the lines in the window, and those that are read meanwhile, over one stream. It returns when everything
// is settled or the stream breaks.
func (r *run) stream(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	s := r.cfg.Service.RevokeStream(ctx)
	r.mu.Lock()
	r.sent = 0
	r.mu.Unlock()
	stop := context.AfterFunc(ctx, func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.changed.Broadcast()
	})
	defer stop()
	g.Go(func() error {
		// net/http does not notice a canceled context while the request body is still open.
		defer s.CloseRequest()
		return r.send(ctx, s)
	})
	g.Go(func() error { return r.receive(s) })
	err := g.Wait() // also cancels ctx
	_ = s.CloseResponse()
	return err
}

type clientStream = connect.BidiStreamForClient[revokdv1.RevokeStreamRequest, revokdv1.RevokeStreamResponse]

func (r *run) send(ctx context.Context, s *clientStream) error {
	options := r.cfg.Options
	for {
		items, err := r.next(ctx)
		if err != nil {
			return err
		}
		if len(items) == 0 {
			return nil
		}
		err = s.Send(&revokdv1.RevokeStreamRequest{Items: items, Options: options})
		if errors.Is(err, io.EOF) {
			return nil // the node has ended the stream; receive finds the reason
		}
		if err != nil {
			return err
		}
		options = nil
	}
}

// next returns the next lines to send, or none at the end of the input.
func (r *run) next(ctx context.Context) ([]*revokdv1.RevokeRequest, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for {
		var items []*revokdv1.RevokeRequest
		for size := 0; r.sent < len(r.window) && len(items) < maxMessage && size < maxMessageSize; r.sent++ {
			if e := r.window[r.sent]; e.req != nil {
				items = append(items, e.req)
				size += e.size
			}
		}
		switch {
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		case len(items) > 0:
			return items, nil
		}
		// Lines that failed to parse are never sent, so settle any at the start of the window here.
		if err := r.settle(0, nil); err != nil {
			return nil, err
		}
		if r.eof {
			return nil, nil
		}
		if r.sent == len(r.window) {
			r.changed.Wait()
		}
	}
}

// receive settles the lines that the node acknowledges.
func (r *run) receive(s *clientStream) error {
	last := &revokdv1.RevokeStreamResponse{}
	defer func() { r.count(last.GetNotes()) }()
	refused := map[int64]*revokdv1.ItemError{}
	for {
		m, err := s.Receive()
		if errors.Is(err, io.EOF) {
			return r.finished()
		}
		if err != nil {
			return err
		}
		if m.GetAcknowledged() < last.GetAcknowledged() {
			return errFinal{errors.New("the node acknowledged fewer lines than before")}
		}
		for _, e := range m.GetErrors() {
			refused[e.GetIndex()] = e.GetError()
		}
		if err := r.acknowledge(last, m, refused); err != nil {
			return err
		}
		if m.GetReceipt() != nil && r.cfg.Confirmed != nil {
			r.cfg.Confirmed(m.GetReceipt())
		}
		last = m
	}
}

// count adds the notes of a stream to those of the earlier streams.
func (r *run) count(notes []*revokdv1.CountedNote) {
	for _, n := range notes {
		same := func(o *revokdv1.CountedNote) bool { return o.GetNote().GetKind() == n.GetNote().GetKind() }
		if i := slices.IndexFunc(r.notes, same); i >= 0 {
			r.notes[i].Items += n.GetItems()
		} else {
			r.notes = append(r.notes, n)
		}
	}
}

// finished returns an error if the node has ended the stream too early.
func (r *run) finished() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.eof || len(r.window) > 0 {
		return connect.NewError(connect.CodeUnavailable, errors.New("the node ended the stream early"))
	}
	return nil
}

func (r *run) acknowledge(last, m *revokdv1.RevokeStreamResponse, refused map[int64]*revokdv1.ItemError) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	errs := map[int64]*revokdv1.ItemError{} // by index among the lines that m newly acknowledges
	for i, e := range refused {
		if i < m.GetAcknowledged() {
			errs[i-last.GetAcknowledged()] = e
			delete(refused, i)
		}
	}
	n := m.GetAcknowledged() - last.GetAcknowledged()
	if len(errs) > 0 {
		if err := r.broken(errs); err != nil {
			return err
		}
	}
	if err := r.settle(n, errs); err != nil {
		return err
	}
	r.progress.Revoked += m.GetRevoked() - last.GetRevoked()
	r.progress.Covered += m.GetCovered() - last.GetCovered()
	r.progress.AlreadyExpired += m.GetAlreadyExpired() - last.GetAlreadyExpired()
	if r.cfg.Settled != nil {
		if err := r.cfg.Settled(r.progress); err != nil {
			return errFinal{err}
		}
	}
	return nil
}

// broken returns a retriable error if the node rejected a line for a transient reason, such as a full table. No line of
// that acknowledgment is then settled, and all are sent again. r.mu must be held.
func (r *run) broken(errs map[int64]*revokdv1.ItemError) error {
	i := int64(-1)
	for _, e := range r.window {
		if e.req == nil {
			continue
		}
		i++
		if item := errs[i]; item != nil && !wire.Permanent(item) {
			return connect.NewError(connect.CodeUnavailable, fmt.Errorf("line %d: %s", e.line, item.GetMessage()))
		}
	}
	return nil
}

// settle removes n acknowledged lines from the start of the window, together with adjacent lines that failed to parse
// and were never sent. errs has the node's rejections, by index among the n lines. r.mu must be held.
func (r *run) settle(n int64, errs map[int64]*revokdv1.ItemError) error {
	taken := 0
	defer func() {
		r.window = r.window[taken:]
		r.sent = max(0, r.sent-taken)
		r.changed.Broadcast()
	}()
	for i := int64(0); taken < len(r.window); taken++ {
		e := r.window[taken]
		refusal := Refusal{Line: e.line, Err: e.err}
		if e.req != nil {
			if i == n {
				return nil
			}
			refusal.Item = errs[i]
			if e.exp {
				refusal.Item = inLine(refusal.Item)
			}
			i++
		}
		if refusal.Err != nil || refusal.Item != nil {
			r.progress.Refused++
			if r.cfg.Refused != nil {
				if err := r.cfg.Refused(refusal); err != nil {
					return errFinal{err}
				}
			}
		}
		for _, name := range e.ignored {
			if len(r.ignored) < maxIgnored && !slices.Contains(r.ignored, name) {
				r.ignored = append(r.ignored, name)
			}
		}
		r.progress.Line, r.progress.Offset = e.line, e.end
		r.bytes -= e.size
	}
	return nil
}

type lineReader struct {
	decode func(line []byte) (*revokdv1.RevokeRequest, error) // may be nil

	in   *bufio.Reader
	rows rows
	at   Progress
	line []byte
}

func newLineReader(in io.Reader, form Form, at Progress) *lineReader {
	return &lineReader{in: bufio.NewReaderSize(in, 64<<10), rows: rows{Form: form}, at: at}
}

// next returns the next line that is not empty, or io.EOF.
func (l *lineReader) next(defaults *revokdv1.RevokeRequest) (parsedLine, error) {
	for {
		size, err := l.read()
		if err != nil {
			return parsedLine{}, err
		}
		l.at.Offset += size
		l.at.Line++
		e := parsedLine{line: l.at.Line, end: l.at.Offset, size: len(l.line)}
		if isBlank(l.line) || e.line <= l.rows.skip {
			continue
		}
		if l.decode != nil {
			e.req, err = l.decode(l.line)
		} else {
			var o *object
			o, err = l.rows.object(l.line)
			if err == nil && o == nil {
				continue // the line names no token
			}
			if err == nil {
				e.req, e.exp, err = o.request()
				e.ignored = o.ignored
			}
		}
		e.err = err
		if err == nil {
			if e.req.GetReason() == revokdv1.Reason_REASON_UNSPECIFIED {
				e.req.Reason = defaults.GetReason()
			}
			e.req.Comment = defaults.GetComment()
		}
		return e, nil
	}
}

func isBlank(line []byte) bool {
	for _, c := range line {
		if c != ' ' && c != '\t' && c != '\r' {
			return false
		}
	}
	return true
}

// read stores the next line in l.line, without its line ending, and returns the number of input bytes consumed. An
// overlong line is truncated to just over MaxLine, so that parsing rejects it.
func (l *lineReader) read() (size int64, err error) {
	l.line = l.line[:0]
	for {
		part, err := l.in.ReadSlice('\n')
		size += int64(len(part))
		if room := MaxLine + 2 - len(l.line); room > 0 {
			l.line = append(l.line, part[:min(room, len(part))]...)
		}
		switch {
		case errors.Is(err, bufio.ErrBufferFull):
			continue
		case errors.Is(err, io.EOF) && size > 0, err == nil:
			for n := len(l.line); n > 0 && (l.line[n-1] == '\n' || l.line[n-1] == '\r'); n-- {
				l.line = l.line[:n-1]
			}
			return size, nil
		}
		return 0, err
	}
}
