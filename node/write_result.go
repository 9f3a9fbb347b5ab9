package node

import (
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/admission"
	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/revocation"
)

// MaxBatch is the largest number of requests in one call of [Node.Write].
const MaxBatch = 1000

// Ack is an acknowledgement level: how many voters must hold a write durably before the call returns. A single node is
// the only voter.
type Ack uint8

// The acknowledgement levels.
const (
	AckDefault Ack = iota // AckQuorum, or AckLocal with fewer than three voters
	AckLocal
	AckQuorum
	AckAll
)

// String returns the name of the acknowledgement level.
func (a Ack) String() string {
	return nameOf(a, "default", "local", "quorum", "all")
}

// WriteOptions are the options of [Node.Write].
type WriteOptions struct {
	Ack        Ack
	AckTimeout time.Duration // limits the wait for other nodes; 0: the value in Config
	// Bulk marks the write as part of a bulk load. It is replicated at a lower priority than other writes.
	Bulk bool
	// IdempotencyKey makes retries safe: for ten minutes, a call with the same key and the same requests returns the
	// result of the first call. It may be empty.
	IdempotencyKey string
	// Writer is the author of the write, with its limits. Nil: no limits apply, as for an admin.
	Writer *Writer
	// Confirmation is the code from a [admission.ConfirmError]. A remote caller needs it to deny every token, or every
	// token of an issuer.
	Confirmation string
	// NoAfter leaves [Receipt.After] empty. Making the consistency token takes about as long as planning a revocation.
	NoAfter bool
	// Timing, if not nil, receives the times at which the phases of the call ended.
	Timing *Timing
}

// Timing has the times at which the phases of a call of [Node.Write] ended, measured from its start. 0 means that the
// phase did not run. A retry with a cached idempotency key runs only the last phase.
type Timing struct {
	Validated time.Duration // requests were refused or converted to records
	Durable   time.Duration // the records are on this node's disk, or were already
	Confirmed time.Duration // enough nodes have acknowledged

	mono  func() time.Duration
	began time.Duration
}

func (t *Timing) begin(c clock.Clock) {
	if t != nil {
		*t = Timing{mono: c.Mono, began: c.Mono()}
	}
}

func (t *Timing) validated() {
	if t != nil {
		t.Validated = t.elapsed()
	}
}

func (t *Timing) durable() {
	if t != nil {
		t.Durable = t.elapsed()
	}
}

func (t *Timing) confirmed() {
	if t != nil {
		t.Confirmed = t.elapsed()
	}
}

func (t *Timing) elapsed() time.Duration { return max(1, t.mono()-t.began) }

// Writer identifies the author of a write and carries its limits: a name, under which the combinations of claim names
// that it uses are counted, the grants that scope it, and a record quota per grant. For revokd's own packages only.
type Writer admission.Caller

// QuotaError describes the quota that has refused a request. It matches [ErrQuota] and contains no claim values.
type QuotaError admission.QuotaError

func (e *QuotaError) Error() string { return (*admission.QuotaError)(e).Error() }
func (e *QuotaError) Unwrap() error { return ErrQuota }

// ErrQuota: the number of live records has reached a quota. The [*QuotaError] says which. Nothing was written. Retry
// when some records have expired.
var ErrQuota = admission.ErrQuota

// MaxAccounts is the number of quotas that are counted separately. Further quotas share one counter until an account is
// free.
const MaxAccounts = admission.MaxAccounts

// Outcome is the effect of a request.
type Outcome uint8

// The outcomes. The zero Outcome accompanies an error.
const (
	OutcomeRevoked        Outcome = 1 + iota // the revocation was stored
	OutcomeCovered                           // an earlier revocation already denies at least as much for at least as long
	OutcomeAlreadyExpired                    // all matching tokens have expired, so nothing was stored
	OutcomeUnblocked                         // the unblock was stored
	OutcomeWithdrawn                         // the withdrawal was stored
)

