// Package settings compares the settings that decide verdicts: claim names, lifetimes, issuers and JWT keys. A node
// compares its own with those of its data and of its peers, and a sidecar with those of the nodes.
package settings

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/revokd/revokd/internal/revocation"
)

// Set is the settings of one process, or those that a journal was written with.
type Set struct {
	Policy revocation.Policy
	// Digests has keyed hashes of the issuers, the JWT keys and other settings, by the setting's name (see
	// token.Verifier.Digests). Old data directories have none, so a digest is compared only if both sets have it.
	Digests map[string]string
}

// Difference is one setting in which two sets differ.
type Difference struct {
	// Setting is the name by which the operator knows the setting: a flag, or a field of the issuers file.
	Setting      string
	Issuer       string // the entry of the issuers file, if any
	Ours, Theirs string // the two values; empty if only their hashes were compared

	// Role is set if the two sides read the user, session, client or tenant of the same tokens from different claims.
	// That is serious, because a logout by the wrong claim revokes nobody.
	Role bool
	// Unset is true if our value is a default that the operator has not spelled out.
	Unset bool
}

// Text describes d. there says where the other value is, such as "on n2".
func (d Difference) Text(there string) string {
	setting := d.Setting
	if d.Issuer != "" {
		setting += " of " + d.Issuer
	}
	if d.Ours == d.Theirs {
		return fmt.Sprintf("%s: not the same here and %s", setting, there)
	}
	return fmt.Sprintf("%s is %s here and %s %s", setting, d.Ours, d.Theirs, there)
}

// field is a field of [revocation.Settings] that an operator can set.
type field struct {
	key, flag       string                            // its name in the issuers file, and its flag if it has one
	isIdentityClaim bool                              // it selects the claim for the user, session, client or tenant
	defaultValue    string                            // the value if get returns ""
	get             func(*revocation.Settings) string // "" if the field is not set
}

func formatDuration(d time.Duration) string {
	if d == 0 {
		return ""
	}
	return revocation.FormatLifetime(d)
}

var fields = []field{
	{"user_claim", "--user-claim", true, "sub", func(s *revocation.Settings) string { return s.UserClaim }},
	{"session_claim", "--session-claim", true, "sid", func(s *revocation.Settings) string { return s.SessionClaim }},
	{"client_claim", "", true, "client_id", func(s *revocation.Settings) string { return s.ClientClaim }},
	{"tenant_claim", "", true, "tenant_id", func(s *revocation.Settings) string { return s.TenantClaim }},
	{"actor_claim", "", false, "unset", func(s *revocation.Settings) string { return s.ActorClaim }},
	{"user_pool", "", false, "unset", func(s *revocation.Settings) string { return s.UserPool }},
	{lifetimeKey, "--token-lifetime", false, "", func(s *revocation.Settings) string {
		return formatDuration(s.MaxTokenLifetime)
	}},
	{"lifetime_without_iat", "--token-lifetime", false, "unset", func(s *revocation.Settings) string {
		return formatDuration(s.LifetimeWithoutIAT)
	}},
	{"max_session_lifetime", "--token-lifetime", false, "", func(s *revocation.Settings) string {
		return formatDuration(s.MaxSessionLifetime)
	}},
	{"skew", "", false, "0s", func(s *revocation.Settings) string { return formatDuration(s.Skew) }},
}

const lifetimeKey = "max_token_lifetime"

// isUnset reports whether the operator has left f out of s. s must not have been validated yet, because that fills in
// the defaults.
func (f *field) isUnset(s *revocation.Settings) bool {
	return f.get(s) == "" || f.key == lifetimeKey && s.Omitted
}

// The keys of the issuers and the JWT keys in Set.Digests, and the names of these two settings in messages.
const (
	issuersDigest, keysDigest = "issuers", "keys"

	issuersSetting = "the issuers (--issuer, --issuers)"
	keysSetting    = "the JWT keys (--jwt-secret-file, --jwks-url, --issuers)"
)

// Compare returns the differences between two valid sets. [Difference.Unset] needs our policy as it was before
// [revocation.Policy.Validate] filled in the defaults.
func Compare(ours, theirs Set) (list []Difference) {
	differs := func(digest string) bool {
		a, b := ours.Digests[digest], theirs.Digests[digest]
		return a != "" && b != "" && a != b
	}

	given := &ours.Policy
	a := ours.Policy
	b := theirs.Policy
	_, _ = a.Validate(), b.Validate() // only for the defaults and the canonical claim names
	issuersDiffer := a.Together != b.Together || !slices.Equal(a.IssuerNames(), b.IssuerNames()) ||
		differs(issuersDigest)

	// Decide whether both sides describe the same tokens. That is uncertain if the issuers differ and one side is
	// configured by flags, which apply to all issuers (Together). If each side has at most one issuer, assume that they
	// do: overlooking a real difference in claim names would let logouts miss tokens.
	sameTokens := !issuersDiffer || !a.Together && !b.Together || len(a.IssuerNames()) <= 1 && len(b.IssuerNames()) <= 1

	for _, name := range commonIssuers(&a, &b) {
		set := given.Settings(name)
		x := a.Settings(name)
		y := b.Settings(name)
		for _, f := range fields {
			d := Difference{
				Setting: f.key, Issuer: name,
				Ours: cmp.Or(f.get(&x), f.defaultValue), Theirs: cmp.Or(f.get(&y), f.defaultValue),
				Role: f.isIdentityClaim && sameTokens, Unset: f.isUnset(&set),
			}
			if a.Together {
				d.Setting = cmp.Or(f.flag, f.key)
				d.Issuer = ""
			}
			same := func(o Difference) bool { return o.Setting == d.Setting && o.Issuer == d.Issuer }
			if d.Ours != d.Theirs && !slices.ContainsFunc(list, same) {
				list = append(list, d)
			}
		}
	}

	// The issuers' names are hashed into every digest. If they differ, all digests do, so report only the issuers.
	if issuersDiffer {
		return append(list, Difference{Setting: issuersSetting})
	}
	for _, digest := range slices.Sorted(maps.Keys(ours.Digests)) {
		switch {
		case !differs(digest):
		case digest == keysDigest:
			list = append(list, Difference{Setting: keysSetting})
		default:
			list = append(list, Difference{Setting: digest + " in --issuers"})
		}
	}
	return list
}

// commonIssuers returns the issuers for which both policies have settings. A policy with Together set has one group of
// settings, which applies to every issuer.
func commonIssuers(a, b *revocation.Policy) []string {
	switch {
	case a.Together && b.Together:
		return []string{""}
	case a.Together:
		return b.IssuerNames()
	case b.Together:
		return a.IssuerNames()
	}
	theirs := b.IssuerNames()
	return slices.DeleteFunc(a.IssuerNames(), func(name string) bool {
		_, both := slices.BinarySearch(theirs, name)
		return !both
	})
}

// Names returns the settings in list, each once and with commas between them. It has no values, so that anybody may
// read it.
func Names(list []Difference) string {
	var names []string
	for _, d := range list {
		if !slices.Contains(names, d.Setting) {
			names = append(names, d.Setting)
		}
	}
	return strings.Join(names, ", ")
}
