package token

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/MicahParks/jwkset"
	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/internal/shared/keyformat"
)

// Limits of keys.
const (
	maxKeys        = 200
	minSecretBytes = 32   // a shorter HMAC secret is accepted with a warning (RFC 7518, section 3.2)
	minRSABits     = 2048 // a smaller RSA key is skipped
	// maxKeysTried is the maximum number of keys that are tried for a token without a key id.
	maxKeysTried = 64
)

// firebaseSigner is the subject of the certificates whose keys sign the tokens of all Firebase projects.
const firebaseSigner = "securetoken.system.gserviceaccount.com"

// key is a key that verifies signatures.
type key struct {
	kid, alg        string // alg is empty if the set does not name one
	key             any    // *rsa.PublicKey, *ecdsa.PublicKey, ed25519.PublicKey, []byte
	isShortJJWTKey  bool   // the key is a secret as the Java library jjwt decodes it, and short enough to be guessed
	isSecretVariant bool   // the key is a variant of a configured secret, such as its base64 decoding

	// These fields are set by [issuer.setKeys].
	hmacStates *hmacPools       // reusable HMAC states, if the key is a secret
	rejections *rejectionCounts // shared by all keys of the set
	proofID    string           // the id under which [proofSet] records that the key has verified a token
}

// verifies reports whether the token's signature is valid for k. k must support the token's algorithm.
func (k key) verifies(p *parsedToken) bool {
	if secret, ok := k.key.([]byte); ok && k.hmacStates != nil {
		return k.hmacStates.verify(p, secret)
	}
	return jwt.GetSigningMethod(p.alg).Verify(p.signingInput, p.signature, k.key) == nil
}

// equal reports whether two keys accept the same tokens.
func (k key) equal(o key) bool {
	return k.kid == o.kid && k.alg == o.alg && sameKeyMaterial(k.key, o.key)
}

func sameKeyMaterial(a, b any) bool {
	if secret, ok := a.([]byte); ok {
		other, ok := b.([]byte)
		return ok && bytes.Equal(secret, other)
	}
	public, ok := a.(interface{ Equal(crypto.PublicKey) bool })
	return ok && public.Equal(b)
}

var curveBits = map[string]int{"ES256": 256, "ES384": 384, "ES512": 521}

// supportsAlg reports whether a key is for an algorithm. The type of the key decides, so a public key is never used as
// a secret.
func (k key) supportsAlg(alg string) bool {
	if k.alg != "" && k.alg != alg {
		return false
	}
	switch pub := k.key.(type) {
	case *rsa.PublicKey:
		return strings.HasPrefix(alg, "RS") || strings.HasPrefix(alg, "PS")
	case *ecdsa.PublicKey:
		return curveBits[alg] == pub.Curve.Params().BitSize
	case ed25519.PublicKey:
		return alg == "EdDSA"
	case []byte:
		return strings.HasPrefix(alg, "HS")
	}
	return false
}

// keyring holds the keys that were parsed from a file, a URL or the configuration, and what was noticed about them.
type keyring struct {
	keys           []key
	skipReasons    []string // the reasons why keys were unusable, for the log; they contain no key material
	hasShortSecret bool     // a secret is shorter than minSecretBytes
	multiTenant    bool     // the provider signs the tokens of many tenants with one of these keys
	isCertMap      bool     // the source maps key ids to certificates, and is not a JWK set
}

// add adds a key, or records in s.skipReasons why it is unusable.
func (s *keyring) add(k key) {
	switch pub := publicKey(k.key).(type) {
	case *rsa.PublicKey:
		if pub.N.BitLen() < minRSABits {
			s.addSkipReason(fmt.Sprintf("an RSA key of %d bits, fewer than %d", pub.N.BitLen(), minRSABits))
			return
		}
		k.key = pub
	case []byte:
		if len(pub) == 0 {
			s.addSkipReason("an empty secret")
			return
		}
		s.hasShortSecret = s.hasShortSecret || len(pub) < minSecretBytes
		k.key = pub
	case *ecdsa.PublicKey, ed25519.PublicKey:
		k.key = pub
	default:
		s.addSkipReason("a key that is not for signatures")
		return
	}
	s.keys = append(s.keys, k)
}

func (s *keyring) addSkipReason(why string) {
	if !slices.Contains(s.skipReasons, why) {
		s.skipReasons = append(s.skipReasons, why)
	}
}

// checkNotEmpty returns an error if there is no key. The error says why keys were skipped.
func (s *keyring) checkNotEmpty() error {
	if len(s.keys) > 0 {
		return nil
	}
	limit := "at least one usable signature key"
	if len(s.skipReasons) > 0 {
		limit += "; skipped: " + strings.Join(s.skipReasons, "; ")
	}
	return newFieldError("keys", "missing", limit)
}

