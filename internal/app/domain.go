package app

import (
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/token"
)

// DomainConfig configures a single token issuer by flags, instead of an --issuers file. All tokens then share one
// namespace of users and sessions, whatever their iss is.
type DomainConfig struct {
	// SecretFiles hold one HMAC secret or public key each. A token may be signed with any of these keys.
	SecretFiles []string
	// Secret and PublicKey let a program that embeds a node pass its key directly, instead of in SecretFiles.
	Secret    []byte
	PublicKey any
	JWKSURL   string
	Issuer    string // accept only tokens of this issuer, whose keys are found by discovery
	// NoIssuer means that the node has no key. It takes only claims and tokens that callers have verified.
	NoIssuer bool
	// TokenLifetime is the longest lifetime of a token. Zero means 90 days for tokens with an iat claim, and an unknown
	// lifetime for tokens without it. Zero never shortens a longer lifetime that is already recorded in the node's
	// journal or its cluster.
	TokenLifetime time.Duration
	// UserClaim and SessionClaim are the claims that identify user and session. Empty: sub, sid or common equivalents.
	UserClaim, SessionClaim string
	// These are the fields of the same names in [token.Issuer].
	Audiences, LogoutAudiences []string
	AnyAudience                bool
}

const defaultTokenLifetime = 90 * 24 * time.Hour

// issuerFlags returns the names of the flags that are set and say who signs the tokens.
func (d *DomainConfig) issuerFlags() []string {
	var flags []string
	if len(d.SecretFiles) > 0 || d.Secret != nil || d.PublicKey != nil {
		flags = append(flags, "--jwt-secret-file")
	}
	if d.JWKSURL != "" {
		flags = append(flags, "--jwks-url")
	}
	if d.Issuer != "" {
		flags = append(flags, "--issuer")
	}
	if d.NoIssuer {
		flags = append(flags, "--no-issuer")
	}
	return flags
}

// sharedKeyHosts are JWKS hosts whose keys sign the tokens of all the provider's customers, so that a valid signature
// alone proves nothing.
var sharedKeyHosts = []string{
	"login.microsoftonline.com", "sts.windows.net", "login.windows.net", "login.microsoftonline.us", "login.partner.microsoftonline.cn",
	"www.googleapis.com",
}

func (d *DomainConfig) validate(issuersFile string, dev bool) error {
	given := d.issuerFlags()
	switch {
	case d.NoIssuer && (len(given) > 1 || issuersFile != "" || dev):
		return errors.New("--no-issuer: conflict: another flag says who signs the tokens. " +
			"A node with a key can do all that one without can, so remove --no-issuer, or else the other flag")
	case len(given) > 0 && issuersFile != "":
		return fmt.Errorf("%s, --issuers: conflict: the file of --issuers says who signs the tokens. Add an entry to it (with secret_file, jwks_url or discovery), or remove --issuers", given[0])
	case len(given) > 1:
		return fmt.Errorf("%s: conflict: use only one of them to say who signs the tokens. For several issuers use a file with --issuers", strings.Join(given, ", "))
	case len(given) == 0 && d.TokenLifetime != 0 && issuersFile != "":
		return errors.New("--token-lifetime, --issuers: conflict: each entry in the file of --issuers has its own max_token_lifetime and lifetime_without_iat")
	case len(given) == 0 && d.TokenLifetime != 0:
		return errors.New("--token-lifetime: conflict: it needs --jwt-secret-file, --issuer, --jwks-url or --no-issuer")
	case len(given) == 0 && issuersFile == "" && !dev:
		return errors.New("--jwt-secret-file, --issuer, --jwks-url or --issuers: missing: a node needs to know who " +
			"signs the tokens. Name a file with the secret or public key of your application, the URL of your " +
			"identity provider or of its key set, or a file with several issuers. If your applications verify the " +
			"tokens themselves, the node needs no key: use --no-issuer. To try revokd without configuration, use --dev")
	case (len(d.Audiences)+len(d.LogoutAudiences) > 0 || d.AnyAudience) && (len(given) == 0 || d.NoIssuer):
		return errors.New("--audience, --any-audience, --logout-audience: conflict: they need --jwt-secret-file, " +
			"--issuer or --jwks-url. Each entry in the file of --issuers has its own audiences")
	case len(d.Audiences) > 0 && d.AnyAudience:
		return errors.New("--audience, --any-audience: conflict: use only one of them")
	case d.TokenLifetime != 0 && (d.TokenLifetime < time.Second || d.TokenLifetime > revocation.Unlimited):
		return errors.New("--token-lifetime: out of range: 1s to 49y, or unlimited")
	}

	for _, c := range [][2]string{{"user", d.UserClaim}, {"session", d.SessionClaim}} {
		if err := validateClaimFlag(c[0], c[1], len(given) > 0, issuersFile); err != nil {
			return err
		}
	}

	// Refuse URLs that all customers of an identity provider share, because they do not identify the operator's tenant.
	if d.JWKSURL != "" {
		if u, err := url.Parse(d.JWKSURL); err == nil &&
			slices.Contains(sharedKeyHosts, strings.ToLower(u.Hostname())) {
			return errors.New("--jwks-url: not allowed: the provider uses these keys for all its customers, so other customers' tokens would be accepted. " +
				"Use --issuer with the URL of your tenant or project, which is the iss of your tokens")
		}
	}
	if u, err := url.Parse(d.Issuer); err == nil && u.Hostname() == "login.microsoftonline.com" &&
		multiTenantPath.MatchString(u.Path) {
		return errors.New("--issuer: not allowed: this URL stands for all tenants, whose tokens have a different iss. Put the id of your tenant into it. For several tenants use " +
			`--issuers with a file that has "issuer": "https://login.microsoftonline.com/*/v2.0"`)
	}
	return nil
}

