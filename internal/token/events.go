package token

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
)

// Webhook says how an issuer reports logouts in webhooks. This package does not receive webhooks; it only provides the
// settings through [Verifier.Issuers].
type Webhook struct {
	SecretFiles []string // a message may be signed with any of the secrets
	Provider    string   // selects the built-in rules for the events of a known identity provider
	Rules       []WebhookRule
}

// WebhookRule says which events revoke tokens. Its strings are JSON pointers into the event, such as /data/id.
type WebhookRule struct {
	If      map[string]any `json:"if"` // the values that an event must have
	User    string         `json:"user"`
	Session string         `json:"session"`
	Time    string         `json:"time"`
	Final   bool           `json:"final"` // the user or session never gets tokens again, so the event needs no time
}

// Keycloak is the service account with which a node reads the admin events of a Keycloak realm. This package does not
// read them; it only provides the settings through [Verifier.Issuers].
type Keycloak struct {
	SecretFile string `json:"secret_file"`
	ClientID   string `json:"client_id"` // default: revokd
	URL        string `json:"url"`       // the server's base URL; default: the issuer's name up to /realms/

	// SpareUnsavedLogins limits what a revoked refresh token ends to the clients that the saved events name. By default
	// the whole session ends with its last known client, which also reaches an exchange that Keycloak has yet to save.
	SpareUnsavedLogins bool `json:"spare_unsaved_logins"`
}

// RealmsPath separates the server URL from the realm in a Keycloak issuer name.
const RealmsPath = "/realms/"

func (i *Issuer) validateEventSources() error {
	k := i.Keycloak
	switch {
	case (k != nil || i.Webhook != nil) && strings.Contains(i.Name, "*"):
		return newFieldError("issuer", "conflict", "webhook and keycloak need the exact name of one issuer, without *")
	case k == nil:
		return nil
	case !strings.Contains(i.Name, RealmsPath):
		return newFieldError("issuer", "conflict", "with keycloak, a realm such as https://id.example/realms/shop")
	case k.URL != "":
		return validateURL("keycloak.url", k.URL)
	}
	return validateURL("issuer", i.Name)
}

// Issuers returns the settings of all issuers, sorted by name. They must not be changed.
func (v *Verifier) Issuers() (list []*Issuer) {
	byName := v.issuers.Load().byName
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		list = append(list, &byName[name].Issuer)
	}
	return list
}

// VerifyAction is [Verifier.VerifyReport] for the tokens that Keycloak sends to a client's Admin URL. Such a token has
// no iss, so its issuer is the one realm whose key has signed it.
func (v *Verifier) VerifyAction(ctx context.Context, raw string) (*Report, error) {
	p, err := parse(raw)
	if err != nil {
		return nil, err
	}

	// Try the current keys of every issuer that may be a Keycloak realm.
	all := v.issuers.Load()
	var realms, signers []*issuer
	for name, i := range all.byName {
		realm := all.together || strings.Contains(name, RealmsPath) && !strings.Contains(name, "*")
		if !realm || !slices.Contains(i.Algorithms, p.alg) {
			continue
		}
		realms = append(realms, i)
		if i.keys.Load() != nil {
			if _, err := p.findSigningKey(*i.keys.Load()); err == nil {
				signers = append(signers, i)
			}
		}
	}
	switch {
	case len(signers) == 1:
		return signers[0].newReport(p, signers[0].Name), nil
	case len(signers) > 1:
		return nil, newFieldError("token", "conflict", "a key of one realm: several realms have this one")
	}

	// The key may be new, so refetch the key sets. ErrKeysUnavailable takes precedence over other errors, because a
	// realm whose keys could not be fetched may have signed the token.
	err = all.unknownIssuerError(false)
	for _, i := range realms {
		_, failed := v.verifySignature(ctx, i, p, reportOptions)
		if failed == nil {
			return i.newReport(p, i.Name), nil
		}
		if !errors.Is(err, ErrKeysUnavailable) {
			err = failed
		}
	}
	return nil, err
}
