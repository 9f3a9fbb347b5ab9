package node

import (
	"time"

	"github.com/revokd/revokd/internal/revocation"
)

// Table returns the node's records, for reading with the time of [Node.Now].
func (n *Node) Table() *revocation.Table { return n.table }

// AfterCutoff predicts, from the tokens seen so far, whether a new login would be accepted after all earlier tokens
// that match m are revoked.
func (n *Node) AfterCutoff(m revocation.Match) revocation.Outlook {
	cutoff := revocation.Revocation{Match: m, Class: revocation.ClassIssuedBefore}
	return n.tokenStats.all.Outlook(n.Policy(), cutoff, n.Now())
}

// Doubts returns the notes that say why a revocation for the ids in the given [revocation.Place] would match no token,
// or might match none.
func (n *Node) Doubts(place revocation.Place) []revocation.Note {
	notes := n.noMatchNotes(&revocation.Request{Match: place.Match, Also: place.Also}, nil)
	if note, ok := n.tokenStats.all.Unmatched(n.Policy(), place.Match); ok && len(notes) == 0 && len(place.Also) == 0 {
		notes = append(notes, note)
	}
	return notes
}

// MaxStaleness returns Config.MaxStaleness: how long after its last sync the node still answers Active.
func (n *Node) MaxStaleness() time.Duration { return n.cfg.MaxStaleness }

// FreshFor returns how much longer [Node.Check] could answer Active if no peer were heard from.
func (n *Node) FreshFor() time.Duration {
	switch f := n.freshness.Load(); {
	case !n.caughtUp.Load():
		return 0
	case f == nil: // a single node is never stale
		return n.cfg.MaxStaleness
	default:
		return f.Left(n.elapsedClock.Mono(), n.cfg.MaxStaleness)
	}
}
