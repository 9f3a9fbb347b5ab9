package token

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/revocation"
)

// Config configures a [Verifier]. Zero fields mean the defaults.
type Config struct {
	Issuers []Issuer
	// Together: all tokens belong to one trust domain, whatever their iss is, and the settings of the first issuer apply to all. An issuer without a name then
	// accepts tokens with any iss. For an issuer with discovery, a slash at the end of the name does not matter.
	Together   bool
	HTTPClient *http.Client  // for key sets; only its transport is used, and redirects are not followed; default http.DefaultTransport
	Logger     hclog.Logger  // nil: no log
	Refresh    time.Duration // interval at which key sets and files are read again, with jitter; default 10 min, at least 1 s
	// Remember is the memory for verified tokens, in bytes. A remembered token is not verified again while its issuer and keys are the same. 0: none.
	Remember int64
}

// Issuer is an issuer of tokens. Its keys come from exactly one of JWKSURL, Discovery, KeysFile, SecretFiles and KeysJSON.
type Issuer struct {
	// Name is the iss of the issuer's tokens. An empty Name stands for tokens without iss, or for any iss: see [Config]. Each * stands for text without a
	// slash, for issuers that share keys and settings, such as the tenants of a provider.
	Name      string
	JWKSURL   string // https, or http on loopback or in a private network
	Discovery bool   // read the URL of the key set from Name + "/.well-known/openid-configuration" (OpenID Connect Discovery 1.0); Name is a URL like JWKSURL
	KeysFile  string // a file with a JWK set; it is read again when it changes
	// SecretFiles contain the secrets that tokens are signed with, as text, bytes, base64 or hex. They can also contain public keys or certificates in PEM, or
	// JWKs. A token may be signed with any of them. The files are read again when they change.
	SecretFiles []string
	KeysJSON    []byte // a JWK set (RFC 7517)
	// NoKeys takes the place of keys if issuers are together. The verifier then refuses every token, and only the
	// settings for the node count.
	NoKeys bool

	// Algorithms that tokens may be signed with (RFC 7518). By default the asymmetric ones are allowed: RS, PS, ES and EdDSA. With SecretFiles all are allowed.
	// Otherwise HS256, HS384 and HS512 must be listed. They work only with secrets.
	Algorithms []string
	Types      []string      // accepted values of typ, without "application/"; default: any value, or none
	Audiences  []string      // accepted values of aud; default: any value, or none
	Leeway     time.Duration // for exp and nbf; 0 to 5 min. nbf has at least [MaxEarly]

	// These fields have the meaning and the defaults of revocation.Settings.
	MaxTokenLifetime, MaxSessionLifetime, Skew, LifetimeWithoutIAT time.Duration
	SessionClaim, UserClaim, ClientClaim, TenantClaim, ActorClaim  string

	// LogoutUser: a logout token that names a session and its user means all tokens of the user. It is for issuers whose access tokens name no session.
	LogoutUser bool
	// LogoutAddress is where this issuer sends requests of Global Token Revocation. Only those for this address count. Empty: none do.
	LogoutAddress string
	// LogoutFor are the issuers whose users it may log out in that way, and by Shared Signals. Default: itself.
	LogoutFor []string

	Webhook  *Webhook  // nil: the issuer sends none
	Keycloak *Keycloak // nil: no admin events are read
}

// Limits.
const (
	MaxIssuers = 1000
	maxLeeway  = 5 * time.Minute
	// MaxEarly is how long before its nbf a token passes. The clock of its issuer may be ahead.
	MaxEarly = time.Minute
)

var asymmetric = []string{"RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA"}

var symmetric = []string{"HS256", "HS384", "HS512"}

// Verifier verifies tokens. See the package comment.
type Verifier struct {
	issuers  atomic.Pointer[issuers]
	replaced chan struct{} // holds one element when Run must take over new issuers
	client   *http.Client
	log      hclog.Logger
	refresh  time.Duration
	memory   *memory // nil if nothing is remembered
}