func (o Outcome) String() string {
	return nameOf(o, "refused", "revoked", "covered", "already_expired", "unblocked", "withdrawn")
}

// nameOf returns names[at], or names[0] if at is out of range.
func nameOf[T ~uint8](at T, names ...string) string {
	if int(at) < len(names) {
		return names[at]
	}
	return names[0]
}

// Result is the answer to one request.
type Result struct {
	Outcome     Outcome
	Rule        revocation.Rule        // the rule in force now, or the one that was withdrawn; zero if nothing was stored
	Fingerprint revocation.Fingerprint // fingerprint of the requested revocation; zero if there is none
	UsableAfter int64                  // tokens issued from this Unix ms on pass; 0 without a cutoff
	// Err is set if the request was refused and has changed nothing, or is not in force ([ErrSuperseded]). The other
	// requests of the call are not affected. Err matches an error of package revocation, or one of this package such as
	// [ErrClock] or [ErrQuota].
	Err error

	notes *[]revocation.Note        // a pointer, so that Result stays comparable
	also  *[]revocation.Fingerprint // a pointer for the same reason
}

func (r *Result) decided() bool { return r.Outcome != 0 || r.Err != nil }

// Notes returns advice and warnings for the writer.
func (r Result) Notes() []revocation.Note {
	if r.notes == nil {
		return nil
	}
	return *r.notes
}

// Receipt says which nodes hold a write.
type Receipt struct {
	Durability  Durability
	Ack         Ack // the acknowledgement level that was reached
	Confirmed   []string
	Unconfirmed []string
	// Positions identify the write: a replica that has reached all of them holds it.
	Positions []Position
	// After is the consistency token for the header Revokd-After: see [Node.CheckAfter]. It is empty if nothing was
	// written, or if there are more than 64 positions.
	After string
}

// Position is a sequence number in the log of one origin, which is one run of one node.
type Position struct {
	Origin replication.OriginID
	Number uint64
}

// WriteStats counts requests by their results.
type WriteStats struct {
	Revoked, Covered, AlreadyExpired, Unblocked uint64
	Withdrawn                                   uint64
	Refused                                     uint64 // invalid requests, and those beyond a limit
	Failed                                      uint64 // failures of the disk, full queues and ended contexts
}

type writeCounts struct {
	by     [OutcomeWithdrawn + 1]atomic.Uint64 // indexed by Outcome; 0: refused
	failed atomic.Uint64
}

func (c *writeCounts) stats() WriteStats {
	return WriteStats{
		Revoked: c.by[OutcomeRevoked].Load(), Covered: c.by[OutcomeCovered].Load(), AlreadyExpired: c.by[OutcomeAlreadyExpired].Load(),
		Unblocked: c.by[OutcomeUnblocked].Load(), Withdrawn: c.by[OutcomeWithdrawn].Load(),
		Refused: c.by[0].Load(), Failed: c.failed.Load(),
	}
}

func (c *writeCounts) count(results []Result) {
	for _, r := range results {
		c.by[r.Outcome].Add(1)
	}
}

// Also returns the fingerprints of the records for other spellings of the match (such as 1 and "1"), if the request has
// written a rule that rejects later logins. For revokd's own packages only.
func (r Result) Also() []revocation.Fingerprint {
	if r.also == nil {
		return nil
	}
	return *r.also
}

// also returns the value for [Result.Also].
func (p *planned) also() *[]revocation.Fingerprint {
	var list []revocation.Fingerprint
	for i, r := range p.records[:len(p.records)-1] {
		if p.plan.Revocations[i].Stands() {
			list = append(list, r.Fingerprint)
		}
	}
	if list == nil {
		return nil
	}
	return new(list)
}

// WithNotes returns a copy of r with these notes, to rebuild a result that another process has reported. For revokd's
// own packages only.
func (r Result) WithNotes(notes []revocation.Note) Result {
	r.notes = &notes
	return r
}
