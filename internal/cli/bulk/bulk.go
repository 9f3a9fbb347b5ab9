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
//   - Lines are sent and settled in order, in chunks. A line is settled when the node has acknowledged its chunk, or
//     when the node or this package has rejected it. [Progress] counts only settled lines.
//   - A rejected line does not stop the others. After any other error, such as a full or unreachable node, Run sends
//     the chunk again, to another node if there is one. It gives up after several attempts.
//   - Delivery is therefore at least once. A repeated line changes nothing, except that one which revokes all tokens
//     issued so far, and has no "issued_before", then also revokes those issued between the two deliveries.
//   - About two chunks are read ahead, which bounds memory.
//
// # Goroutines
//
// [Run] calls the callbacks in its Config on the caller's goroutine, except Decode. Two other goroutines read and parse
// the input. They exit at the end of the input or, if Run has returned early, when the next line arrives.
package bulk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/shared/backoff"
	"github.com/revokd/revokd/internal/shared/bulkstream"
	"github.com/revokd/revokd/internal/shared/wire"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// maxIgnoredColumns limits how many names of ignored columns are reported. Without a limit the list could grow with the
// input, because each JSON line can have different keys.
const maxIgnoredColumns = 100

// maxAttempts is how often a chunk is sent, with chunkBackoff between the attempts.
const maxAttempts = 8

var chunkBackoff = backoff.Exponential{Min: 100 * time.Millisecond, Max: 5 * time.Second}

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
	Err  error               // set if the line could not be parsed, or is ambiguous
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
	Default *revokdv1.RevokeRequest // supplies Comment and Verified, and the reason for lines without one

	Decode func(line []byte) (*revokdv1.RevokeRequest, error) // if not nil, parses each line instead of Form

	Refused  func(Refusal) error   // called in the order of the lines; may be nil
	Settled  func(Progress) error  // called after each acknowledgment; may be nil
	FailOver func(context.Context) // makes Service call another node, before each retry; may be nil

	// Run calls each of these callbacks once before it returns, unless the argument would be empty. They may be nil.
	Confirmed func(*revokdv1.Receipt)       // gets the receipt that covers all confirmed lines
	Noted     func([]*revokdv1.CountedNote) // gets the node's warnings, one of each kind
	Ignored   func(columns []string)        // gets the quoted names of ignored columns, up to maxIgnoredColumns

	// Only tests set these. If they are zero, the function waitBeforeRetry and maxChunkDelay are used.
	waitBeforeRetry func(ctx context.Context, attempt int)
	chunkDelay      time.Duration
}