// NewVerifier checks the configuration and reads the keys in it and in files. It starts no goroutine. Errors are *revocation.FieldError, or say what is wrong
// with a key set.
func NewVerifier(cfg Config) (*Verifier, error) {
	if cfg.Logger == nil {
		cfg.Logger = hclog.NewNullLogger()
	}
	if cfg.Refresh == 0 {
		cfg.Refresh = 10 * time.Minute
	}
	if cfg.Refresh < time.Second {
		return nil, invalid("refresh", "out_of_range", "at least 1 s")
	}
	if cfg.Remember < 0 {
		return nil, invalid("remember", "out_of_range", "must not be negative")
	}
	if cfg.Together && len(cfg.Issuers) == 0 {
		return nil, invalid("issuers", "missing", "at least one")
	}
	if len(cfg.Issuers) > MaxIssuers {
		return nil, invalid("issuers", "too_large", fmt.Sprintf("at most %d", MaxIssuers))
	}
	v := &Verifier{replaced: make(chan struct{}, 1), client: keyClient(cfg.HTTPClient), log: cfg.Logger.Named("token"), refresh: cfg.Refresh, memory: newMemory(cfg.Remember)}
	list := make([]*issuer, 0, len(cfg.Issuers))
	for _, c := range cfg.Issuers {
		in := func(err error) error { // adds the name of the issuer if there are several
			if len(cfg.Issuers) > 1 {
				err = fmt.Errorf("%q: %w", c.Name, err)
			}
			return err
		}
		if err := c.validate(); err != nil {
			return nil, in(err)
		}
		if c.NoKeys && (!cfg.Together || len(cfg.Issuers) > 1) {
			return nil, in(invalid("keys", "conflict", "an issuer without keys is the only one, and needs Together"))
		}
		i := newIssuer(c, v.client, v.log)
		i.any, i.anySlash = cfg.Together && c.Name == "", cfg.Together && c.Discovery
		if err := i.readStatic(); err != nil {
			return nil, in(err)
		}
		if exposed(i.url()) {
			v.log.Warn("keys are fetched without TLS: anybody who can change traffic in this network can forge tokens",
				"issuer", i.Name)
		}
		list = append(list, i)
	}
	issuers, err := newIssuers(list, cfg.Together)
	if err != nil {
		return nil, err
	}
	for _, i := range list {
		for _, name := range i.LogoutFor {
			if issuers.byName[name] == nil || strings.Contains(name, "*") {
				return nil, invalid("logout_for", "out_of_range", "names of entries, without *")
			}
		}
	}
	v.issuers.Store(issuers)
	p := v.Policy()
	if err := p.Validate(); err != nil {
		return nil, err
	}
	return v, nil
}

func invalid(field, kind, limit string) error {
	return &revocation.FieldError{Field: field, Kind: kind, Limit: limit}
}

func (i *Issuer) validate() error {
	if revocation.String(i.Name).Kind() != revocation.KindString {
		return invalid("issuer", "out_of_range", "at most 512 bytes of UTF-8")
	}
	sources := 0
	for _, given := range []bool{i.JWKSURL != "", i.Discovery, i.KeysFile != "", len(i.SecretFiles) > 0, i.KeysJSON != nil, i.NoKeys} {
		if given {
			sources++
		}
	}
	if sources != 1 {
		return invalid("keys", "conflict", "exactly one of a JWKS URL, discovery, a file of keys, files of secrets and inline keys")
	}
	if i.JWKSURL != "" {
		if err := safeURL("jwks_url", i.JWKSURL); err != nil {
			return err
		}
	}
	if i.Discovery {
		if strings.Contains(i.Name, "*") {
			return invalid("issuer", "conflict", "discovery does not work with *: set the URL of the key set")
		}
		if err := safeURL("issuer", i.Name); err != nil {
			return err
		}
	}
	if len(i.Algorithms) == 0 {
		i.Algorithms = asymmetric
		if len(i.SecretFiles) > 0 {
			i.Algorithms = slices.Concat(asymmetric, symmetric)
		}
	}
	i.Algorithms = slices.Clone(i.Algorithms)
	for n, a := range i.Algorithms {
		a = canonicalAlgorithm(a)
		i.Algorithms[n] = a
		if !slices.Contains(asymmetric, a) && !slices.Contains(symmetric, a) {
			return invalid("algorithms", "out_of_range", fmt.Sprintf("one of %v or, if listed, %v", asymmetric, symmetric))
		}
	}
	i.Types = slices.Clone(i.Types)
	for n, t := range i.Types {
		i.Types[n] = canonicalType(t)
	}
	if i.Leeway < 0 || i.Leeway > maxLeeway {
		return invalid("leeway", "out_of_range", "0 to 5 min")
	}
	return i.validateEvents()
}
