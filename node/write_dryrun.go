package node

import (
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/internal/admission"
	"github.com/revokd/revokd/revocation"
)

// Rehearsal is the result of a dry run: the effect that a request would have at this moment.
type Rehearsal struct {
	Result // the result that [Node.Write] would return

	ShapeLive bool // some live revocation already matches on the same set of claim names
	// ShapeRecords is the number of live records with the same claim names and rule. In a large table it is estimated
	// from a sample.
	ShapeRecords          int64
	ShapeRecordsEstimated bool
	// Checks says how the request would affect the checks that [Node.CheckFresh] answered in the last five minutes.
	// They are sampled at about 20 per second at most.
	Checks revocation.Caught
}

// Rehearse is a dry run of [Node.Write]: it takes the same steps up to the commit, and changes nothing. It returns the
// error that Write would return or put in the result. It also counts records, which takes time; [Node.Foresee] does
// not.
func (n *Node) Rehearse(r revocation.Request, by *Writer) (Rehearsal, error) {
	w, err := n.dryRun(r, by)
	defer w.abandon()
	if err != nil {
		return Rehearsal{}, err
	}
	out := Rehearsal{Result: w.done.results[0]}
	if out.Err != nil || out.Outcome == OutcomeAlreadyExpired {
		return Rehearsal{Result: Result{Outcome: out.Outcome}}, out.Err
	}
	p, now := &w.plans[0], w.now()
	out.Checks = n.dryRuns.recent.Catch(p.plan, now-sampledFor.Milliseconds())
	out.ShapeLive, _ = n.table.Admits(p.plan.Main().Shape, now, revocation.Admin)
	if out.ShapeLive {
		out.ShapeRecords, out.ShapeRecordsEstimated = n.countShape(*p.main(), now)
	}
	return out, nil
}

// Foresee is [Node.Rehearse] for callers that need only the result. It takes no longer than a write. For revokd's own
// packages only.
func (n *Node) Foresee(r revocation.Request, by *Writer) (Result, error) {
	w, err := n.dryRun(r, by)
	defer w.abandon()
	if err != nil {
		return Result{}, err
	}
	return w.done.results[0], w.done.results[0].Err
}

// dryRun takes the steps of a write up to the commit. The caller must call abandon on the result, even after an
// error.
func (n *Node) dryRun(r revocation.Request, by *Writer) (*pendingWrite, error) {
	w := &pendingWrite{node: n, done: newWriteProgress(1, nil), ticket: n.gate.Ticket((*admission.Caller)(by), true)}
	w.by = by
	err := n.writable()
	if err == nil {
		err = n.gate.Rehearse((*admission.Caller)(by), &r)
	}
	if err == nil {
		err = w.prepare([]revocation.Request{r})
	}
	return w, err
}

// countShape returns the number of live records with the same shape and rule as the given one.
func (n *Node) countShape(like revocation.Record, now int64) (count int64, estimated bool) {
	seen := int64(0)
	_, more := n.table.Each(revocation.Fingerprint{}, countedRecords, now, func(r revocation.Record, _ uint64) {
		seen++
		if r.Shape == like.Shape && r.Class == like.Class {
			count++
		}
	})
	if !more || seen == 0 {
		return count, false
	}
	// Records are ordered by hash, so those scanned are a uniform sample.
	all, _ := n.table.Size()
	return int64(float64(count) * float64(all) / float64(seen)), true
}

// A dry run estimates a request's effect from a sample of recent checks. A token bucket limits the sampling, so that a
// quiet node samples every check and a busy one a fixed number per tick.
const (
	sampledPerTick = 2               // refill of the bucket
	sampledAtOnce  = 100             // capacity of the bucket
	sampledChecks  = 4096            // size of the sample, about 2 MiB
	sampledFor     = 5 * time.Minute // older checks are ignored
	countedRecords = 1 << 20         // most records that countShape scans before it extrapolates
)

// dryRuns holds the sample of recent checks for dry runs.
type dryRuns struct {
	recent *revocation.Sample
	due    atomic.Int32 // tokens left in the bucket; near 0 on a busy node
}

func (r *dryRuns) tick() { r.due.Store(min(max(r.due.Load(), 0)+sampledPerTick, sampledAtOnce)) }

// sampled adds a check to the sample if the bucket has a token. Otherwise it costs two atomic loads of values that
// rarely change.
func (n *Node) sampled(c *revocation.Claims, v *revocation.Verdict) {
	r := &n.dryRuns
	if r.due.Load() > 0 && r.due.Add(-1) >= 0 {
		r.recent.AddFor(n.Policy(), c, v.Status, n.now.Load())
		n.Saw(c)
		n.lockedOut(c, v)
	} else if n.seen.kinds.First(c) { // note rare kinds anyway, or their revocations would seem to match nothing
		n.Saw(c)
	}
}
