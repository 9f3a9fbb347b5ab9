// Package devissuer mints tokens for a node that was started with --dev. The issuer has a key for each family of
// algorithms, and the node verifies its tokens like any others. It is for local development only.
//
// An [Issuer] may be used concurrently. The zero Issuer is not usable: see [New] and [Unmarshal].
package devissuer

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"encoding/json"
	"fmt"
	"math"
	"time"

	"github.com/MicahParks/jwkset"
	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/keyformat"
	"github.com/revokd/revokd/internal/token"
)

// Name is the iss of the tokens. The top-level domain .test is reserved (RFC 6761).
const Name = "https://dev.revokd.test"

// Algorithms lists the supported signing algorithms; the first is the default.
func Algorithms() []string { return []string{"EdDSA", "ES256", "RS256", "HS256"} }

// DefaultTTL is how long a token lives unless the caller says otherwise.
const DefaultTTL = time.Hour

// Issuer signs tokens.
type Issuer struct {
	keys        map[string]jwkset.JWK // by algorithm
	privateJWKS []byte                // the JWK set with the private keys, as JSON
	publicJWKS  []byte                // the JWK set with only the public keys, as JSON
}

// New makes an issuer with new keys.
func New() (*Issuer, error) {
	_, ed, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("generate a key: %w", err)
	}
	ec, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("generate a key: %w", err)
	}
	rs, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		return nil, fmt.Errorf("generate a key: %w", err)
	}
	secret := make([]byte, 32)
	rand.Read(secret)

	// Encode the keys as a JWK set, so that new and stored issuers are both built by Unmarshal.
	var set jwkset.JWKSMarshal
	for alg, k := range map[string]any{"EdDSA": ed, "ES256": ec, "RS256": rs, "HS256": secret} {
		jwk, err := jwkset.NewJWKFromKey(k, jwkset.JWKOptions{
			Marshal:  jwkset.JWKMarshalOptions{Private: true},
			Metadata: jwkset.JWKMetadataOptions{ALG: jwkset.ALG(alg), KID: newUUID()[:8], USE: jwkset.UseSig},
		})
		if err != nil {
			return nil, fmt.Errorf("encode a key: %w", err)
		}
		set.Keys = append(set.Keys, jwk.Marshal())
	}
	b, err := json.Marshal(set)
	if err != nil {
		return nil, fmt.Errorf("encode the keys: %w", err)
	}
	return Unmarshal(b)
}

// Marshal returns the private keys as a JWK set. Anyone who has them can mint tokens.
func (i *Issuer) Marshal() []byte { return i.privateJWKS }

// Unmarshal reads what Marshal returned.
func Unmarshal(b []byte) (*Issuer, error) {
	var set, public jwkset.JWKSMarshal
	if err := json.Unmarshal(b, &set); err != nil {
		return nil, fmt.Errorf("keys of the dev issuer: %w",
			&revocation.FieldError{Field: "keys", Kind: "malformed", Limit: "a JWK set"})
	}

	i := &Issuer{keys: make(map[string]jwkset.JWK), privateJWKS: b}
	for _, m := range set.Keys {
		k, err := jwkset.NewJWKFromMarshal(m, jwkset.JWKMarshalOptions{Private: true}, jwkset.JWKValidateOptions{})
		if err != nil {
			return nil, fmt.Errorf("keys of the dev issuer: %w",
				&revocation.FieldError{Field: "keys", Kind: "malformed", Limit: "private keys"})
		}
		i.keys[string(m.ALG)] = k

		// The public set has no HMAC secret, and the other keys without their private parameters.
		if _, secret := k.Key().([]byte); secret {
			continue
		}
		p := m
		p.D, p.DP, p.DQ, p.P, p.Q, p.QI, p.OTH = "", "", "", "", "", "", nil
		public.Keys = append(public.Keys, p)
	}

	for _, alg := range Algorithms() {
		if _, ok := i.keys[alg]; !ok {
			return nil, fmt.Errorf("keys of the dev issuer: %w", &revocation.FieldError{
				Field: "keys", Kind: "missing", Limit: "a key for each of EdDSA, ES256, RS256 and HS256",
			})
		}
	}

	var err error
	if i.publicJWKS, err = json.Marshal(public); err != nil {
		return nil, fmt.Errorf("encode the public keys: %w", err)
	}
	return i, nil
}

// JWKS returns the public keys as a JWK set (RFC 7517).
func (i *Issuer) JWKS() []byte { return i.publicJWKS }

// TokenIssuer returns the configuration that verifies the issuer's tokens.
func (i *Issuer) TokenIssuer() token.Issuer {
	return token.Issuer{Name: Name, KeysJSON: i.privateJWKS, Algorithms: Algorithms()}
}

