package console

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/admission"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// undoTarget identifies a rule that rejects new logins, so that exactly this rule can be lifted or withdrawn.
type undoTarget struct {
	Kind    revokdv1.RuleKind
	Match   *revocation.Match // nil if the rule's claim values are not recorded
	Records []string          // the fingerprints (hashes) under which the rule is stored
	Of      string            // whose tokens the rule matches, without ids, such as "a user"
	// If the rule sets a minimum for a version claim, Compared is the name of that claim.
	Compared string
	Below    int64 // the minimum value of the claim in Compared
}

// undoButton is the form that takes a rule back.
type undoButton struct {
	Subject string // the encrypted subject, whose Undo field names the rule
	Act     string
	Text    string
	// Claim is set if the rule is a minimum for a version claim, and names that claim. The form then asks for the new
	// minimum.
	Claim string
}

// undoTargetOf returns the undoTarget for the rule that step has found for a token with these claims. It returns nil if
// the rule cannot be undone, or if its claim values cannot be derived from the token, as when a claim is an array.
func undoTargetOf(
	step *revokdv1.ExplainResponse_Step, claims *revocation.Claims, otherIDs []revocation.Match,
) *undoTarget {
	found := step.GetFound()
	if !refusesLogins(found) || step.GetActor() > 0 || claims == nil {
		return nil
	}

	values := map[string]revocation.Value{}
	for _, name := range found.GetClaims() {
		values[name] = claims.Find(name)
		if name == "iss" {
			values[name] = revocation.String(claims.Issuer())
		}
	}

	// A block of a user's id may also be stored for a claim such as userID. Only an unblock of that id lifts both.
	_, hasSub := values["sub"]
	for _, other := range otherIDs {
		for _, name := range other.Names() {
			id, named := values[name]
			if named && name != "iss" && !hasSub && found.GetKind() == revokdv1.RuleKind_RULE_KIND_BLOCK &&
				admission.Text(id) != admission.Text(claims.Find("sub")) {
				delete(values, name)
				values["sub"] = id
			}
		}
	}

	m, err := revocation.NewMatch(values)
	if err != nil {
		return nil
	}
	return &undoTarget{Kind: found.GetKind(), Match: &m, Compared: found.GetCompared(), Below: found.GetBelow()}
}

// ruleClasses maps the kinds of rules that refuse tokens to their classes.
var ruleClasses = map[revokdv1.RuleKind]revocation.Class{
	revokdv1.RuleKind_RULE_KIND_BLOCK: revocation.ClassBlock, revokdv1.RuleKind_RULE_KIND_DENY: revocation.ClassDeny,
	revokdv1.RuleKind_RULE_KIND_BELOW:         revocation.ClassBelow,
	revokdv1.RuleKind_RULE_KIND_ISSUED_BEFORE: revocation.ClassIssuedBefore,
}

// refusesLogins reports whether a rule also rejects new logins. The page Blocks lists such rules.
func refusesLogins(r *revokdv1.Rule) bool {
	shape := &revocation.Shape{Names: r.GetClaims(), Compared: r.GetCompared()}
	return revocation.Rule{Class: ruleClasses[r.GetKind()], Shape: shape}.Stands()
}

// action returns the action that undoes the rule.
func (u *undoTarget) action() action {
	switch u.Kind {
	case revokdv1.RuleKind_RULE_KIND_BLOCK:
		return action{
			Name: actUnblock, Text: "Lift the block", Reason: revokdv1.Reason_REASON_REINSTATED,
			Effect: "This block ends. What other revocations reject stays rejected.",
		}
	case revokdv1.RuleKind_RULE_KIND_BELOW:
		return action{
			Name: actWithdraw, Text: "Take back the minimum", Effect: "A lower minimum, or none, takes its place.",
		}
	}
	return action{
		Name: actWithdraw, Text: "Accept the key again",
		Effect: "Do this only if the key was revoked by mistake. The thief of a key can sign tokens for anybody.",
	}
}

// undoButtonFor returns the button that undoes a rule, or nil if the signed-in person may not do that. For a person who
// may make other changes but not this one, the second result is a sentence to show in the button's place.
func (v *request) undoButtonFor(s subject, u *undoTarget) (b *undoButton, instead string) {
	a := u.action()
	switch {
	case !v.caller.Writes:
		return nil, ""
	case v.caller.Admin:
	case a.Name == actWithdraw, u.Match == nil, !v.credential.Sees(*u.Match), v.appliesToAllIssuers(*u.Match),
		!v.hasRights(admission.Unblock), !v.hasRights(admission.Wide) && !v.cfg.Checker.Policy().Single(*u.Match):
		return nil, "An administrator can take this back."
	}

	s.Undo = u
	return &undoButton{v.encrypt(v.inSession("subject"), s), a.Name, a.Text, u.Compared}, ""
}

