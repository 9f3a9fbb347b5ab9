package console

import (
	"fmt"
	"html/template"
	"slices"
	"strings"
	"time"

	"github.com/revokd/revokd/internal/revocation"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// noKeyIDClaim is a pseudo-claim that stands for "the check did not say which key signed the token". Revoking a signing
// key also writes a rule on this claim, so that such checks do not bypass the revocation.
const noKeyIDClaim = "token.nokid"

// ruleView describes a revocation for display in a lookup result.
type ruleView struct {
	Text    template.HTML
	InForce bool
	// Ends is true if the rule also rejects new logins, so that it matters when the rule expires.
	Ends    bool
	Whom    template.HTML // whose tokens it matches; set if it can be undone
	Button  *undoButton
	Instead string // shown in place of Button: who can undo the rule, or where
	undo    *undoTarget
	// sortRank orders the rules on the page, lowest first. It is -2 if the rule rejects new logins, -1 if it rejects
	// only what was looked up, and otherwise 0.
	sortRank     int
	Claims       []string
	Reason       string
	Since, Until time.Time
	Held         *confirmations // the nodes that hold it; nil if that is not known
}

// displaysSameAs reports whether two rules would be displayed identically. That happens if an id is revoked both as the
// number 1 and as the string "1".
func (r ruleView) displaysSameAs(o ruleView) bool {
	return r.Text == o.Text && r.Until.Equal(o.Until) && slices.Equal(r.Claims, o.Claims)
}

// claimRoles maps the claim names of an issuer to the kinds of subject that they identify, such as sub to "user".
func (v *request) claimRoles(issuer string) map[string]string {
	s := v.cfg.Checker.Policy().Settings(issuer)
	names := map[string]string{
		"sub": kindUser, "sid": kindSession, "client_id": kindClient, "tenant_id": kindTenant,
		revocation.HeaderKID: kindKey,
	}
	for _, claim := range []string{"jti", revocation.TokenSHA256, "token.times", "token.maybe"} {
		names[claim] = kindToken
	}
	for claim, role := range map[string]string{
		s.UserClaim: kindUser, s.SessionClaim: kindSession, s.ClientClaim: kindClient, s.TenantClaim: kindTenant,
	} {
		if claim != "" {
			names[claim] = role
		}
	}
	return names
}

// describeOwners says whose tokens a rule on these claims matches, such as "this user and this tenant". It returns ""
// if the rule matches everybody. roles is the result of [request.claimRoles].
func describeOwners(claims []string, roles map[string]string) string {
	var parts []string
	for _, claim := range claims {
		role := roles[claim]
		switch {
		case claim == "iss":
			continue
		case role == kindToken: // the other claims only narrow down which token it is
			return "this token"
		case role == "":
			parts = append(parts, "the same "+claim)
		default:
			parts = append(parts, "this "+role)
		}
	}
	return joinWithAnd(parts)
}

// ruleViewOf describes the rule that one step of an explanation has found. token is true if a token was looked up, and
// false for an id. For an id, a rule that revokes only older tokens counts as in force, although a new token would pass
// it.
func ruleViewOf(step *revokdv1.ExplainResponse_Step, in explanation, token bool) ruleView {
	found := step.GetFound()
	r := ruleView{
		InForce: step.GetResult() == revocation.StepRevokes || step.GetResult() == revocation.StepMayRevoke ||
			!token && step.GetResult() == revocation.StepNotBelow,
		Ends: refusesLogins(found), Claims: found.GetClaims(), Until: found.GetExpiresAt().AsTime(),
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
		held := confirmationsOf(step.GetHeld())
		r.Held = &held
	}

	// Build the sentence: first whose tokens the rule matches, then what it does to them.
	who := describeOwners(found.GetClaims(), in.claimRoles)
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
	of := escapeHTML(text)
	switch found.GetKind() {
	case revokdv1.RuleKind_RULE_KIND_DENY:
		r.Text = of + " are revoked."
		if r.Ends {
			r.Text = of + " are rejected, also those of a new login."
		} else if who == "this token" {
			r.Text = "This token was revoked."
		}
	case revokdv1.RuleKind_RULE_KIND_ISSUED_BEFORE:
		// Round up to a whole second: a token issued within the cutoff's second is rejected too.
		cutoff := found.GetIssuedBefore().AsTime().Add(time.Second - 1)
		r.Text = of + " that were issued before " + timeElement(cutoff) + " are revoked."
	case revokdv1.RuleKind_RULE_KIND_BELOW:
		r.Text = of + escapeHTML(fmt.Sprintf(" are rejected unless their claim %s is at least %d.",
			found.GetCompared(), found.GetBelow()))
	case revokdv1.RuleKind_RULE_KIND_BLOCK:
		r.Text = of + " are blocked, also those of a new login."
	case revokdv1.RuleKind_RULE_KIND_UNBLOCK:
		r.Text = "A block was lifted."
	case revokdv1.RuleKind_RULE_KIND_KEEP:
		r.Text = "It was exempted when the others were logged out."
	default:
		r.Text = "A newer release has made a revocation that this node does not understand."
	}
	if slices.Contains(found.GetClaims(), noKeyIDClaim) {
		r.Text = "A key of the issuer was revoked. Tokens that it has signed are rejected."
	}

	if r.InForce && step.GetResult() == revocation.StepRevokes {
		r.undo = undoTargetOf(step, in.claims, in.otherIDs)
	}

	// If the rule has no effect, say why.
	switch step.GetResult() {
	case revocation.StepNotBelow:
		if token || r.Ends {
			r.InForce = false
			r.Text += " This token is newer."
		}
	case revocation.StepKept:
		r.Text += " This token was exempted."
	case revocation.StepWithdrawn:
		r.Text += " That was taken back."
	case revocation.StepEnded:
		r.Text += " That has ended."
	}
	return r
}

// enumText returns the name of a protobuf enum value in lower case and without prefix, such as "logout" for
// REASON_LOGOUT.
func enumText(name, prefix string) string { return strings.ToLower(strings.TrimPrefix(name, prefix)) }

func reasonText(r revokdv1.Reason) string {
	return strings.ReplaceAll(enumText(r.String(), "REASON_"), "_", " ")
}
