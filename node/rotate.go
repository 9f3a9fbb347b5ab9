package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/admission"
	"github.com/revokd/revokd/internal/faults"
	"github.com/revokd/revokd/revocation"
)

// Renewal asks for the successor of a refresh token.
type Renewal struct {
	revocation.Refresh
	// Grace is how long a spent token gets the same answer again. It is rounded up to whole seconds.
	Grace time.Duration
}

// Turn says what became of a refresh token.
type Turn uint8

// The turns. Only TurnRotated and TurnRepeated allow new tokens.
const (
	TurnUnknown  Turn = iota // the token cannot be judged, or there is an error; it is not spent
	TurnRotated              // the token is spent now
	TurnRepeated             // it was spent within the grace period
	TurnReused               // it was spent earlier
	TurnRevoked
)

func (t Turn) String() string {
	return nameOf(t, "unknown", "rotated", "repeated", "reused", "revoked")
}

// Next has the claims of the successor of a refresh token.
type Next struct {
	Session    string
	Generation int32
	AuthTime   uint32 // Unix seconds
}

// Rotation is the answer to a [Renewal].
type Rotation struct {
	Turn    Turn
	Next    Next               // with TurnRotated and TurnRepeated
	Verdict revocation.Verdict // of the token
	Err     error              // there is no room for the mark of a new family
}

// Rotate spends 1 to [MaxBatch] refresh tokens, with one fresh read and one write. For each [TurnReused] the caller
// must write [revocation.Policy.EndSession]. by may be nil.
//
// Rotate waits for a majority. If none confirms, the answers stand and the receipt says so, because an error would
// spend tokens and give nothing for them. After an error of the disk or of ctx the tokens may be spent. Other errors
// spend nothing: those of [Node.ReadNow], of a rate, [ErrClock], [ErrBusy] and [ErrTooMany].
func (n *Node) Rotate(ctx context.Context, list []Renewal, by *Writer) ([]Rotation, Receipt, error) {
	if len(list) == 0 || len(list) > MaxBatch {
		return nil, Receipt{}, ErrTooMany
	}
	began, believed := n.Wall() // a token is not late because its call has to wait
	if err := n.writable(); err != nil {
		return nil, Receipt{}, err
	}
	if !believed {
		return nil, Receipt{}, fmt.Errorf("%w: %s", ErrClock, n.clockWords(n.tick()))
	}
	if err := n.gate.EnterRotations((*admission.Caller)(by), len(list)); err != nil {
		return nil, Receipt{}, err
	}
	if err := n.ReadNow(ctx); err != nil {
		return nil, Receipt{}, err
	}
	if err := ctx.Err(); err != nil { // the caller may have gone on with another node long ago
		return nil, Receipt{}, err
	}
	// Marks take the lane of imports, so that logouts overtake them on the way to other nodes.
	w := &writing{node: n, lane: replication.Bulk, ticket: n.gate.Ticket((*admission.Caller)(by), false)}
	w.ack = AckQuorum
	defer w.abandon()
	if err := w.begin(); err != nil {
		return nil, Receipt{}, err
	}
	answers := make([]Rotation, len(list))
	for i := range list {
		answers[i] = w.rotate(&list[i], began/1000)
	}
	if len(w.staged) == 0 {
		w.abandon() // a change of the fingerprint keys must not wait for other nodes
	}
	if err := w.commit(ctx); err != nil || len(w.done.needs) == 0 {
		return answers, Receipt{}, err
	}
	receipt, err := n.replica.confirm(ctx, w.done.needs, AckQuorum, 0)
	if err != nil && !errors.Is(err, ErrAck) {
		return nil, Receipt{}, err
	}
	receipt.After = n.textOf(receipt.Positions)
	return answers, receipt, nil
}

// rotate decides about one token, and stages its mark. asked is the Unix second in which the call began. Calls that
// overlap may both write the same generation, and the join keeps the earlier time.
func (w *writing) rotate(r *Renewal, asked int64) (a Rotation) {
	table, now := w.node.table, w.now()
	held, dot := table.HeldMark(&r.Refresh, now)
	mark, grace := revocation.MarkOf(held.Value), int64((r.Grace+time.Second-1)/time.Second)
	switch {
	case held.Class == 0 || r.Generation >= mark.Generation:
		a.Turn, mark = TurnRotated, revocation.Mark{Generation: r.Generation + 1, Second: uint32(w.reading.Wall.Unix())}
	case r.Generation < mark.Generation-1 || faults.Mutant("rotate-no-grace"),
		asked-int64(mark.Second) > grace && !faults.Mutant("rotate-endless-grace"):
		a.Turn = TurnReused
	default:
		a.Turn = TurnRepeated
	}
	// The check comes second, so it has seen every cutoff that the successor is made to pass.
	authTime := table.AuthTime(&r.Refresh, mark, now)
	switch a.Verdict = table.CheckRefresh(&r.Refresh, now); {
	case a.Verdict.Status == revocation.Revoked:
		return Rotation{Turn: TurnRevoked, Verdict: a.Verdict}
	case a.Verdict.Status != revocation.Active:
		return Rotation{Turn: TurnUnknown, Verdict: a.Verdict}
	case a.Turn == TurnReused:
		return a
	case a.Turn == TurnRepeated && dot != 0: // a mark that comes from a join needs a dot, or nobody could confirm it
		w.done.needs = append(w.done.needs, replication.Dot(dot))
	default:
		if err := w.stageMark(table.PlanMark(&r.Refresh, mark, held, r.Grace, now), r, held.Class == 0); err != nil {
			return Rotation{Err: err}
		}
	}
	a.Next = Next{r.Session, mark.Generation, authTime}
	return a
}

// stageMark stages a mark. first says that its family has none yet.
func (w *writing) stageMark(plan revocation.Plan, r *Renewal, first bool) error {
	rev := &plan.Revocations[0]
	record := w.node.table.Record(*rev)
	err := w.ticket.AdmitMark(rev, record, r.Claims, first, w.now())
	if quota, ok := errors.AsType[*admission.QuotaError](err); ok {
		return (*QuotaError)(quota)
	}
	if err == nil {
		w.staged = append(w.staged, stagedRecord{record: record, shape: rev.Shape})
	}
	return err
}