// appliesToAllIssuers reports whether a match applies to all issuers. Only an administrator can undo such a rule,
// because the node adds an issuer to the requests of other writers.
func (v *request) appliesToAllIssuers(m revocation.Match) bool {
	_, named := m.Get("iss")
	return !named && !v.cfg.Checker.Policy().Together
}

// selectOnlyBlock sets s.Undo to the subject's only block, for a form that does not say which block to lift.
func (v *request) selectOnlyBlock(s *subject) error {
	f, err := v.lookUp(*s)
	if err != nil {
		return err
	}
	blocks := slices.DeleteFunc(f.Rules, func(r ruleView) bool {
		return r.undo == nil || r.undo.action().Name != actUnblock
	})
	if len(blocks) != 1 {
		return userError("Nothing was done. Choose one of the blocks that this page shows, if there is any.")
	}
	s.Undo = blocks[0].undo
	return nil
}

// undoRequest builds the API request that undoes a rule. It identifies the rule by its claim values if they are known,
// because the node can then also remove the helper records written with the rule. Otherwise it uses the fingerprints in
// u.Records.
func (v *request) undoRequest(u *undoTarget, p *previewPage) (*revokdv1.RehearseRequest, error) {
	var match *revokdv1.Match
	var who *revokdv1.Who
	records := u.Records
	p.Whom = escapeHTML(u.Of + " whose name is not recorded")
	if u.Match != nil {
		match, who = v.matchOrWho(*u.Match)
		records = nil
		p.Whom = v.subjectOf(*u.Match).Whom()
	}

	p.Wide = false
	// Lifting a block on many users needs a ticked checkbox. Undoing other rules does not, because the API itself asks
	// for a confirmation.
	if p.Name == actUnblock {
		p.Wide = !strings.HasPrefix(u.Of, "a user")
		if u.Match != nil {
			p.Wide = !v.cfg.Checker.Policy().Single(*u.Match)
		}
		m := &revokdv1.UnblockRequest{Match: match, Who: who, Records: records, Reason: p.Reason, Comment: p.Comment}
		return &revokdv1.RehearseRequest{Request: &revokdv1.RehearseRequest_Unblock{Unblock: m}}, nil
	}

	// To withdraw a minimum version, the person must say which lower minimum, if any, replaces it.
	m := &revokdv1.WithdrawRequest{Match: match, Who: who, Records: records, Comment: p.Comment}
	p.Remains = strings.ToLower(strings.TrimSpace(v.form.Get("remains")))
	switch n, err := strconv.ParseInt(p.Remains, 10, 64); {
	case u.Compared == "":
	case p.Remains == "none":
		m.Remains = &revokdv1.WithdrawRequest_NoThreshold{NoThreshold: u.Compared}
	case err == nil && n < u.Below:
		m.Remains = &revokdv1.WithdrawRequest_Below{Below: &revokdv1.Below{Claim: u.Compared, Value: n}}
	default:
		return nil, userError(`Type the minimum that was right, as a whole number below ` +
			strconv.FormatInt(u.Below, 10) + `, or "none".`)
	}
	return &revokdv1.RehearseRequest{Request: &revokdv1.RehearseRequest_Withdraw{Withdraw: m}}, nil
}

// undoHeading returns the page heading after a rule was undone. now is the result of looking the subject up after the
// write, or nil if that lookup failed.
func (v *request) undoHeading(u *undoTarget, now *lookupResult) string {
	stands := func(id string) bool {
		f, err := revocation.ParseFingerprint(id)
		return err == nil && v.cfg.Checker.IsStanding(f)
	}

	text := cmp.Or(map[revokdv1.RuleKind]string{
		revokdv1.RuleKind_RULE_KIND_BLOCK: "The block is lifted",
		revokdv1.RuleKind_RULE_KIND_BELOW: "The minimum is taken back",
	}[u.Kind], "The key is accepted again")
	switch {
	case u.Compared == "" && slices.ContainsFunc(u.Records, stands), now != nil && now.Later:
		return "Still rejected"
	case u.Kind == revokdv1.RuleKind_RULE_KIND_BLOCK && now != nil && len(now.Questions) > 0:
		// Another block may apply through a claim that the lookup did not have, such as the user's tenant.
		return "This block is gone. To check the login, name " + now.describeQuestions()
	case now == nil || now.State == stateUnsure || now.State == stateUnknown:
		return "One revocation is taken back, others may remain"
	}
	return text
}
