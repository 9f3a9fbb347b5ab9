package rpc

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/server/connectapi"
	"github.com/revokd/revokd/internal/service"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// readAheadMessages is the number of a stream's messages that are buffered while earlier ones are being written.
const readAheadMessages = 4

type bidiStream = connect.BidiStream[pb.RevokeStreamRequest, pb.RevokeStreamResponse]

// streamMessage is a message of a stream, or the error that ends the stream.
type streamMessage struct {
	msg   *pb.RevokeStreamRequest
	bytes int64 // charged to the server's request memory budget until the message is written
	err   error // why the stream has ended; io.EOF if the caller has sent all its messages
}

// stream is the state of one RevokeStream call.
type stream struct {
	front   *Front
	request *server.Request
	conn    *bidiStream

	// The handler's goroutine owns the fields below.
	options         service.Options
	gotFirstMessage bool                    // a message has been received, so options may no longer be set
	totals          pb.RevokeStreamResponse // running totals; Errors has only those not yet sent
	anyItemStored   bool                    // some item was stored, so the stream ends with a receipt
	// positions has the highest sequence number of this stream's writes in each replication log. [stream.finish] waits
	// until other nodes have reached them.
	positions []service.Position
}

// revokeStream writes the items of a stream in order. Buffered messages are batched into one durable write, up to the
// size limit of a write.
func (f *Front) revokeStream(ctx context.Context, conn *bidiStream) error {
	r := server.RequestOf(ctx)
	if !f.streamSlots.Take() {
		r.Refuse(ctx, refusal.ErrStreams)
		return refusal.ErrStreams
	}
	defer f.streamSlots.Free()

	s := &stream{front: f, request: r, conn: conn}
	_ = r.Control.SetWriteDeadline(time.Time{}) // the server's deadline is for unary calls; sendTotals sets its own

	// Read in another goroutine, so that messages queue up while a write waits for the disk.
	messages := make(chan streamMessage, readAheadMessages)
	quit := make(chan struct{})
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		s.receive(messages, quit)
	}()
	defer func() {
		// The reader must not outlive the handler, so it is interrupted and awaited.
		close(quit)
		_ = r.Control.SetReadDeadline(time.Unix(1, 0))
		<-ended
		_ = r.Control.SetWriteDeadline(time.Now().Add(f.server.Limits.Read)) // time to send the trailers
	}()

	for {
		select {
		case <-f.server.Stopping():
			return refusal.ErrStopping
		case <-ctx.Done():
			return ctx.Err()
		case m := <-messages:
			if done, err := s.handleMessages(ctx, m, messages); err != nil || done {
				return err
			}
		}
	}
}

// receive reads messages until the caller has finished, an error occurs, or quit is closed.
func (s *stream) receive(out chan<- streamMessage, quit <-chan struct{}) {
	for {
		_ = s.request.Control.SetReadDeadline(time.Now().Add(s.front.server.Limits.Idle))
		select {
		// The handler stops this goroutine by closing quit and setting a past read deadline. The line above may have
		// just replaced that deadline, so check quit before blocking.
		case <-quit:
			return
		default:
		}

		msg, err := s.conn.Receive()
		switch {
		case err == nil:
			err = connectapi.Decoded(msg)
		case errors.Is(err, io.EOF):
			err = io.EOF
		case errors.Is(err, refusal.ErrSlow):
			err = refusal.ErrIdle
		case connect.CodeOf(err) == connect.CodeResourceExhausted && !errors.Is(err, refusal.ErrOverload):
			err = refusal.ErrTooLarge // Connect has refused a message for its size
		}

		select {
		case out <- streamMessage{msg: msg, bytes: s.request.Body.Take(), err: err}:
		case <-quit:
			return
		}
		if err != nil {
			return
		}
	}
}

// handleMessages writes the items of m and of the messages that are buffered in more, and responds. done is true when
// the client has closed the stream.
func (s *stream) handleMessages(
	ctx context.Context, m streamMessage, more <-chan streamMessage,
) (done bool, err error) {
	var items []*pb.RevokeRequest
	var bytes int64
	defer func() { s.request.Body.Release(bytes) }()

	// Collect the items of the messages that have already arrived.
	for {
		bytes += m.bytes
		if m.err == nil {
			m.err = s.validateAndSetOptions(m.msg)
		}
		if m.err != nil {
			break
		}
		items = append(items, m.msg.GetItems()...)
		if len(items) >= service.MaxWrites || len(more) == 0 {
			break
		}
		m = <-more
	}

	for len(items) > 0 { // items received before EOF or an error are still written
		n := service.CountFitting(items, func(m **pb.RevokeRequest) int { return len((*m).GetAttachment().GetValue()) })
		if err := s.write(ctx, items[:n]); err != nil {
			return false, err
		}
		items = items[n:]
	}

	if errors.Is(m.err, io.EOF) {
		return true, s.finish(ctx)
	}
	if m.err != nil && refusal.Of(m.err).Code == refusal.InvalidArgument {
		s.request.Refuse(ctx, m.err)
	}
	return false, m.err
}

