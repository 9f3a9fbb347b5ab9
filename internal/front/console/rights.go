package console

import (
	"errors"
	"regexp"
	"slices"
	"strings"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/admission"
	"github.com/revokd/revokd/internal/token"
)

// The API decides what a person may do. This file predicts it, so that a page offers nothing that would be refused.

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

// withinGrants reports whether the signed-in person's grants cover s. A grant limits a credential to tokens with
// certain claim values, such as one tenant. A credential without grants covers everything.
func (v *request) withinGrants(s subject) bool {
	if v.credential == nil || len(v.credential.Grants) == 0 {
		return true
	}
	if s.Kind != kindToken {
		return slices.ContainsFunc(v.credential.Grants, func(g revocation.Match) bool {
			_, ok := v.narrowToGrant(s, g)
			return ok
		})
	}

	claims, err := token.ParseUnverified(s.Text)
	if err != nil {
		return false
	}
	m, err := v.credential.Narrow(revocation.Match{}, func(claim string) revocation.Value {
		if claim == "iss" {
			known, _ := v.cfg.Checker.Policy().KnownIssuer(claims.Issuer())
			return revocation.String(known)
		}
		return claims.Find(claim)
	})
	return err == nil && v.credential.Granted(m)
}

// grantsSentence returns a sentence that tells the signed-in person which tenants or issuers they may act on.
func (v *request) grantsSentence() string {
	var yours []string
	for _, g := range v.grants() {
		yours = append(yours, g.plainText())
	}
	return "You can act only for " + strings.Join(yours, ", and for ") + "."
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
