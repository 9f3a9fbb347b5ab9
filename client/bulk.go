package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/view"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// Limits of [Client.RevokeAll]. A run ends at the first limit that it reaches, and the client then waits until the node has acknowledged it.
const (
	maxRun      = 16_384    // items
	maxRunBytes = 8 << 20   // bytes
	maxRunTime  = 1_000     // milliseconds, for a sequence that yields its items slowly
	maxMessage  = 1000      // items in one message
	maxMsgBytes = 512 << 10 // bytes in one message; a message has at least one item
	// MaxRefused is the number of refusals that the result of RevokeAll lists. Its counter has all of them.
	MaxRefused = 1000
)

// Item is one revocation of [Client.RevokeAll]: a Token or a Match.
type Item struct {
	Token   string // a signed token; the node verifies it
	Session bool   // with Token: revoke its whole session
	Match   Match
	// BelowClaim goes with Match. The item then revokes tokens whose integer claim of this name is missing or less than BelowValue.
	BelowClaim string
	BelowValue int64

	IssuedBefore time.Time // zero: the same default as in [Client.Revoke]
	ExpiresAt    time.Time
	Reason       string // empty: the reason given in the options
}

// Refusal is an item that the node refused. Sending it again gives the same answer.
type Refusal struct {
	Index int64  // position in the sequence, from 0
	Code  string // an error code, such as invalid_argument
	Field string // the field at fault, if known
	Limit string
}

func (r Refusal) Error() string {
	if r.Field == "" {
		return fmt.Sprintf("item %d: %s", r.Index, r.Code)
	}
	return fmt.Sprintf("item %d: %s: %s: %s", r.Index, r.Code, r.Field, r.Limit)
}

// Bulk is the progress of [Client.RevokeAll].
type Bulk struct {
	// Acknowledged is the number of settled items, counted from the first. A settled item is held at the requested level, or refused. A caller that was
	// interrupted continues with the next item.
	Acknowledged                     int64
	Revoked, Covered, AlreadyExpired int64
	Refused                          int64
	// Refusals are those since the last call of progress. In the result of RevokeAll they are the first [MaxRefused].
	Refusals []Refusal
	// Notes are advice and warnings from the nodes about the settled items, the first of each kind.
	Notes []CountedNote
	// Receipt is that of the last items. Its After stands for all items so far.
	Receipt Receipt
}

// CountedNote is a note about several items.
type CountedNote struct {
	Note
	Items int64 // that have a note of this kind
}

// RevokeAll revokes any number of items, in order, and returns when all of them are settled. It calls progress, unless nil, after every few thousand items.
//
// A refused item does not stop the others. When a node goes away, the client sends the unacknowledged items to another node. An item without IssuedBefore then
// gets a later cutoff. The error says why RevokeAll stopped early; the items that Bulk.Acknowledged counts are done. The error
// matches [ErrNotConfirmed] when too few voters confirmed in time (the items are durable on one node), and [ErrUnavailable] when no node answered. The options
// [IssuedBefore], [ExpiresAt] and [IdempotencyKey] are refused, because they belong to single items.
//
// RevokeAll calls items and progress from its own goroutine. While items blocks, nothing is sent and the end of ctx goes unnoticed.
func (c *Client) RevokeAll(ctx context.Context, items iter.Seq[Item], progress func(Bulk), o ...Option) (Bulk, error) {
	w, opts, reason, err := options(o)
	if err == nil && (w.key != "" || !w.issuedBefore.IsZero() || !w.expiresAt.IsZero()) {
		err = fmt.Errorf("%w: IssuedBefore, ExpiresAt and IdempotencyKey apply to single items, not to RevokeAll", ErrConfig)
	}
	if err != nil {
		return Bulk{}, err
	}
	b := &bulk{client: c, options: opts, reason: reason, comment: w.comment, progress: progress, reached: make(map[replication.OriginID]uint64)}
	for item := range items {
		b.add(item)
		if b.full() {
			if err := b.settle(ctx); err != nil {
				return b.total, err
			}
		}
	}
	return b.total, b.settle(ctx)
}

// bulk is one call of RevokeAll.
type bulk struct {
	client   *Client
	options  *revokdv1.WriteOptions
	reason   revokdv1.Reason
	comment  string
	progress func(Bulk)

	total   Bulk
	reached map[replication.OriginID]uint64 // the positions of all items so far
	run     run
}