// jwk has the members of a key that this package uses (RFC 7517, section 4). It ignores certificates and private parts.
type jwk struct {
	KTY    jwkset.KTY
	Use    string
	KeyOps []string
	Alg    string
	KID    string
	Issuer string // in Microsoft Entra: the issuer that the key is for, with {tenantid} if it is for all tenants

	CRV        jwkset.CRV
	X, Y, N, E string
	K          string
}

// read decodes raw into j, and matches member names case-sensitively. Decoding straight into the struct would accept
// "KID" for "kid".
func (j *jwk) read(raw json.RawMessage) error {
	var members map[string]json.RawMessage
	if err := json.Unmarshal(raw, &members); err != nil {
		return err
	}
	for name, to := range map[string]any{
		"kty": &j.KTY, "use": &j.Use, "key_ops": &j.KeyOps, "alg": &j.Alg, "kid": &j.KID, "issuer": &j.Issuer,
		"crv": &j.CRV, "x": &j.X, "y": &j.Y, "n": &j.N, "e": &j.E, "k": &j.K,
	} {
		if text, ok := members[name]; ok {
			if err := json.Unmarshal(text, to); err != nil {
				return err
			}
		}
	}
	return nil
}

// parseKeySet reads a JWK set and skips keys that cannot be used (RFC 7517, section 5). It limits the number of keys
// before it decodes them, because the three bytes "{}," decode to about 400 bytes of memory.
//
// It also reads a certificate map, as Firebase publishes: an object with a certificate in PEM for each key id.
func parseKeySet(b []byte) (s keyring, err error) {
	var set struct {
		Keys    []json.RawMessage `json:"keys"`
		JWKSURI string            `json:"jwks_uri"`
	}
	if err := json.Unmarshal(b, &set); err != nil {
		return s, newFieldError("keys", "malformed", "a JWK set (RFC 7517)")
	}
	if set.Keys == nil && set.JWKSURI != "" {
		return s, newFieldError("keys", "malformed",
			"a JWK set (RFC 7517): this is the discovery document of an issuer, whose jwks_uri is the URL of the set")
	}

	var certificates map[string]string
	if set.Keys == nil {
		s.isCertMap = true
		_ = json.Unmarshal(b, &certificates) // a member of another type becomes "", and is skipped below
	}
	if len(set.Keys)+len(certificates) > maxKeys {
		return s, newFieldError("keys", "too_large", fmt.Sprintf("at most %d keys", maxKeys))
	}

	for _, raw := range set.Keys {
		s.addJWK(raw)
	}
	for _, kid := range slices.Sorted(maps.Keys(certificates)) {
		// Use only the first PEM block. The other certificates of a chain belong to CAs.
		if first, _ := pem.Decode([]byte(certificates[kid])); first != nil {
			s.multiTenant = s.multiTenant || bytes.Contains(first.Bytes, []byte(firebaseSigner))
			s.add(key{kid: kid, key: keyformat.ParseDER(first.Bytes)})
		} else {
			s.addSkipReason("a member that is neither a list of JWKs nor a certificate in PEM")
		}
	}
	return s, nil
}

// toURLAlphabet converts base64 to base64url. JWKs must use base64url, but some providers publish plain base64.
var toURLAlphabet = strings.NewReplacer("+", "-", "/", "_")

// addJWK adds the key of a JWK, unless it cannot verify signatures.
func (s *keyring) addJWK(raw json.RawMessage) {
	var j jwk
	if j.read(raw) != nil {
		s.addSkipReason("a malformed key")
		return
	}

	switch {
	case j.Use == "enc":
		return // encryption keys are normal in a set, so skip them without a warning
	case j.Use != "" && j.Use != "sig":
		s.addSkipReason("a key with another use than sig")
		return
	case len(j.KeyOps) > 0 && !slices.Contains(j.KeyOps, "verify") && !slices.Contains(j.KeyOps, "sign"):
		s.addSkipReason("a key whose key_ops lack verify")
		return
	}

	s.multiTenant = s.multiTenant || strings.Contains(j.Issuer, "{")
	for _, v := range []*string{&j.X, &j.Y, &j.N, &j.E, &j.K} {
		*v = toURLAlphabet.Replace(*v)
	}

	// Pass on only the key material, so that a wrong member that is never used, such as x5t, does not reject the key.
	k, err := jwkset.NewJWKFromMarshal(
		jwkset.JWKMarshal{KTY: j.KTY, CRV: j.CRV, X: j.X, Y: j.Y, N: j.N, E: j.E, K: j.K},
		jwkset.JWKMarshalOptions{Private: true}, jwkset.JWKValidateOptions{SkipAll: true})
	if err != nil {
		s.addSkipReason("a malformed key, or one of an unknown type")
		return
	}
	if secret, ok := k.Key().([]byte); ok && keyformat.CheckSecret(secret) != nil {
		s.addSkipReason("a secret that is a public key, with which anybody could sign")
		return
	}
	s.add(key{kid: j.KID, alg: canonicalAlgorithm(j.Alg), key: k.Key()})
}
