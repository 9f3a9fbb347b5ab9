package node

import (
	"fmt"
	"slices"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/health"
)

// plan turns a request into revocations, with notes for the writer. It refuses a request that is invalid, or that needs
// the wall clock while that is not trusted. by may be nil.
func (n *Node) plan(r revocation.Request, by *Writer, reading clock.Reading) (revocation.Plan, error) {
	wall := reading.Wall
	switch {
	case n.canDateCutoffs(reading): // the usual case: the wall clock is trusted
	case needsClock(r):
		return revocation.Plan{}, fmt.Errorf("%w: %s", ErrClock, n.clockProblem(reading))
	default:
		// The request gives its own times, so the clock only dates the record. Use the jump-filtered time for that.
		wall = reading.Guarded
	}

	cutsOffNow, named := r.IssuedBefore == 0, len(r.Also)
	plan, err := n.fittedPlan(&r, by, wall.UnixMilli(), reading.Guarded.UnixMilli())
	if err != nil || plan.AlreadyExpired {
		return plan, err
	}
	if r.Action == revocation.Withdraw {
		n.addWithdrawalAdvice(&r, &plan)
		return plan, nil
	}

	r.Match = plan.Main().Match // planning may have corrected the issuer's trailing slash

	// Compare the request with the tokens seen so far. A session id that was taken from a token certainly exists, even
	// if only refresh tokens have had it yet, and so do the claims that [Node.reach] has added.
	exists := r.Token != nil && n.Policy().OneSession(r.Match) || len(r.Also) > named
	note, likelyUnmatched := n.tokenStats.all.Unmatched(n.Policy(), r.Match)

	// That no token has been seen is only worth a note for an import, which is a stream of ids without tokens.
	isImport := by != nil && by.Stream && r.Token == nil
	if !likelyUnmatched && note.Kind != "" && isImport {
		plan.Notes = append(plan.Notes, note)
	}

	// Warn if the request is likely to match no token, or else if some kind of token would survive it.
	if likelyUnmatched && !exists {
		plan.Notes = append(plan.Notes, note)
	} else if r.Action != revocation.Unblock {
		plan.Notes = append(plan.Notes,
			n.tokenStats.all.Survivors(n.Policy(), &r, plan.Main().Class, wall.UnixMilli())...)
	}
	plan.Notes = append(plan.Notes, n.noMatchNotes(&r, by)...)

	if n.members.peerDifferences().haveOtherClaimNames() {
		plan.Notes = append(plan.Notes, revocation.Note{
			Kind: health.ClaimNames.Name,
			Message: "the nodes have different claim names, so a revocation of a user or session may miss tokens: " +
				"revokd status says which",
		})
	}
	cutsOffNow = cutsOffNow && plan.Main().Class == revocation.ClassIssuedBefore
	if cutsOffNow && n.members != nil && n.members.clockCorrection.isDisputed() {
		plan.Notes = append(plan.Notes, revocation.Note{
			Kind: health.ClockWrong.Name,
			Message: "the clocks of the nodes disagree, and no majority decides, so the latest login may stay valid, " +
				"or the next one be rejected: check NTP, and then repeat the call",
		})
	}
	n.addAdvice(&r, &plan, by)
	return plan, nil
}

// fittedPlan makes the plan of r, including the equivalent forms of the match (1 and "1"). It first fits r to the
// tokens seen so far, and changes it accordingly. The times are in Unix milliseconds.
func (n *Node) fittedPlan(r *revocation.Request, by *Writer, wall, filtered int64) (revocation.Plan, error) {
	opts := revocation.PlanOptions{Wall: wall, Filtered: filtered, Stats: n.tokenStats.trusted}
	plan, err := n.table.Plan(*r, opts)
	if err != nil || plan.AlreadyExpired || r.Action == revocation.Withdraw {
		return plan, err
	}

	main := plan.Main()
	if err := n.refuseHarm(r, main, by, filtered); err != nil {
		return revocation.Plan{}, err
	}
	if main.Class != revocation.ClassDeny && main.Class != revocation.ClassBelow {
		fitted := n.reach(*r)
		if main.Class == revocation.ClassIssuedBefore && r.IssuedBefore == 0 { // a stated time is taken as it is
			if lead := n.Lead(&revocation.Request{Match: main.Match, Token: r.Token}, by); lead > 0 {
				fitted.IssuedBefore = wall + lead
			}
		}

		// If the fitted request is refused, as for a stated expiry that is now too early, the notes say what r misses.
		if fitted.IssuedBefore != r.IssuedBefore || len(fitted.Also) > len(r.Also) {
			if better, err := n.table.Plan(*fitted, opts); err == nil {
				plan, *r = better, *fitted
			}
		}
	}

	for _, stats := range n.tokenStats.reliable(by) {
		n.table.ConfineToSub(stats, &plan, filtered)
	}
	return plan, nil
}

// reach returns r with all matches that it takes to reach its user. These are the same for every verb. They follow from
// what anybody has shown, because a match too many does less harm than one too few.
func (n *Node) reach(r revocation.Request) *revocation.Request {
	blockedWith := func(m revocation.Match) bool { return n.table.BlockedTogether(r.Match, m, n.Now()) }
	r.Also = slices.Concat(r.Also, n.tokenStats.all.SameUser(n.Policy(), &r, blockedWith))
	return &r
}

// Reach returns the matches of a write for user, who is the user of the token c.
func (n *Node) Reach(user revocation.Match, c *revocation.Claims) []revocation.Match {
	return append(n.reach(revocation.Request{Match: user, Token: c}).Also, user)
}

// canDateCutoffs reports whether the wall clock is trusted to say what "now" means in a request.
func (n *Node) canDateCutoffs(r clock.Reading) bool {
	return wallTrusted(r) && (n.members == nil || !n.members.jumpUnconfirmed())
}

// needsClock reports whether the meaning of a request depends on the current time.
func needsClock(r revocation.Request) bool {
	if r.Action != revocation.Revoke {
		return true
	}
	// Without IssuedBefore, the current time is needed to compute a missing expiry, or as the time of a cutoff.
	return r.IssuedBefore == 0 && r.ExpiresAt == 0 ||
		r.IssuedBefore == 0 && r.Cutoff
}