// run is a series of items that are acknowledged together.
type run struct {
	began    time.Duration // when its first item came, on the monotonic clock
	read     int64         // items taken from the sequence
	requests []*revokdv1.RevokeRequest
	index    []int64 // position of each request in the sequence
	bytes    int
	refused  []Refusal // by this client, before sending
}

func (b *bulk) add(item Item) {
	r := &b.run
	if r.read == 0 {
		r.began = b.client.cfg.clock.Mono()
	}
	index := b.total.Acknowledged + r.read
	r.read++
	req, refusal := item.request(b.reason)
	if refusal != nil {
		refusal.Index = index
		r.refused = append(r.refused, *refusal)
		return
	}
	req.Comment = b.comment
	r.requests = append(r.requests, req)
	r.index = append(r.index, index)
	r.bytes += proto.Size(req)
}

func (b *bulk) full() bool {
	r := &b.run
	return r.read >= maxRun || r.bytes >= maxRunBytes || (b.client.cfg.clock.Mono()-r.began).Milliseconds() >= maxRunTime
}

// request converts an item to the request that is sent.
func (i Item) request(reason revokdv1.Reason) (*revokdv1.RevokeRequest, *Refusal) {
	bad := func(field, limit string) (*revokdv1.RevokeRequest, *Refusal) {
		return nil, &Refusal{Code: connect.CodeInvalidArgument.String(), Field: field, Limit: limit}
	}
	req := &revokdv1.RevokeRequest{Reason: reason, IssuedBefore: stamp(i.IssuedBefore), ExpiresAt: stamp(i.ExpiresAt)}
	if i.Reason != "" {
		var err error
		if req.Reason, err = reasonOf(i.Reason); err != nil {
			return bad("reason", "must be one of revocation.Reasons")
		}
	}
	switch {
	case (i.Token == "") == (i.Match == nil):
		return bad("target", "must be a token or a match")
	case i.Token != "":
		if i.BelowClaim != "" {
			return bad("below", "needs a match")
		}
		req.Target = &revokdv1.RevokeRequest_Token{Token: i.Token}
		if i.Session {
			req.Scope = revokdv1.Scope_SCOPE_SESSION
		}
		return req, nil
	case i.Session:
		return bad("session", "needs a token")
	}
	m, err := i.Match.proto()
	if err != nil {
		return bad("match", "values must be string, int, int64 or bool")
	}
	req.Target = &revokdv1.RevokeRequest_Match{Match: m}
	if i.BelowClaim != "" {
		req.Below = &revokdv1.Below{Claim: i.BelowClaim, Value: i.BelowValue}
	}
	return req, nil
}

// settle sends the run until it is acknowledged, and adds it to the totals.
func (b *bulk) settle(ctx context.Context) error {
	if b.run.read == 0 {
		return ctx.Err()
	}
	step, err := b.send(ctx)
	if err != nil {
		return err
	}
	step.Refusals = append(step.Refusals, b.run.refused...)
	slices.SortFunc(step.Refusals, func(x, y Refusal) int { return int(x.Index - y.Index) })
	t := &b.total
	t.Acknowledged += b.run.read
	t.Revoked += step.Revoked
	t.Covered += step.Covered
	t.AlreadyExpired += step.AlreadyExpired
	t.Refused += int64(len(step.Refusals))
	t.Refusals = append(t.Refusals, step.Refusals[:min(len(step.Refusals), MaxRefused-len(t.Refusals))]...)
	t.Notes = slices.Clone(t.Notes) // progress may have kept them
	for _, n := range step.Notes {
		if i := slices.IndexFunc(t.Notes, func(o CountedNote) bool { return o.Kind == n.Kind }); i >= 0 {
			t.Notes[i].Items += n.Items
		} else {
			t.Notes = append(t.Notes, n)
		}
	}
	if len(b.run.requests) > 0 {
		b.confirmed(step.Receipt)
	}
	if b.progress != nil {
		now := *t
		now.Refusals = step.Refusals
		b.progress(now)
	}
	b.run = run{requests: b.run.requests[:0], index: b.run.index[:0]}
	return nil
}

// confirmed takes over the receipt of a run. The runs may have been written on different nodes.
func (b *bulk) confirmed(r Receipt) {
	for _, p := range r.positions {
		id := replication.OriginID(p.GetOrigin())
		b.reached[id] = max(b.reached[id], p.GetNumber())
	}
	list := make([]view.Position, 0, len(b.reached))
	for id, number := range b.reached {
		list = append(list, view.Position{Origin: id, Number: number})
	}
	r.After = b.client.after.Text(list, max(b.client.cfg.clock.Now().UnixMilli(), b.client.now.Load()))
	b.total.Receipt = r
}

