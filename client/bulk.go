package client

import (
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/nodepool"
	"github.com/revokd/revokd/internal/shared/bulkstream"
	"github.com/revokd/revokd/internal/shared/keyless"
	"github.com/revokd/revokd/internal/shared/view"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

// Limits of [Client.RevokeAll]. It sends the items in chunks. A chunk ends at the first of its limits, and the client
// then waits until the node has acknowledged the chunk.
const (
	maxChunkItems  = 16_384  // items
	maxChunkBytes  = 8 << 20 // bytes
	maxChunkMillis = 1_000   // for a sequence that yields its items slowly
	// MaxRefused limits Bulk.Refusals in the result of RevokeAll. Bulk.Refused still counts all refusals.
	MaxRefused = 1000
)

// Item is one revocation of [Client.RevokeAll]: a Token or a Match.
type Item struct {
	Token   string // a signed token; the node verifies it, unless it is Verified
	Session bool   // with Token: revoke its whole session
	Match   Match
	// BelowClaim goes with Match. The item then revokes tokens whose integer claim of this name is missing or less than
	// BelowValue.
	BelowClaim string
	BelowValue int64

	IssuedBefore time.Time // zero: the same default as in [Client.Revoke]
	ExpiresAt    time.Time
	Reason       string // empty: the reason given in the options

	Verified bool // with Token: the caller has verified it, as with the option [Verified]
}

// Refusal is an item that the node or the client rejected. Sending it again gives the same answer.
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
	// Acknowledged is the number of settled items, counted from the first. An item is settled when it is stored at the
	// requested [Ack] level, or refused. A caller that was interrupted resumes at this index.
	Acknowledged                     int64
	Revoked, Covered, AlreadyExpired int64
	Refused                          int64
	// Refusals lists the items refused since the last call of progress. In the result of RevokeAll it lists the first
	// [MaxRefused] of the whole call.
	Refusals []Refusal
	// Notes are advice and warnings from the nodes about the settled items, the first of each kind.
	Notes []CountedNote
	// Receipt is the receipt of the last chunk of items. Its consistency token, After, covers all items so far.
	Receipt Receipt
}

// CountedNote is a note about several items.
type CountedNote struct {
	Note
	Items int64 // the number of items with a note of this kind
}

// RevokeAll revokes any number of items, in order, and returns when all of them are settled. It calls progress, unless
// nil, after every few thousand items.
//
// A refused item does not stop the others. When a node fails, the client sends the unacknowledged items to another
// node. An item without IssuedBefore then gets a later cutoff. The error says why RevokeAll stopped early; the items
// that Bulk.Acknowledged counts are done. The error matches [ErrNotConfirmed] when too few voters confirmed in time
// (the items are durable on one node), [ErrUnavailable] when no node answered, and [ErrRefused] when a node refused the
// whole call. The options [IssuedBefore], [ExpiresAt] and [IdempotencyKey] are for single items, and give [ErrConfig].
//
// RevokeAll calls items and progress on the caller's goroutine. While items blocks, nothing is sent and the end of ctx
// goes unnoticed.
func (c *Client) RevokeAll(ctx context.Context, items iter.Seq[Item], progress func(Bulk), o ...Option) (Bulk, error) {
	w, opts, reason, err := parseOptions(o)
	if err == nil && (w.idempotencyKey != "" || !w.issuedBefore.IsZero() || !w.expiresAt.IsZero()) {
		err = fmt.Errorf("%w: IssuedBefore, ExpiresAt and IdempotencyKey apply to single items, not to RevokeAll",
			ErrConfig)
	}
	if err != nil {
		return Bulk{}, err
	}

	b := &bulkWriter{
		client: c, options: opts, reason: reason, comment: w.comment, progress: progress,
		versionVector: make(map[replication.OriginID]uint64),
	}
	for item := range items {
		b.add(item)
		if b.chunkFull() {
			if err := b.flush(ctx); err != nil {
				return b.total, err
			}
		}
	}
	return b.total, b.flush(ctx)
}

// bulkWriter is the state of one call of [Client.RevokeAll].
type bulkWriter struct {
	codec    *view.After // makes the consistency token of the receipt
	client   *Client
	options  *revokdv1.WriteOptions
	reason   revokdv1.Reason
	comment  string
	progress func(Bulk)

	total         Bulk
	versionVector map[replication.OriginID]uint64 // covers all items written so far
	chunk         chunk                           // the items that no node has acknowledged yet
}

// chunk is a series of items that are sent over one stream and acknowledged together.
type chunk struct {
	began     time.Duration // when the first item was added, on the monotonic clock
	itemCount int64         // items taken from the sequence, including the refused ones
	requests  []*revokdv1.RevokeRequest
	index     []int64   // position of each request in the sequence
	bytes     int       // encoded size of the requests
	refused   []Refusal // items that the client rejected without sending them
}

