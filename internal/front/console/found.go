package console

import (
	"cmp"
	"errors"
	"html/template"
	"slices"
	"strconv"
	"strings"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/admission"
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
	stateUnsure  = "unsure" // the id does not say enough
)

// finding is what is known about a subject.
type finding struct {
	refusal   // of the last attempt to act
	State     string
	Kind      string
	Whom      template.HTML // empty for a token
	Later     bool          // a rule refuses new logins too
	Questions []question
	Told      string // the answers to earlier questions
	Token     *facts // nil for an id
	Why       string
	Hint      string
	Rules     []rule            // in force
	Idle      []rule            // found, but without effect on this token
	Subject   string            // sealed
	Offer     *offer            // nil if the person may not act
	known     map[string]string // see subject.Known
}

// Title is the heading for the state.
func (f *finding) Title() string {
	return map[string]string{
		stateRevoked: "Revoked", stateActive: "Active", stateUnknown: "Unknown", stateExpired: "Expired",
		stateUnsure: "Not sure yet",
	}[f.State]
}

// facts are the claims of a token that say whose it is.
type facts struct {
	Issuer, User, Session, Tenant, Key string
	Issued, Expires                    time.Time
}

// of reports whether the token is one of a user.
func (f *facts) of(s *subject) bool {
	same := func(a, b string) bool { return a == b || len(a) == uuidLength && strings.EqualFold(a, b) }
	return same(f.User, s.Text) && (s.Tenant == "" || same(f.Tenant, s.Tenant)) &&
		(s.Issuer == nil || strings.TrimSuffix(*s.Issuer, "/") == strings.TrimSuffix(f.Issuer, "/"))
}

// uuidLength is that of the ids for which a write covers small and capital letters.
const uuidLength = 36

// found shows what is known about a subject.
func (v *visit) found() error {
	s, err := v.subject()
	if err != nil {
		return v.searchAgain(err)
	}
	err = v.answers(&s)
	return v.find(s, err)
}

// find shows a subject, with the problem of the last attempt to act on it.
func (v *visit) find(s subject, problem error) error {
	f, err := v.look(s)
	if err != nil {
		return v.retype(s, err)
	}
	if f.refusal = v.refuse(problem); v.caller.Writes {
		f.Offer = v.offer(f)
	}
	return v.show("found", f)
}

// look finds out how a subject is.
func (v *visit) look(s subject) (f *finding, err error) {
	s.Undo, s.Keep, s.Listed = nil, "", false
	f = &finding{Kind: s.Kind, Subject: v.sealed("subject", s), known: s.Known}
	switch s.Kind {
	case anEntry:
		return nil, say("The entry has no name, so this page cannot check its user. Look the user up to be sure.")
	case aToken:
		err = v.findToken(f, s)
	default:
		f.Whom, f.Told, err = s.Whom(), v.told(s), v.findWho(f, s)
	}
	for i := range f.Rules {
		if r := &f.Rules[i]; r.undo != nil {
			r.Whom = v.subjectOf(*r.undo.Match).Whom()
			r.Button, r.Instead = v.button(s, r.undo)
		} else if r.Ends && f.Later && v.caller.Writes {
			r.Instead = "The page Blocks can take this back."
		}
	}
	return f, err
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
	f.judge(explained{ExplainResponse: res.Msg, roles: v.roles(claims.Issuer()), claims: claims})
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
	for claim, to := range map[string]*string{v.claimOf(aTenant, &f.Issuer): &f.Tenant, revocation.HeaderKID: &f.Key} {
		if value := claims.Find(claim); value.Kind() == revocation.KindString || value.Kind() == revocation.KindInt {
			*to = admission.Text(value)
		}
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
	claims *revocation.Claims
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
		found, err := v.about(s, issuer)
		if err != nil {
			return err
		}
		for i := range found {
			if len(issuers) > 1 {
				found[i].issuer = *issuer
			}
		}
		answers = append(answers, found...)
	}
	if f.judge(answers...); f.State == stateRevoked || f.State == stateUnknown {
		return nil
	}
	if !all {
		return wrong{"issuer", "This node cannot look at all issuers, because it does not know them by name. " +
			"Name the issuer that is meant."}
	}
	v.askUnseen(f, answers)
	var next revocation.Outlook
	for _, a := range answers {
		m, _ := revocation.NewMatch(map[string]revocation.Value{"iss": revocation.String(a.claims.Issuer())})
		if one := v.cfg.Checker.AfterCutoff(m); a.loggedOut() && (one.Doubtful || next.Note.Kind == "") {
			next = one
		}
	}
	f.conclude(v.cfg.Checker.Fresh(), next)
	return nil
}

