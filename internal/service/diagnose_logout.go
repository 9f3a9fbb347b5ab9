package service

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/health"
)

// DiagnosedLogout says what a logout would do.
type DiagnosedLogout struct {
	Name          string   // session, other_devices, everywhere or by_id
	Fails         bool     // the call would return an error
	ClaimNames    []string // the claim names in the match of its main revocation
	RevokedTokens []int32  // the tokens that would be rejected afterwards, counted from 1
	LocksOut      bool     // the user's next login would be rejected too
}

// logoutKind describes one of the logouts that a diagnosis tries, and the logins that it is meant to end.
type logoutKind struct {
	name            string // for [DiagnosedLogout.Name]
	phrase          string // how messages refer to the logout
	scope           LogoutScope
	endsOwnLogin    bool // it should end the login that logs out
	endsOtherLogins bool // it should end the user's other logins
	byUserID        bool // it names the user by id instead of by token
}

// refreshTokenFix is the [Problem.Fix] for a logout that misses the refresh token.
const refreshTokenFix = "give all tokens of a login the same random sid; or pass the refresh token to each logout, " +
	"and run doctor with --ignore " + revocation.NoteNeedsRefreshToken

// logoutKinds lists the logouts that [Writer.Diagnose] tries.
var logoutKinds = []logoutKind{
	{name: "session", phrase: "a logout", scope: LogoutSession, endsOwnLogin: true},
	{name: "other_devices", phrase: "a logout of other devices", scope: LogoutOtherDevices, endsOtherLogins: true},
	{
		name: "everywhere", phrase: "a logout everywhere", scope: LogoutEverywhere,
		endsOwnLogin: true, endsOtherLogins: true,
	},
	{
		name: "by_id", phrase: "a logout by user id", scope: LogoutEverywhere,
		endsOwnLogin: true, endsOtherLogins: true, byUserID: true,
	},
}

// tryLogout tries one kind of logout in a sandbox, a temporary node whose writes are discarded. It logs out with first,
// the access token of the first login, then checks all tokens there, and adds the outcome to d. Like the logout routes
// of most applications, it passes no refresh token.
func (w *Writer) tryLogout(
	ctx context.Context, by *access.Caller, d *Diagnosis, kind logoutKind,
	first *DiagnosedToken, tokens []*DiagnosedToken,
) error {
	sandbox, err := w.node.Sandbox()
	if err != nil {
		return err
	}
	defer sandbox.Close()

	// From here on w writes to the sandbox, which first learns what the tokens look like.
	w = &Writer{cfg: w.cfg, checker: w.checker, node: sandbox.Node}
	for _, t := range tokens {
		w.node.Saw(t.claims, useOf(t.Refresh), "")
	}

	// Plan and write the logout as [Writer.Logout] does.
	logout := LogoutRequest{Token: first.raw, Verified: w.checker.Keyless(), Scope: kind.scope}
	if kind.byUserID {
		logout.Who, logout.Err = whoOf(w.node.Policy(), by, first)
	}
	plan := w.planLogout(ctx, by, &logout)
	results := make([]Result, len(plan.requests))
	resolved := make([]revocation.Request, len(results))
	for i := range results {
		resolved[i], err = w.Resolve(ctx, by, &plan.requests[i])
		if err == nil {
			results[i], err = sandbox.Write(resolved[i], writerIdentity(by, false))
		}
		results[i].Err = err
	}
	result := plan.mergeResults(results)
	plan.login = nil // its refresh token is checked below, with better advice
	failure := cmp.Or(w.outcome(&plan.intent, &resolved[0], results), lockoutError(&results[0], Options{}))

	out := DiagnosedLogout{Name: kind.name, Fails: failure != nil}
	if result.Rule.Shape != nil {
		// Show the names that the token uses, which may be fallbacks such as user_id for sub.
		inToken := map[string]string{"sub": first.User.Claim, "sid": first.Session.Claim}
		for _, name := range result.Rule.Shape.Names {
			out.ClaimNames = append(out.ClaimNames, cmp.Or(inToken[name], name))
		}
	}

	// Report a logout that would return an error.
	switch refused := refusal.Of(refusal.Verbose(failure)); {
	case failure == nil:
	case refused.Kind == "next_login" && result.UsableAfter == 0: // the check of the next login, below, reports it
	case refused.Code == refusal.Unavailable, refused.Unexpected():
		return failure
	case refused.Code == refusal.PermissionDenied:
		d.addProblemOnce(refused.Kind, kind.phrase+" would fail: "+refused.Message,
			"use a credential that may log this user out")
	case first.User.Claim == "" && kind.endsOtherLogins:
		d.addProblemFromText("no_user", kind.phrase+" would fail: ", refused.Limit)
	default: // prefer Limit, because Message may say that the logout was stored, which a dry run does not do
		d.addProblemFromText(refused.Kind, kind.phrase+" would fail: ", cmp.Or(refused.Limit, refused.Message))
	}

	// Check each token, and the token that the same user would get at the next login.
	wall, _ := w.checker.replica.Wall()
	nextLoginAt := max(result.UsableAfter, revocation.UsableAfter(wall+1))
	for _, t := range tokens {
		v, steps := w.node.Explain(t.claims)
		if v.Status != revocation.Active {
			out.RevokedTokens = append(out.RevokedTokens, int32(slices.Index(d.Tokens, t)+1))
		}
		if !out.Fails {
			d.checkOutcome(kind, t, v.Status != revocation.Active)
		}

		// The revocation of a jti ends with the access token, also if the refresh token has the same one.
		lasts := func(s revocation.Step) bool {
			return s.Result == revocation.StepRevokes && !revocation.Outlives(t.AcceptedUntil, s.Found.ExpiresAt, wall)
		}
		if v.Status == revocation.Revoked && t.Refresh && t.LoginNumber == 1 && !slices.ContainsFunc(steps, lasts) {
			d.addProblemOnce(revocation.NoteNeedsRefreshToken, kind.phrase+" would revoke "+t.name+
				", the refresh token of this login, only until the access token expires", refreshTokenFix)
		}

		v, _ = w.node.Explain(w.node.Policy().NextLogin(t.claims, t.Identity, nextLoginAt))
		out.LocksOut = out.LocksOut || v.Status == revocation.Revoked
		if v.Status == revocation.Revoked && (kind.endsOtherLogins || !t.hasRepeatedID()) {
			d.addProblemOnce("lockout", kind.phrase+" would reject the next login too", revocation.UndatedAdvice(0))
		}
	}

	// Notes that suggest a wrong setting become problems. The others stay notes.
	for _, n := range result.Notes() {
		if n.Kind == revocation.NoteMayMiss && kind.byUserID {
			continue // the logout everywhere with the same user's token has already reported what it can miss
		}
		// A wrong clock is no fault of the tokens or settings.
		if n.MayMiss() && n.Kind != health.ClockWrong.Name || n.Kind == revocation.NoteOutlived {
			d.addProblemFromText(n.Kind, kind.phrase+" would warn: ", n.Message)
		} else if !out.Fails && n.Kind != revocation.NoteSeveralClaims { // out.Claims names the claim anyway
			d.addNoteOnce(n)
		}
	}
	d.Logouts = append(d.Logouts, out)
	return nil
}

