package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/admission"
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
	TurnRepeated             // it was spent within the grace period, so this retry gets the same successor
	TurnReused               // it was spent longer ago, or its successor is spent too: it may be stolen
	TurnRevoked              // the token is revoked, so it has no successor
)

func (t Turn) String() string {
	return enumName(t, "unknown", "rotated", "repeated", "reused", "revoked")
}

// Next has the claims of the successor of a refresh token.
type Next struct {
	Session    string // the session id (sid), which all successors share
	Generation int32  // the number of rotations since the login (gen)
	AuthTime   uint32 // the time of the login (auth_time), in Unix seconds
}

// Rotation is the result of a [Renewal].
type Rotation struct {
	Turn    Turn               // the outcome, which says whether new tokens may be issued
	Next    Next               // set with TurnRotated and TurnRepeated
	Verdict revocation.Verdict // the verdict on the presented token
	Err     error              // the rotation could not be stored, for example for lack of quota or memory
}

// Rotate spends 1 to [MaxBatch] refresh tokens, with one quorum read and one write. It recognizes a spent token by the
// [revocation.Mark] of its session, a record of the newest generation. For each [TurnReused] the caller must end the
// session, by writing the request from [revocation.Policy.EndSession]. The writer by may be nil.
//
// Rotate waits for a quorum of acknowledgements. A timeout of that wait is not an error, because the tokens are spent
// by then and the caller needs their successors. The receipt shows the level reached. After an error of the disk or of
// ctx the tokens may be spent. Other errors spend nothing: those of [Node.ReadNow], of a rate limit, [ErrClock],
// [ErrBusy], [ErrTooMany] and [admission.ErrLate].
func (n *Node) Rotate(ctx context.Context, list []Renewal, by *Writer) ([]Rotation, Receipt, error) {
	if len(list) == 0 || len(list) > MaxBatch {
		return nil, Receipt{}, ErrTooMany
	}

	began, clockTrusted := n.Wall() // read first, so that waiting does not use up the grace period
	if err := n.checkWritable(); err != nil {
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

	// The quorum read brings in the rotations and logouts that other nodes have acknowledged.
	if err := n.ReadNow(ctx); err != nil {
		return nil, Receipt{}, err
	}
	if err := ctx.Err(); err != nil { // the caller may have retried on another node long ago
		return nil, Receipt{}, err
	}

	// Marks are replicated at bulk priority, so that logouts overtake them.
	w := &pendingWrite{
		node: n, lane: replication.Bulk, ticket: n.gate.Ticket((*admission.Caller)(by), false /* not a dry run */),
	}
	w.ack = AckQuorum
	defer w.abandon()
	if err := w.begin(); err != nil {
		return nil, Receipt{}, err
	}
	attempt, isAttempt := admission.AttemptOf(ctx)
	results := make([]Rotation, len(list))
	var reused []int
	for i := range list {
		results[i] = w.rotate(&list[i], (began-attempt.Age.Milliseconds())/1000)
		if results[i].Turn == TurnReused {
			reused = append(reused, i)
		}
	}

	// The caller may have succeeded with another attempt, after which its device has renewed again.
	if isAttempt && reused != nil && !attempt.ConfirmsReuse(reused) {
		return nil, Receipt{}, admission.ErrLate
	}

	if len(w.staged) == 0 {
		w.abandon() // release the key ring before waiting for other nodes
	}
	if err := w.commit(ctx); err != nil || len(w.progress.awaited) == 0 {
		return results, Receipt{}, err
	}

	// No check from memory reads a mark, so the holders of leases need not have it.
	receipt, err := n.replicator.confirm(ctx, w.progress.awaited, AckQuorum, false, 0)
	if err != nil && !errors.Is(err, ErrAck) {
		return nil, Receipt{}, err
	}
	receipt.After = n.consistencyToken(receipt.Positions)
	return results, receipt, nil
}

// rotate decides the outcome for one token and stages its session's [revocation.Mark], the record of the newest
// generation. callSecond is the Unix second in which the call began. Concurrent calls may both write the same
// generation; the merge then keeps the earlier time.
func (w *pendingWrite) rotate(r *Renewal, callSecond int64) (result Rotation) {
	if w.node.tokenStats.rotatedKinds.First(r.Claims) {
		w.node.Saw(r.Claims, revocation.AsRefresh, (*admission.Caller)(w.writer).LimitedID())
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

	// AuthTime returns the successor's auth_time, raised past the cutoffs that are in the table now. The token is
	// checked only afterwards. In the opposite order, a logout that arrived in between would miss the token, and the
	// raised auth_time would let the successor escape it.
	authTime := table.AuthTime(&r.Refresh, mark, now)
	result.Verdict = table.CheckRefresh(&r.Refresh, now)
	switch {
	case result.Verdict.Status == revocation.Revoked:
		return Rotation{Turn: TurnRevoked, Verdict: result.Verdict}
	case result.Verdict.Status != revocation.Active:
		return Rotation{Turn: TurnUnknown, Verdict: result.Verdict}
	case result.Turn == TurnReused:
		return result
	case result.Turn == TurnRepeated && dot != 0 && w.node.replicator.holdsAllUpTo(replication.Dot(dot)):
		// A retry writes nothing, but waits until the stored mark is acknowledged. If that is impossible, because the
		// mark has no dot or follows a gap, the default case writes it again.
		w.progress.awaited = append(w.progress.awaited, replication.Dot(dot))
	default:
		plan := table.PlanMark(&r.Refresh, mark, stored, r.Grace, now)
		if err := w.stageMark(plan, r, stored.Class == 0); err != nil {
			return Rotation{Err: err}
		}
	}

	result.Next = Next{r.Session, mark.Generation, authTime}
	return result
}

// stageMark stages the plan's only record, the [revocation.Mark] of a session, unless a quota refuses it. isFirst says
// that the session has no mark yet.
func (w *pendingWrite) stageMark(plan revocation.Plan, r *Renewal, isFirst bool) error {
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
