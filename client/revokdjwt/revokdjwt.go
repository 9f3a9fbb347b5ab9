// Package revokdjwt verifies a JWT with golang-jwt and checks in the same call that it has not been revoked.
//
// It is for code that needs its own jwt.Keyfunc or claims type. To protect a service, use revokdhttp.Protect or
// revokdgrpc.Protect. Their cache holds fifty times as many tokens in the same memory.
//
// # Usage
//
// [Verifier.Verify] replaces jwt.ParseWithClaims. The keys come from a jwt.Keyfunc, as before. The [Config] fixes the
// algorithms, the issuer and the audience. Its function Allow, usually that of a client.Client, says whether the claims
// may pass.
//
// # What it promises
//
//   - The revocation check reads the same bytes whose signature was verified, by the rules of package token. Some
//     tokens are refused before golang-jwt sees them: those with a name that occurs twice, with lenient base64, with
//     crit, or longer than 64 KiB. The claims also have the token's key id and hash, as header.kid and token.sha256.
//   - Only the listed algorithms are accepted, and "none" never is. If the Config names an issuer, a token must have
//     exp.
//   - The revocation check comes after the signature and the times have been verified.
//   - Errors match client.ErrRevoked, client.ErrUnknown, the error of the context, or client.ErrInvalid. The last also
//     match those of golang-jwt (jwt.ErrTokenExpired) or of package token (token.ErrMalformed).
//
// # The cache
//
// A Verifier caches the tokens that it has verified, in at most Config.Remember bytes, and evicts the least recently
// used first. A cached token is not parsed again, and its signature is not verified again.
//
//   - The times and the revocation are checked for each request.
//   - Keys is called for each request. A cached signature check counts only while Keys returns a key with the same
//     value as the one that verified it, alone or in a jwt.VerificationKeySet.
//   - Each caller gets claims of its own, and may change them.
//   - A type from Config.NewClaims is decoded and validated for each request.
//   - Tokens of a signing method that is not part of golang-jwt are not cached.
//
// # Concurrency
//
// A [Verifier] may be used concurrently if the functions of its Config may. The zero Verifier is not usable.
//
// # Keys and memory
//
// The cache needs about 10 KB per token, and a heap dump shows the raw tokens and their key.
//
// If Config.Keys uses the library MicahParks/keyfunc, note that it starts without keys while the identity provider is
// down. Until it has keys, return an error that wraps client.ErrUnknown, or good tokens get 401. By default that
// library also accepts a removed key until its hourly refetch, so revoke a stolen key in revokd too.
package revokdjwt

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/shared/clientapi"
	"github.com/revokd/revokd/internal/token"
	"github.com/revokd/revokd/revocation"
)

// ErrConfig: the configuration cannot be used.
var ErrConfig = clientapi.Mark(errors.New("revokdjwt: invalid configuration"), client.ErrConfig)

// Config configures [New]. Zero fields mean the defaults.
type Config struct {
	// Allow returns nil if the token is accepted, or an error that matches client.ErrRevoked or client.ErrUnknown.
	// Usually Client.Allow. Required, unless AllowContext is set.
	Allow func(*revocation.Claims) error
	// AllowContext is used instead of Allow if set. Usually Client.AllowContext, whose check is sure to see the
	// revocations that client.WithAfter has recorded in the context.
	AllowContext func(context.Context, *revocation.Claims) error
	// Keys returns the verification key for a token, usually by its kid. If the token has no kid, Keys may put the
	// key's id into the header, so that the revocation check knows it. If the keys are unavailable, the error should
	// match client.ErrUnknown, so that the answer is 503 and not 401. Keys is called for each request. It should not
	// change the claims. A []byte is an HMAC secret, and verifies nothing if it holds a public key. Required.
	Keys jwt.Keyfunc
	// Algorithms lists the accepted algorithms, such as ES256. Required.
	Algorithms []string
	// Issuer is the iss that a token must have; each * matches text without a slash. Revocations usually apply to one
	// issuer, so a token with a different iss would evade them. Required, unless AnyIssuer or NoIssuer is set.
	Issuer string
	// AnyIssuer accepts every iss, and tokens without iss. It is for nodes that were started with --jwt-secret-file or
	// --jwks-url.
	AnyIssuer bool
	// NoIssuer accepts only tokens without iss. It is for nodes whose issuers file has an entry for such tokens.
	NoIssuer bool
	// Audience lists the accepted values of aud. If it is empty, aud is not checked.
	Audience []string
	// Leeway is the tolerated clock skew for exp and nbf. It is at most 5 min, so that a token is never accepted after
	// its revocation has expired. The leeway for nbf is at least a minute.
	Leeway time.Duration
	// NewClaims makes the value that golang-jwt decodes into, so that the caller can use its own claims type. Nil:
	// jwt.MapClaims. Each call must return a new pointer or a new jwt.MapClaims, or requests would see each other's
	// claims.
	NewClaims func() jwt.Claims
	// Now returns the time against which exp and nbf are checked. If it is nil, time.Now is used.
	Now func() time.Time
	// Remember is the size of the cache of verified tokens, in bytes. Default [DefaultRemember]. Negative: no cache.
	Remember int64
}