// Run sends lines until the input ends, and returns the progress. If it stops early, the error says why, and the
// progress tells where to resume. If ctx is canceled, Run returns without waiting for a blocked read of the input.
func Run(ctx context.Context, cfg Config) (Progress, error) {
	if cfg.waitBeforeRetry == nil {
		cfg.waitBeforeRetry = waitBeforeRetry
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r := &chunkSender{cfg: cfg, progress: cfg.Start}
	chunks := make(chan chunk)
	go readChunks(ctx, cfg, chunks)

	err := r.sendAll(ctx, chunks)
	if len(r.confirmed) > 0 && cfg.Confirmed != nil {
		cfg.Confirmed(r.confirmed.merged())
	}
	if len(r.ignoredColumns) > 0 && cfg.Ignored != nil {
		cfg.Ignored(r.ignoredColumns)
	}
	if len(r.notes) > 0 && cfg.Noted != nil {
		cfg.Noted(r.notes)
	}
	return r.progress, err
}

// chunkSender is the state of one call of Run.
type chunkSender struct {
	cfg            Config
	progress       Progress
	notes          []*revokdv1.CountedNote
	ignoredColumns []string // distinct names of the input's columns that were not used

	confirmed      receipts // receipts of the chunks that have reached as many nodes as the ack level requires
	unconfirmed    receipts // receipts of the chunks that are stored, but not known to have reached that many
	unconfirmedErr error    // the node's last error about missing confirmations
}

// sendAll sends each chunk to the node and adds it to r.progress, until the input ends or an error occurs.
func (r *chunkSender) sendAll(ctx context.Context, chunks <-chan chunk) error {
	var c chunk
	for c.readErr == nil {
		select {
		case c = <-chunks:
		case <-ctx.Done():
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}

		totals, err := r.sendChunk(ctx, c)
		if err == nil && len(c.lines) > 0 {
			err = r.recordResults(c.lines, totals)
		}
		if err != nil {
			return err
		}
	}

	if !errors.Is(c.readErr, io.EOF) {
		return fmt.Errorf("%w: %w", ErrInput, c.readErr)
	}
	if len(r.unconfirmed) > 0 {
		return fmt.Errorf("%w: %w", ErrUnconfirmed, r.unconfirmedErr)
	}
	return nil
}

// sendChunk sends the valid lines of c to a node, with up to maxAttempts attempts, and returns the node's counts for
// them. It returns nil if c has no valid line.
func (r *chunkSender) sendChunk(ctx context.Context, c chunk) (*revokdv1.RevokeStreamResponse, error) {
	var numbers []int64
	out := bulkstream.Chunk{Options: r.cfg.Options, Describe: func(e *revokdv1.IndexedError) error {
		return fmt.Errorf("line %d: %s", numbers[e.GetIndex()], e.GetError().GetMessage())
	}}
	for _, l := range c.lines {
		if l.req != nil {
			out.Items = append(out.Items, l.req)
			numbers = append(numbers, l.lineNumber)
		}
	}
	if len(out.Items) == 0 {
		return nil, nil
	}

	// The run continues even if too few nodes have confirmed an earlier chunk. Each further chunk would probably wait
	// for the whole ack timeout too, so full chunks ask only for a local ack. A partial chunk, usually the last, asks
	// for the configured level again, and its confirmation includes the node's earlier writes.
	const local = revokdv1.AckLevel_ACK_LEVEL_LOCAL
	postponed := len(r.unconfirmed) > 0 && c.full()
	if postponed {
		out.Options = &revokdv1.WriteOptions{Ack: local}
	}

	for attempt := 1; ; attempt++ {
		totals, err := bulkstream.Send(ctx, r.cfg.Service, out, func() {})
		stored := totals.GetAcknowledged() == int64(len(out.Items))
		receipt := cmp.Or(totals.GetReceipt(), wire.Detail[revokdv1.Receipt](err))
		switch {
		case err == nil || stored && r.cfg.Options.GetAck() == local:
			if receipt != nil && postponed {
				r.unconfirmed = r.unconfirmed.add(receipt)
			} else if receipt != nil {
				r.confirmed = r.confirmed.add(receipt)
				r.unconfirmed = r.unconfirmed.removeCoveredBy(receipt)
			}
			return totals, nil
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		case stored && (receipt != nil || attempt == maxAttempts):
			r.unconfirmed = r.unconfirmed.add(receipt)
			r.unconfirmedErr = err
			return totals, nil
		case !retriable(err) || attempt == maxAttempts:
			return nil, err
		}

		r.cfg.waitBeforeRetry(ctx, attempt)
		if r.cfg.FailOver != nil {
			r.cfg.FailOver(ctx)
		}
	}
}

// waitBeforeRetry waits before a retry, with exponential backoff and jitter. It returns early if ctx is canceled.
func waitBeforeRetry(ctx context.Context, attempt int) {
	select {
	case <-time.After(chunkBackoff.Delay(attempt - 1)):
	case <-ctx.Done():
	}
}

// retriable reports whether sending the same chunk again may succeed.
func retriable(err error) bool {
	switch connect.CodeOf(err) {
	case connect.CodeInvalidArgument, connect.CodeUnauthenticated, connect.CodePermissionDenied,
		connect.CodeUnimplemented, connect.CodeNotFound, connect.CodeFailedPrecondition, connect.CodeOutOfRange:
		return false
	}
	return true
}

// recordResults adds the lines of a chunk to the progress, and reports those that were rejected.
func (r *chunkSender) recordResults(lines []parsedLine, totals *revokdv1.RevokeStreamResponse) error {
	// The node identifies a rejected line by its index among the lines that were sent, so that is the key.
	refused := map[int64]*revokdv1.ItemError{}
	for _, e := range totals.GetErrors() {
		refused[e.GetIndex()] = e.GetError()
	}

	sent := int64(0)
	for _, l := range lines {
		refusal := Refusal{Line: l.lineNumber, Err: l.err}
		if l.req != nil {
			refusal.Item = refused[sent]
			if l.usesExpKey {
				refusal.Item = renameExpiryField(refusal.Item)
			}
			sent++
		}
		if refusal.Err != nil || refusal.Item != nil {
			r.progress.Refused++
			if r.cfg.Refused != nil {
				if err := r.cfg.Refused(refusal); err != nil {
					return err
				}
			}
		}

		for _, name := range l.ignoredColumns {
			if len(r.ignoredColumns) < maxIgnoredColumns && !slices.Contains(r.ignoredColumns, name) {
				r.ignoredColumns = append(r.ignoredColumns, name)
			}
		}
		r.progress.Line, r.progress.Offset = l.endLine, l.endOffset
	}

	r.addNotes(totals.GetNotes())
	r.progress.Revoked += totals.GetRevoked()
	r.progress.Covered += totals.GetCovered()
	r.progress.AlreadyExpired += totals.GetAlreadyExpired()
	if r.cfg.Settled == nil {
		return nil
	}
	return r.cfg.Settled(r.progress)
}

// addNotes merges the node's warnings about one chunk into r.notes, adding up the counts of those of the same kind.
func (r *chunkSender) addNotes(notes []*revokdv1.CountedNote) {
	for _, n := range notes {
		same := func(o *revokdv1.CountedNote) bool { return o.GetNote().GetKind() == n.GetNote().GetKind() }
		if i := slices.IndexFunc(r.notes, same); i >= 0 {
			r.notes[i].Items += n.GetItems()
		} else {
			r.notes = append(r.notes, n)
		}
	}
}
