// Package revokdjwt verifies a JWT with golang-jwt and checks in the same call that it has not been revoked.
//
// # What it knows
//
// [Verifier.Verify] replaces jwt.ParseWithClaims. The keys come from a jwt.Keyfunc, as before. The [Config] fixes the algorithms, the issuer and the audience. Its function
// Allow, usually that of a client.Client, says whether the claims may pass.
//
// # What it promises
//
//   - The revocation check reads the same text whose signature was verified, by the rules of package token. Some tokens are refused before golang-jwt sees them: those with a
//     name that occurs twice, with lenient base64, with crit, or longer than 64 KiB. The claims also have the token's key id and hash, as header.kid and token.sha256.
//   - Only the listed algorithms are accepted, and "none" never is. If the Config names an issuer, a token must have exp.
//   - The revocation check comes after the signature and the times have been verified.
//   - Errors match those of golang-jwt (jwt.ErrTokenExpired), of package token (token.ErrMalformed), or client.ErrRevoked and client.ErrUnknown.
//
// # Concurrency
//
// A [Verifier] may be used concurrently if the functions of its Config may. The zero Verifier is not usable.
package revokdjwt

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/token"
)

// ErrConfig: the configuration cannot be used.
var ErrConfig = errors.New("revokdjwt: invalid configuration")

// Config of [New]. Zero fields mean the defaults.
type Config struct {
	// Allow returns nil if the token may pass, or an error that matches client.ErrRevoked or client.ErrUnknown. Usually Client.Allow. Required,
	// unless AllowContext is set.
	Allow func(*revocation.Claims) error
	// AllowContext takes the place of Allow. Usually Client.AllowContext, which does not miss revocations that the context names (see client.WithAfter).
	AllowContext func(context.Context, *revocation.Claims) error
	// Keys returns the key of a token by its kid. If the token has no kid, Keys may put the id of the key into the header, so that the revocation check knows
	// it. If the keys are not available at the moment, the error should match client.ErrUnknown, so that the answer is 503 and not 401. Required.
	Keys jwt.Keyfunc
	// Algorithms lists the accepted algorithms, such as ES256. Required.
	Algorithms []string
	// Issuer that a token must name. Without it a revocation by iss would be useless, because the same keys could sign tokens of another issuer. Each * stands
	// for text without a slash. Required, unless AnyIssuer or NoIssuer is set.
	Issuer string
	// AnyIssuer accepts every iss, and tokens without iss. It is for nodes that were started with --jwt-secret-file or --jwks-url.
	AnyIssuer bool
	// NoIssuer accepts only tokens without iss. It is for nodes whose issuers file has an entry for such tokens.
	NoIssuer bool
	// Audience lists the accepted audiences. Empty: every audience.
	Audience []string
	// Leeway for exp and nbf. At most 5 min, which is less than revocations outlive their tokens. nbf has at
	// least [token.MaxEarly].
	Leeway time.Duration
	// NewClaims makes the value that golang-jwt decodes into, so that the caller can have a type of its own. Nil: jwt.MapClaims.
	NewClaims func() jwt.Claims
	// Now is the clock of golang-jwt. Nil: the system's clock.
	Now func() time.Time
}

// Verifier verifies and checks tokens.
type Verifier struct {
	cfg       Config
	parser    *jwt.Parser
	validator *jwt.Validator
}

// New checks the configuration. Errors match [ErrConfig].
func New(cfg Config) (*Verifier, error) {
	nameEd25519()
	bad := func(field, limit string) (*Verifier, error) {
		return nil, fmt.Errorf("%w: %s: %s", ErrConfig, field, limit)
	}
	switch {
	case cfg.Allow == nil && cfg.AllowContext == nil:
		return bad("Allow", "required")
	case cfg.Keys == nil:
		return bad("Keys", "required")
	case len(cfg.Algorithms) == 0:
		return bad("Algorithms", "required")
	case slices.ContainsFunc(cfg.Algorithms, func(a string) bool { return strings.EqualFold(a, "none") || jwt.GetSigningMethod(a) == nil }):
		return bad("Algorithms", "must be names that golang-jwt knows, and not none")
	case cfg.Issuer == "" && !cfg.AnyIssuer && !cfg.NoIssuer:
		return bad("Issuer", "required, unless AnyIssuer or NoIssuer is set")
	case cfg.Issuer != "" && (cfg.AnyIssuer || cfg.NoIssuer) || cfg.AnyIssuer && cfg.NoIssuer:
		return bad("Issuer", "only one of Issuer, AnyIssuer and NoIssuer")
	case cfg.Leeway < 0 || cfg.Leeway > 5*time.Minute:
		return bad("Leeway", "0 to 5 min")
	}
	if cfg.AllowContext == nil {
		allow := cfg.Allow
		cfg.AllowContext = func(_ context.Context, claims *revocation.Claims) error { return allow(claims) }
	}
	if cfg.NewClaims == nil {
		cfg.NewClaims = func() jwt.Claims { return jwt.MapClaims{} }
	}
	var methods []string // as golang-jwt spells them
	for _, a := range cfg.Algorithms {
		methods = append(methods, jwt.GetSigningMethod(a).Alg())
	}
	options := []jwt.ParserOption{
		jwt.WithValidMethods(methods), jwt.WithStrictDecoding(), jwt.WithLeeway(cfg.Leeway),
	}
	if cfg.Issuer != "" {
		options = append(options, jwt.WithExpirationRequired())
	}
	if cfg.Issuer != "" && !strings.Contains(cfg.Issuer, "*") {
		options = append(options, jwt.WithIssuer(cfg.Issuer))
	}
	if len(cfg.Audience) > 0 {
		options = append(options, jwt.WithAudience(cfg.Audience...))
	}
	if cfg.Now != nil {
		options = append(options, jwt.WithTimeFunc(cfg.Now))
	}
	parser := jwt.NewParser(append(options, jwt.WithoutClaimsValidation())...)
	return &Verifier{cfg: cfg, parser: parser, validator: jwt.NewValidator(options...)}, nil
}

