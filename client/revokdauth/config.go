package revokdauth

import (
	"cmp"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/revokd/revokd/internal/replica"
	"github.com/revokd/revokd/internal/shared/clientapi"
	"github.com/revokd/revokd/internal/token"
)

// Config says which tokens are valid. Set exactly one of SecretFile, Secret, PublicKey and JWKSURL. Other zero fields
// mean the defaults.
type Config struct {
	// SecretFile is the path of a file in the format of the nodes' --jwt-secret-file. It contains a public key, or the
	// secret as text, bytes, base64 or hex; a final newline is optional. A changed file is read again within 5 s.
	SecretFile string
	// Secret is the HMAC key that tokens are signed with, byte for byte. A public key is refused.
	Secret []byte
	// PublicKey is an *rsa.PublicKey, an *ecdsa.PublicKey or an ed25519.PublicKey, or a string or []byte with public
	// keys or certificates in PEM or DER, also in base64 or hex.
	PublicKey any
	// JWKSURL is the URL of a key set. The set is fetched at the start, about every 10 minutes, and when a token names
	// an unknown key or has a wrong signature. The URL must use https, except on loopback and in private networks.
	JWKSURL string

	// KeyID is the id of Secret or PublicKey: the kid of your tokens, or the id by which the nodes know the key. A
	// token with a different kid is refused, and a token without a kid is checked as if it had this one. So revoking
	// the id revokes every token that the key signs. For several keys with ids, use JWKSURL.
	//
	// If neither KeyID nor NoKeyID is set, the service cannot tell whether a revoked key id means its own key. It
	// refuses tokens that have a kid, because whoever has stolen the key can write any kid. A token without a kid gets
	// 503 if any key of its issuer was revoked after the token was issued.
	KeyID string
	// NoKeyID says that the key of SecretFile, Secret or PublicKey is never revoked by an id. Tokens may then have any
	// kid, or none, as on a node with --jwt-secret-file. If the key is stolen, the only remedy is to replace it here.
	NoKeyID bool

	// Issuer is the iss that a token must have; each * matches text without a slash. If it is empty, a token may have
	// any iss, or none. JWKSURL requires it, because some providers sign the tokens of all their customers with the
	// same keys.
	Issuer string
	// Audience lists the accepted values of aud. If it is empty, a token may have any aud, or none. JWKSURL requires it
	// or AnyAudience, because providers such as Google and Apple sign tokens with the same iss for anybody's
	// application.
	Audience []string
	// AnyAudience allows JWKSURL without Audience. Set it only if Issuer signs tokens for no other application, or if
	// Require excludes the tokens of other applications.
	AnyAudience bool
	// Require has claims that a token must have, with their string values, such as "token_use": "access". A name that
	// begins with a slash is a JSON pointer.
	//
	// A token is refused as a refresh token if its claim typ, type, token_type, tokenType or token_use begins with
	// "refresh", unless Require asks for that value. If your refresh tokens are marked differently and share the key of
	// your access tokens, exclude them with Require, Types or Audience.
	Require map[string]string
	// Types lists the accepted values of typ in the header, such as at+jwt. If it is empty, typ is not required and
	// need not have a particular value.
	Types []string
	// AllowNoExpiry accepts tokens without exp, until they reach the longest lifetime that the nodes allow. They need
	// iat unless that lifetime is unlimited.
	AllowNoExpiry bool
	// Algorithms lists the accepted algorithms, such as ES256. Default: all that fit the type of the key.
	Algorithms []string
	// Leeway is the tolerated clock skew for exp and nbf, at most 5 minutes. For nbf it is at least a minute.
	Leeway time.Duration

	// CacheBytes limits the cache of verified tokens, which grows on demand. Default 32 MiB, enough for 400 000 tokens
	// in use. Negative: no cache.
	CacheBytes int64
	// HTTPClient fetches the key set. Only its transport is used. Default http.DefaultTransport.
	HTTPClient *http.Client
}

const defaultCacheBytes = 32 << 20

// validate rejects settings that conflict, or that do not say clearly enough which tokens to accept. Package token
// validates the individual values.
func (c *Config) validate() error {
	hasJWKS := c.JWKSURL != ""
	switch {
	case !clientapi.ExactlyOne(c.SecretFile != "", c.Secret != nil, c.PublicKey != nil, hasJWKS):
		return errors.New("exactly one of SecretFile, Secret, PublicKey and JWKSURL must be set and not empty")
	case c.SecretFile != "" && c.KeyID != "":
		return errors.New("KeyID is not for SecretFile, which may have several keys: set NoKeyID, or use Secret")
	case hasJWKS && c.Issuer == "":
		return errors.New("JWKSURL needs Issuer: the keys may also sign the tokens of the provider's other customers")
	case hasJWKS && len(c.Audience) == 0 && !c.AnyAudience:
		return errors.New("JWKSURL needs Audience, or AnyAudience if the issuer signs no tokens for other applications")
	case hasJWKS && (c.KeyID != "" || c.NoKeyID):
		return errors.New("KeyID and NoKeyID are not for JWKSURL: a key set has the ids of its keys")
	case hasJWKS && c.HTTPClient != nil && c.HTTPClient.Transport == (*http.Transport)(nil):
		return errors.New("the Transport of HTTPClient is a nil pointer")
	case c.KeyID != "" && c.NoKeyID:
		return errors.New("set at most one of KeyID and NoKeyID")
	case len(c.Audience) > 0 && c.AnyAudience:
		return errors.New("set at most one of Audience and AnyAudience")
	case slices.Contains(c.Audience, ""): // usually an unset environment variable
		return errors.New("a value of Audience is empty")
	}
	return nil
}

// unknownKeyID reports whether c leaves the id of its key open: it has no key set, no KeyID and no NoKeyID.
func (c *Config) unknownKeyID() bool { return c.JWKSURL == "" && c.KeyID == "" && !c.NoKeyID }

// verifierConfig returns the configuration for package token.
func (c *Config) verifierConfig(host *replica.Replica) token.Config {
	var files []string
	if c.SecretFile != "" {
		files = []string{c.SecretFile}
	}

	return token.Config{
		Issuers: []token.Issuer{{
			Name: c.Issuer, SecretFiles: files, Secret: c.Secret, PublicKey: c.PublicKey, JWKSURL: c.JWKSURL,
			KeyID: c.KeyID, UnknownKeyID: c.unknownKeyID(),
			Audiences: c.Audience, Types: c.Types, Algorithms: c.Algorithms, Leeway: c.Leeway,
		}},
		Together: c.Issuer == "", HTTPClient: c.HTTPClient, Logger: host.Logger(),
		Remember: max(cmp.Or(c.CacheBytes, defaultCacheBytes), 0),
	}
}
