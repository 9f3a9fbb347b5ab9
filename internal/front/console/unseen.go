package console

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/revocation"
)

// An id says less than a token. A rule can name what the id leaves out, such as the tenant. The page then asks for it.

// question asks for a claim that the answer depends on.
type question struct {
	Claim string
	Label string // "tenant", or the name of a claim without a role
}

func labelOf(claim string, roles map[string]string) string {
	label := map[string]string{"iss": "issuer", revocation.HeaderKID: "id of the signing key"}[claim]
	return cmp.Or(label, roles[claim], "claim "+claim)
}

// told repeats the answers that a look-up goes by, so that a slip in one is seen.
func (v *visit) told(s subject) string {
	var all []string
	for _, claim := range slices.Sorted(maps.Keys(s.Known)) {
		label := labelOf(claim, v.roles(*cmp.Or(s.Issuer, new(string))))
		all = append(all, "the "+label+" is "+cmp.Or(s.Known[claim], "missing"))
	}
	return list(all)
}

// ask adds a question, unless it is there already.
func (f *finding) ask(claim string, roles map[string]string) {
	f.Questions = append(f.Questions, question{claim, labelOf(claim, roles)})
	slices.SortFunc(f.Questions, func(a, b question) int { return strings.Compare(a.Claim, b.Claim) })
	f.Questions = slices.Compact(f.Questions)
}

// open names what the questions ask for.
func (f *finding) open() string {
	var labels []string
	for _, q := range f.Questions {
		labels = append(labels, "the "+q.Label)
	}
	return list(labels)
}

// maxAnswers limits the claims that a look-up is told besides its id.
const maxAnswers = 32

// answers adds to a subject what the form says about its tokens.
func (v *visit) answers(s *subject) (err error) {
	for _, claim := range v.form["claim"] {
		text, none := strings.TrimSpace(v.form.Get("value-"+claim)), v.form.Get("none-"+claim) != ""
		switch {
		case text == "" && !none:
			continue
		case text != "" && none:
			return say("Either type the value, or say that the tokens have none.")
		case mayNotBeText(text):
			return say("This value may be a list or a truth value, and rules tell these from texts. " +
				"Paste a token of the user instead.")
		case len(s.Known) == maxAnswers:
			return say("These are too many answers. Paste a token instead.")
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

// mayNotBeText reports whether a look-up of an answer as a text could miss a rule. A write covers numbers both ways.
func mayNotBeText(answer string) bool {
	return strings.EqualFold(answer, "true") || strings.EqualFold(answer, "false") || strings.ContainsAny(answer, "[,")
}

// claims returns what is known of the tokens of a subject, besides its ids.
func (s *subject) claims() ([]revocation.Match, error) {
	all, known := []revocation.Match{s.More}, map[string]string{}
	if maps.Copy(known, s.Known); s.Kind == aKey {
		known[revocation.HeaderKID] = s.Text
	}
	for claim, text := range known {
		if text == "" {
			continue
		}
		m, err := revocation.NewMatch(map[string]revocation.Value{claim: revocation.String(text)})
		if err != nil {
			return nil, say("This page is too old. Look it up again.")
		}
		all = append(all, m)
	}
	return all, nil
}

// lacking returns the claims for which a step was skipped. It returns none if the step says nothing about the subject
// as a whole: a new login has a new session, and a tenant is not blocked because one of its users is.
func (f *finding) lacking(step *revokdv1.ExplainResponse_Step, in explained) (claims []string) {
	for _, claim := range step.GetClaims() {
		role := in.roles[claim]
		_, none := f.known[claim]
		switch {
		case claim == "iss", in.claims.Find(claim).Kind() != revocation.KindMissing:
		case none, revocation.NodeClaim(claim), role == aToken, role == aSession:
			return nil
		case f.Kind != aUser && f.Kind != aSession && (role != aKey || f.Kind == everybody):
			return nil
		default:
			claims = append(claims, claim)
		}
	}
	return claims
}

// askNarrowed asks for what a limited writer may have added to the id: the tenant, or the issuer.
func (f *finding) askNarrowed(in explained) {
	if _, answered := f.known["iss"]; !answered && in.claims.Lookup("iss").Kind() == revocation.KindMissing {
		f.ask("iss", in.roles)
	}
	for _, step := range in.GetSteps() {
		for _, claim := range f.lacking(step, in) {
			if in.roles[claim] == aTenant {
				f.ask(claim, in.roles)
			}
		}
	}
}

// askUnseen asks for the claims of rules in force that the look-up had to skip.
func (v *visit) askUnseen(f *finding, answers []explained) {
	name := func(claims []string, compared string, block bool) string {
		return strings.Join(claims, "\x00") + "\x01" + compared + map[bool]string{true: "\x01"}[block]
	}
	skipped := map[string]func(){}
	for _, a := range answers {
		for _, step := range a.GetSteps() {
			claims := f.lacking(step, a)
			if step.GetResult() != "skipped_missing_claim" || len(claims) == 0 {
				continue
			}
			ask := func() {
				for _, claim := range claims {
					f.ask(claim, a.roles)
				}
			}
			kind := step.GetKind()
			if kind != revokdv1.RuleKind_RULE_KIND_ISSUED_BEFORE {
				skipped[name(step.GetClaims(), step.GetCompared(), kind == revokdv1.RuleKind_RULE_KIND_BLOCK)] = ask
			} else if f.Kind == aSession { // a session has old tokens, and a login has a new one
				ask()
			}
		}
	}
	if len(skipped) == 0 {
		return
	}
	// A shape outlives its rules, by 400 days for a block that was lifted.
	v.cfg.Checker.EachStanding(func(s revocation.Standing) bool {
		key := name(s.Shape.Names, s.Shape.Compared, s.Class == revocation.ClassBlock)
		if ask := skipped[key]; ask != nil {
			ask()
			delete(skipped, key)
		}
		return len(skipped) > 0 && v.r.Context().Err() == nil
	})
}