// early are claims whose nbf counts as earlier, because golang-jwt has only one leeway for nbf and exp.
type early struct {
	jwt.Claims
	by time.Duration
}

func (e early) GetNotBefore() (*jwt.NumericDate, error) {
	nbf, err := e.Claims.GetNotBefore()
	if nbf != nil {
		nbf = &jwt.NumericDate{Time: nbf.Add(-e.by)}
	}
	return nbf, err
}

// Validate keeps the checks that the caller's type of claims has.
func (e early) Validate() error {
	if own, ok := e.Claims.(jwt.ClaimsValidator); ok {
		return own.Validate()
	}
	return nil
}

// nameEd25519 makes golang-jwt accept EdDSA under the name that RFC 9864 gives it for Ed25519 keys. Only such keys verify with it.
func nameEd25519() {
	if jwt.GetSigningMethod("Ed25519") == nil {
		jwt.RegisterSigningMethod("Ed25519", func() jwt.SigningMethod { return jwt.SigningMethodEdDSA })
	}
}

// Token is a verified token.
type Token struct {
	*jwt.Token                    // as golang-jwt returns it
	Revocation *revocation.Claims // the claims that were checked; for Client.OnRevoked
}

// Verify verifies a token and checks that it is not revoked. Only Keys and AllowContext may wait.
func (v *Verifier) Verify(ctx context.Context, raw string) (*Token, error) {
	t, err := v.parse(ctx, raw)
	if err != nil {
		return nil, err
	}
	if err := v.cfg.AllowContext(ctx, t.Revocation); err != nil {
		return nil, err
	}
	return t, nil
}

// Claims verifies a token and leaves the revocation check to the caller. It is for Config.Claims of packages revokdhttp and revokdgrpc, which make the check
// themselves.
func (v *Verifier) Claims(ctx context.Context, raw string) (*revocation.Claims, error) {
	t, err := v.parse(ctx, raw)
	if err != nil {
		return nil, err
	}
	return t.Revocation, nil
}

func (v *Verifier) parse(ctx context.Context, raw string) (*Token, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	// This comes first, so that both parsers read a text with only one meaning.
	claims, err := token.ParseUnverified(raw)
	if err != nil {
		return nil, err
	}
	parsed, err := v.parser.ParseWithClaims(raw, v.cfg.NewClaims(), v.cfg.Keys)
	if err != nil {
		return nil, err
	}
	if err := v.validator.Validate(early{parsed.Claims, max(token.MaxEarly-v.cfg.Leeway, 0)}); err != nil {
		return nil, fmt.Errorf("%w: %w", jwt.ErrTokenInvalidClaims, err)
	}
	// A revocation names the exact claim iss. A type of the caller's may decode "ISS" as well, so the issuer is read from these claims.
	if !v.mayIssue(claims) {
		return nil, fmt.Errorf("%w: %w", jwt.ErrTokenInvalidClaims, jwt.ErrTokenInvalidIssuer)
	}
	if kid, _ := parsed.Header["kid"].(string); kid != "" {
		claims.SetHeaderKID(kid)
	}
	return &Token{Token: parsed, Revocation: claims}, nil
}

// mayIssue reports whether the issuer of a token is acceptable.
func (v *Verifier) mayIssue(c *revocation.Claims) bool {
	iss := c.Issuer()
	switch {
	case v.cfg.AnyIssuer:
		return true
	case v.cfg.NoIssuer:
		kind := c.Lookup("iss").Kind()
		return kind == revocation.KindMissing || kind == revocation.KindString && iss == ""
	}
	return iss != "" && revocation.MatchIssuer(v.cfg.Issuer, iss)
}
