package app

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/cluster"
	"github.com/revokd/revokd/internal/shared/platform"
	"github.com/revokd/revokd/internal/shared/textfile"
	"github.com/revokd/revokd/internal/token"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// maxIssuersFileBytes is the size limit of the --issuers file. It allows token.MaxIssuers entries with the longest
// names.
const maxIssuersFileBytes = 4 << 20

// tokenCacheBytes returns the size to which the cache of verified tokens may grow: enough for about 800 000 tokens, but
// at most a third of the heap's limit.
func tokenCacheBytes() int64 { return min(64<<20, platform.HeapLimit()/3) }

// issuersFile is the JSON schema of the --issuers file.
type issuersFile struct {
	Issuers []issuerJSON `json:"issuers"`
}

type issuerJSON struct {
	Issuer             *string      `json:"issuer"` // nil is an error; "" means tokens without iss
	Discovery          bool         `json:"discovery"`
	JWKSURL            string       `json:"jwks_url"`
	SecretFile         stringList   `json:"secret_file"`
	KeysFile           string       `json:"keys_file"`
	Algorithms         stringList   `json:"algorithms"`
	Types              stringList   `json:"types"`
	Audiences          stringList   `json:"audiences"`
	AnyAudience        bool         `json:"any_audience"`
	Leeway             jsonDuration `json:"leeway"`
	Skew               jsonDuration `json:"skew"`
	MaxTokenLifetime   Lifetime     `json:"max_token_lifetime"`
	LifetimeWithoutIAT jsonDuration `json:"lifetime_without_iat"`
	MaxSessionLifetime Lifetime     `json:"max_session_lifetime"`
	UserClaim          string       `json:"user_claim"`
	SessionClaim       string       `json:"session_claim"`
	ClientClaim        string       `json:"client_claim"`
	TenantClaim        string       `json:"tenant_claim"`
	ActorClaim         string       `json:"actor_claim"`
	UserPool           string       `json:"user_pool"`
	Logout             string       `json:"logout"`
	LogoutAudiences    stringList   `json:"logout_audiences"`
	LogoutAddress      string       `json:"logout_address"`
	LogoutFor          stringList   `json:"logout_for"`

	Webhook  *webhookJSON    `json:"webhook"`
	Keycloak *token.Keycloak `json:"keycloak"`
}

type webhookJSON struct {
	SecretFile stringList          `json:"secret_file"`
	Provider   string              `json:"provider"`
	Rules      []token.WebhookRule `json:"rules"`
}

// issuerFields returns the JSON keys that an entry of the --issuers file may have.
func issuerFields() []string {
	var names []string
	for f := range reflect.TypeFor[issuerJSON]().Fields() {
		names = append(names, f.Tag.Get("json"))
	}
	return names
}

// stringList is a JSON value that may be one string or an array of strings.
type stringList []string

