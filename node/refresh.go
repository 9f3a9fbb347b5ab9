package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/admission"
	"github.com/revokd/revokd/revocation"
)

// Renewal asks for the successor of a refresh token.
type Renewal struct {
	revocation.Refresh
	// Grace is how long a spent token may be presented again and get the same successor, which covers retries. It is
	// rounded up to whole seconds.
	Grace time.Duration
}

// Turn is the outcome of presenting a refresh token for rotation.
type Turn uint8

// The turns. Only TurnRotated and TurnRepeated allow new tokens.
const (
	TurnUnknown  Turn = iota // the verdict is Unknown, or there is an error; the token is not spent
	TurnRotated              // the token is spent now
	TurnRepeated             // it was spent within the grace period
	TurnReused               // it was spent before the grace period: reuse is detected
	TurnRevoked              // the token is revoked, so it has no successor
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

// Rotation is the result of a [Renewal].
type Rotation struct {
	Turn    Turn
	Next    Next               // set with TurnRotated and TurnRepeated
	Verdict revocation.Verdict // the verdict on the presented token
	Err     error              // the mark was refused, for example by a quota or for lack of memory
}

// Rotate spends 1 to [MaxBatch] refresh tokens, with one quorum read and one write. It tells spent tokens from new ones
// by the [revocation.Mark] of their session. For each [TurnReused] the caller must write
// [revocation.Policy.EndSession]. The writer by may be nil.
//
// Rotate waits for a quorum of acknowledgements. If it gets none in time, the results are still valid and the receipt
// shows the level reached, because an error would spend the tokens and give no successors. After an error of the disk
// or of ctx the tokens may be spent. Other errors spend nothing: those of [Node.ReadNow], of a rate limit, [ErrClock],
// [ErrBusy] and [ErrTooMany].
func (n *Node) Rotate(ctx context.Context, list []Renewal, by *Writer) ([]Rotation, Receipt, error) {
	if len(list) == 0 || len(list) > MaxBatch {
		return nil, Receipt{}, ErrTooMany
	}

	began, clockTrusted := n.Wall() // read first, so that waiting does not use up the grace period
	if err := n.writable(); err != nil {
		return nil, Receipt{}, err
	}
	if !clockTrusted {
		return nil, Receipt{}, fmt.Errorf("%w: %s", ErrClock, n.clockProblem(n.tick()))
	}
	if err := n.gate.EnterRotations((*admission.Caller)(by), len(list)); err != nil {
		return nil, Receipt{}, err
	}
	if err := n.endJoining(ctx); err != nil {
		return nil, Receipt{}, err
	}

	// The quorum read brings in the marks and logouts that other nodes have acknowledged.
	if err := n.ReadNow(ctx); err != nil {
		return nil, Receipt{}, err
	}
	if err := ctx.Err(); err != nil { // the caller may have retried on another node long ago
		return nil, Receipt{}, err
	}

	// Marks are replicated at bulk priority, so that logouts overtake them.
	w := &pendingWrite{node: n, lane: replication.Bulk, ticket: n.gate.Ticket((*admission.Caller)(by), false)}
	w.ack = AckQuorum
	defer w.abandon()
	if err := w.begin(); err != nil {
		return nil, Receipt{}, err
	}
	results := make([]Rotation, len(list))
	for i := range list {
		results[i] = w.rotate(&list[i], began/1000)
	}

	if len(w.staged) == 0 {
		w.abandon() // release the key ring before waiting for other nodes
	}
	if err := w.commit(ctx); err != nil || len(w.progress.needs) == 0 {
		return results, Receipt{}, err
	}

	receipt, err := n.replicator.confirm(ctx, w.progress.needs, AckQuorum, 0)
	if err != nil && !errors.Is(err, ErrAck) {
		return nil, Receipt{}, err
	}
	receipt.After = n.consistencyToken(receipt.Positions)
	return results, receipt, nil
}

// rotate decides the outcome for one token and stages the mark of its session. callSecond is the Unix second in which
// the call began. Concurrent calls may both write the same generation; the merge then keeps the earlier time.
func (w *pendingWrite) rotate(r *Renewal, callSecond int64) (result Rotation) {
	if w.node.tokenStats.rotatedKinds.First(r.Claims) {
		w.node.SawAs(r.Claims, true)
	}

	// Compare the token's generation with the mark. A stored class of 0 means that the session has no mark yet.
	table := w.node.table
	now := w.now()
	stored, dot := table.HeldMark(&r.Refresh, now)
	mark := revocation.MarkOf(stored.Value)
	grace := int64((r.Grace + time.Second - 1) / time.Second)
	switch {
	case stored.Class == 0 || r.Generation >= mark.Generation:
		result.Turn = TurnRotated
		mark = revocation.Mark{Generation: r.Generation + 1, Second: uint32(w.reading.Wall.Unix())}
	case r.Generation < mark.Generation-1,
		callSecond-int64(mark.Second) > grace:
		// The token's successor has been spent too, or the grace period is over.
		result.Turn = TurnReused
	default:
		result.Turn = TurnRepeated
	}

	// AuthTime moves the successor's auth_time past the cutoffs in the table. The token is checked afterwards, so that
	// a logout which arrives in between revokes it, instead of being skipped by the successor.
	authTime := table.AuthTime(&r.Refresh, mark, now)
	result.Verdict = table.CheckRefresh(&r.Refresh, now)
	switch {
	case result.Verdict.Status == revocation.Revoked:
		return Rotation{Turn: TurnRevoked, Verdict: result.Verdict}
	case result.Verdict.Status != revocation.Active:
		return Rotation{Turn: TurnUnknown, Verdict: result.Verdict}
	case result.Turn == TurnReused:
		return result
	case result.Turn == TurnRepeated && dot != 0 && w.node.replicator.inVector(replication.Dot(dot)):
		// A repeat waits for the stored mark. If no node can acknowledge that mark, the default case writes it again.
		w.progress.needs = append(w.progress.needs, replication.Dot(dot))
	default:
		plan := table.PlanMark(&r.Refresh, mark, stored, r.Grace, now)
		if err := w.stageMark(plan, r, stored.Class == 0); err != nil {
			return Rotation{Err: err}
		}
	}

	result.Next = Next{r.Session, mark.Generation, authTime}
	return result
}

// stageMark applies the quotas to a session's mark and stages it. isFirst says that the session has no mark yet.
func (w *pendingWrite) stageMark(plan revocation.Plan, r *Renewal, isFirst bool) error {
	if err := w.node.checkLongExpiry(&plan, w.now()); err != nil {
		return err
	}

	rev := &plan.Revocations[0]
	record := w.node.table.Record(*rev)
	err := w.ticket.AdmitMark(rev, record, r.Claims, isFirst, w.now())
	if quota, ok := errors.AsType[*admission.QuotaError](err); ok {
		return (*QuotaError)(quota)
	}
	if err == nil {
		w.staged = append(w.staged, stagedRecord{record: record, shape: rev.Shape})
	}
	return err
}

// EndSuccessors is [revocation.Table.EndSuccessors]. For revokd's own packages only.
func (n *Node) EndSuccessors(c *revocation.Claims, payload func() []byte, refresh bool) (revocation.Request, bool) {
	return n.table.EndSuccessors(c, payload, refresh, n.Now())
}