// send tries nodes until one acknowledges the run.
func (b *bulk) send(ctx context.Context) (Bulk, error) {
	if len(b.run.requests) == 0 {
		return Bulk{}, ctx.Err()
	}
	c := b.client
	if !c.begun.Load() { // the text of the receipt needs the key
		signal(c.moved)
		brief, cancel := context.WithTimeout(ctx, seenTimeout)
		defer cancel()
		if err := c.wait(brief, c.begun.Load); err != nil {
			return Bulk{}, err
		}
	}
	o := try(ctx, c, streaming, func(ctx context.Context, addr string, alive func()) (Bulk, error) {
		return b.stream(ctx, c.service(addr), alive)
	})
	if o.err != nil {
		if r, ok := receiptIn(o.err); ok {
			b.confirmed(r)
			return Bulk{}, notConfirmed(r)
		}
		return Bulk{}, o.err
	}
	return o.value, c.seen(ctx, o.value.Receipt, o.addr)
}

// stream sends the run over one stream and returns the summary that the node sends at its end.
func (b *bulk) stream(ctx context.Context, s revokdv1connect.RevocationServiceClient, alive func()) (Bulk, error) {
	ctx, cancel := context.WithCancel(ctx)
	stream := s.RevokeStream(ctx)
	sent := make(chan error, 1)
	go func() { sent <- b.write(stream) }()
	step, err := b.read(stream, alive)
	if err != nil {
		cancel() // a sender that can still send would not notice the end
	}
	writeErr := <-sent
	cancel()
	_ = stream.CloseResponse()
	if err == nil {
		err = writeErr
	}
	return step, err
}

type revokeStream = connect.BidiStreamForClient[revokdv1.RevokeStreamRequest, revokdv1.RevokeStreamResponse]

func (b *bulk) write(stream *revokeStream) error {
	requests, options := b.run.requests, b.options
	for len(requests) > 0 {
		n, size := 0, 0
		for n < len(requests) && n < maxMessage && (n == 0 || size < maxMsgBytes) {
			size += proto.Size(requests[n])
			n++
		}
		err := stream.Send(&revokdv1.RevokeStreamRequest{Items: requests[:n], Options: options})
		if errors.Is(err, io.EOF) {
			return nil // the node has ended the stream; read finds the reason
		}
		if err != nil {
			return err
		}
		requests, options = requests[n:], nil
	}
	return stream.CloseRequest()
}

func (b *bulk) read(stream *revokeStream, alive func()) (Bulk, error) {
	var step Bulk
	for {
		m, err := stream.Receive()
		switch {
		case errors.Is(err, io.EOF) && step.Acknowledged == int64(len(b.run.requests)):
			return step, nil
		case errors.Is(err, io.EOF):
			return step, connect.NewError(connect.CodeUnavailable, errors.New("the node ended the stream early"))
		case err != nil:
			return step, err
		}
		alive()
		step.Acknowledged, step.Revoked, step.Covered, step.AlreadyExpired = m.GetAcknowledged(), m.GetRevoked(), m.GetCovered(), m.GetAlreadyExpired()
		if m.GetReceipt() != nil {
			step.Receipt = receiptOf(m.GetReceipt())
		}
		step.Notes = step.Notes[:0]
		for _, n := range m.GetNotes() {
			step.Notes = append(step.Notes, CountedNote{Note{n.GetNote().GetKind(), n.GetNote().GetMessage()}, n.GetItems()})
		}
		for _, e := range m.GetErrors() {
			if e.GetIndex() < 0 || e.GetIndex() >= int64(len(b.run.index)) {
				return step, errors.New("client: the node refuses an item that was not sent to it")
			}
			refusal := Refusal{
				Index: b.run.index[e.GetIndex()], Code: e.GetError().GetCode(), Field: e.GetError().GetDetail().GetField(), Limit: e.GetError().GetDetail().GetLimit(),
			}
			if !itemsFault(refusal.Code) {
				return step, connect.NewError(connect.CodeUnavailable, refusal)
			}
			step.Refusals = append(step.Refusals, refusal)
		}
	}
}

// itemsFault reports whether the item itself is the reason for a refusal, so that sending it again is useless. Other errors, such as a full table, are worth
// a retry.
func itemsFault(code string) bool {
	switch code {
	case "invalid_argument", "not_found", "already_exists", "permission_denied", "unauthenticated", "failed_precondition", "out_of_range":
		return true
	}
	return false
}
