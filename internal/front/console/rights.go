package console

import (
	"errors"
	"regexp"
	"slices"
	"strings"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/admission"
)

// The API decides what a person may do. This file predicts it, so that a page offers nothing that would be refused. It
// also decides what a person with grants may see, because the API checks any token for any caller.

// hasRights reports whether the signed-in person may perform all actions in needs.
func (v *request) hasRights(needs admission.Actions) bool {
	return v.caller.Writes && (v.credential == nil || v.credential.Actions.Has(needs))
}

// mayDo reports whether the person's credential permits the named action on s.
func (v *request) mayDo(name string, s *subject) bool {
	needs := admission.Logout
	if name == actBlock {
		needs = admission.Block
	}
	if s.affectsManyUsers() {
		needs |= admission.Wide
	}
	return v.hasRights(needs)
}

// limited reports whether grants limit what the signed-in person may see and do, such as to one tenant.
func (v *request) limited() bool { return !v.caller.Admin && len(v.credential.Grants) > 0 }

// maySee reports whether a token with these claims is within the person's grants. Every lookup asks this about the
// claims that it is going to explain, so that no field of a form can lead around it.
//
// If an issuer vouches for the claims, it is enough that the grant's revocations would match them. Otherwise the person
// may have made them up to learn about others, so each actor and each element of an array must be within the grant.
func (v *request) maySee(claims *revocation.Claims, vouched bool) bool {
	if !v.limited() {
		return true
	}
	parties := []*revocation.Claims{claims}
	if !vouched {
		parties = v.cfg.Checker.Policy().Parties(claims)
	}
	return slices.ContainsFunc(v.credential.Grants, func(grant revocation.Match) bool {
		for claim, granted := range claimValuesOf(grant) {
			for _, party := range parties {
				some, all := v.hasValue(party, claim, granted)
				if !some || !all && !vouched {
					return false
				}
			}
		}
		return true
	})
}

// hasValue reports whether some of the values of a claim are want, and whether all are. Only an array has several.
func (v *request) hasValue(claims *revocation.Claims, claim string, want revocation.Value) (some, all bool) {
	values := claims.Elements(claim)
	if claim == "iss" {
		known, _ := v.cfg.Checker.Policy().KnownIssuer(claims.Issuer())
		values = []revocation.Value{revocation.String(known)}
	}
	all = true
	for _, value := range values {
		alike := admission.Alike(claim, want, value)
		some, all = some || alike, all && alike
	}
	return some, all
}

// outsideGrants is the refusal of anything that the person's grants do not cover. It names those grants.
type outsideGrants []subject

func (grants outsideGrants) Error() string {
	var yours []string
	for _, g := range grants {
		yours = append(yours, g.plainText())
	}
	return "You can look up and act only for " + strings.Join(yours, ", and for ") + "."
}

// requiresField reports whether the person must fill in a field, "tenant" or "issuer", to look up s. That is so if the
// credential has grants for several tenants or issuers.
func (v *request) requiresField(field string, s subject) bool {
	_, err := v.narrowToCredential(s)
	missing, _ := errors.AsType[fieldError](err)
	return missing.field == field
}

var (
	settingPattern   = regexp.MustCompile("(^|[ (`])--[a-z]|issuers file")
	sentencePattern  = regexp.MustCompile(`(?s).+?(\. |$)`)
	beforeLastClause = regexp.MustCompile(`(?s)^(.+)(?:[:;] | \()`)
)

// hideAdminAdvice adapts a message of the node to the person who reads it. Only an administrator can change a node's
// settings, so for others the message is cut off before the first clause that mentions one.
func (v *request) hideAdminAdvice(text string) string {
	text = strings.ReplaceAll(text, " as --kid", " here") // the console has a form field in place of this CLI flag
	if v.caller.Admin || !settingPattern.MatchString(text) {
		return text
	}

	var kept strings.Builder
	for _, one := range sentencePattern.FindAllString(text, -1) {
		at := settingPattern.FindStringIndex(one)
		if at == nil {
			kept.WriteString(one)
			continue
		}
		if head := beforeLastClause.FindStringSubmatch(one[:at[0]+1]); head != nil {
			kept.WriteString(head[1] + ". ")
		}
		break // the remaining sentences are about the setting too
	}
	return kept.String() + "An administrator can help."
}

// hideAdminAdviceInAll applies [request.hideAdminAdvice] to the messages in lists.
func (v *request) hideAdminAdviceInAll(lists ...[]string) {
	for _, list := range lists {
		for i := range list {
			list[i] = v.hideAdminAdvice(list[i])
		}
	}
}
