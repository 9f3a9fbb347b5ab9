package node

import (
	"sync/atomic"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/revocation"
)

// Result is the answer to one request.
type Result struct {
	Outcome     Outcome                // what the request has done; 0 if Err is set
	Rule        revocation.Rule        // the rule in force now, or the withdrawn one; zero if nothing was stored
	Fingerprint revocation.Fingerprint // fingerprint of the requested revocation; zero if there is none
	// UsableAfter is a time in Unix milliseconds. Tokens issued at or after it are accepted. It is 0 without a cutoff,
	// or if the node cannot promise that a new login is accepted.
	UsableAfter int64
	// Err is set if the request was refused and has changed nothing, or is not in force ([ErrSuperseded]). The other
	// requests of the call are not affected. Err matches an error of package revocation, or one of this package such as
	// [ErrClock] or [ErrQuota].
	Err error

	notes       *[]revocation.Note        // a pointer, so that Result stays comparable
	equivalents *[]revocation.Fingerprint // what Also returns; a pointer for the same reason
}

// decided reports whether the request has been carried out or refused.
func (r *Result) decided() bool { return r.Outcome != 0 || r.Err != nil }

// Notes returns advice and warnings for the writer.
func (r Result) Notes() []revocation.Note {
	if r.notes == nil {
		return nil
	}
	return *r.notes
}

// WithNotes returns a copy of r with these notes, to rebuild a result that another process has reported.
func (r Result) WithNotes(notes []revocation.Note) Result {
	r.notes = &notes
	return r
}

// Also returns the fingerprints that the written rule has besides r.Fingerprint. One rule can need several records: a
// block of the user 1 is stored both for the number 1 and for the string "1". Also returns nil unless the rule is one
// that rejects later logins too, as a block does (see [revocation.Standing]).
func (r Result) Also() []revocation.Fingerprint {
	if r.equivalents == nil {
		return nil
	}
	return *r.equivalents
}

// equivalentFingerprints returns the fingerprints of the plan's records for equivalent forms of the match (1 and "1"),
// or nil. It includes only rules that also reject later logins. [Result.Also] returns them.
func (p *plannedRequest) equivalentFingerprints() *[]revocation.Fingerprint {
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

// Outcome is the effect of a request.
type Outcome uint8

// The outcomes. The zero Outcome accompanies an error.
const (
	OutcomeRevoked        Outcome = 1 + iota // the revocation was stored
	OutcomeCovered                           // an earlier revocation denies at least as much for at least as long
	OutcomeAlreadyExpired                    // all matching tokens have expired, so nothing was stored
	OutcomeUnblocked                         // the unblock was stored
	OutcomeWithdrawn                         // the withdrawal was stored
)

func (o Outcome) String() string {
	return enumName(o, "refused", "revoked", "covered", "already_expired", "unblocked", "withdrawn")
}

// enumName returns the name of a value of an enumeration: names[value], or names[0] if value is out of range.
func enumName[T ~uint8](value T, names ...string) string {
	if int(value) < len(names) {
		return names[value]
	}
	return names[0]
}

// Receipt says which nodes hold a write.
type Receipt struct {
	Durability  Durability // whether this node stores writes on disk or only in memory
	Ack         Ack        // the acknowledgement level that was reached
	Confirmed   []string   // the names of the nodes that are known to hold the write
	Unconfirmed []string   // the names of the other voters
	// Positions identify the write: a replica that has reached all of them holds it.
	Positions []Position
	// After is the consistency token for the header Revokd-After: see [Node.CheckAfter]. It is empty if nothing was
	// written, or if there are more than 64 positions.
	After string
}

// Position identifies a record by its origin, which is one run of one node in one lane, and its sequence number there.
type Position struct {
	Origin replication.OriginID // who has written the record
	Number uint64               // the sequence number of the record within Origin
}

// WriteStats counts requests by their results.
type WriteStats struct {
	Revoked, Covered, AlreadyExpired, Unblocked uint64 // requests with the Outcome of that name
	Withdrawn                                   uint64 // requests with OutcomeWithdrawn
	Refused                                     uint64 // invalid requests, and those beyond a limit
	Failed                                      uint64 // failures of the disk, full queues and ended contexts
}

// writeCounts has the counters behind [WriteStats].
type writeCounts struct {
	byOutcome [OutcomeWithdrawn + 1]atomic.Uint64 // indexed by Outcome; 0: refused
	failed    atomic.Uint64
}

func (c *writeCounts) stats() WriteStats {
	return WriteStats{
		Revoked:        c.byOutcome[OutcomeRevoked].Load(),
		Covered:        c.byOutcome[OutcomeCovered].Load(),
		AlreadyExpired: c.byOutcome[OutcomeAlreadyExpired].Load(),
		Unblocked:      c.byOutcome[OutcomeUnblocked].Load(),
		Withdrawn:      c.byOutcome[OutcomeWithdrawn].Load(),
		Refused:        c.byOutcome[0].Load(),
		Failed:         c.failed.Load(),
	}
}

func (c *writeCounts) count(results []Result) {
	for _, r := range results {
		c.byOutcome[r.Outcome].Add(1)
	}
}