// validateClaimFlag validates name as the value of --user-claim or --session-claim; role is "user" or "session". domain
// reports whether an issuer is configured by flags.
func validateClaimFlag(role, name string, domain bool, issuersFile string) error {
	flag := "--" + role + "-claim"
	_, err := revocation.CanonicalName(name)
	switch {
	case name == "":
		return nil
	case issuersFile != "":
		return fmt.Errorf("%s, --issuers: conflict: each entry in the file of --issuers has its own %s_claim", flag, role)
	case !domain:
		return fmt.Errorf("%s: conflict: it needs --jwt-secret-file, --issuer, --jwks-url or --no-issuer", flag)
	case err != nil:
		return fmt.Errorf("%s: %w", flag, err)
	case strings.ContainsAny(name, "=,\"' \t\r\n"):
		return fmt.Errorf("%s: malformed: want the name of one claim, such as %sId, or a path such as /%[2]s/id", flag, role)
	case slices.Contains([]string{"iss", "iat", "exp", "nbf"}, name):
		return fmt.Errorf("%s: not allowed: %s names no %s: give the tokens a claim that does", flag, name, role)
	}
	return nil
}

// multiTenantPath matches paths of Microsoft Entra that stand for several tenants.
var multiTenantPath = regexp.MustCompile(`^/(common|organizations|consumers)(/|$)`)

// Verifier returns the token verifier of a node that has only these settings.
func (d *DomainConfig) Verifier() (*token.Verifier, error) {
	if err := d.validate("", false); err != nil {
		return nil, err
	}
	issuer, _ := d.issuer() // validate has made sure that an issuer is configured
	return token.NewVerifier(token.Config{Issuers: []token.Issuer{issuer}, Together: true})
}

// policy returns the issuer settings of v, which was built from d or from an issuers file. It marks each token lifetime
// that is only a default as Omitted, so that the node can tell it from a lifetime that the operator has chosen.
func (d *DomainConfig) policy(v *token.Verifier) revocation.Policy {
	p := v.Policy()
	p.Default.Omitted = p.Together && d.TokenLifetime == 0
	p.Default.RefusesLonger = p.Default.Omitted
	for _, i := range v.Issuers() {
		if s, listed := p.Issuers[i.Name]; listed {
			s.Omitted = i.MaxTokenLifetime == 0
			s.RefusesLonger = s.Omitted
			p.Issuers[i.Name] = s
		}
	}
	return p
}

// issuer converts d for the token verifier. ok is false if no flag configures an issuer.
func (d *DomainConfig) issuer() (i token.Issuer, ok bool) {
	lifetime := d.TokenLifetime
	withoutIAT := d.TokenLifetime
	switch {
	case lifetime == 0:
		lifetime = defaultTokenLifetime
	case lifetime%revocation.Year == 0:
		// For a token without iat, the issue time is estimated as exp minus the lifetime. If the stated lifetime is too
		// long, a new token looks old, and an earlier logout revokes it. A value such as 10y or "unlimited" is more
		// likely a generous limit than the exact lifetime, so turn the estimate off for whole years.
		withoutIAT = 0
	}

	name := strings.TrimSuffix(d.Issuer, "/.well-known/openid-configuration") // users often paste the discovery URL
	return token.Issuer{
		Name: name, Discovery: d.Issuer != "", JWKSURL: d.JWKSURL, SecretFiles: d.SecretFiles, NoKeys: d.NoIssuer,
		Secret: d.Secret, PublicKey: d.PublicKey,
		MaxTokenLifetime: lifetime, LifetimeWithoutIAT: withoutIAT,
		UserClaim: d.UserClaim, SessionClaim: d.SessionClaim,
		Audiences: d.Audiences, AnyAudience: d.AnyAudience, LogoutAudiences: d.LogoutAudiences,
	}, len(d.issuerFlags()) > 0
}