func (t *stringList) UnmarshalJSON(b []byte) error {
	var one string
	if json.Unmarshal(b, &one) == nil {
		*t = stringList{one}
		return nil
	}
	var many []string
	if err := json.Unmarshal(b, &many); err != nil {
		return errors.New(`want a string, or a list such as ["a","b"]`)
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

func readIssuers(path string) ([]token.Issuer, error) {
	b, err := readJSON(path, maxIssuersFileBytes)
	if err != nil {
		return nil, err
	}
	return parseIssuers(b, path)
}

// fetchDigests fetches the hashes of another node's issuer settings and signing keys, so that the two nodes'
// configurations can be compared.
func (a *agent) fetchDigests(ctx context.Context, name, addr string) (map[string]string, error) {
	peer := a.peerClient(cluster.Member{Name: name, Meta: cluster.Meta{APIAddr: addr}})
	res, err := peer.Identity(ctx, connect.NewRequest(&revokdv1.IdentityRequest{}))
	if err != nil {
		return nil, err
	}
	// Use the open connection to also learn which of our signing keys have verified a token on that node.
	fetchVerifiedKeys(ctx, a.verifier, peer)
	return res.Msg.GetDigests(), nil
}

// FilesOfIssuers returns the key and secret files that the --issuers file at path refers to, relative to its directory,
// so that setup can copy them along. Files outside that directory are omitted.
func FilesOfIssuers(path string) ([]string, error) {
	if _, err := Validate(path, ""); err != nil {
		return nil, err
	}
	list, err := readIssuers(path)
	if err != nil {
		return nil, fmt.Errorf("--issuers: %w", err)
	}

	var names []string
	for _, file := range referencedFiles(list) {
		name, err := filepath.Rel(filepath.Dir(path), file)
		if file != "" && err == nil && filepath.IsLocal(name) && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names, nil
}

// referencedFiles returns the paths of the issuers' keys and secrets. Some may be empty.
func referencedFiles(list []token.Issuer) (files []string) {
	for _, i := range list {
		files = append(append(files, i.KeysFile), i.SecretFiles...)
		if i.Webhook != nil {
			files = append(files, i.Webhook.SecretFiles...)
		}
		if i.Keycloak != nil {
			files = append(files, i.Keycloak.SecretFile)
		}
	}
	return files
}

// parseIssuers parses b, the content of the --issuers file at path. File names in it are relative to that file.
func parseIssuers(b []byte, path string) ([]token.Issuer, error) {
	var file issuersFile
	if err := unmarshalStrict(b, &file); err != nil {
		if typed, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
			err = fmt.Errorf("line %d: %w", textfile.LineOf(b, int(typed.Offset)), err)
		}
		if strings.Contains(err.Error(), "unknown field") {
			err = fmt.Errorf("%w; the file has a list of issuers, and each entry can have %s", err, strings.Join(issuerFields(), ", "))
		}
		return nil, fmt.Errorf("%s: malformed: %w", path, err)
	}
	if len(file.Issuers) == 0 {
		return nil, fmt.Errorf(`%s: missing: at least one issuer, as in {"issuers":[{"issuer":"https://id.example","discovery":true}]}`, path)
	}

	relative := func(name string) string {
		if name == "" {
			return name
		}
		return textfile.Join(filepath.Dir(path), name)
	}

	out := make([]token.Issuer, 0, len(file.Issuers))
	for n, e := range file.Issuers {
		if e.Issuer == nil {
			return nil, fmt.Errorf(`%s: entry %d: issuer: missing: the iss of its tokens, or "" if they have none`, path, n+1)
		}
		if e.Logout != "" && e.Logout != "session" && e.Logout != "user" {
			return nil, fmt.Errorf(`%s: entry %d: logout: out of range: "session" or "user"`, path, n+1)
		}
		limits := map[string]stringList{"algorithms": e.Algorithms, "types": e.Types, "audiences": e.Audiences}
		for name, l := range limits {
			if l != nil && len(l) == 0 { // it would accept more than a list of one
				return nil, fmt.Errorf("%s: entry %d: %s: missing: list at least one, or leave it out", path, n+1, name)
			}
		}

		// Resolve the file names, and convert the entry.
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
			ReadKeysFile: readJSON,
			Algorithms:   e.Algorithms, Types: e.Types, Audiences: e.Audiences, AnyAudience: e.AnyAudience,
			Leeway: time.Duration(e.Leeway), Skew: time.Duration(e.Skew),
			MaxTokenLifetime: time.Duration(e.MaxTokenLifetime), MaxSessionLifetime: time.Duration(e.MaxSessionLifetime),
			LifetimeWithoutIAT: time.Duration(e.LifetimeWithoutIAT),
			UserClaim:          e.UserClaim, SessionClaim: e.SessionClaim, ClientClaim: e.ClientClaim, TenantClaim: e.TenantClaim, ActorClaim: e.ActorClaim,
			LogoutUser: e.Logout == "user", LogoutAddress: e.LogoutAddress, LogoutFor: e.LogoutFor,
			LogoutAudiences: e.LogoutAudiences, UserPool: e.UserPool, Webhook: webhook, Keycloak: e.Keycloak,
		})
	}
	return out, nil
}