// Params describes the token to mint. Zero fields mean the defaults.
type Params struct {
	Sub, Sid string // left out if empty
	// TTL is the time from iat to exp. It must be between 1 s and 400 days, and defaults to [DefaultTTL].
	TTL time.Duration
	// IssuedAt becomes the iat, including its milliseconds. It defaults to the current time in whole seconds.
	IssuedAt time.Time
	Alg      string // default EdDSA
	// Claims holds further claims. They may override jti, sub and sid, but must not include iss, iat or exp.
	Claims map[string]any
}

// Mint signs a token. Errors are *revocation.FieldError.
func (i *Issuer) Mint(p Params, now time.Time) (string, error) {
	claims, err := p.claims(now)
	if err != nil {
		return "", err
	}

	if p.Alg == "" {
		p.Alg = Algorithms()[0]
	}
	k, ok := i.keys[p.Alg]
	if !ok {
		return "", &revocation.FieldError{Field: "alg", Kind: "out_of_range", ValueKind: "string", Limit: "EdDSA, ES256, RS256 or HS256"}
	}

	claims["iss"] = Name
	t := jwt.NewWithClaims(jwt.GetSigningMethod(p.Alg), claims)
	t.Header["kid"] = k.Marshal().KID
	return sign(t, k.Key().(crypto.PrivateKey))
}

// MintWith signs a token with HS256 and an application's own secret. Like the tokens of many web frameworks, it has no
// iss. Errors are *revocation.FieldError.
func MintWith(secret []byte, p Params, now time.Time) (string, error) {
	if p.Alg != "" && p.Alg != "HS256" {
		return "", &revocation.FieldError{Field: "alg", Kind: "out_of_range", ValueKind: "string", Limit: "HS256 with a secret"}
	}
	if err := keyformat.CheckSecret(secret); err != nil {
		return "", &revocation.FieldError{Field: "secret", Kind: "malformed", Limit: "a secret: " + err.Error()}
	}
	// A node would read PEM as a key and not as an HMAC secret, so it would reject the token.
	if bytes.Contains(secret, []byte("-----BEGIN ")) {
		return "", &revocation.FieldError{Field: "secret", Kind: "malformed", Limit: "a secret: this is a key in PEM"}
	}

	claims, err := p.claims(now)
	if err != nil {
		return "", err
	}
	return sign(jwt.NewWithClaims(jwt.SigningMethodHS256, claims), secret)
}

// claims returns all claims of the token except iss.
func (p Params) claims(now time.Time) (jwt.MapClaims, error) {
	switch {
	case p.TTL == 0:
		p.TTL = DefaultTTL
	case p.TTL < time.Second || p.TTL > revocation.MaxCeiling:
		return nil, &revocation.FieldError{Field: "ttl", Kind: "out_of_range", ValueKind: "duration", Limit: "1 s to 400 days"}
	}
	if p.IssuedAt.IsZero() {
		p.IssuedAt = now.Truncate(time.Second)
	}

	claims := jwt.MapClaims{"jti": newUUID()}
	if p.Sub != "" {
		claims["sub"] = p.Sub
	}
	if p.Sid != "" {
		claims["sid"] = p.Sid
	}
	for name, v := range p.Claims {
		switch name {
		case "iss", "iat", "exp":
			return nil, &revocation.FieldError{Field: name, Kind: "not_allowed", Limit: "iss is the node's; iat and ttl are stated apart"}
		}
		claims[name] = v
	}

	claims["iat"] = numericDate(p.IssuedAt)
	claims["exp"] = numericDate(p.IssuedAt.Add(p.TTL))
	return claims, nil
}

func sign(t *jwt.Token, key any) (string, error) {
	signed, err := t.SignedString(key)
	if err != nil {
		return "", fmt.Errorf("sign: %w", err)
	}
	if len(signed) > token.MaxSize {
		return "", &revocation.FieldError{Field: "claims", Kind: "too_large", Limit: "the token would be larger than 64 KiB"}
	}
	return signed, nil
}

// numericDate is RFC 7519's NumericDate, with milliseconds if there are any.
func numericDate(t time.Time) json.Number {
	ms := t.UnixMilli()
	if ms%1000 == 0 {
		return json.Number(fmt.Sprint(ms / 1000))
	}
	return json.Number(fmt.Sprintf("%d.%03d", ms/1000, int64(math.Abs(float64(ms%1000)))))
}

// newUUID returns a random UUID.
func newUUID() string {
	var b [16]byte
	rand.Read(b[:])
	b[6] = b[6]&0x0f | 0x40 // version 4
	b[8] = b[8]&0x3f | 0x80 // variant 1
	return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:])
}
