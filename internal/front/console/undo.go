package console

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/revocation"
)

// undo names a rule that refuses new logins, so that exactly this rule can be taken back.
type undo struct {
	Kind     revokdv1.RuleKind
	Match    *revocation.Match // nil: the rule has no name
	Records  []string          // from the list of blocks
	Of       string            // whose rule it is, without ids: "a user"
	Compared string
	Below    int64
}

// button is the form that takes a rule back.
type button struct {
	Subject string // sealed, with the rule
	Act     string
	Text    string
	Claim   string // of a threshold, which needs the one that remains
}

// undoOf returns the rule that refuses a token. It returns nil if the rule cannot be taken back, or if the token does
// not show its name, as when the claim is a list.
func undoOf(step *revokdv1.ExplainResponse_Step, claims *revocation.Claims) *undo {
	found := step.GetFound()
	if !refusesLogins(found) || step.GetActor() > 0 || claims == nil {
		return nil
	}
	values := map[string]revocation.Value{}
	for _, name := range found.GetClaims() {
		if values[name] = claims.Find(name); name == "iss" {
			values[name] = revocation.String(claims.Issuer())
		}
	}
	m, err := revocation.NewMatch(values)
	if err != nil {
		return nil
	}
	return &undo{Kind: found.GetKind(), Match: &m, Compared: found.GetCompared(), Below: found.GetBelow()}
}

// refusesLogins reports whether a rule is one of those in the list of blocks.
func refusesLogins(r *revokdv1.Rule) bool {
	class := map[revokdv1.RuleKind]revocation.Class{
		revokdv1.RuleKind_RULE_KIND_BLOCK: revocation.ClassBlock, revokdv1.RuleKind_RULE_KIND_DENY: revocation.ClassDeny,
		revokdv1.RuleKind_RULE_KIND_BELOW: revocation.ClassBelow,
	}[r.GetKind()]
	shape := &revocation.Shape{Names: r.GetClaims(), Compared: r.GetCompared()}
	return revocation.Rule{Class: class, Shape: shape}.Stands()
}

// act returns the act that takes the rule back.
func (u *undo) act() act {
	switch u.Kind {
	case revokdv1.RuleKind_RULE_KIND_BLOCK:
		return act{
			Name: actUnblock, Text: "Lift the block", Reason: revokdv1.Reason_REASON_REINSTATED,
			Effect: "This block ends. What other rules refuse stays refused.",
		}
	case revokdv1.RuleKind_RULE_KIND_BELOW:
		return act{Name: actWithdraw, Text: "Take back the minimum", Effect: "A lower minimum, or none, takes its place."}
	}
	return act{
		Name: actWithdraw, Text: "Accept the key again",
		Effect: "Do this only if the key was revoked by mistake. The thief of a key can sign tokens for anybody.",
	}
}

// button returns the form for a rule that concerns a subject. Without one, the text says who may take it back.
func (v *visit) button(s subject, u *undo) (b *button, instead string) {
	a := u.act()
	switch {
	case !v.caller.Writes:
		return nil, ""
	case v.caller.Admin:
	case a.Name == actWithdraw, u.Match == nil, !v.credential.Sees(*u.Match), v.forAllIssuers(*u.Match):
		return nil, "An administrator can take this back."
	}
	s.Undo = u
	return &button{v.sealed("subject", s), a.Name, a.Text, u.Compared}, ""
}

// forAllIssuers reports whether a match lacks the issuer that the node would add for a writer.
func (v *visit) forAllIssuers(m revocation.Match) bool {
	_, named := m.Get("iss")
	return !named && !v.cfg.Checker.Policy().Together
}

// onlyBlock gives a subject the block that refuses it, for a form that names none.
func (v *visit) onlyBlock(s *subject) error {
	f, err := v.look(*s)
	if err != nil {
		return err
	}
	blocks := slices.DeleteFunc(f.Rules, func(r rule) bool { return r.undo == nil || r.undo.act().Name != actUnblock })
	if len(blocks) != 1 {
		return say("Nothing was done. Choose one of the blocks that this page shows, if there is any.")
	}
	s.Undo = blocks[0].undo
	return nil
}

// undoRequest makes the message that takes a rule back. A name is better than records: with it, the node also lifts
// what it has noted for checks that know only a part of the name.
func (v *visit) undoRequest(u *undo, p *plan) (*revokdv1.RehearseRequest, error) {
	var match *revokdv1.Match
	var who *revokdv1.Who
	records := u.Records
	if p.Whom = plain(u.Of + " whose name is not recorded"); u.Match != nil {
		match, who = v.target(*u.Match)
		records, p.Whom = nil, v.subjectOf(*u.Match).Whom()
	}
	if p.Wide = false; p.Name == actUnblock { // a withdrawal has a second step anyway
		if p.Wide = !strings.HasPrefix(u.Of, "a user"); u.Match != nil {
			p.Wide = !v.cfg.Checker.Policy().Single(*u.Match)
		}
		m := &revokdv1.UnblockRequest{Match: match, Who: who, Records: records, Reason: p.Reason, Comment: p.Comment}
		return &revokdv1.RehearseRequest{Request: &revokdv1.RehearseRequest_Unblock{Unblock: m}}, nil
	}
	m := &revokdv1.WithdrawRequest{Match: match, Who: who, Records: records, Comment: p.Comment}
	p.Remains = strings.ToLower(strings.TrimSpace(v.form.Get("remains")))
	switch n, err := strconv.ParseInt(p.Remains, 10, 64); {
	case u.Compared == "":
	case p.Remains == "none":
		m.Remains = &revokdv1.WithdrawRequest_NoThreshold{NoThreshold: u.Compared}
	case err == nil && n < u.Below:
		m.Remains = &revokdv1.WithdrawRequest_Below{Below: &revokdv1.Below{Claim: u.Compared, Value: n}}
	default:
		return nil, say(`Type the minimum that was right, as a whole number below ` + strconv.FormatInt(u.Below, 10) +
			`, or "none".`)
	}
	return &revokdv1.RehearseRequest{Request: &revokdv1.RehearseRequest_Withdraw{Withdraw: m}}, nil
}

// undone returns the heading after a rule was taken back, by what is true now. now is nil if that cannot be looked up.
func (v *visit) undone(u *undo, now *finding) string {
	stands := func(id string) bool {
		f, err := revocation.ParseFingerprint(id)
		return err == nil && v.cfg.Checker.Stands(f)
	}
	text := cmp.Or(map[revokdv1.RuleKind]string{
		revokdv1.RuleKind_RULE_KIND_BLOCK: "The block is lifted",
		revokdv1.RuleKind_RULE_KIND_BELOW: "The minimum is taken back",
	}[u.Kind], "The key is accepted again")
	switch {
	case u.Compared == "" && slices.ContainsFunc(u.Records, stands), now != nil && now.Later:
		return "Still refused"
	case u.Kind == revokdv1.RuleKind_RULE_KIND_BLOCK && now != nil && len(now.Questions) > 0:
		// An id does not say whether the block of some tenant is that of the user's own.
		return "This block is gone. To check the login, name " + now.open()
	case now == nil || now.State == stateUnsure || now.State == stateUnknown:
		return "One rule is taken back, others may remain"
	}
	return text
}
