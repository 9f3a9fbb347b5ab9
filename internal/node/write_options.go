package node

import (
	"time"

	"github.com/revokd/revokd/internal/shared/admission"
	"github.com/revokd/revokd/internal/shared/clock"
)

// MaxBatch is the largest number of requests in one call of [Node.Write].
const MaxBatch = 1000

// WriteOptions are the options of [Node.Write].
type WriteOptions struct {
	Ack        Ack           // how many nodes must have stored the write before the call returns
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
	// NoAfter leaves [Receipt.After], the consistency token, empty. A caller that needs no such token saves about as
	// much time as it takes to plan a revocation.
	NoAfter bool
	// Timing, if not nil, receives the times at which the phases of the call ended.
	Timing *Timing
}

// Ack is an acknowledgement level: how many voters must hold a write durably before the call returns. A single node is
// the only voter. Unless a write asks for AckLocal, it also waits until every holder of a lease has it.
type Ack uint8

// The acknowledgement levels.
const (
	AckDefault Ack = iota // AckQuorum, or AckLocal on the only voter
	AckLocal              // this node
	AckQuorum             // a majority of the voters
	AckAll                // all voters
)

// String returns the name of the acknowledgement level.
func (a Ack) String() string {
	return enumName(a, "default", "local", "quorum", "all")
}

// Timing has the times at which the phases of a call of [Node.Write] ended, measured from its start. 0 means that the
// phase did not run. A retry with a cached idempotency key runs only the last phase.
type Timing struct {
	Validated time.Duration // requests were refused or converted to records
	Durable   time.Duration // the records are on this node's disk, or were already
	Confirmed time.Duration // enough nodes have acknowledged

	mono  func() time.Duration // reads the monotonic clock
	began time.Duration        // the start of the call on that clock
}

// begin resets t and starts the measurement. t may be nil.
func (t *Timing) begin(c clock.Clock) {
	if t != nil {
		*t = Timing{mono: c.Mono, began: c.Mono()}
	}
}

// setValidated records the current time in t.Validated. t may be nil.
func (t *Timing) setValidated() {
	if t != nil {
		t.Validated = t.elapsed()
	}
}

// setDurable records the current time in t.Durable. t may be nil.
func (t *Timing) setDurable() {
	if t != nil {
		t.Durable = t.elapsed()
	}
}

// setConfirmed records the current time in t.Confirmed. t may be nil.
func (t *Timing) setConfirmed() {
	if t != nil {
		t.Confirmed = t.elapsed()
	}
}

// elapsed returns the time since begin. It is never 0, which would mean that a phase did not run.
func (t *Timing) elapsed() time.Duration { return max(1, t.mono()-t.began) }

// Writer identifies the author of a write and carries its limits: the name under which its shapes are counted (see
// [revocation.Shape]), the grants that say what it may revoke, and a quota of records per grant.
type Writer admission.Caller

// QuotaError describes the quota that has refused a request. It matches [ErrQuota] and contains no claim values.
type QuotaError admission.QuotaError

func (e *QuotaError) Error() string { return (*admission.QuotaError)(e).Error() }

func (e *QuotaError) Unwrap() error { return ErrQuota }

// ErrQuota: the number of live records has reached a quota. The [*QuotaError] says which. Nothing was written. Retry
// when some records have expired.
var ErrQuota = admission.ErrQuota
