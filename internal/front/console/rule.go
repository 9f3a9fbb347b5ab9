package console

import (
	"fmt"
	"html/template"
	"slices"
	"strings"
	"time"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/revocation"
)

// noKeyID is the claim of the record that stands for revoked keys in checks that do not know their key.
const noKeyID = "token.nokid"

// rule is a revocation in words.
type rule struct {
	Text         template.HTML
	InForce      bool
	Ends         bool          // people wait for its end, because it refuses new logins too
	Whom         template.HTML // whom it names, if it can be taken back
	Button       *button
	Instead      string // see [visit.button]
	undo         *undo
	rank         int // what refuses more comes first
	Claims       []string
	Reason       string
	Since, Until time.Time
	Held         *holders // nil if it cannot be told
}

// same reports whether two rules differ in the spelling of an id only.
func (r rule) same(o rule) bool {
	return r.Text == o.Text && r.Until.Equal(o.Until) && slices.Equal(r.Claims, o.Claims)
}

// roles returns words for the claims by which an issuer names people and programs.
func (v *visit) roles(issuer string) map[string]string {
	s := v.cfg.Checker.Policy().Settings(issuer)
	names := map[string]string{"sub": aUser, "sid": aSession, "client_id": aClient, "tenant_id": aTenant, revocation.HeaderKID: aKey}
	for _, claim := range []string{"jti", revocation.TokenSHA256, "token.times", "token.maybe"} {
		names[claim] = aToken
	}
	for claim, role := range map[string]string{s.UserClaim: aUser, s.SessionClaim: aSession, s.ClientClaim: aClient, s.TenantClaim: aTenant} {
		if claim != "" {
			names[claim] = role
		}
	}
	return names
}

// bearers describes the tokens that a match stands for: "this user", or "" for everybody.
func bearers(claims []string, roles map[string]string) string {
	var parts []string
	for _, claim := range claims {
		role := roles[claim]
		switch {
		case claim == "iss":
			continue
		case role == aToken: // the other claims only say which one
			return "this token"
		case role == "":
			parts = append(parts, "the same "+claim)
		default:
			parts = append(parts, "this "+role)
		}
	}
	return list(parts)
}

// ruleOf describes what a step has found. For an id, a cutoff is in force although tokens from now on pass it.
func ruleOf(step *revokdv1.ExplainResponse_Step, in explained, token bool) rule {
	found := step.GetFound()
	r := rule{
		InForce: step.GetResult() == "revokes" || step.GetResult() == "may_revoke" || !token && step.GetResult() == "not_below",
		Ends:    refusesLogins(found), Claims: found.GetClaims(), Until: found.GetExpiresAt().AsTime(),
	}
	if found.GetReason() != revokdv1.Reason_REASON_UNSPECIFIED {
		r.Reason = reasonText(found.GetReason())
	}
	if found.Since != nil {
		r.Since = found.GetSince().AsTime()
	} else if found.IssuedBefore != nil {
		r.Since = found.GetIssuedBefore().AsTime()
	}
	if step.GetHeld() != nil {
		held := holdersOf(step.GetHeld())
		r.Held = &held
	}
	who := bearers(found.GetClaims(), in.roles)
	if in.issuer != "" && who != "" && slices.Contains(found.GetClaims(), "iss") {
		who += " from " + in.issuer
	}
	if n := step.GetActor(); n > 0 {
		who = fmt.Sprintf("an agent that acts for the user (actor %d)", n)
	}
	text := "Tokens"
	if who != "" {
		text = "Tokens of " + who
	}
	of := plain(text)
	switch found.GetKind() {
	case revokdv1.RuleKind_RULE_KIND_DENY:
		if r.Text = of + " are revoked."; r.Ends {
			r.Text = of + " are refused, also those of a new login."
		} else if who == "this token" {
			r.Text = "This token was revoked."
		}
	case revokdv1.RuleKind_RULE_KIND_ISSUED_BEFORE:
		r.Text = of + " that were issued before " + when(found.GetIssuedBefore().AsTime().Add(time.Second-1)) + " are revoked." // a token of the same second is refused
	case revokdv1.RuleKind_RULE_KIND_BELOW:
		r.Text = of + plain(fmt.Sprintf(" are refused unless their claim %s is at least %d.",
			found.GetCompared(), found.GetBelow()))
	case revokdv1.RuleKind_RULE_KIND_BLOCK:
		r.Text = of + " are blocked, also those of a new login."
	case revokdv1.RuleKind_RULE_KIND_UNBLOCK:
		r.Text = "A block was lifted."
	case revokdv1.RuleKind_RULE_KIND_KEEP:
		r.Text = "It was kept when the others were logged out."
	default:
		r.Text = "A newer release has made a rule that this node does not understand."
	}
	if slices.Contains(found.GetClaims(), noKeyID) {
		r.Text = "A key of the issuer was revoked. Tokens that it has signed are refused."
	}
	if r.InForce && step.GetResult() == "revokes" {
		r.undo = undoOf(step, in.claims)
	}
	switch step.GetResult() {
	case "not_below":
		if token || r.Ends {
			r.InForce = false
			r.Text += " This token is newer."
		}
	case "kept":
		r.Text += " This token was kept."
	case "withdrawn":
		r.Text += " That was taken back."
	case "ended":
		r.Text += " That has ended."
	}
	return r
}

// lower turns the name of an enum value into that of the command line.
func lower(name, prefix string) string { return strings.ToLower(strings.TrimPrefix(name, prefix)) }

func reasonText(r revokdv1.Reason) string {
	return strings.ReplaceAll(lower(r.String(), "REASON_"), "_", " ")
}
