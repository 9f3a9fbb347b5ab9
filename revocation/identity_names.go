package revocation

import (
	"regexp"
	"slices"
)

// roleOf returns the index in knownClaims of the standard claim, such as sub, for which name is an alternative.
func roleOf(name string) (place int, ok bool) {
	if place, rank := fallbackFor(name); rank != 0 {
		return place, true
	}
	return placeUser, slices.Contains(otherUserClaims, name)
}

// otherUserClaims also identify a user, but are never a fallback for sub.
var otherUserClaims = []string{"preferred_username", "upn", "oid"}

// namesSomebody reports whether a claim names users, clients or tenants.
func (p *Policy) namesSomebody(name string) bool {
	if _, rank := fallbackFor(name); rank != 0 || name == "sub" || name == "client_id" || name == "tenant_id" {
		return true
	}
	named := func(s *Settings) bool {
		return name == s.UserClaim || name == s.ClientClaim || name == s.TenantClaim || name == s.ActorClaim
	}
	if named(&p.Default) {
		return true
	}
	for _, s := range p.byName {
		if named(s) {
			return true
		}
	}
	return false
}

const people = `user|account|member|customer|person|login|mail|profile|employee|owner`

// Patterns for the names of claims, and for the names of services.
var (
	personal   = regexp.MustCompile(`(?i)^name$|` + people)
	personalID = regexp.MustCompile(`(?i)(?:` + people + `)[/_]*(?:id)?$`)
	mechanical = regexp.MustCompile(`(?i)^/?(?:service|svc|app|client|machine|gty|grant|job|worker|system|api_?key)`)
	generic    = regexp.MustCompile(`(?i)^(?:exp|iat|nbf|scopes?|scp|roles?|permissions|ver|(token_?)?(type?|use))$`)
	scopes     = regexp.MustCompile(`^(?:scopes?|scp)$`)
	service    = regexp.MustCompile(`(?i)^(?:service|svc|machine|m2m|system)(?:[-_:|]|$)`)
)