// DefaultRemember is the default of Config.Remember.
const DefaultRemember = 32 << 20

// Verifier verifies tokens with golang-jwt and checks that they are not revoked.
type Verifier struct {
	cfg        Config
	algorithms []string // cfg.Algorithms, with aliases replaced by golang-jwt's own names
	decoder    token.Decoder
	parser     *jwt.Parser // used only to produce golang-jwt's own errors
	validator  *jwt.Validator
	cache      *tokenCache // nil if the cache is off

	// checkedSecrets remembers the HMAC secrets that have passed checkSecret, because that check takes longer than
	// verifying a token. The index is the low byte of the secret's CRC-32.
	checkedSecrets [256]atomic.Pointer[keyCopy]
}

// New returns a Verifier for cfg. Errors match [ErrConfig].
func New(cfg Config) (*Verifier, error) {
	registerEd25519Alias()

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
	case slices.ContainsFunc(cfg.Algorithms, func(a string) bool {
		return strings.EqualFold(a, "none") || jwt.GetSigningMethod(a) == nil
	}):
		return bad("Algorithms", "must be names that golang-jwt knows, and not none")
	case cfg.Issuer == "" && !cfg.AnyIssuer && !cfg.NoIssuer:
		return bad("Issuer", "required, unless AnyIssuer or NoIssuer is set")
	case cfg.Issuer != "" && (cfg.AnyIssuer || cfg.NoIssuer) || cfg.AnyIssuer && cfg.NoIssuer:
		return bad("Issuer", "only one of Issuer, AnyIssuer and NoIssuer")
	case cfg.Leeway < 0 || cfg.Leeway > 5*time.Minute:
		return bad("Leeway", "0 to 5 min")
	case cfg.NewClaims != nil && !canDecodeInto(cfg.NewClaims()):
		return bad("NewClaims", "must return a pointer, such as &MyClaims{}, or jwt.MapClaims")
	}

	if cfg.AllowContext == nil {
		allow := cfg.Allow
		cfg.AllowContext = func(_ context.Context, claims *revocation.Claims) error { return allow(claims) }
	}
	if cfg.Now == nil {
		cfg.Now = func() time.Time { return time.Now() }
	}

	// Translate the configuration into the options of golang-jwt. It does not support issuer patterns, so validate
	// checks those.
	var methods []string
	for _, a := range cfg.Algorithms {
		methods = append(methods, jwt.GetSigningMethod(a).Alg())
	}
	options := []jwt.ParserOption{
		jwt.WithValidMethods(methods), jwt.WithStrictDecoding(), jwt.WithLeeway(cfg.Leeway), jwt.WithTimeFunc(cfg.Now),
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

	return &Verifier{
		cfg: cfg, algorithms: methods, parser: jwt.NewParser(options...), validator: jwt.NewValidator(options...),
		cache: newTokenCache(cmp.Or(cfg.Remember, DefaultRemember)),
	}, nil
}

// canDecodeInto reports whether a payload can be decoded into claims.
func canDecodeInto(claims jwt.Claims) bool {
	_, isMap := claims.(jwt.MapClaims)
	v := reflect.ValueOf(claims)
	return isMap || v.Kind() == reflect.Pointer && !v.IsNil()
}

