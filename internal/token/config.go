package token

import (
	"encoding/json"
	"fmt"
	"hash/maphash"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/health"
)

// Config configures a [Verifier]. Zero fields mean the defaults.
type Config struct {
	Issuers []Issuer
	// Together treats all tokens as coming from one issuer, whatever their iss is. The revocation settings of the first
	// entry in Issuers apply to all tokens, and an entry without a Name accepts any iss. The Name of an entry with
	// Discovery may differ from the tokens' iss by a trailing slash.
	Together bool
	// HTTPClient fetches key sets. Only its transport is used, and redirects are not followed; default
	// http.DefaultTransport
	HTTPClient *http.Client
	Logger     hclog.Logger // if nil, nothing is logged
	// Remember limits the cache of verified tokens, in bytes. Allow 85 bytes for each token in use; the cache grows on
	// demand. The signature of a cached token is not verified again while the issuers and keys are the same. 0: no
	// cache.
	Remember int64
	// KeyDir is a directory in which fetched public keys are saved. If an issuer's first fetch after a restart fails,
	// its saved keys are used until a fetch succeeds, provided that they are at most 24 hours old. The directory also
	// records which keys have verified a token. If KeyDir is empty, nothing is saved.
	KeyDir string
}

// Issuer is an issuer of tokens. Its keys come from exactly one of JWKSURL, Discovery, KeysFile, SecretFiles,
// KeysJSON, Secret and PublicKey.
type Issuer struct {
	// Name is the iss of the issuer's tokens. An empty Name matches tokens without iss, or with Config.Together all
	// tokens. Each * matches any characters except a slash, for issuers that share keys and settings, such as the
	// tenants of a provider.
	Name string
	// JWKSURL is the URL of the issuer's key set. It must use https, except on loopback or in a private network.
	JWKSURL string
	// Discovery reads the URL of the key set from Name + "/.well-known/openid-configuration" (OpenID Connect Discovery
	// 1.0). Name must then be a URL that meets the rules for JWKSURL.
	Discovery bool
	KeysFile  string // a file with a JWK set; it is read again when it changes
	// ReadKeysFile returns KeysFile, which has at most limit bytes, as standard JSON. By default the file must be that
	// already, so that applications link no parser for comments.
	ReadKeysFile func(path string, limit int64) ([]byte, error)
	// SecretFiles contain the secrets that tokens are signed with, as text, bytes, base64 or hex. They can also contain
	// public keys or certificates in PEM or DER, or JWKs, also quoted or in base64 or hex. A token may be signed with
	// any of them. The files are read again when they change.
	SecretFiles []string
	KeysJSON    []byte // a JWK set (RFC 7517)
	Secret      []byte // the HMAC key, byte for byte; a public key is refused
	// PublicKey is an *rsa.PublicKey, an *ecdsa.PublicKey or an ed25519.PublicKey, or a string or []byte with public
	// keys or certificates in PEM or DER, also in base64 or hex.
	PublicKey any
	// KeyID is the id of Secret or of the one key in PublicKey. Tokens that name another key are refused, and those
	// without a kid get this id. Default: the key has no id, and a token may have any kid.
	KeyID string
	// UnknownKeyID says that the key may have an id, by which it can be revoked, but that this id is not configured. A
	// token without a kid could then belong to any revoked key. Its claims get no header.kid, which makes its check
	// answer Unknown if any key was revoked after the token was issued.
	UnknownKeyID bool
	// NoKeys declares an issuer without keys, which needs Config.Together. The verifier then rejects every token, and
	// the entry only supplies [Verifier.Policy].
	NoKeys bool

	// Algorithms lists the accepted signature algorithms (RFC 7518). The default is RS*, PS*, ES* and EdDSA, and with
	// SecretFiles or Secret also HS256, HS384 and HS512. The HS algorithms never work with a public key.
	Algorithms []string
	Types      []string      // accepted values of typ, without "application/"; default: any value, or none
	Audiences  []string      // accepted values of aud; default: any value, or none
	Leeway     time.Duration // tolerated clock skew for exp and nbf, 0 to 5 min; for nbf at least [MaxEarly] applies
	// AnyAudience states that the issuer signs tokens for no other application. With JWKSURL or Discovery, a gateway
	// authenticates nobody unless this or Audiences is set.
	AnyAudience bool

	// These fields say how long the issuer's tokens live, and which claims name their user, session and so on.
	// [Verifier.Policy] copies them to the fields of the same names in [revocation.Settings], which documents them.
	MaxTokenLifetime, MaxSessionLifetime, Skew, LifetimeWithoutIAT time.Duration
	SessionClaim, UserClaim, ClientClaim, TenantClaim, ActorClaim  string
	UserPool                                                       string

	// LogoutUser widens a provider's logout that names both a session and a user: it also revokes the tokens of the
	// user's other sessions.
	LogoutUser bool
	// LogoutAudiences are the values of aud that a logout token may have besides Audiences: the ids of OAuth clients.
	// If both are empty, it may have any.
	LogoutAudiences []string
	// LogoutAddress is the URL to which this issuer sends Global Token Revocation requests. Only requests for this URL
	// are accepted. If it is empty, all are rejected.
	LogoutAddress string
	// LogoutFor lists the issuers whose users this issuer may log out by Global Token Revocation and Shared Signals.
	// If it is empty, the issuer may log out only its own users.
	LogoutFor []string

	Webhook  *Webhook  // how the issuer reports logouts by webhook; nil if it does not
	Keycloak *Keycloak // how to read the admin events of a Keycloak realm; nil: they are not read
}

