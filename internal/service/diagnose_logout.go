package service

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/revocation"
)

// DiagnosedLogout says what a logout would do.
type DiagnosedLogout struct {
	Name     string
	Fails    bool     // the call would return an error
	Claims   []string // that its main revocation matches
	Revokes  []int32  // the tokens that would be rejected afterwards, counted from 1
	LocksOut bool     // the user's next login would be rejected too
}

// logoutKind is a logout, and the logins that it is meant to end.
type logoutKind struct {
	name, words       string
	scope             LogoutScope
	own, others, byID bool
}

var logoutKinds = []logoutKind{
	{name: "session", words: "a logout", scope: LogoutSession, own: true},
	{name: "other_devices", words: "a logout of other devices", scope: LogoutOtherDevices, others: true},
	{name: "everywhere", words: "a logout everywhere", scope: LogoutEverywhere, own: true, others: true},
	{name: "by_id", words: "a logout by user id", scope: LogoutEverywhere, own: true, others: true, byID: true},
}

// tryLogout logs first out in a sandbox, and checks the tokens there. Like most logout routes, it passes only the
// access token.
func (w *Writer) tryLogout(
	ctx context.Context, by *access.Caller, d *Diagnosis, k logoutKind, first *DiagnosedToken, tokens []*DiagnosedToken,
) error {
	box, err := w.node.Sandbox()
	if err != nil {
		return err
	}
	defer box.Close()
	w = &Writer{cfg: w.cfg, checker: w.checker, node: box.Node}
	for _, t := range tokens {
		w.node.SawAs(t.claims, t.Refresh)
	}
	l := LogoutRequest{Token: first.raw, Scope: k.scope}
	if k.byID {
		l.Who, l.Err = whoOf(w.node.Policy(), by, first)
	}
	p := w.planLogout(ctx, by, &l)
	results := make([]Result, len(p.orders))
	for i := range results {
		r, err := w.Resolve(ctx, by, &p.orders[i])
		if err == nil {
			results[i], err = box.Write(r, author(by, false))
		}
		results[i].Err = err
	}
	result, failure := p.summarize(results), w.failure(p, results, Options{})
	out := DiagnosedLogout{Name: k.name, Fails: failure != nil}
	if result.Rule.Shape != nil {
		inToken := map[string]string{"sub": first.User.Claim, "sid": first.Session.Claim} // these may be fallbacks
		for _, name := range result.Rule.Shape.Names {
			out.Claims = append(out.Claims, cmp.Or(inToken[name], name))
		}
	}
	switch refused := refusal.Of(refusal.Verbose(failure)); {
	case failure == nil:
	case refused.Kind == "next_login" && result.UsableAfter == 0: // the check of the next login, below, reports it
	case refused.Code == refusal.Unavailable, refused.Unexpected():
		return failure
	case refused.Code == refusal.PermissionDenied:
		d.problemOnce(refused.Kind, k.words+" would fail: "+refused.Message,
			"use a credential that may log this user out")
	case first.User.Claim == "" && k.others:
		d.advice("no_user", k.words+" would fail: ", refused.Limit)
	default: // the message may say that the logout was stored
		d.advice(refused.Kind, k.words+" would fail: ", cmp.Or(refused.Limit, refused.Message))
	}
	wall, _ := w.checker.replica.Wall()
	next := max(result.UsableAfter, revocation.UsableAfter(wall+1))
	for _, t := range tokens {
		v, _ := w.node.Explain(t.claims)
		if v.Status != revocation.Active {
			out.Revokes = append(out.Revokes, int32(slices.Index(d.Tokens, t)+1))
		}
		if !out.Fails {
			d.compare(k, t, v.Status != revocation.Active)
		}
		v, _ = w.node.Explain(w.node.Policy().NextLogin(t.claims, t.Identity, next))
		out.LocksOut = out.LocksOut || v.Status == revocation.Revoked
		if v.Status == revocation.Revoked && (k.others || !t.repeats()) {
			d.problemOnce("lockout", k.words+" would reject the next login too", revocation.UndatedAdvice(0))
		}
	}
	for _, n := range result.Notes() {
		if n.Kind == revocation.NoteMayMiss && k.byID {
			continue // the id is from a token, so the logout everywhere has reported what it can miss
		}
		// For a token, the node warns of several claims only if sub looks like a constant.
		if n.MayMiss() || n.Kind == revocation.NoteOutlived || n.Kind == revocation.NoteEarlierClient ||
			n.Kind == revocation.NoteSeveralClaims && !k.byID {
			d.advice(n.Kind, k.words+" would warn: ", n.Message)
		} else if !out.Fails && n.Kind != revocation.NoteSeveralClaims { // the diagnosis names the claim anyway
			d.note(n)
		}
	}
	d.Logouts = append(d.Logouts, out)
	return nil
}

// whoOf names the user of t as an application would: by the id as a string, within the caller's grants.
func whoOf(p *revocation.Policy, by *access.Caller, t *DiagnosedToken) (*revocation.Who, error) {
	user, err := userOf(p, t.claims, "")
	who, granted := &revocation.Who{User: revocation.String(t.User.Text)}, revocation.Request{Match: user}
	err = cmp.Or(err, narrow(by, t.claims, &granted))
	for _, name := range granted.Match.Names() {
		if v, _ := granted.Match.Get(name); name == "iss" {
			who.Issuer = v
		} else if err == nil && !slices.Contains(user.Names(), name) {
			who.Match, err = who.Match.With(name, v)
		}
	}
	return who, err
}

// repeats reports whether an id of t repeats. That is a problem already, whose effects need no further ones.
func (t *DiagnosedToken) repeats() bool { return t.Session.Repeats || t.Token.Repeats }

// compare reports a token that a logout has not treated as it is meant to.
func (d *Diagnosis) compare(k logoutKind, t *DiagnosedToken, revoked bool) {
	message := k.words + " would leave " + t.name + " valid"
	if revoked {
		message = k.words + " would also revoke " + t.name
	}
	own, everywhere := t.Login == 1, k.own && k.others
	switch {
	case revoked == (own && k.own || !own && k.others):
	case own && t.Refresh && !everywhere:
		d.problemOnce(revocation.NoteNeedsRefreshToken, message+", the refresh token of this login",
			"give all tokens of a login the same random sid; or pass the refresh token to each logout, "+
				"and run doctor with --ignore "+revocation.NoteNeedsRefreshToken)
	case !everywhere && t.repeats():
	case revoked:
		d.problemOnce("revokes_too_much", message, fixSession)
	default:
		d.problemOnce("survives", message, "pass tokens of one user, name the claim that has the user's id "+
			"in all of them with --user-claim, and compare their iat with the node's clock")
	}
}

// advice adds a problem from a note or a refusal. These end with the remedy, after a colon or a full stop.
func (d *Diagnosis) advice(kind, prefix, text string) {
	fix := ""
	i := strings.LastIndex(text, ": ")
	if i < 0 {
		i = strings.LastIndex(text, ". ")
	}
	if i >= 0 {
		text, fix = text[:i], text[i+2:]
	}
	d.problemOnce(kind, prefix+text, fix)
}