// loggedOut reports whether a cutoff is in force.
func (e explained) loggedOut() bool {
	return slices.ContainsFunc(e.GetSteps(), func(s *revokdv1.ExplainResponse_Step) bool {
		return s.GetFound().GetKind() == revokdv1.RuleKind_RULE_KIND_ISSUED_BEFORE &&
			!slices.ContainsFunc(s.GetFound().GetClaims(), revocation.NodeClaim)
	})
}

// judge fills in verdict and reasons from the answers for a subject. Several answers come from several issuers, or from
// several spellings of an id. For an id the question is whether a new login gets in.
func (f *finding) judge(answers ...explained) {
	f.State = stateActive
	for _, a := range answers {
		refused := f.collect(a)
		switch verdict := a.GetVerdict(); {
		case verdict.GetVerdict() == revokdv1.Verdict_VERDICT_ACTIVE:
		case verdict.GetVerdict() == revokdv1.Verdict_VERDICT_REVOKED:
			if refused || f.Token != nil {
				f.State, f.Why, f.Hint = stateRevoked, "", ""
			}
		case f.State == stateRevoked, f.State == stateUnknown:
		case verdict.GetUnknownCause() == "text" && f.Token == nil:
			f.State = stateUnsure
			f.askNarrowed(a)
		default:
			f.State, f.Hint = stateUnknown, verdict.GetHint()
			f.Why = cmp.Or(causes[verdict.GetUnknownCause()], "The node cannot judge it.")
		}
	}
	slices.SortStableFunc(f.Rules, func(a, b rule) int { return a.rank - b.rank })
	switch {
	case f.State == stateRevoked || f.State == stateUnknown:
		if f.Questions = nil; f.State == stateRevoked && f.Token != nil && !f.Later && !f.Token.Issued.IsZero() {
			f.Why = "A new login works."
		}
	case f.Token != nil:
		f.Why = "No revocation matches this token."
	}
}

// collect adds the rules of an answer. It reports whether one of them is sure to refuse the token, also a newer one.
func (f *finding) collect(a explained) (refused bool) {
	for _, step := range a.GetSteps() {
		// The record for checks without a key id outlives a withdrawal. For an id, askUnseen finds the revoked keys.
		if step.GetFound() == nil || f.Token == nil && slices.Contains(step.GetFound().GetClaims(), noKeyID) {
			continue
		}
		r, revokes := ruleOf(step, a, f.Token != nil), step.GetResult() == "revokes"
		_, answered := f.known[step.GetCompared()]
		switch {
		case step.GetKind() == revokdv1.RuleKind_RULE_KIND_ISSUED_BEFORE: // it lies up to some seconds ahead
		case revokes && f.Token == nil && step.GetComparedClaim() == "missing" && !answered:
			f.ask(step.GetCompared(), a.roles) // a real token has a version
		case revokes:
			if refused, r.rank = true, -1; r.Ends {
				f.Later, r.rank = true, -2
			}
		}
		list := &f.Idle
		if r.InForce {
			list = &f.Rules
		}
		if !slices.ContainsFunc(*list, r.same) {
			*list = append(*list, r)
		}
	}
	return refused
}

// conclude says whether an id that no rule is sure to refuse gets in. fresh is that of the node's view, which a verdict
// "revoked" does not show. next says whether a login passes the cutoffs.
func (f *finding) conclude(fresh bool, next revocation.Outlook) {
	switch {
	case !fresh:
		f.State, f.Why, f.Questions = stateUnknown, causes["stale"], nil
	case len(f.Questions) > 0:
		f.State, f.Why = stateUnsure, "The answer depends on "+f.open()+", which this look-up could not see."
	case f.State == stateUnsure:
		f.Why = "A rule for this id names more than this look-up could see. Paste a token."
	case len(f.Rules) > 0 && f.Kind == aSession:
		f.State, f.Why = stateUnsure, "Its older tokens are logged out, and newer ones get in. Paste a token to see."
	case next.Doubtful:
		f.State, f.Hint = stateUnsure, sentence(next.Note.Message)
		f.Why = "Older tokens are logged out. New logins may be refused too: the tokens do not say when they were issued."
	case len(f.Rules) > 0:
		if f.Why = "New logins work. Older tokens are logged out."; next.Note.Kind != "" {
			f.Hint = "That holds for tokens that say when they were issued, as most do."
		}
	case f.Kind == aSession:
		f.Why = "Nothing refuses this session as a whole. A single token still can be revoked: paste it to see."
	case f.Kind == aUser:
		f.Why = "New logins work. A token from an earlier login still can be revoked: paste it to see."
	default:
		f.Why = "No rule refuses all of these tokens. A single user still can be refused: look the user up to see."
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