// whoOf returns the ids with which an application would log out the user of t: the user's id as a string, and the
// issuer and further claims that the caller's grants require.
func whoOf(policy *revocation.Policy, by *access.Caller, t *DiagnosedToken) (*revocation.Who, error) {
	user, err := userOf(policy, t.claims, "")
	who := &revocation.Who{User: revocation.String(t.User.Text)}
	granted := revocation.Request{Match: user}
	err = cmp.Or(err, narrowToGrants(by, t.claims, &granted))
	for _, name := range granted.Match.Names() {
		if v, _ := granted.Match.Get(name); name == "iss" {
			who.Issuer = v
		} else if err == nil && !slices.Contains(user.Names(), name) {
			who.Match, err = who.Match.With(name, v)
		}
	}
	return who, err
}

// hasRepeatedID reports whether the session id or the jti of t is not unique. [Diagnosis.reportRepeatedIDs] has added a
// problem for that, so callers do not report its consequences as further problems.
func (t *DiagnosedToken) hasRepeatedID() bool { return t.Session.Repeats || t.Token.Repeats }

// checkOutcome adds a problem if a logout has revoked a token that it should leave valid, or the other way round.
func (d *Diagnosis) checkOutcome(kind logoutKind, t *DiagnosedToken, revoked bool) {
	message := kind.phrase + " would leave " + t.name + " valid"
	if revoked {
		message = kind.phrase + " would also revoke " + t.name
	}

	ownLogin := t.LoginNumber == 1
	everywhere := kind.endsOwnLogin && kind.endsOtherLogins
	switch {
	case revoked == (ownLogin && kind.endsOwnLogin || !ownLogin && kind.endsOtherLogins): // as intended
	case ownLogin && t.Refresh && !everywhere:
		d.addProblemOnce(revocation.NoteNeedsRefreshToken, message+", the refresh token of this login", refreshTokenFix)
	case !everywhere && t.hasRepeatedID(): // follows from the repeated id, which has been reported
	case revoked:
		d.addProblemOnce("revokes_too_much", message, sessionIDFix)
	default:
		d.addProblemOnce("survives", message, "pass tokens of one user, name the claim that has the user's id "+
			"in all of them with --user-claim, and compare their iat with the node's clock")
	}
}

// addProblemFromText adds a problem from the text of a note or a refusal, unless there is one of that kind. Such a text
// ends with its remedy, after the last colon or else the last full stop.
func (d *Diagnosis) addProblemFromText(kind, prefix, text string) {
	fix := ""
	i := strings.LastIndex(text, ": ")
	if i < 0 {
		i = strings.LastIndex(text, ". ")
	}
	if i >= 0 {
		text, fix = text[:i], text[i+2:]
	}
	d.addProblemOnce(kind, prefix+text, fix)
}