// add appends an item to the current chunk, as a request or as a refusal.
func (b *bulkWriter) add(item Item) {
	r := &b.chunk
	if r.itemCount == 0 {
		r.began = b.client.cfg.clock.Mono()
	}
	index := b.total.Acknowledged + r.itemCount
	r.itemCount++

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

// chunkFull reports whether the current chunk has reached one of its limits.
func (b *bulkWriter) chunkFull() bool {
	r := &b.chunk
	return r.itemCount >= maxChunkItems || r.bytes >= maxChunkBytes ||
		(b.client.cfg.clock.Mono()-r.began).Milliseconds() >= maxChunkMillis
}

// request converts the item, or says why it is invalid. reason applies if the item has none of its own.
func (i Item) request(reason revokdv1.Reason) (*revokdv1.RevokeRequest, *Refusal) {
	bad := func(field, limit string) (*revokdv1.RevokeRequest, *Refusal) {
		return nil, &Refusal{Code: connect.CodeInvalidArgument.String(), Field: field, Limit: limit}
	}

	req := &revokdv1.RevokeRequest{
		Reason: reason, IssuedBefore: timestampOrNil(i.IssuedBefore), ExpiresAt: timestampOrNil(i.ExpiresAt),
	}
	if i.Reason != "" {
		var err error
		if req.Reason, err = reasonOf(i.Reason); err != nil {
			return bad("reason", "must be the name of a revocation.Reason, such as password-changed")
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
		req.Verified = i.Verified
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

// flush sends the current chunk until a node acknowledges it, and adds the result to the totals.
func (b *bulkWriter) flush(ctx context.Context) error {
	if b.chunk.itemCount == 0 {
		return ctx.Err()
	}

	step, err := b.send(ctx)
	if err != nil {
		return err
	}

	step.Refusals = append(step.Refusals, b.chunk.refused...)
	slices.SortFunc(step.Refusals, func(x, y Refusal) int { return int(x.Index - y.Index) })

	t := &b.total
	t.Acknowledged += b.chunk.itemCount
	t.Revoked += step.Revoked
	t.Covered += step.Covered
	t.AlreadyExpired += step.AlreadyExpired
	t.Refused += int64(len(step.Refusals))
	t.Refusals = append(t.Refusals, step.Refusals[:min(len(step.Refusals), MaxRefused-len(t.Refusals))]...)

	// Count the notes by kind.
	t.Notes = slices.Clone(t.Notes) // the progress callback may have retained the old slice
	for _, n := range step.Notes {
		if i := slices.IndexFunc(t.Notes, func(o CountedNote) bool { return o.Kind == n.Kind }); i >= 0 {
			t.Notes[i].Items += n.Items
		} else {
			t.Notes = append(t.Notes, n)
		}
	}

	if len(b.chunk.requests) > 0 {
		b.recordReceipt(step.Receipt)
	}
	if b.progress != nil {
		now := *t
		now.Refusals = step.Refusals
		b.progress(now)
	}

	b.chunk = chunk{requests: b.chunk.requests[:0], index: b.chunk.index[:0]}
	return nil
}

// recordReceipt stores the receipt of a chunk as the overall receipt. It builds a new consistency token for all chunks
// so far, because they may have been written on different nodes.
func (b *bulkWriter) recordReceipt(r Receipt) {
	for _, p := range r.positions {
		id := replication.OriginID(p.GetOrigin())
		b.versionVector[id] = max(b.versionVector[id], p.GetNumber())
	}

	list := make([]view.Position, 0, len(b.versionVector))
	for id, number := range b.versionVector {
		list = append(list, view.Position{Origin: id, Number: number})
	}
	r.After = b.codec.Text(list, max(b.client.cfg.clock.Now().UnixMilli(), b.client.r.Now()))
	b.total.Receipt = r
}

// send tries nodes until one acknowledges the current chunk.
func (b *bulkWriter) send(ctx context.Context) (Bulk, error) {
	if len(b.chunk.requests) == 0 {
		return Bulk{}, ctx.Err()
	}
	c := b.client

	var err error
	if b.codec, err = c.r.Codec(ctx); err != nil {
		return Bulk{}, err
	}

	o := nodepool.Call(ctx, c.r.Pool(), nodepool.Stream, func(
		ctx context.Context, n nodepool.Node, alive func(),
	) (Bulk, error) {
		return b.stream(ctx, c.service(n), alive)
	})
	if o.Err != nil {
		if r, ok := receiptIn(o.Err); ok {
			b.recordReceipt(r)
			return Bulk{}, notConfirmed(r)
		}
		return Bulk{}, o.Err
	}
	return o.Value, c.awaitWrite(ctx, o.Value.Receipt, o.Node)
}

// stream sends the chunk over one stream and returns the summary that the node sends at the end.
func (b *bulkWriter) stream(
	ctx context.Context, s revokdv1connect.RevocationServiceClient, alive func(),
) (Bulk, error) {
	refusal := func(e *revokdv1.IndexedError) Refusal {
		detail := e.GetError().GetDetail()
		r := Refusal{b.chunk.index[e.GetIndex()], e.GetError().GetCode(), detail.GetField(), detail.GetLimit()}
		if strings.Contains(e.GetError().GetMessage(), keyless.Mark) {
			r.Limit = "the node has no key: only if your own verifier has accepted the token, set Item.Verified"
		}
		return r
	}
	m, err := bulkstream.Send(ctx, s, bulkstream.Chunk{
		Items: b.chunk.requests, Options: b.options,
		Describe: func(e *revokdv1.IndexedError) error { return refusal(e) },
	}, alive)

	step := Bulk{
		Revoked: m.GetRevoked(), Covered: m.GetCovered(), AlreadyExpired: m.GetAlreadyExpired(),
		Receipt: receiptOf(m.GetReceipt()),
	}
	for _, n := range m.GetNotes() {
		note := Note{n.GetNote().GetKind(), n.GetNote().GetMessage()}
		step.Notes = append(step.Notes, CountedNote{note, n.GetItems()})
	}
	for _, e := range m.GetErrors() {
		step.Refusals = append(step.Refusals, refusal(e))
	}
	return step, err
}
