package node

import (
	"cmp"
	"errors"
	"time"

	"github.com/revokd/revokd/internal/admission"
	"github.com/revokd/revokd/journal"
	"github.com/revokd/revokd/revocation"
)

// ErrLockout: the revocation would also refuse the next login, because the tokens do not say when they were issued or
// lack the claim that is compared. Nothing was written.
var ErrLockout = errors.New("the next login would be refused too")

// LockoutError says why the next login would be refused. It matches [ErrLockout].
type LockoutError struct {
	// Left is the longest remaining lifetime that was seen of tokens without iat, if no lifetime is stated for them.
	Left time.Duration
	// Code carries out the same request anyway, as [WriteOptions.Confirmation]. It is empty if none is offered.
	Code string

	why string
}

func (e *LockoutError) Error() string { return ErrLockout.Error() + ": " + e.Advice() }
func (e *LockoutError) Unwrap() error { return ErrLockout }

// Advice returns the cause, and what the operator can do.
func (e *LockoutError) Advice() string { return cmp.Or(e.why, revocation.UndatedAdvice(e.Left)) }

// Saw informs the node about a genuine token, so that it can warn of revocations that match no such token. Checks do the same as long as there are few.
func (n *Node) Saw(c *revocation.Claims) {
	n.seen.Add(n.Policy(), c, n.Now())
}

// advise completes a plan by what the node knows of the tokens. If the next login would be refused too, it returns a
// [*LockoutError], and the plan is the one for a caller who confirms that.
func (n *Node) advise(plan *revocation.Plan) error {
	policy, main, now := n.Policy(), plan.Main(), n.Now()
	if note, ok := n.seen.Several(policy, main.Match); ok {
		plan.Notes = append(plan.Notes, note)
	}
	next := n.seen.Outlook(policy, main, now)
	if next.Note.Kind != "" {
		plan.Notes = append(plan.Notes, next.Note)
	}
	if next.Doubtful {
		plan.UsableAfter = 0
	}
	n.table.Passes(plan, now)
	if next.Lockout != "" {
		return &LockoutError{Left: next.Left, why: next.Lockout}
	}
	return nil
}

// unlessConfirmed returns the error of a request. A lockout is none if the caller has confirmed it, and otherwise gets
// the code for that.
func (w *writing) unlessConfirmed(r *revocation.Request, err error) error {
	lockout, ok := errors.AsType[*LockoutError](err)
	if !ok {
		return err
	}
	if r.Reported && w.node.Policy().OneSession(r.Match) { // at worst, the session stays refused
		return nil
	}
	err = w.ticket.ConfirmLockout(r, w.code, lockout, lockout.Advice())
	if asked, ok := errors.AsType[*admission.ConfirmError](err); ok {
		lockout.Code = asked.Code
	}
	return err
}

// lockedOut warns if a cutoff refuses a new login. That can happen with a cutoff from before tokens of this kind were seen.
func (n *Node) lockedOut(c *revocation.Claims, v *revocation.Verdict) {
	if v.Status != revocation.Revoked || v.Rule.Class != revocation.ClassIssuedBefore {
		return
	}
	if _, dated := n.Policy().IssuedAt(c); !dated && n.warnedLockout.CompareAndSwap(false, true) {
		n.log.Warn("the node refuses a token that may be a new login: the token has no iat, and its user was logged out everywhere; add iat to the tokens, or start the node with --token-lifetime")
	}
}

// keepSeen stores what was learned about tokens.
func (n *Node) keepSeen(b *journal.Batch) {
	if seen, changed := n.seen.Marshal(); changed {
		b.Put(metaSeen, seen)
	}
}