// earlyNBFClaims wraps claims and moves their nbf earlier. That gives nbf a larger leeway than exp, although golang-jwt
// has one setting for both.
type earlyNBFClaims struct {
	jwt.Claims
	shift time.Duration
}

func (e earlyNBFClaims) GetNotBefore() (*jwt.NumericDate, error) {
	nbf, err := e.Claims.GetNotBefore()
	if nbf != nil {
		nbf = &jwt.NumericDate{Time: nbf.Add(-e.shift)}
	}
	return nbf, err
}

// Validate forwards to the wrapped claims, so that a custom claims type keeps its own validation.
func (e earlyNBFClaims) Validate() error {
	if own, ok := e.Claims.(jwt.ClaimsValidator); ok {
		return own.Validate()
	}
	return nil
}

// registerEd25519Alias registers "Ed25519", the algorithm name from RFC 9864, as an alias of EdDSA in golang-jwt. Only
// Ed25519 keys verify with that method.
func registerEd25519Alias() {
	if jwt.GetSigningMethod("Ed25519") == nil {
		jwt.RegisterSigningMethod("Ed25519", func() jwt.SigningMethod { return jwt.SigningMethodEdDSA })
	}
}

// Token is a verified token.
type Token struct {
	*jwt.Token                    // as golang-jwt returns it
	Revocation *revocation.Claims // the claims that were checked, in the form that Client.OnRevoked takes
}

// Verify verifies a token and checks that it is not revoked. It blocks only if Config.Keys or Config.AllowContext does.
func (v *Verifier) Verify(ctx context.Context, raw string) (*Token, error) {
	t, claims, err := v.verify(ctx, raw)
	if err != nil {
		return nil, markInvalid(err)
	}
	if err := v.cfg.AllowContext(ctx, claims); err != nil {
		return nil, err
	}
	t.Valid = true
	return &Token{Token: t, Revocation: claims}, nil
}

// markInvalid makes an error of verify match client.ErrInvalid. It leaves errors alone that have another meaning, such
// as unavailable keys or an ended context.
func markInvalid(err error) error {
	switch {
	case err == nil, errors.Is(err, client.ErrUnknown), errors.Is(err, client.ErrRevoked),
		errors.Is(err, token.ErrKeysUnavailable),
		errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return err
	}
	return clientapi.Mark(err, client.ErrInvalid)
}

// verify performs the steps of jwt.ParseWithClaims, with the same errors, but skips those whose results are cached.
func (v *Verifier) verify(ctx context.Context, raw string) (*jwt.Token, *revocation.Claims, error) {
	if err := ctx.Err(); err != nil {
		return nil, nil, err
	}

	var err error
	hash, e := v.cache.find(raw)
	cached := e != nil
	if !cached {
		if e, err = v.parse(raw); err != nil {
			return nil, nil, err
		}
	}

	t, err := e.newToken(v.cfg.NewClaims)
	if err != nil {
		return nil, nil, err
	}
	keys, err := v.cfg.Keys(t)
	if err != nil {
		return nil, nil, fmt.Errorf("%w: error while executing keyfunc: %w", jwt.ErrTokenUnverifiable, err)
	}

	// Keys may have changed the token. Cached results do not apply to a changed token.
	sameSignature := e.signatureUnchanged(t)
	sameClaims := v.cfg.NewClaims == nil && e.claimsUnchanged(t)

	// Verify the signature, unless the key that verified it earlier is still among those that Config.Keys returns.
	if !sameSignature || !e.key.Load().matchesAny(keys) {
		signer, err := verifySignature(t, e.Signed, keys)
		if err == nil {
			err = v.checkSecret(signer)
		}
		if err != nil {
			return nil, nil, err
		}
		if sameSignature {
			e.key.Store(v.cache.copyKey(signer))
		}
	}

	// Validate the claims, unless they have passed before and the token is still within its validity period.
	if !sameClaims || !e.validity.containsNow(v.cfg.Now) {
		if err := v.validate(t.Claims, e.Claims); err != nil {
			return nil, nil, err
		}
	}

	// Cache a new token only now that it has passed, so that bad tokens cannot evict good ones.
	if !cached && e.key.Load() != nil {
		if sameClaims {
			e.validity = v.validityOf(t.Claims)
		}
		v.cache.add(hash, e)
	}

	// The caller gets its own copy of the claims, with the kid that Config.Keys may have put into the header.
	claims := e.Claims.Copy()
	if !e.Header.Equal(t.Header) {
		if kid, _ := t.Header["kid"].(string); kid != "" {
			claims.SetHeaderKID(kid)
		}
	}
	return t, claims, nil
}

