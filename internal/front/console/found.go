package console

import (
	"cmp"
	"errors"
	"slices"
	"strconv"
	"time"

	"connectrpc.com/connect"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/token"
)

// The states of a subject.
const (
	stateRevoked = "revoked"
	stateActive  = "active"
	stateUnknown = "unknown"
	stateExpired = "expired"
)

// finding is what is known about a subject.
type finding struct {
	refusal // of the last attempt to act
	State   string
	Kind    string
	Text    string // the id; empty for a token
	Token   *facts // nil for an id
	Why     string
	Hint    string
	Rules   []rule // in force
	Idle    []rule // found, but without effect on this token
	Subject string // sealed
	Offer   *offer // nil if the person may not act
}

// facts are the claims of a token that say whose it is.
type facts struct {
	Issuer, User, Session string
	Issued, Expires       time.Time
}

// found shows what is known about a subject.
func (v *visit) found() error {
	s, err := v.subject()
	if err != nil {
		return v.searchAgain(err)
	}
	return v.find(s, nil)
}

// find shows a subject, with the problem of the last attempt to act on it.
func (v *visit) find(s subject, problem error) (err error) {
	f := &finding{refusal: v.refuse(problem), Kind: s.Kind}
	switch s.Kind {
	case everybody:
		return cmp.Or(problem, error(say("Look up a token or an id.")))
	case aToken:
		err = v.findToken(f, s)
	default:
		f.Text = s.Text
		err = v.findWho(f, s)
	}
	if err != nil {
		return v.searchAgain(err)
	}
	f.Subject = v.sealed("subject", s)
	if v.caller.Writes {
		f.Offer = v.offer(f)
	}
	return v.show("found", f)
}

// findToken explains the verdict on a token.
func (v *visit) findToken(f *finding, s subject) error {
	res, err := v.revocations().Explain(v.r.Context(), connect.NewRequest(&revokdv1.CheckRequest{Subject: &revokdv1.CheckRequest_Token{Token: s.Text}}))
	refused, _ := errors.AsType[*connect.Error](err)
	late := refused != nil && detail[*revokdv1.ErrorDetail](refused).GetKind() == "expired"
	if err != nil && !late {
		return err
	}
	claims, err := token.ParseUnverified(s.Text) // the node has verified it
	if err != nil {
		return err
	}
	f.Token = v.factsOf(claims)
	if late || res.Msg.GetVerdict().GetUnknownCause() == "expired" { // the latter has ended by its age
		f.State, f.Why = stateExpired, "No application accepts this token any more, whether it was revoked or not."
		return nil
	}
	f.judge(explained{res.Msg, v.roles(claims.Issuer()), ""})
	return nil
}

func (v *visit) factsOf(claims *revocation.Claims) *facts {
	policy := v.cfg.Checker.Policy()
	f := &facts{Issuer: claims.Issuer()}
	if m, err := policy.User(claims); err == nil {
		f.User = idIn(m)
	}
	if m, err := policy.Session(claims); err == nil {
		f.Session = idIn(m)
	}
	if ms, ok := claims.IssuedAt(); ok {
		f.Issued = time.UnixMilli(ms)
	}
	if ms, ok := claims.ExpiresAt(); ok {
		f.Expires = time.UnixMilli(ms)
	}
	return f
}

// idIn returns the value beside the issuer in the match of a user or session.
func idIn(m revocation.Match) string {
	for _, name := range m.Names() {
		value, _ := m.Get(name)
		if n, ok := value.AsInt(); ok {
			return strconv.FormatInt(n, 10)
		}
		if text, ok := value.AsString(); ok && name != "iss" {
			return text
		}
	}
	return ""
}

// explained is what a node says of a token.
type explained struct {
	*revokdv1.ExplainResponse
	roles  map[string]string
	issuer string // whose token it is; empty if only one is possible
}

// findWho explains what is in force for somebody. Without an issuer in the question that is so for each one.
func (v *visit) findWho(f *finding, s subject) error {
	issuers, all := []*string{s.Issuer}, true
	if policy := v.cfg.Checker.Policy(); s.Issuer == nil && !policy.Together {
		names := policy.IssuerNames()
		issuers, all = nil, len(names) > 0 && !slices.ContainsFunc(names, isPattern)
		for _, name := range slices.DeleteFunc(names, isPattern) {
			issuers = append(issuers, &name)
		}
	}
	var answers []explained
	for _, issuer := range issuers {
		who := s.who()
		who.Issuer = issuer
		found, err := v.about(who)
		if err != nil {
			return err
		}
		roles, from := v.roles(who.GetIssuer()), ""
		if len(issuers) > 1 {
			from = who.GetIssuer()
		}
		for _, m := range found {
			answers = append(answers, explained{m, roles, from})
		}
	}
	f.judge(answers...)
	if f.State == stateActive && !all {
		return say("This node cannot look at all issuers, because it does not know them by name. Name the issuer that is meant.")
	}
	return nil
}

// judge fills in verdict and reasons from the answers for a subject. Several answers come from several issuers, or from
// several spellings of an id.
func (f *finding) judge(answers ...explained) {
	f.State = stateActive
	for _, a := range answers {
		switch verdict := a.GetVerdict(); verdict.GetVerdict() {
		case revokdv1.Verdict_VERDICT_ACTIVE:
		case revokdv1.Verdict_VERDICT_REVOKED:
			f.State, f.Why, f.Hint = stateRevoked, "", ""
		default:
			if f.State == stateActive {
				f.State, f.Why, f.Hint = stateUnknown, cmp.Or(causes[verdict.GetUnknownCause()], "The node cannot judge it."), verdict.GetHint()
			}
		}
		for _, step := range a.GetSteps() {
			if step.GetFound() == nil {
				continue
			}
			r := ruleOf(step, a, f.Token != nil)
			list := &f.Idle
			if r.InForce {
				list = &f.Rules
			}
			if !slices.ContainsFunc(*list, r.same) {
				*list = append(*list, r)
			}
		}
	}
	slices.SortStableFunc(f.Rules, func(a, b rule) int { return a.rank() - b.rank() })
	if f.Token != nil {
		if f.State == stateActive {
			f.Why = "No revocation matches this token."
		}
		return
	}
	// The answer is that for a token which is issued now. People also want to know what is in force against older ones.
	newer := f.State
	switch {
	case len(f.Rules) > 0 && newer == stateActive:
		f.State, f.Why = stateRevoked, "Those of a new login are accepted if they have iat."
	case newer == stateActive:
		f.Why = "Nothing is revoked for this " + f.Kind + " as a whole. A single token still can be: paste it to see."
	}
}

// causes says why a node cannot judge a token.
var causes = map[string]string{
	"not_ready": "The node is starting, and does not have all revocations yet.",
	"stale":     "The node has not heard from a majority of the cluster for a while, so it could miss a revocation.",
	"lifetime":  "The token lives longer than revocations of its issuer are kept.",
	"expired":   "The token is older than tokens get.",
	"claim":     "A revocation names a claim that cannot be compared in this token.",
	"class":     "A newer release has made a revocation that this node does not understand.",
	"probes":    "The token has too many values to compare.",
	"text":      "A revocation needs more of the token than was given.",
}
