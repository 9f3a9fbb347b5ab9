package revokdtest

import (
	"crypto"
	"time"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/app"
)

// An Option configures the node, its client, or the tokens that [Node.Token] signs.
type Option func(*config)

// config holds what the options have set.
type config struct {
	domain     app.DomainConfig // how the node verifies tokens and finds their user and session
	signingKey crypto.Signer    // the private key that signs tokens; if nil, the HMAC secret does
	claims     Claims           // added to every token
	client     client.Config
}

// WithSecret sets the HMAC key that the application signs its tokens with.
func WithSecret(secret []byte) Option {
	return func(c *config) {
		c.domain.Secret = secret
		c.domain.PublicKey = nil
		c.signingKey = nil
	}
}

// WithSigningKey has tokens signed with an *rsa.PrivateKey (RS256), an *ecdsa.PrivateKey (ES256, ES384 or ES512) or an
// ed25519.PrivateKey. The node gets the public key.
func WithSigningKey(key crypto.Signer) Option {
	return func(c *config) {
		c.domain.Secret = nil
		c.domain.PublicKey = key.Public()
		c.signingKey = key
	}
}

// WithNoIssuer gives the node no key, as --no-issuer does. It then refuses a token that is not marked as verified, as
// such a node in production would. [Node.Token] signs as without this option.
func WithNoIssuer() Option { return func(c *config) { c.domain.NoIssuer = true } }

// WithClaims adds claims, such as iss and aud, to every token of [Node.Token].
func WithClaims(claims Claims) Option { return func(c *config) { c.claims = claims } }

// WithUserClaim names the top-level claim that holds the user, as --user-claim does.
func WithUserClaim(name string) Option { return func(c *config) { c.domain.UserClaim = name } }

// WithSessionClaim names the top-level claim that holds the session, as --session-claim does.
func WithSessionClaim(name string) Option { return func(c *config) { c.domain.SessionClaim = name } }

// WithTokenLifetime states how long tokens live, as --token-lifetime does. [Node.Token] uses it too.
func WithTokenLifetime(d time.Duration) Option { return func(c *config) { c.domain.TokenLifetime = d } }

// WithClient configures the client, for example with OnUnknown or Slog. The fields about the connection are ignored.
func WithClient(cfg client.Config) Option { return func(c *config) { c.client = cfg } }
