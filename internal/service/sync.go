package service

import (
	"context"
	"strings"
	"time"

	"github.com/revokd/revokd/internal/faults"
	"github.com/revokd/revokd/internal/inside"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/token"
)

// Feed is what callers that remember verdicts need of one table.
type Feed = inside.Feed

// Feeder is a [Replica] with a Feed.
type Feeder interface {
	// Feed returns nil while there is no table. The Feed stays with its table if the replica gets another one.
	Feed() Feed
}

func (r *nodeReplica) Feed() Feed { return r.Node }

// noFeed stands in for a table that does not exist yet.
type noFeed struct{}

var noChanges = revocation.NewChanges()

func (noFeed) Changes() *revocation.Changes         { return noChanges }
func (noFeed) Holds(context.Context, []string) bool { return false }
func (noFeed) FreshFor() time.Duration              { return 0 }
func (noFeed) Lease(*revocation.Claims, revocation.Status) revocation.Lease {
	return revocation.Lease{}
}

func (c *Checker) feed() Feed {
	if r, ok := c.replica.(Feeder); ok {
		if f := r.Feed(); f != nil {
			return f
		}
	}
	return noFeed{}
}

// Cursor is a place in the changes of a replica; see [revocation.Changes].
type Cursor struct {
	Run      string
	Position uint64
}

// Vouched is a token that the caller has verified: Signed, or else Payload.
type Vouched struct {
	Signed  string // the token without its signature and the dot before it
	Payload string
	KeyID   *string // with Payload; nil if it is not known
}

func (v *Vouched) claims() (*revocation.Claims, error) {
	if raw := v.whole(); raw != "" {
		return token.ParseUnverified(raw)
	}
	c, err := revocation.ParseClaims([]byte(v.Payload))
	if err == nil && v.KeyID != nil {
		c.SetHeaderKID(strings.Clone(*v.KeyID))
	}
	return c, err
}

// whole returns Signed with a signature of one zero byte, or "". No claim depends on the signature.
func (v *Vouched) whole() string {
	if v.Signed == "" {
		return ""
	}
	return v.Signed + ".AA"
}

// Synced is the result of [Checker.Sync].
type Synced struct {
	Cursor
	Changed  []revocation.Slot
	FreshFor time.Duration
	Holds    bool     // the replica has the writes that the caller knows of
	Answers  []Leased // one for each token
}

// Leased is an answer that the caller may remember.
type Leased struct {
	Answer
	Lease revocation.Lease
}

// NextChange returns a channel that is closed at the first change behind a cursor. It returns nil if there is one.
func (c *Checker) NextChange(at Cursor) <-chan struct{} {
	return c.feed().Changes().Next(at.Run, at.Position)
}

// Sync says which remembered verdicts have become void since a cursor, and judges tokens. ctx limits the wait for the
// writes in after.
//
// Each step sees at least what the one before it has promised. The position covers the writes in after and all that
// the freshness stands for, and the verdicts have seen all changes up to the position.
func (c *Checker) Sync(ctx context.Context, from Cursor, after []string, tokens []Vouched) (s Synced) {
	feed := c.feed()
	changes := feed.Changes()
	s.Holds = len(after) == 0 || feed.Holds(ctx, after) || faults.Mutant("sync-always-holds")
	s.FreshFor, s.Run = feed.FreshFor(), changes.Run()
	s.Position, s.Changed = changes.Since(from.Run, from.Position)
	if faults.Mutant("sync-fresh-last") {
		s.FreshFor = feed.FreshFor()
	}
	if s.Holds {
		after = nil
	}
	s.Answers = make([]Leased, len(tokens))
	for i := range tokens {
		a := &s.Answers[i]
		claims, err := tokens[i].claims()
		if err != nil {
			a.Status, a.Err = Invalid, err
			c.counters[Invalid].Inc()
			continue
		}
		a.Answer = c.Check(ctx, Question{Claims: claims, After: after, NoWait: true})
		a.Lease = feed.Lease(claims, a.Verdict.Status)
		if c.Sampled != nil {
			c.Sampled(Sample{claims: claims, payload: tokens[i].Payload, text: tokens[i].whole()})
		}
	}
	if faults.Mutant("sync-position-last") {
		s.Position, s.Changed = changes.Since(from.Run, from.Position)
	}
	return s
}
