package rpc

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/connectapi"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/service"
	pb "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/revocation"
)

// readAhead is the number of messages of a stream that can wait while one is being written.
const readAhead = 4

type bidiStream = connect.BidiStream[pb.RevokeStreamRequest, pb.RevokeStreamResponse]

// received is a message of a stream, or the reason for its end.
type received struct {
	msg   *pb.RevokeStreamRequest
	bytes int64 // memory that the message occupies until it is written
	err   error // io.EOF: the caller has finished
}

// stream is a call of RevokeStream.
type stream struct {
	front   *Front
	request *server.Request
	conn    *bidiStream

	// The fields below belong to the goroutine that writes.
	options service.Options
	begun   bool
	totals  pb.RevokeStreamResponse // its errors belong to the next answer
	written bool
	reached []service.Position // the last record of each origin that was written or covers an item
}

// revokeStream writes items in order. Waiting messages are joined to one durable write, up to its limit.
func (f *Front) revokeStream(ctx context.Context, conn *bidiStream) error {
	r := server.RequestOf(ctx)
	if !f.streams.Take() {
		r.Refuse(ctx, refusal.ErrStreams)
		return refusal.ErrStreams
	}
	defer f.streams.Free()
	s := &stream{front: f, request: r, conn: conn}
	_ = r.Control.SetWriteDeadline(time.Time{}) // the deadline of the server is for a whole call; see answer
	messages, quit, ended := make(chan received, readAhead), make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		s.receive(messages, quit)
	}()
	defer func() {
		// The reader must not outlive the handler, so it is interrupted and awaited.
		close(quit)
		_ = r.Control.SetReadDeadline(time.Unix(1, 0))
		<-ended
		_ = r.Control.SetWriteDeadline(time.Now().Add(f.server.Limits.Read)) // for the end of the stream
	}()
	for {
		select {
		case <-f.server.Stopping():
			return refusal.ErrStopping
		case <-ctx.Done():
			return ctx.Err()
		case m := <-messages:
			if done, err := s.take(ctx, m, messages); err != nil || done {
				return err
			}
		}
	}
}

// receive reads messages until the caller has finished, an error occurs, or quit is closed.
func (s *stream) receive(out chan<- received, quit <-chan struct{}) {
	for {
		_ = s.request.Control.SetReadDeadline(time.Now().Add(s.front.server.Limits.Idle))
		select {
		case <-quit: // the handler may have set a deadline before the line above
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
			err = refusal.ErrTooLarge // from Connect, which knows the length of one message
		}
		select {
		case out <- received{msg: msg, bytes: s.request.Body.Take(), err: err}:
		case <-quit:
			return
		}
		if err != nil {
			return
		}
	}
}

// take writes a message and those that are waiting after it, and answers.
func (s *stream) take(ctx context.Context, m received, more <-chan received) (done bool, err error) {
	var items []*pb.RevokeRequest
	var bytes int64
	defer func() { s.request.Body.Release(bytes) }()
	for {
		if bytes += m.bytes; m.err == nil {
			m.err = s.admit(m.msg)
		}
		if m.err != nil {
			break
		}
		if items = append(items, m.msg.GetItems()...); len(items) >= service.MaxOrders || len(more) == 0 {
			break
		}
		m = <-more
	}
	for len(items) > 0 { // the items before the end or an error come first
		n := service.Fitting(items, func(m **pb.RevokeRequest) int { return len((*m).GetAttachment().GetValue()) })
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

// admit checks a message as a whole.
func (s *stream) admit(m *pb.RevokeStreamRequest) error {
	err := connectapi.Count(len(m.GetItems()), 0)
	switch o := m.GetOptions(); {
	case err != nil || o == nil:
	case s.begun:
		err = refusal.Bad("options", "not_allowed", "", "in the first message of a stream only")
	case o.GetIdempotencyKey() != "":
		const limit = "not in a stream: set issued_before in its items and resume at acknowledged"
		err = refusal.Bad("options.idempotency_key", "not_allowed", "string", limit)
	default:
		s.options, err = connectapi.WriteOptions(o)
	}
	s.begun = true
	return err
}

// write makes items durable on this node, and answers. Waiting for other nodes would take a round trip each time.
func (s *stream) write(ctx context.Context, items []*pb.RevokeRequest) error {
	t, o := &s.totals, s.options
	o.Streamed, o.Patient, o.FirstItem = true, true, int(t.GetAcknowledged())+1
	results, receipt, err := s.front.writer.Write(ctx, s.request.Call, revokeOrders(items), o)
	if err != nil {
		return connectapi.WriteError(err, &receipt)
	}
	s.written = s.written || connectapi.Written(&receipt)
	for _, p := range receipt.Positions {
		if i := slices.IndexFunc(s.reached, func(q service.Position) bool { return q.Origin == p.Origin }); i >= 0 {
			s.reached[i].Number = max(s.reached[i].Number, p.Number)
		} else {
			s.reached = append(s.reached, p)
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
	err = s.answer()
	t.Errors = nil
	return err
}

// finish waits until enough nodes hold all items, and sends the receipt.
func (s *stream) finish(ctx context.Context) error {
	if !s.written {
		return s.answer()
	}
	receipt, err := s.front.writer.Confirm(ctx, s.request.Call, s.reached, s.totals.GetAcknowledged(), s.options)
	if err != nil && !connectapi.Unconfirmed(err) {
		return err
	}
	if s.totals.Receipt = connectapi.Receipt(&receipt); receipt.After != "" {
		s.conn.ResponseTrailer().Set(server.HeaderAfter, receipt.After)
	}
	return errors.Join(connectapi.WriteError(err, &receipt), s.answer())
}

// answer sends the totals. It ends the stream if the caller does not read.
func (s *stream) answer() error {
	control := s.request.Control
	_ = control.SetWriteDeadline(time.Now().Add(s.front.server.Limits.Read))
	defer func() { _ = control.SetWriteDeadline(time.Time{}) }() // otherwise the deadline would end the stream later
	return s.conn.Send(&s.totals)
}

func countNote(t *pb.RevokeStreamResponse, n revocation.Note) {
	for _, counted := range t.GetNotes() {
		if counted.GetNote().GetKind() == n.Kind {
			counted.Items++
			return
		}
	}
	t.Notes = append(t.Notes, &pb.CountedNote{Note: &pb.Note{Kind: n.Kind, Message: n.Message}, Items: 1})
}
