package console

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/wire"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// A lookup by id has fewer claims than a token. A rule can depend on a missing one, such as the tenant. The page then
// asks the person for its value.

// question asks the person for the value of a claim on which the verdict depends.
type question struct {
	Claim string
	Label string // the claim's name on the page, such as "tenant" or "claim org"
}

func claimLabel(claim string, roles map[string]string) string {
	label := map[string]string{"iss": "issuer", revocation.HeaderKID: "id of the signing key"}[claim]
	return cmp.Or(label, roles[claim], "claim "+claim)
}

// describeKnownClaims summarizes the person's earlier answers, so that a typo in one is noticed.
func (v *request) describeKnownClaims(s subject) string {
	var all []string
	for _, claim := range slices.Sorted(maps.Keys(s.Known)) {
		label := claimLabel(claim, v.claimRoles(*cmp.Or(s.Issuer, new(string))))
		all = append(all, "the "+label+" is "+cmp.Or(s.Known[claim], "missing"))
	}
	return joinWithAnd(all)
}

// addQuestion adds a question, unless it is there already.
func (f *lookupResult) addQuestion(claim string, roles map[string]string) {
	f.Questions = append(f.Questions, question{claim, claimLabel(claim, roles)})
	slices.SortFunc(f.Questions, func(a, b question) int { return strings.Compare(a.Claim, b.Claim) })
	f.Questions = slices.Compact(f.Questions)
}

// describeQuestions lists the claims that the questions ask for, in words.
func (f *lookupResult) describeQuestions() string {
	var labels []string
	for _, q := range f.Questions {
		labels = append(labels, "the "+q.Label)
	}
	return joinWithAnd(labels)
}

// maxClaimValues limits the claim values that a person can add to a lookup.
const maxClaimValues = 32

// readClaimAnswers copies the claim values from the form into s.Known.
func (v *request) readClaimAnswers(s *subject) (err error) {
	for _, claim := range v.form["claim"] {
		text := strings.TrimSpace(v.form.Get("value-" + claim))
		none := v.form.Get("none-"+claim) != ""
		switch {
		case text == "" && !none:
			continue
		case text != "" && none:
			return userError("Either type the value, or say that the tokens have none.")
		case looksLikeBoolOrArray(text):
			return userError("This value may be a list or a boolean, and revocations distinguish these from strings. " +
				"Paste a token of the user instead.")
		case len(s.Known) == maxClaimValues:
			return userError("These are too many answers. Paste a token instead.")
		case !none:
			if text, err = cleanID("", "claim", text); err != nil {
				return err
			}
		}

		if s.Known == nil {
			s.Known = map[string]string{}
		}
		s.Known[claim] = text
	}
	return nil
}

// looksLikeBoolOrArray reports whether an answer may be a boolean or an array, so that looking it up as a string could
// miss a rule. Numbers are safe, because a revocation matches both 1 and "1".
func looksLikeBoolOrArray(answer string) bool {
	return strings.EqualFold(answer, "true") || strings.EqualFold(answer, "false") || strings.ContainsAny(answer, "[,")
}

// extraClaims returns the claim values, other than the subject's id, that its tokens are known to have.
func (s *subject) extraClaims() ([]revocation.Match, error) {
	all := []revocation.Match{s.More}
	known := map[string]string{}
	maps.Copy(known, s.Known)
	if s.Kind == kindKey {
		known[revocation.HeaderKID] = s.Text
	}

	for claim, text := range known {
		if text == "" {
			continue
		}
		m, err := revocation.NewMatch(map[string]revocation.Value{claim: revocation.String(text)})
		if err != nil {
			return nil, userError("This page is too old. Look it up again.")
		}
		all = append(all, m)
	}
	return all, nil
}

// missingClaims returns the claims that a step of the explanation needs and the lookup did not have. It returns nil if
// asking for them is pointless, because the step's rules cannot lock out the whole subject. For example, a rule for one
// session does not affect a user's next login, and a rule for one user does not block a tenant.
func (f *lookupResult) missingClaims(step *revokdv1.ExplainResponse_Step, in explanation) (claims []string) {
	for _, claim := range step.GetClaims() {
		role := in.claimRoles[claim]
		_, none := f.knownClaims[claim]
		switch {
		case claim == "iss", in.claims.Find(claim).Kind() != revocation.KindMissing:
		case none, revocation.NodeClaim(claim), role == kindToken, role == kindSession:
			return nil
		case f.Kind != kindUser && f.Kind != kindSession && (role != kindKey || f.Kind == kindEverybody):
			return nil
		default:
			claims = append(claims, claim)
		}
	}
	return claims
}

// askForTenantOrIssuer adds questions for the tenant and the issuer, if they are unknown. A writer whose credential is
// limited to a tenant or an issuer stores revocations with that claim, so a lookup cannot find them by the id alone.
func (f *lookupResult) askForTenantOrIssuer(in explanation) {
	if _, answered := f.knownClaims["iss"]; !answered && in.claims.Lookup("iss").Kind() == revocation.KindMissing {
		f.addQuestion("iss", in.claimRoles)
	}
	for _, step := range in.GetSteps() {
		for _, claim := range f.missingClaims(step, in) {
			if in.claimRoles[claim] == kindTenant {
				f.addQuestion(claim, in.claimRoles)
			}
		}
	}
}

// askForMissingClaims asks the person for the claims that a rule in force needs, and that the lookup did not have.
func (v *request) askForMissingClaims(f *lookupResult, answers []explanation) {
	name := func(claims []string, compared string, block bool) string {
		return strings.Join(claims, "\x00") + "\x01" + compared + map[bool]string{true: "\x01"}[block]
	}

	// Prepare a question for each step that the node skipped because a claim was missing.
	skipped := map[string]func(){}
	for _, a := range answers {
		for _, step := range a.GetSteps() {
			claims := f.missingClaims(step, a)
			if step.GetResult() != wire.StepSkippedMissingClaim || len(claims) == 0 {
				continue
			}

			// Do not ask if no rule of this step can match the known claims. For example, the block of one user in one
			// tenant does not make the tenant matter for other users.
			class, known := ruleClasses[step.GetKind()]
			if known && v.cfg.Checker.RulesOut(a.claims, step.GetClaims(), class) {
				continue
			}

			ask := func() {
				for _, claim := range claims {
					f.addQuestion(claim, a.claimRoles)
				}
			}
			kind := step.GetKind()
			if kind != revokdv1.RuleKind_RULE_KIND_ISSUED_BEFORE {
				skipped[name(step.GetClaims(), step.GetCompared(), kind == revokdv1.RuleKind_RULE_KIND_BLOCK)] = ask
			} else if f.Kind == kindSession {
				// An issued-before rule does not affect a user's next login. But a session has older tokens, which it
				// may revoke.
				ask()
			}
		}
	}
	if len(skipped) == 0 {
		return
	}

	// A step is the node's lookup of one combination of claim names. The node keeps looking up a combination after its
	// rules are gone, for 400 days in the case of a lifted block. So ask only if a rule with the step's claims is still
	// in force.
	v.cfg.Checker.EachStanding(func(s revocation.Standing) bool {
		key := name(s.Shape.Names, s.Shape.Compared, s.Class == revocation.ClassBlock)
		if ask := skipped[key]; ask != nil {
			ask()
			delete(skipped, key)
		}
		return len(skipped) > 0 && v.r.Context().Err() == nil
	})
}
