package node

import (
	"time"

	"github.com/revokd/revokd/revocation"
)

// EachStanding calls fn for each standing rule, one that also rejects later logins: see
// [revocation.Table.EachStanding]. For revokd's own packages only.
func (n *Node) EachStanding(fn func(revocation.Standing) bool) { n.table.EachStanding(n.Now(), fn) }

// Standing returns the rule with this fingerprint if it is a [revocation.Standing] rule, one that also rejects later
// logins, such as a block. For revokd's own packages only.
func (n *Node) Standing(f revocation.Fingerprint) (revocation.Standing, bool) {
	return n.table.Standing(f, n.Now())
}

// Overruled reports whether the rule s, whose match is m, was lifted or replaced by a write under the other fingerprint
// key. That can happen during a key rotation, when the node has two. For revokd's own packages only.
func (n *Node) Overruled(s revocation.Standing, m revocation.Match) bool {
	return n.table.Overruled(s, m, n.Now())
}

// Rotating reports whether a rotation of fingerprint keys is in progress, so that the node has two. For revokd's own
// packages only.
func (n *Node) Rotating() bool { return len(n.table.Ring().Keys()) > 1 }

// About splits a match such as tenant_id=acme,sub=alice into the tenant and the rest, and returns a fingerprint for
// each. With them, a search of the audit log for either finds the write. It returns nil for other matches.
// For revokd's own packages only.
func (n *Node) About(m revocation.Match) []revocation.Fingerprint { return n.table.About(m) }

// AfterCutoff predicts, from the tokens seen so far, whether a new login would be accepted after all earlier tokens
// that match m are revoked. For revokd's own packages only.
func (n *Node) AfterCutoff(m revocation.Match) revocation.Outlook {
	cutoff := revocation.Revocation{Match: m, Class: revocation.ClassIssuedBefore}
	return n.tokenStats.all.Outlook(n.Policy(), cutoff, n.Now())
}

// Doubts returns the notes that say why a revocation for the ids in the given [revocation.Place] would match no token,
// or might match none. For revokd's own packages only.
func (n *Node) Doubts(place revocation.Place) []revocation.Note {
	notes := n.noMatchNotes(&revocation.Request{Match: place.Match, Also: place.Also}, nil)
	if note, ok := n.tokenStats.all.Unmatched(n.Policy(), place.Match); ok && len(notes) == 0 && len(place.Also) == 0 {
		notes = append(notes, note)
	}
	return notes
}

// Narrowed reports whether a credential that is limited to a scope, such as a tenant, may have revoked a token of which
// the caller knows only some claims. Such a revocation also names the scope, so a check without that claim misses it.
// For revokd's own packages only.
func (n *Node) Narrowed(c *revocation.Claims) bool { return n.table.Narrowed(c, n.now.Load()) }

// Attached looks up the value that a Redis client has stored together with a revocation, so that it can read the value
// back. For revokd's own packages only.
func (n *Node) Attached(l *revocation.Lookup) revocation.Attached {
	return n.table.Attached(l, n.now.Load())
}

// DeniesEnd returns when the last revocation of [revocation.ClassDeny] in the table ends, or 0 if there is none. The
// time is an upper bound, in Unix milliseconds. For revokd's own packages only.
func (n *Node) DeniesEnd() (ms int64) {
	for _, c := range n.table.LiveClasses(n.now.Load()) {
		if c.Class == revocation.ClassDeny {
			ms = max(ms, int64(c.Until)*1000-n.Slack().Milliseconds())
		}
	}
	return ms
}

// Fingerprints returns every value of [Result.Fingerprint] that a write with exactly this match can have had, to find
// such writes in an audit log that omits claim values. It covers only the last two fingerprint keys. For revokd's own
// packages only.
func (n *Node) Fingerprints(m revocation.Match) []revocation.Fingerprint {
	return n.table.Fingerprints(m)
}

// Changes returns the feed of invalidations for libraries that cache verdicts: see [revocation.Table.Changes]. For
// revokd's own packages only.
func (n *Node) Changes() *revocation.Changes { return n.table.Changes() }

// Lease says how long a library may cache a verdict, by the node's clocks: see [revocation.Table.Lease]. For revokd's
// own packages only.
func (n *Node) Lease(c *revocation.Claims, verdict revocation.Status) revocation.Lease {
	return n.table.Lease(c, verdict, n.cfg.Clock.Now().UnixMilli(), n.Now())
}

// MaxStaleness returns Config.MaxStaleness: how long after its last sync the node still answers Active.
// For revokd's own packages only.
func (n *Node) MaxStaleness() time.Duration { return n.cfg.MaxStaleness }

// FreshFor returns how much longer [Node.Check] could answer Active if no peer were heard from. For revokd's own
// packages only.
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

// RulesOut reports whether no rule of a shape and class can match a token of which only some claims are known: see
// [revocation.Table.RulesOut]. For revokd's own packages only.
func (n *Node) RulesOut(c *revocation.Claims, names []string, class revocation.Class) bool {
	return n.table.RulesOut(c, names, class, n.Now())
}