// Limits of the configuration.
const (
	MaxIssuers = 1000
	// maxPolicyBytes limits the size of [Verifier.Policy] as JSON, because nodes store the policy and send it to each
	// other. It is enough for MaxIssuers issuers whose names and claim names have the maximum length.
	maxPolicyBytes = 2 << 20
	// refreshInterval is the interval at which key sets and key files are read again, with jitter.
	refreshInterval = 10 * time.Minute
	// MaxLeeway is the largest [Issuer.Leeway].
	MaxLeeway = 5 * time.Minute
	// MaxEarly is how long before its nbf a token is accepted, because the clock of its issuer may be ahead.
	MaxEarly = time.Minute
)

var asymmetricAlgorithms = []string{
	"RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA",
}

var hmacAlgorithms = []string{"HS256", "HS384", "HS512"}

// Verifier verifies the signature, times, type and audience of tokens from the configured issuers. It may be used
// concurrently. Create one with [NewVerifier].
type Verifier struct {
	issuers         atomic.Pointer[issuerSet]
	issuersReplaced chan struct{} // signals Run to restart with the new issuers; capacity 1
	client          *http.Client
	log             hclog.Logger
	cacheBytes      int64                 // the size limit of cache; 0 turns caching off
	cache           atomic.Pointer[cache] // verified tokens; nil if caching is off
	headers         headerCache
	proofs          *proofSet   // which keys and settings have accepted a token so far
	ready           atomic.Bool // Ready has returned true, and must never return false again
}

// NewVerifier validates cfg, and loads all keys that need no network. It starts no goroutine. Errors are
// *revocation.FieldError, or say what is wrong with a key set.
func NewVerifier(cfg Config) (*Verifier, error) {
	if cfg.Logger == nil {
		cfg.Logger = hclog.NewNullLogger()
	}

	if cfg.Remember < 0 {
		return nil, newFieldError("remember", "out_of_range", "must not be negative")
	}
	if cfg.Together && len(cfg.Issuers) == 0 {
		return nil, newFieldError("issuers", "missing", "at least one")
	}
	if len(cfg.Issuers) > MaxIssuers {
		return nil, newFieldError("issuers", "too_large", fmt.Sprintf("at most %d", MaxIssuers))
	}

	v := &Verifier{
		issuersReplaced: make(chan struct{}, 1),
		client:          newNoRedirectClient(cfg.HTTPClient), log: cfg.Logger.Named("token"),
		cacheBytes: cfg.Remember, headers: headerCache{seed: maphash.MakeSeed()},
		proofs: &proofSet{dir: cfg.KeyDir, unsavedIDs: make(chan string, 2*MaxIssuers)},
	}
	v.proofs.load()

	// Validate each issuer, and read those of its keys that need no network.
	list := make([]*issuer, 0, len(cfg.Issuers))
	for _, c := range cfg.Issuers {
		withIssuer := func(err error) error { // adds the name of the issuer if there are several
			if len(cfg.Issuers) > 1 {
				err = fmt.Errorf("%q: %w", c.Name, err)
			}
			return err
		}
		if err := c.validate(); err != nil {
			return nil, withIssuer(err)
		}
		if c.NoKeys && (!cfg.Together || len(cfg.Issuers) > 1) {
			return nil, withIssuer(newFieldError("keys", "conflict",
				"an issuer without keys is the only one, and needs Together"))
		}

		i := v.newIssuer(c)
		i.saved.dir = cfg.KeyDir
		i.acceptsAnyIss = cfg.Together && c.Name == ""
		i.slashOptional = cfg.Together && c.Discovery
		if err := i.readLocalKeys(); err != nil {
			return nil, withIssuer(err)
		}
		if isPlaintextURL(i.keySourceURL()) {
			v.log.Warn("keys are fetched without TLS: anybody who can change traffic in this network can forge tokens",
				"issuer", i.Name, "condition", health.KeysWithoutTLS.Name)
		}
		list = append(list, i)
	}

	issuers, err := newIssuerSet(list, cfg.Together)
	if err != nil {
		return nil, err
	}
	for _, i := range list {
		for _, name := range i.LogoutFor {
			if issuers.byName[name] == nil || strings.Contains(name, "*") {
				return nil, newFieldError("logout_for", "out_of_range", "names of entries, without *")
			}
		}
	}
	v.issuers.Store(issuers)
	v.resetCache()

	// Nodes store the policy and send it to each other, so it must be valid and of limited size.
	p := v.Policy()
	if err := p.Validate(); err != nil {
		return nil, err
	}
	if encoded, _ := json.Marshal(p); len(encoded) > maxPolicyBytes { // cannot fail for strings and numbers
		return nil, newFieldError("issuers", "too_large", "at most 2 MiB of names, claims and pools in all, as JSON")
	}

	for _, i := range list {
		i.aliasesKnown = p.NamesKnown(i.Name)
	}
	return v, nil
}

