package revocation

import (
	"regexp"
	"slices"
	"strings"
)

// This file guesses from the name of a claim what the claim holds.

// placeOfAliasClaim reports whether the named claim is another name for the user, session, client or tenant, and for
// which: it returns placeUser for user_id or upn, for example. ok is false for the canonical names, such as sub.
func placeOfAliasClaim(name string) (place int, ok bool) {
	if place, rank := fallbackFor(name); rank != 0 {
		return place, true
	}
	return placeUser, slices.Contains(otherUserClaims, name)
}

// otherUserClaims are claims that identify a user, but are never a fallback for sub.
var otherUserClaims = []string{"preferred_username", "upn", "oid"}

// namesUserClientOrTenant reports whether the named claim holds the id of a user, client or tenant, by default or in
// the settings of any issuer. It is also true for the fallback claims of the session.
func (p *Policy) namesUserClientOrTenant(name string) bool {
	if _, rank := fallbackFor(name); rank != 0 || name == "sub" || name == "client_id" || name == "tenant_id" {
		return true
	}

	configuredIn := func(s *Settings) bool {
		return name == s.UserClaim || name == s.ClientClaim || name == s.TenantClaim || name == s.ActorClaim
	}
	if configuredIn(&p.Default) {
		return true
	}
	for _, s := range p.settingsByName {
		if configuredIn(s) {
			return true
		}
	}
	return false
}

// personWords is a regular expression for the words that, in the name of a claim, suggest a person.
const personWords = `user|account|member|customer|person|login|mail|profile|employee|owner`

// These patterns help to tell the tokens of people from those of services, and to find the user's id.
var (
	// personClaimPattern matches the names of claims that describe a person, such as name or email.
	personClaimPattern = regexp.MustCompile(`(?i)^name$|` + personWords)

	// personIDClaimPattern matches the names of claims that may hold the id of a person, such as account_id.
	personIDClaimPattern = regexp.MustCompile(`(?i)(?:` + personWords + `)[/_]*(?:id)?$`)

	// machineClaimPattern matches the names of claims that suggest a program, such as api_key.
	machineClaimPattern = regexp.MustCompile(
		`(?i)^/?(?:service|svc|app|client|machine|gty|grant|job|worker|system|api_?key)`,
	)

	// genericClaimPattern matches the names of claims that any token may have, such as exp or roles.
	genericClaimPattern = regexp.MustCompile(
		`(?i)^(?:exp|iat|nbf|scopes?|scp|roles?|permissions|ver|(token_?)?(type?|use))$`,
	)

	// scopeClaimPattern matches the names of the claims that hold OAuth scopes.
	scopeClaimPattern = regexp.MustCompile(`^(?:scopes?|scp)$`)

	// serviceIDPattern matches values, not names: ids that look like a service's, such as svc-billing.
	serviceIDPattern = regexp.MustCompile(`(?i)^(?:service|svc|machine|m2m|system)(?:[-_:|]|$)`)
)

// compareByIDLikelihood orders claim names so that those which are most likely to hold an id come first: the fallback
// claims in their order of preference, and then email and all others by name.
func compareByIDLikelihood(a, b string) int {
	order := func(name string) int {
		if _, rank := fallbackFor(name); rank != 0 && name != "email" {
			return int(rank)
		}
		return 1 << 8
	}
	if d := order(a) - order(b); d != 0 {
		return d
	}
	return strings.Compare(a, b)
}