// parse parses a token that is not in the cache.
func (v *Verifier) parse(raw string) (*cacheEntry, error) {
	if v.cache != nil && len(raw) <= token.MaxSize {
		raw = strings.Clone(raw) // some servers reuse the memory of a header
	}
	decoded, err := v.decoder.Decode(raw)
	if err != nil {
		return nil, err
	}

	e := &cacheEntry{raw: raw, Unverified: decoded}
	for _, m := range e.Header {
		if alg, ok := m.Value.(string); ok && m.Name == "alg" {
			e.method = jwt.GetSigningMethod(alg)
		}
	}
	if e.method != nil && slices.Contains(v.algorithms, e.method.Alg()) &&
		(e.Members != nil || v.cfg.NewClaims != nil) {
		if v.cfg.NewClaims == nil {
			e.Payload = nil
		}
		return e, nil
	}

	// The algorithm is not accepted, or the payload cannot be decoded. Let golang-jwt parse the token, to get its own
	// error for that. This call always fails, because it has no key function.
	var claims jwt.Claims = jwt.MapClaims{}
	if v.cfg.NewClaims != nil {
		claims = v.cfg.NewClaims()
	}
	_, err = v.parser.ParseWithClaims(raw, claims, nil)
	return nil, err
}

// validate checks the times, audience and issuer of a token with a valid signature. claims is what golang-jwt has
// decoded, and exact is the same payload as parsed for the revocation check.
func (v *Verifier) validate(claims jwt.Claims, exact *revocation.Claims) error {
	if err := v.validator.Validate(v.withNBFLeeway(claims)); err != nil {
		return fmt.Errorf("%w: %w", jwt.ErrTokenInvalidClaims, err)
	}
	// Check the issuer in exact too. encoding/json ignores case, so a custom claims type may have taken its issuer from
	// a claim "ISS", while revocations match only "iss".
	if !v.acceptsIssuer(exact) {
		return fmt.Errorf("%w: %w", jwt.ErrTokenInvalidClaims, jwt.ErrTokenInvalidIssuer)
	}
	return nil
}

// withNBFLeeway wraps claims so that the total leeway for nbf is at least [token.MaxEarly].
func (v *Verifier) withNBFLeeway(claims jwt.Claims) earlyNBFClaims {
	return earlyNBFClaims{claims, max(token.MaxEarly-v.cfg.Leeway, 0)}
}

// validityPeriod is the interval in which validate accepts a token's claims. It is cached to skip validate on later
// requests. The zero value is empty.
type validityPeriod struct {
	known, hasFrom, hasUntil bool      // whether the period was computed, and whether from and until are set
	from, until              time.Time // nbf and exp, with the leeway applied; until is exclusive
}

// validityOf returns the period of claims that validate has accepted.
func (v *Verifier) validityOf(claims jwt.Claims) validityPeriod {
	p := validityPeriod{known: true}
	if nbf, _ := v.withNBFLeeway(claims).GetNotBefore(); nbf != nil { // validate has already ruled out an error
		p.hasFrom, p.from = true, nbf.Add(-v.cfg.Leeway)
	}
	if exp, _ := claims.GetExpirationTime(); exp != nil {
		p.hasUntil, p.until = true, exp.Add(v.cfg.Leeway)
	}
	return p
}

// containsNow reports whether the current time of clock lies within p.
func (p *validityPeriod) containsNow(clock func() time.Time) bool {
	if !p.known {
		return false
	}
	now := clock()
	return (!p.hasFrom || !now.Before(p.from)) && (!p.hasUntil || now.Before(p.until))
}
