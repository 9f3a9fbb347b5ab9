package client

import (
	"fmt"
	"slices"
	"time"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/wire"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// Receipt describes the result of a write and lists the nodes that hold it.
type Receipt struct {
	Outcome string // revoked, covered, already_expired, unblocked
	Durable bool   // whether it is fsynced on the node that took it
	Ack     Ack    // the level that was reached
	// Confirmed and Unconfirmed are names of nodes.
	Confirmed, Unconfirmed []string
	// UsableAfter is the cutoff rounded up to a whole second: tokens issued from then on are accepted again. It is zero
	// without a cutoff. It is also zero if the node expects to refuse new tokens too, and Notes then say why.
	UsableAfter time.Time
	// Notes are advice and warnings from the node, for example that no known token has the named claim.
	Notes []Note
	// After is the consistency token for [WithAfter], and for the header [HeaderAfter] of calls to other services.
	// Checks that get it do not miss this write, even in an outage. It is empty if nothing was written, or if the call
	// was already covered by revocations from more than 64 origins (runs of a node process). It is also set
	// beside the error of a write that is in force, but matches no token or misses some.
	After string

	positions []*revokdv1.Position // the write's records, as the last record number of each origin
}

// Note is advice or a warning; docs/api/refusals.md lists the kinds.
type Note struct{ Kind, Message string }

// receiptFor converts a node's answer to a successful write. later is that of its [nodepool.Outcome].
func (c *Client) receiptFor(m *revokdv1.RevokeResponse, later time.Duration) Receipt {
	r := receiptOf(m.GetReceipt())
	r.Outcome = outcomeOf(m.GetOutcome())
	if u := m.GetUsableAfter(); u != nil {
		r.UsableAfter = u.AsTime().Add(later)
	}
	for _, n := range m.GetNotes() {
		r.Notes = append(r.Notes, Note{n.GetKind(), n.GetMessage()})
		if (revocation.Note{Kind: n.GetKind()}).Void() {
			c.cfg.Logger.Warn("the write is stored, but matches no token", "note", n.GetKind(), "cause", n.GetMessage())
		} else if (revocation.Note{Kind: n.GetKind()}).MayMiss() {
			c.logMiss(n)
		}
	}
	return r
}

// logMiss logs a note that a write may miss tokens, because few handlers read the receipt. It logs each kind of note at
// most once a minute.
func (c *Client) logMiss(n *revokdv1.Note) {
	minute := c.cfg.clock.Mono() / time.Minute
	last, _ := c.missLogged.Swap(n.GetKind(), minute)
	if last != minute {
		c.cfg.adviceLog.Warn("a write may miss tokens", "note", n.GetKind(), "cause", n.GetMessage())
	}
}

// receiptOf converts a node's receipt. The fields that differ between the items of a batch are left empty.
func receiptOf(m *revokdv1.Receipt) Receipt {
	return Receipt{
		Durable: m.GetDurability() == revokdv1.Durability_DURABILITY_DISK, Ack: Ack(m.GetAck()),
		After: m.GetAfter(), positions: m.GetPositions(),
		Confirmed: slices.Clone(m.GetConfirmed()), Unconfirmed: slices.Clone(m.GetUnconfirmed()), // a batch shares m
	}
}

// receiptIn returns the receipt inside an error for a write that too few nodes confirmed.
func receiptIn(err error) (Receipt, bool) {
	m := wire.Detail[revokdv1.Receipt](err)
	if m == nil {
		return Receipt{}, false
	}
	r := receiptOf(m)
	r.Outcome = "revoked"
	return r, true
}

// notConfirmed returns the error for a write that too few nodes have confirmed.
func notConfirmed(r Receipt) error {
	return fmt.Errorf("%w: %d have confirmed it, %d have not", ErrNotConfirmed, len(r.Confirmed), len(r.Unconfirmed))
}

// outcomeOf returns the name of an outcome for [Receipt.Outcome], or "" if it has none.
func outcomeOf(o revokdv1.Outcome) string {
	switch o {
	case revokdv1.Outcome_OUTCOME_REVOKED:
		return "revoked"
	case revokdv1.Outcome_OUTCOME_COVERED:
		return "covered"
	case revokdv1.Outcome_OUTCOME_ALREADY_EXPIRED:
		return "already_expired"
	case revokdv1.Outcome_OUTCOME_UNBLOCKED:
		return "unblocked"
	}
	return ""
}