func newFieldError(field, kind, limit string) error {
	return &revocation.FieldError{Field: field, Kind: kind, Limit: limit}
}

// validate checks the settings, fills in the default algorithms, and normalizes algorithms and types.
func (i *Issuer) validate() error {
	if revocation.String(i.Name).Kind() != revocation.KindString {
		return newFieldError("issuer", "out_of_range", "at most 512 bytes of UTF-8")
	}

	sources := 0
	for _, given := range []bool{
		i.JWKSURL != "", i.Discovery, i.KeysFile != "", len(i.SecretFiles) > 0, i.KeysJSON != nil, i.NoKeys,
		i.Secret != nil, i.PublicKey != nil,
	} {
		if given {
			sources++
		}
	}
	if sources != 1 {
		return newFieldError("keys", "conflict",
			"exactly one of a JWKS URL, discovery, a file of keys, files of secrets and inline keys")
	}
	if i.KeyID != "" && (!i.hasDirectKey() || i.UnknownKeyID ||
		revocation.String(i.KeyID).Kind() != revocation.KindString) {
		return newFieldError("key_id", "conflict", "at most 512 bytes of UTF-8, and only for a secret or a public key")
	}

	if i.AnyAudience && len(i.Audiences) > 0 {
		return newFieldError("any_audience", "conflict", "either a list of audiences, or any")
	}

	if i.JWKSURL != "" {
		if err := validateURL("jwks_url", i.JWKSURL); err != nil {
			return err
		}
	}
	if i.Discovery {
		if strings.Contains(i.Name, "*") {
			return newFieldError("issuer", "conflict", "discovery does not work with *: set the URL of the key set")
		}
		if err := validateURL("issuer", i.Name); err != nil {
			return err
		}
	}

	// The lists are cloned before they are normalized, because they belong to the caller.
	if len(i.Algorithms) == 0 {
		i.Algorithms = asymmetricAlgorithms
		if len(i.SecretFiles) > 0 || i.Secret != nil {
			i.Algorithms = slices.Concat(asymmetricAlgorithms, hmacAlgorithms)
		}
	}
	i.Algorithms = slices.Clone(i.Algorithms)
	for n, a := range i.Algorithms {
		a = canonicalAlgorithm(a)
		i.Algorithms[n] = a
		if !slices.Contains(asymmetricAlgorithms, a) && !slices.Contains(hmacAlgorithms, a) {
			return newFieldError("algorithms", "out_of_range",
				fmt.Sprintf("one of %v or, if listed, %v", asymmetricAlgorithms, hmacAlgorithms))
		}
	}
	i.Types = slices.Clone(i.Types)
	for n, t := range i.Types {
		i.Types[n] = canonicalType(t)
	}

	if i.Leeway < 0 || i.Leeway > MaxLeeway {
		return newFieldError("leeway", "out_of_range", "0 to 5 min")
	}
	return i.validateEventSources()
}
