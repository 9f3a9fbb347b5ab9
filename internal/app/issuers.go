package app

import (
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/revokd/revokd/internal/textfile"
	"github.com/revokd/revokd/token"
)

const maxIssuersFile = 1 << 20

// issuersFile is the content of the file that --issuers names. docs/issuers.md describes each field.
type issuersFile struct {
	Issuers []issuerJSON `json:"issuers"`
}

type issuerJSON struct {
	Issuer             *string      `json:"issuer"` // nil is an error; "" means tokens without iss
	Discovery          bool         `json:"discovery"`
	JWKSURL            string       `json:"jwks_url"`
	SecretFile         texts        `json:"secret_file"`
	KeysFile           string       `json:"keys_file"`
	Algorithms         texts        `json:"algorithms"`
	Types              texts        `json:"types"`
	Audiences          texts        `json:"audiences"`
	Leeway             jsonDuration `json:"leeway"`
	Skew               jsonDuration `json:"skew"`
	MaxTokenLifetime   jsonDuration `json:"max_token_lifetime"`
	LifetimeWithoutIAT jsonDuration `json:"lifetime_without_iat"`
	MaxSessionLifetime jsonDuration `json:"max_session_lifetime"`
	UserClaim          string       `json:"user_claim"`
	SessionClaim       string       `json:"session_claim"`
	ClientClaim        string       `json:"client_claim"`
	TenantClaim        string       `json:"tenant_claim"`
	ActorClaim         string       `json:"actor_claim"`
	Logout             string       `json:"logout"`
	LogoutAddress      string       `json:"logout_address"`
	LogoutFor          texts        `json:"logout_for"`

	Webhook  *webhookJSON    `json:"webhook"`
	Keycloak *token.Keycloak `json:"keycloak"`
}

type webhookJSON struct {
	SecretFile texts               `json:"secret_file"`
	Provider   string              `json:"provider"`
	Rules      []token.WebhookRule `json:"rules"`
}

// issuerFields returns the names of the fields of an entry.
func issuerFields() []string {
	var names []string
	for f := range reflect.TypeFor[issuerJSON]().Fields() {
		names = append(names, f.Tag.Get("json"))
	}
	return names
}

// texts is one text or a list of texts.
type texts []string

func (t *texts) UnmarshalJSON(b []byte) error {
	var one string
	if json.Unmarshal(b, &one) == nil {
		*t = texts{one}
		return nil
	}
	var many []string
	if err := json.Unmarshal(b, &many); err != nil {
		return errors.New(`want a text, or a list such as ["a","b"]`)
	}
	*t = many
	return nil
}

type jsonDuration time.Duration

func (d *jsonDuration) UnmarshalJSON(b []byte) error {
	var s string
	if err := json.Unmarshal(b, &s); err != nil {
		return fmt.Errorf(`a duration must be a string such as "30s", "24h" or "7d", not %s`, b)
	}
	v, err := textfile.Duration(s)
	if err != nil {
		return fmt.Errorf(`a duration must be written as "30s", "24h" or "7d", not %q`, s)
	}
	*d = jsonDuration(v)
	return nil
}

// readIssuers reads the file that --issuers names.
func readIssuers(path string) ([]token.Issuer, error) {
	b, err := textfile.Read(path, maxIssuersFile)
	if err != nil {
		return nil, err
	}
	return parseIssuers(b, path)
}

// FilesOfIssuers returns the files that a file of issuers names, if they are in the same directory or below it. The paths are relative to it. A copy of the
// file needs them too.
func FilesOfIssuers(path string) ([]string, error) {
	if _, err := Validate(path, ""); err != nil {
		return nil, err
	}
	list, err := readIssuers(path)
	if err != nil {
		return nil, fmt.Errorf("--issuers: %w", err)
	}
	var names []string
	for _, i := range list {
		files := append([]string{i.KeysFile}, i.SecretFiles...)
		if i.Webhook != nil {
			files = append(files, i.Webhook.SecretFiles...)
		}
		if i.Keycloak != nil {
			files = append(files, i.Keycloak.SecretFile)
		}
		for _, file := range files {
			name, err := filepath.Rel(filepath.Dir(path), file)
			if file != "" && err == nil && filepath.IsLocal(name) && !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
	}
	return names, nil
}

// parseIssuers reads the content of the file at path.
func parseIssuers(b []byte, path string) ([]token.Issuer, error) {
	var file issuersFile
	b = textfile.JSON(b)
	if err := strictJSON(b, &file); err != nil {
		err = textfile.JSONError(b, err)
		if strings.Contains(err.Error(), "unknown field") {
			err = fmt.Errorf("%w; the file has a list of issuers, and each entry can have %s", err, strings.Join(issuerFields(), ", "))
		}
		return nil, fmt.Errorf("%s: malformed: %w", path, err)
	}
	if len(file.Issuers) == 0 {
		return nil, fmt.Errorf(`%s: missing: at least one issuer, as in {"issuers":[{"issuer":"https://id.example","discovery":true}]}`, path)
	}
	relative := func(name string) string {
		if name == "" || filepath.IsAbs(name) {
			return name
		}
		return filepath.Join(filepath.Dir(path), name)
	}
	out := make([]token.Issuer, 0, len(file.Issuers))
	for n, e := range file.Issuers {
		if e.Issuer == nil {
			return nil, fmt.Errorf(`%s: entry %d: issuer: missing: the iss of its tokens, or "" if they have none`, path, n+1)
		}
		if e.Logout != "" && e.Logout != "session" && e.Logout != "user" {
			return nil, fmt.Errorf(`%s: entry %d: logout: out of range: "session" or "user"`, path, n+1)
		}
		for n, name := range e.SecretFile {
			e.SecretFile[n] = relative(name)
		}
		var webhook *token.Webhook
		if w := e.Webhook; w != nil {
			webhook = &token.Webhook{Provider: w.Provider, Rules: w.Rules}
			for _, name := range w.SecretFile {
				webhook.SecretFiles = append(webhook.SecretFiles, relative(name))
			}
		}
		if e.Keycloak != nil {
			e.Keycloak.SecretFile = relative(e.Keycloak.SecretFile)
		}
		out = append(out, token.Issuer{
			Name: *e.Issuer, JWKSURL: e.JWKSURL, KeysFile: relative(e.KeysFile), SecretFiles: e.SecretFile, Discovery: e.Discovery,
			Algorithms: e.Algorithms, Types: e.Types, Audiences: e.Audiences,
			Leeway: time.Duration(e.Leeway), Skew: time.Duration(e.Skew),
			MaxTokenLifetime: time.Duration(e.MaxTokenLifetime), MaxSessionLifetime: time.Duration(e.MaxSessionLifetime),
			LifetimeWithoutIAT: time.Duration(e.LifetimeWithoutIAT),
			UserClaim:          e.UserClaim, SessionClaim: e.SessionClaim, ClientClaim: e.ClientClaim, TenantClaim: e.TenantClaim, ActorClaim: e.ActorClaim,
			LogoutUser: e.Logout == "user", LogoutAddress: e.LogoutAddress, LogoutFor: e.LogoutFor,
			Webhook: webhook, Keycloak: e.Keycloak,
		})
	}
	return out, nil
}
