package console

import (
	"cmp"
	"html/template"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/shared/admission"
	"github.com/revokd/revokd/internal/shared/wire"
	"github.com/revokd/revokd/internal/token"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// The states that a lookup can report for a token or an id.
const (
	stateRevoked = "revoked"
	stateActive  = "active"
	stateUnknown = "unknown"
	stateExpired = "expired"
	stateUnsure  = "unsure" // the verdict depends on claims that the lookup does not have
)

// lookupResult is the result of a lookup, and the data of the page that shows it.
type lookupResult struct {
	formError   // why the last action failed, if it did
	State       string
	Kind        string
	Whom        template.HTML // describes the id that was looked up; empty for a token
	Later       bool          // one of the rules also rejects new logins
	Questions   []question
	Told        string        // the claim values that the person has supplied so far, in words
	Token       *tokenSummary // the claims of the token that was looked up; nil for an id
	Why         string
	Hint        string
	Doubts      []string          // why the id matches no token, or may match none
	Void        bool              // the id matches no token
	Rules       []ruleView        // the matching rules that are in force
	Idle        []ruleView        // the matching rules that have no effect on this token
	Subject     string            // the subject, encrypted for a hidden form field
	Offer       *offeredActions   // nil if the person may not act
	knownClaims map[string]string // the claim values that the person has supplied; see subject.Known
}

// Title is the heading for the state.
func (f *lookupResult) Title() string {
	return map[string]string{
		stateRevoked: "Revoked", stateActive: "Active", stateUnknown: "Unknown", stateExpired: "Expired",
		stateUnsure: "Not sure yet",
	}[f.State]
}

// tokenSummary holds the claims of a token that the console shows.
type tokenSummary struct {
	Issuer, User, Session, Tenant, Key string
	Issued, Expires                    time.Time
}

// belongsTo reports whether the token belongs to the user s.
func (f *tokenSummary) belongsTo(s *subject) bool {
	same := func(a, b string) bool { return a == b || len(a) == uuidLength && strings.EqualFold(a, b) }
	return same(f.User, s.Text) && (s.Tenant == "" || same(f.Tenant, s.Tenant)) &&
		(s.Issuer == nil || strings.TrimSuffix(*s.Issuer, "/") == strings.TrimSuffix(f.Issuer, "/"))
}

// uuidLength is the length of a UUID. Ids of this length are compared ignoring case, as revocations do for UUIDs.
const uuidLength = 36

// serveLookupResult looks up the subject of a form and shows the result.
func (v *request) serveLookupResult() error {
	s, err := v.subjectFromForm()
	if err != nil {
		return v.showLookupForm(err)
	}
	err = v.readClaimAnswers(&s)
	return v.showLookupResult(s, err)
}

// showLookupResult looks up a subject and shows the result, with the error of a failed action. problem may be nil.
func (v *request) showLookupResult(s subject, problem error) error {
	f, err := v.lookUp(s)
	if err != nil {
		return v.refillLookupForm(s, err)
	}

	f.formError = v.reportFormError(problem)
	f.Offer = v.offerActions(f)
	v.showAgainBy("/", url.Values{"subject": {f.Subject}})
	return v.show("found", f)
}

// lookUp looks up a subject: its verdict, and the rules that concern it.
func (v *request) lookUp(s subject) (f *lookupResult, err error) {
	s.Undo = nil
	s.Keep = ""
	s.Listed = false
	f = &lookupResult{Kind: s.Kind, Subject: v.encrypt(v.inSession("subject"), s), knownClaims: s.Known}
	switch s.Kind {
	case kindEntry:
		return nil, userError("The revocation has no name, so this page cannot check its user. " +
			"Look the user up to be sure.")
	case kindToken:
		err = v.lookUpToken(f, s)
	default:
		f.Whom = s.Whom()
		f.Told = v.describeKnownClaims(s)
		err = v.lookUpID(f, s)
		f.Doubts, f.Void = v.noMatchWarnings(s)
		if f.Void && f.State == stateActive {
			f.Why = "No token is known to have this id, so a logout or a block of it rejects nobody."
		}
	}

	// Add an undo button to each rule that can be undone from here.
	for i := range f.Rules {
		if r := &f.Rules[i]; r.undo != nil {
			r.Whom = v.subjectOf(*r.undo.Match).Whom()
			r.Button, r.Instead = v.undoButtonFor(s, r.undo)
		} else if r.Ends && f.Later && v.hasRights(admission.Unblock) {
			r.Instead = "The page Blocks can take this back."
		}
	}

	f.Hint = v.hideAdminAdvice(f.Hint)
	v.hideAdminAdviceInAll(f.Doubts)
	return f, err
}

// noMatchWarnings returns the node's warnings that the subject's id may match no token. Without them, a mistyped id
// would look like a user who is not revoked. void is true if a warning says that the id certainly matches none.
func (v *request) noMatchWarnings(s subject) (texts []string, void bool) {
	var place revocation.Place
	var err error
	if m := s.who(); m != nil {
		var who revocation.Who
		who, err = wire.Who(m)
		if err == nil {
			place, err = v.cfg.Checker.Policy().Find(who)
		}
	} else if s.Kind == kindKey {
		values := map[string]revocation.Value{revocation.HeaderKID: revocation.String(s.Text)}
		if s.Issuer != nil {
			values["iss"] = revocation.String(*s.Issuer)
		}
		place.Match, err = revocation.NewMatch(values)
	}
	if err != nil || len(place.Match.Names()) == 0 { // a malformed id is reported by the lookup itself
		return nil, false
	}

	for _, note := range v.cfg.Checker.NoMatchNotes(place) {
		texts = append(texts, asSentence(note.Message))
		void = void || note.Void()
	}
	return texts, void
}

// lookUpToken asks the API why the token s.Text is active or revoked, and fills in f with the answer.
func (v *request) lookUpToken(f *lookupResult, s subject) error {
	// Without a key, the token stands for its claims, which the person could type as well.
	keyless := v.cfg.Checker.Keyless()
	if keyless {
		f.Doubts = []string{"This node has no key, so it has not checked the signature. Anybody can make a token " +
			"that names this user: make sure where this one comes from."}
	}
	res, err := v.revocationAPI().Explain(v.r.Context(), connect.NewRequest(&revokdv1.CheckRequest{
		Subject: &revokdv1.CheckRequest_Token{Token: s.Text}, Verified: keyless,
	}))
	expired := errorKind(err) == "expired"
	if err != nil && !expired {
		return err
	}

	claims, err := token.ParseUnverified(s.Text) // Explain has verified the signature, if the node has a key
	if err != nil {
		return err
	}
	if !v.maySee(claims, !keyless) {
		return outsideGrants(v.grants())
	}
	f.Token = v.summarizeToken(claims)

	// The cause "expired" means that the token is older than the maximum lifetime, whatever its exp.
	if expired || res.Msg.GetVerdict().GetUnknownCause() == "expired" {
		f.State = stateExpired
		f.Why = "No application accepts this token any more, whether it was revoked or not."
		if f.Token.Expires.IsZero() || f.Token.Expires.After(v.cfg.Now()) {
			f.Why = "It has not reached its own expiry, but is older than revokd lets tokens get, so it is rejected."
			if hint := v.cfg.Checker.Policy().Hint(claims, revocation.CauseExpired); hint != "" {
				f.Hint = asSentence(hint)
			}
		}
		return v.addBlocksOfSuccessor(f, *claims)
	}
	user, _ := v.cfg.Checker.Policy().User(claims) // without a user there are no other ids
	f.applyExplanations(explanation{
		ExplainResponse: res.Msg, claimRoles: v.claimRoles(claims.Issuer()), claims: claims,
		otherIDs: v.otherIDsOf(claims, user),
	})
	return nil
}

// addBlocksOfSuccessor adds to f the blocks that would reject a new token with the claims of an expired one. They say
// why its user cannot log in again.
func (v *request) addBlocksOfSuccessor(f *lookupResult, claims revocation.Claims) error {
	now := max(v.cfg.Checker.Clocks())
	claims.SetIssuedAt(now)
	claims.SetExpiresAt(now + time.Second.Milliseconds())
	answers, err := v.explain(service.CheckRequest{Claims: &claims})
	for _, a := range answers {
		a.Steps = slices.DeleteFunc(a.Steps, func(s *revokdv1.ExplainResponse_Step) bool {
			return s.GetFound().GetKind() != revokdv1.RuleKind_RULE_KIND_BLOCK
		})
		if f.collectRules(a) {
			f.Why += " A new login is rejected too, because of a block."
		}
	}
	return err
}

func (v *request) summarizeToken(claims *revocation.Claims) *tokenSummary {
	policy := v.cfg.Checker.Policy()
	f := &tokenSummary{Issuer: claims.Issuer()}
	if m, err := policy.User(claims); err == nil {
		f.User = idFromMatch(m)
	}
	if m, err := policy.Session(claims); err == nil {
		f.Session = idFromMatch(m)
	}
	for claim, to := range map[string]*string{
		v.claimNameFor(kindTenant, &f.Issuer): &f.Tenant,
		revocation.HeaderKID:                  &f.Key,
	} {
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

// idFromMatch returns the user or session id in a match, which is its claim other than iss.
func idFromMatch(m revocation.Match) string {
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

// explanation is the node's explanation of a verdict, with the claims that it is about.
type explanation struct {
	*revokdv1.ExplainResponse
	claims     *revocation.Claims
	claimRoles map[string]string
	issuer     string             // the issuer to name on the page; empty if the lookup covers only one
	otherIDs   []revocation.Match // for a token; see [request.otherIDsOf]
}

// lookUpID looks up a subject that is given by an id. If the subject names no issuer, it asks for each known issuer. If
// it fits several of the person's grants, such as for two clients, it asks for each of those.
func (v *request) lookUpID(f *lookupResult, s subject) error {
	subjects := []subject{s}
	if fits := v.fittingGrants(s); v.limited() && len(fits) > 1 && len(s.More.Names()) == 0 {
		subjects = fits
	}

	var asked []subject
	allIssuersKnown := true
	policy := v.cfg.Checker.Policy()
	for _, one := range subjects {
		if one.Issuer != nil || policy.Together {
			asked = append(asked, one)
			continue
		}
		names := policy.IssuerNames()
		allIssuersKnown = len(names) > 0 && !slices.ContainsFunc(names, isIssuerPattern)
		for _, name := range slices.DeleteFunc(names, isIssuerPattern) {
			one.Issuer = &name
			asked = append(asked, one)
		}
	}

	var answers []explanation
	for _, one := range asked {
		found, err := v.explainNewToken(one)
		if err != nil {
			return err
		}
		for i := range found {
			if len(asked) > len(subjects) {
				found[i].issuer = *one.Issuer
			}
		}
		answers = append(answers, found...)
	}

	f.applyExplanations(answers...)
	if f.State == stateRevoked || f.State == stateUnknown {
		return nil
	}
	if !allIssuersKnown {
		return fieldError{"issuer", "This node cannot look at all issuers, because it does not know them by name. " +
			"Name the issuer that is meant."}
	}

	// No rule certainly rejects the id, but a new login could still fail in two ways. A rule may depend on a claim that
	// the lookup did not have. Or the issuer's tokens lack iat, so that an earlier logout cannot tell new tokens from
	// old ones.
	v.askForMissingClaims(f, answers)
	var next revocation.Outlook
	for _, a := range answers {
		m, _ := revocation.NewMatch(map[string]revocation.Value{"iss": revocation.String(a.claims.Issuer())})
		if one := v.cfg.Checker.PredictLoginAfterCutoff(m); a.hasCutoff() && (one.Doubtful || next.Note.Kind == "") {
			next = one
		}
	}
	f.setFinalState(v.cfg.Checker.Fresh(), next)
	return nil
}

// hasCutoff reports whether the explanation has a cutoff, a rule that revokes the tokens issued before some time.
func (e explanation) hasCutoff() bool {
	return slices.ContainsFunc(e.GetSteps(), func(s *revokdv1.ExplainResponse_Step) bool {
		return s.GetFound().GetKind() == revokdv1.RuleKind_RULE_KIND_ISSUED_BEFORE &&
			!slices.ContainsFunc(s.GetFound().GetClaims(), revocation.NodeClaim)
	})
}

// applyExplanations sets f's state and rules from the node's explanations. A lookup by id has one explanation for each
// issuer and each claim that may hold the id, and its state says whether a new login would be accepted.
func (f *lookupResult) applyExplanations(answers ...explanation) {
	f.State = stateActive
	for _, a := range answers {
		refused := f.collectRules(a)
		switch verdict := a.GetVerdict(); {
		case verdict.GetVerdict() == revokdv1.Verdict_VERDICT_ACTIVE:
		case verdict.GetVerdict() == revokdv1.Verdict_VERDICT_REVOKED:
			if refused || f.Token != nil {
				f.State = stateRevoked
				f.Why = ""
				f.Hint = ""
			}
		case f.State == stateRevoked, f.State == stateUnknown:
		case verdict.GetUnknownCause() == "text" && f.Token == nil:
			f.State = stateUnsure
			f.askForTenantOrIssuer(a)
		default:
			f.State = stateUnknown
			f.Hint = verdict.GetHint()
			f.Why = cmp.Or(unknownCauseTexts[verdict.GetUnknownCause()], "The node cannot check it.")
		}
	}

	slices.SortStableFunc(f.Rules, func(a, b ruleView) int { return a.sortRank - b.sortRank })
	switch {
	case f.State == stateRevoked || f.State == stateUnknown:
		f.Questions = nil
		if f.State == stateRevoked && f.Token != nil && !f.Later && !f.Token.Issued.IsZero() {
			f.Why = "A new login works."
		}
	case f.Token != nil:
		f.Why = "No revocation matches this token."
	}
}

// collectRules adds the rules of an explanation to f. It reports whether one of them certainly rejects the token, not
// counting rules that only revoke tokens issued before some time.
func (f *lookupResult) collectRules(a explanation) (refused bool) {
	for _, step := range a.GetSteps() {
		// Revoking a signing key also writes a helper rule on noKeyIDClaim, which remains even if the revocation is
		// undone. A lookup by id therefore ignores that rule. [request.askForMissingClaims] handles the keys that are
		// still revoked.
		if step.GetFound() == nil || f.Token == nil && slices.Contains(step.GetFound().GetClaims(), noKeyIDClaim) {
			continue
		}

		r := ruleViewOf(step, a, f.Token != nil)
		revokes := step.GetResult() == revocation.StepRevokes
		_, answered := f.knownClaims[step.GetCompared()]
		switch {
		// This rule only revokes tokens issued before a time that is at most seconds away, so it does not keep the user
		// from logging in again.
		case step.GetKind() == revokdv1.RuleKind_RULE_KIND_ISSUED_BEFORE:
		case revokes && f.Token == nil && step.GetComparedClaim() == "missing" && !answered:
			// The rule sets a minimum for a claim, such as a version, that a lookup by id does not have. Ask for its
			// value.
			f.addQuestion(step.GetCompared(), a.claimRoles)
		case revokes:
			refused = true
			r.sortRank = -1
			if r.Ends {
				f.Later = true
				r.sortRank = -2
			}
		}

		list := &f.Idle
		if r.InForce {
			list = &f.Rules
		}
		if !slices.ContainsFunc(*list, r.displaysSameAs) {
			*list = append(*list, r)
		}
	}
	return refused
}

// setFinalState sets the state and the explanation for an id that no rule certainly rejects. fresh says whether the
// node's data is up to date. next predicts whether earlier logouts would also reject the token of a new login.
func (f *lookupResult) setFinalState(fresh bool, next revocation.Outlook) {
	switch {
	case !fresh:
		f.State = stateUnknown
		f.Why = unknownCauseTexts["stale"]
		f.Questions = nil
	case len(f.Questions) > 0:
		f.State = stateUnsure
		f.Why = "The answer depends on " + f.describeQuestions() + ", which this look-up could not see."
	case f.State == stateUnsure:
		f.Why = "A revocation for this id names more than this look-up could see. Paste a token."
	case len(f.Rules) > 0 && f.Kind == kindSession:
		f.State = stateUnsure
		f.Why = "Its older tokens are logged out, and newer ones get in. Paste a token to see."
	case next.Doubtful:
		f.State = stateUnsure
		f.Hint = asSentence(next.Note.Message)
		f.Why = "Older tokens are logged out. New logins may be rejected too: " +
			"the tokens do not say when they were issued."
	case len(f.Rules) > 0:
		f.Why = "New logins work. Older tokens are logged out."
		if next.Note.Kind != "" {
			f.Hint = "That holds for tokens that say when they were issued, as most do."
		}
	case f.Kind == kindSession:
		f.Why = "Nothing rejects this session as a whole. A single token may have been revoked: paste it to see."
	case f.Kind == kindUser:
		f.Why = "New logins work. A token from an earlier login may have been revoked: paste it to see."
	default:
		f.Why = "Nothing rejects all of these tokens. A single user may still be rejected: look the user up to see."
	}
}

// unknownCauseTexts has a sentence for each cause of an unknown verdict.
var unknownCauseTexts = map[string]string{
	"not_ready": "The node is starting, and does not have all revocations yet.",
	"stale":     "The node has not heard from a majority of the cluster for a while, so it could miss a revocation.",
	"lifetime":  "The token lives longer than revocations of its issuer are kept.",
	"expired":   "The token is older than tokens get.",
	"claim":     "A revocation names a claim that cannot be compared in this token.",
	"class":     "A newer release has made a revocation that this node does not understand.",
	"probes":    "The token has too many values to compare.",
	"text":      "A revocation needs more of the token than was given.",
}
