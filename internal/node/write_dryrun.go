package node

import (
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/admission"
)

// Rehearsal is the result of a dry run: the effect that a request would have at this moment.
type Rehearsal struct {
	Result // the result that [Node.Write] would return

	ShapeLive bool // some live revocation already has the same [revocation.Shape]
	// ShapeRecords is the number of live records with the same shape and [revocation.Class]. In a large table it is
	// estimated from a sample. It is 0 for a caller with grants, because it would count those of other tenants.
	ShapeRecords          int64
	ShapeRecordsEstimated bool
	// Checks says how the request would have affected a sample of the checks that [Node.CheckAfter] answered in the
	// last five minutes. The sample takes at most about 20 checks per second.
	Checks revocation.Caught
}

// Rehearse is a dry run of [Node.Write]: it takes the same steps up to the commit, and changes nothing. It returns the
// error that Write would return or put in the result. It also scans the table for Rehearsal.ShapeRecords, which takes
// time. [Node.Foresee] skips that.
func (n *Node) Rehearse(r revocation.Request, by *Writer) (Rehearsal, error) {
	w, err := n.dryRun(r, by)
	defer w.abandon()
	if err != nil {
		return Rehearsal{}, err
	}

	out := Rehearsal{Result: w.progress.results[0]}
	if out.Err != nil || out.Outcome == OutcomeAlreadyExpired {
		return Rehearsal{Result: Result{Outcome: out.Outcome}}, out.Err
	}

	p := &w.plans[0]
	now := w.now()
	out.Checks = n.checkSampler.recent.Catch(p.plan, r.Within, now-sampleMaxAge.Milliseconds())
	out.ShapeLive, _ = n.table.Admits(p.plan.Main().Shape, now, revocation.Admin)
	if out.ShapeLive && len(r.Within.Names()) == 0 {
		out.ShapeRecords, out.ShapeRecordsEstimated = n.countRecordsLike(*p.mainRecord(), now)
	}
	return out, nil
}

// Foresee is a quick dry run: it returns the result that [Node.Write] would have, and changes nothing. Unlike
// [Node.Rehearse] it gathers no statistics, so it takes no longer than a write.
func (n *Node) Foresee(r revocation.Request, by *Writer) (Result, error) {
	w, err := n.dryRun(r, by)
	defer w.abandon()
	if err != nil {
		return Result{}, err
	}
	return w.progress.results[0], w.progress.results[0].Err
}

// dryRun takes the steps of a write up to the commit. The caller must call abandon on the result, even after an
// error.
func (n *Node) dryRun(r revocation.Request, by *Writer) (*pendingWrite, error) {
	w := &pendingWrite{
		node: n, progress: newWriteProgress(1, nil), ticket: n.gate.Ticket((*admission.Caller)(by), true /* dry run */),
	}
	w.writer = by
	err := n.checkWritable()
	if err == nil {
		err = n.gate.Rehearse((*admission.Caller)(by), &r)
	}
	if err == nil {
		err = w.prepare([]revocation.Request{r})
	}
	return w, err
}

// countRecordsLike returns the number of live records with the same shape and class as like. In a large table it
// extrapolates from the first maxScannedRecords.
func (n *Node) countRecordsLike(like revocation.Record, now int64) (count int64, estimated bool) {
	scanned := int64(0)
	_, more := n.table.Each(revocation.Fingerprint{}, maxScannedRecords, now, func(r revocation.Record, _ uint64) {
		scanned++
		if r.Shape == like.Shape && r.Class == like.Class {
			count++
		}
	})
	if !more || scanned == 0 {
		return count, false
	}

	// Records are ordered by hash, so those scanned are a uniform sample.
	total, _ := n.table.Size()
	return int64(float64(count) * float64(total) / float64(scanned)), true
}

// A dry run estimates a request's effect from a sample of recent checks. A token bucket limits the sampling, so that a
// quiet node samples every check and a busy one a fixed number per tick.
const (
	samplesPerTick    = 2               // checks per tick: the refill of the bucket
	maxSampleBurst    = 100             // checks in a burst: the capacity of the bucket
	maxSampledChecks  = 4096            // checks in the sample, which take about 2 MiB
	sampleMaxAge      = 5 * time.Minute // older checks are ignored
	maxScannedRecords = 1 << 20         // how far countRecordsLike scans before it extrapolates
)

// checkSampler holds a sample of recent checks, from which a dry run estimates the effect of a request.
type checkSampler struct {
	recent *revocation.Sample // the sampled checks
	budget atomic.Int32       // how many more checks may be sampled now; near 0 on a busy node
}

// refill lets samplesPerTick more checks be sampled, up to maxSampleBurst. Concurrent checks can leave the budget
// negative, which counts as 0.
func (r *checkSampler) refill() {
	r.budget.Store(min(max(r.budget.Load(), 0)+samplesPerTick, maxSampleBurst))
}

// SampleCheck adds a check to the sample for dry runs and to the token statistics, unless the sampling budget is used
// up. In that case it usually costs only two atomic loads of values that rarely change. limited is as for [Node.Saw].
func (n *Node) SampleCheck(c *revocation.Claims, v *revocation.Verdict, limited string) {
	r := &n.checkSampler
	if r.budget.Load() > 0 && r.budget.Add(-1) >= 0 {
		r.recent.Add(n.Policy(), c, v.Status, n.now.Load())
		n.Saw(c, 0, limited)
		n.warnIfLockedOut(c, v)
	} else if n.tokenStats.checkedKinds.First(c) {
		// The first token of each kind goes into the statistics even without budget. Sampling alone would miss a rare
		// kind, and the node would then wrongly warn that revocations of such tokens match nothing.
		n.Saw(c, 0, limited)
	}
}
