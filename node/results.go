package node

import (
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/admission"
	"github.com/revokd/revokd/internal/clock"
	"github.com/revokd/revokd/revocation"
)

// MaxBatch is the largest number of requests in one call of [Node.Write].
const MaxBatch = 1000

// Ack says which voters must hold a write durably before the call returns. A single node is the only voter.
type Ack uint8

// The levels.
const (
	AckDefault Ack = iota
	AckLocal
	AckQuorum
	AckAll
)

// String returns the name of a level.
func (a Ack) String() string {
	return nameOf(a, "default", "local", "quorum", "all")
}

// WriteOptions are the options of [Node.Write].
type WriteOptions struct {
	Ack        Ack
	AckTimeout time.Duration // limits the wait for other nodes; 0: the value in Config
	// Bulk marks one of many writes. On the way to other nodes single writes overtake it.
	Bulk bool
	// IdempotencyKey: for ten minutes a call with the same key and the same requests returns the result of the first call. Empty: none.
	IdempotencyKey string
	// Writer is the author of the write, with its limits. Nil: no limits apply, as for an admin.
	Writer *Writer
	// Confirmation is the code from a [admission.ConfirmError]. A remote caller needs it to deny every token, or every token of an issuer.
	Confirmation string
	// NoAfter leaves [Receipt.After] empty. Making the text takes about as long as planning a revocation.
	NoAfter bool
	// Timing receives the times at which the parts of the call have ended. Nil: not measured.
	Timing *Timing
}

// Timing has the times at which the parts of a call of [Node.Write] have ended, counted from its beginning. 0 means that a part did not take place. If the
// idempotency key is known already, only the last part does.
type Timing struct {
	Validated time.Duration // requests were refused or converted to records
	Durable   time.Duration // on the disk of this node, now or before
	Confirmed time.Duration // by as many nodes as the level requires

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

// Writer is the author of a write. It has a name, which determines its share of the shapes, its grants, and the largest number of live records under each
// grant.
type Writer admission.Caller

// QuotaError describes the quota that has refused a request. It matches [ErrQuota] and contains no values.
type QuotaError admission.QuotaError

func (e *QuotaError) Error() string { return (*admission.QuotaError)(e).Error() }
func (e *QuotaError) Unwrap() error { return ErrQuota }

// ErrQuota: the number of live records has reached a quota. The [*QuotaError] says which. Nothing was written. Retry when some records have expired.
var ErrQuota = admission.ErrQuota

// MaxAccounts is the number of quotas that are counted separately. Further ones share a counter until there is room.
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

// nameOf returns the name with an index, or the first name if there is none.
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
	UsableAfter int64                  // Unix milliseconds; 0 without a cutoff; see revocation.Plan
	// Err: the request was refused and has changed nothing, or it is not in force ([ErrSuperseded]). The other requests of the call are not affected. Err
	// matches an error of package revocation, ErrClock or ErrSuperseded.
	Err error

	notes *[]revocation.Note        // a pointer, so that results can be compared
	also  *[]revocation.Fingerprint // likewise
}

// decided reports whether the request has a result.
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
	Ack         Ack // the level that was reached
	Confirmed   []string
	Unconfirmed []string
	// Positions identify the write: a replica that has reached all of them holds it.
	Positions []Position
	// After is the text for the header Revokd-After: see [Node.CheckAfter]. It is empty if nothing was written, or if there are more than 64 positions.
	After string
}

// Position is a number in the records of an origin.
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
	by     [OutcomeWithdrawn + 1]atomic.Uint64 // outcome; 0: refused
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