// validateAndSetOptions checks the item count of a message, and stores its write options in s.options. Only the first
// message may have options. The items themselves are validated when they are written.
func (s *stream) validateAndSetOptions(m *pb.RevokeStreamRequest) error {
	err := connectapi.Count(len(m.GetItems()), 0)
	switch o := m.GetOptions(); {
	case err != nil || o == nil:
	case s.gotFirstMessage:
		err = refusal.Bad("options", "not_allowed", "", "in the first message of a stream only")
	case o.GetIdempotencyKey() != "":
		const limit = "not in a stream: set issued_before in its items and resume at acknowledged"
		err = refusal.Bad("options.idempotency_key", "not_allowed", "string", limit)
	default:
		s.options, err = connectapi.WriteOptions(o)
	}
	s.gotFirstMessage = true
	return err
}

// write stores items durably on this node, and sends the updated totals. It does not wait for replication, which would
// cost a round trip per batch. [stream.finish] waits once, for the whole stream.
func (s *stream) write(ctx context.Context, items []*pb.RevokeRequest) error {
	t := &s.totals
	o := s.options
	o.Streamed = true
	o.WaitForRateLimit = true
	o.FirstItem = int(t.GetAcknowledged()) + 1
	results, receipt, err := s.front.writer.Write(ctx, s.request.Call, revokeRequests(items), o)
	if err != nil {
		return connectapi.WriteError(err, &receipt)
	}

	// Keep the highest sequence number of each replication log. finish waits until other nodes have reached them.
	s.anyItemStored = s.anyItemStored || connectapi.Written(&receipt)
	for _, p := range receipt.Positions {
		if i := slices.IndexFunc(s.positions, func(q service.Position) bool { return q.Origin == p.Origin }); i >= 0 {
			s.positions[i].Number = max(s.positions[i].Number, p.Number)
		} else {
			s.positions = append(s.positions, p)
		}
	}

	for i := range results {
		r := &results[i]
		for _, n := range r.Notes() {
			countNote(t, n)
		}
		switch outcome := connectapi.Outcome(r); {
		case r.Err != nil:
			refused := s.front.itemError(r.Err, s.request)
			t.Errors = append(t.Errors, &pb.IndexedError{Index: t.GetAcknowledged() + int64(i), Error: refused})
			t.Refused++
		case outcome == pb.Outcome_OUTCOME_COVERED:
			t.Covered++
		case outcome == pb.Outcome_OUTCOME_ALREADY_EXPIRED:
			t.AlreadyExpired++
		default:
			t.Revoked++
		}
	}

	t.Acknowledged += int64(len(items))
	err = s.sendTotals()
	t.Errors = nil
	return err
}

// finish waits until enough nodes hold all items, and sends the receipt.
func (s *stream) finish(ctx context.Context) error {
	if !s.anyItemStored {
		return s.sendTotals()
	}

	receipt, err := s.front.writer.Confirm(ctx, s.request.Call, s.positions, s.totals.GetAcknowledged(), s.options)
	if err != nil && !connectapi.Unconfirmed(err) {
		return err
	}

	s.totals.Receipt = connectapi.Receipt(&receipt)
	if receipt.After != "" {
		s.conn.ResponseTrailer().Set(server.HeaderAfter, receipt.After)
	}
	return errors.Join(connectapi.WriteError(err, &receipt), s.sendTotals())
}

// sendTotals sends the totals. Its write deadline ends the stream if the client does not read.
func (s *stream) sendTotals() error {
	control := s.request.Control
	_ = control.SetWriteDeadline(time.Now().Add(s.front.server.Limits.Read))
	defer func() { _ = control.SetWriteDeadline(time.Time{}) }() // otherwise the deadline would end the stream later
	return s.conn.Send(&s.totals)
}

// countNote adds n, a warning or remark about one item, to the totals t. Notes are counted by kind, and only the text
// of the first note of each kind is kept.
func countNote(t *pb.RevokeStreamResponse, n revocation.Note) {
	for _, counted := range t.GetNotes() {
		if counted.GetNote().GetKind() == n.Kind {
			counted.Items++
			return
		}
	}
	t.Notes = append(t.Notes, &pb.CountedNote{Note: &pb.Note{Kind: n.Kind, Message: n.Message}, Items: 1})
}
