package node

import (
	"errors"
	"slices"

	"github.com/revokd/revokd/internal/revocation"
)

// ErrLockout: the revocation would also refuse the next login, because the token of the request does not say when it
// was issued. Nothing was written.
var ErrLockout = errors.New("the next login would be refused too: " + revocation.UndatedAdvice(0))

// refuseHarm returns an error if the tokens seen so far show that r, whose main revocation is given, would reject far
// more than it means: all users, or the next login. An identity provider is never refused. by may be nil.
func (n *Node) refuseHarm(r *revocation.Request, main revocation.Revocation, by *Writer, now int64) error {
	if r.Reported || r.Action == revocation.Unblock {
		return nil
	}

	policy := n.Policy()
	shared := func(s *revocation.TokenStats) string { return s.SharedID(policy, main.Match) }
	locksOut := func(s *revocation.TokenStats) bool { return s.Outlook(policy, main, now).Sure }
	switch claim := confirmed(&n.tokenStats, by, shared); {
	case claim != "" && !r.Exact:
		return &revocation.FieldError{Field: "sub", Kind: "not_allowed", Limit: "all users' tokens have this id, so " +
			"nothing was written: start the nodes with --user-claim " + claim + " (user_claim in an issuers file)"}
	case r.IssuedBefore == 0 && r.Token == nil && confirmed(&n.tokenStats, by, locksOut):
		return ErrLockout
	}
	return nil
}

// noMatchNotes returns warnings if the tokens seen so far show that a request matches none: they lack the claim that it
// names, or its id has lost digits. by may be nil.
func (n *Node) noMatchNotes(r *revocation.Request, by *Writer) (notes []revocation.Note) {
	if r.Token != nil { // the ids were taken from an actual token
		return nil
	}

	policy, place := n.Policy(), revocation.Place{Match: r.Match, Also: r.Also}
	for _, find := range [...]func(*revocation.TokenStats) revocation.Note{
		func(s *revocation.TokenStats) revocation.Note { return s.Lacking(policy, place) },
		func(s *revocation.TokenStats) revocation.Note { return s.Misprinted(policy, r.Match) },
	} {
		if note := confirmed(&n.tokenStats, by, find); note.Void() {
			notes = append(notes, note)
		}
	}
	return notes
}

// addAdvice adds notes to a plan and corrects its UsableAfter, based on the tokens that the node has seen and on the
// other rules in force. It never refuses the request: anybody can influence which tokens the node sees, and could
// otherwise make the logouts of others fail.
func (n *Node) addAdvice(r *revocation.Request, plan *revocation.Plan, by *Writer) {
	policy := n.Policy()
	main := plan.Main()
	now := n.Now()

	// Warn if tokens have several claims for the user, session, client or tenant, and the request matches only one.
	if note, ok := n.tokenStats.all.Several(policy, r); ok {
		plan.Notes = append(plan.Notes, note)
	}

	// Promise no time for the next login if the cutoff may reject that login too.
	nextLogin := n.tokenStats.all.Outlook(policy, main, now)
	if nextLogin.Note.Kind != "" {
		plan.Notes = append(plan.Notes, nextLogin.Note)
	}
	doubtful := func(s *revocation.TokenStats) bool { return s.Outlook(policy, main, now).Doubtful }
	if nextLogin.Doubtful && slices.ContainsFunc(n.tokenStats.reliable(by), doubtful) {
		plan.UsableAfter = 0
	}

	// Raise or clear UsableAfter if another rule, such as a block, would reject the next login.
	n.table.Passes(plan, now)
}

// addWithdrawalAdvice adds a note to the plan of a withdrawal if it leaves a cutoff that may reject the next login.
func (n *Node) addWithdrawalAdvice(r *revocation.Request, plan *revocation.Plan) {
	if plan.UsableAfter == 0 || r.Token != nil { // only the withdrawal of a session or jti leaves a cutoff
		return
	}
	cutoff := revocation.Revocation{Match: plan.Main().Match, Class: revocation.ClassIssuedBefore}
	if nextLogin := n.tokenStats.all.Outlook(n.Policy(), cutoff, n.Now()); nextLogin.Note.Kind != "" {
		plan.Notes = append(plan.Notes, nextLogin.Note)
	}
}

// warnIfLockedOut logs a warning, once per run, if a cutoff has rejected a token without an issue time. Such a token
// may be a new login.
func (n *Node) warnIfLockedOut(c *revocation.Claims, v *revocation.Verdict) {
	if v.Status != revocation.Revoked || v.Rule.Class != revocation.ClassIssuedBefore {
		return
	}
	if _, dated := n.Policy().IssuedAt(c); !dated && n.warnedLockout.CompareAndSwap(false, true) {
		n.log.Warn("the node refuses a token that may be a new login: the token has no iat, and its user was " +
			"logged out everywhere; add iat to the tokens, start the node with --token-lifetime, " +
			"or let them in with revokd withdraw")
	}
}
