// Package token reads the claims of a JSON Web Token that another library has verified. Package client/revokdauth
// verifies tokens.
package token

import (
	"github.com/revokd/revokd/internal/token"
	"github.com/revokd/revokd/revocation"
)

// The errors of [ParseUnverified].
var (
	ErrMalformed      = token.ErrMalformed      // not a JWT in compact serialisation
	ErrTooLarge       = token.ErrTooLarge       // over 64 KiB
	ErrDuplicateClaim = token.ErrDuplicateClaim // a name occurs twice in the header or the payload
)

// The reasons for which package client/revokdauth rejects a token, beside the errors above. Its errors match them.
var (
	ErrUnsigned      = token.ErrUnsigned
	ErrAlgorithm     = token.ErrAlgorithm
	ErrUnknownIssuer = token.ErrUnknownIssuer
	ErrNoIssuer      = token.ErrNoIssuer // also matches ErrUnknownIssuer
	ErrUnknownKey    = token.ErrUnknownKey
	ErrSignature     = token.ErrSignature
	ErrNotYetValid   = token.ErrNotYetValid
	ErrExpired       = token.ErrExpired
	ErrType          = token.ErrType
	ErrAudience      = token.ErrAudience
	ErrKind          = token.ErrKind // not an access token, but a logout token, for example
)

// ErrKeysUnavailable says that a token could not be verified because its issuer's keys could not be fetched. Answer
// 503, not 401.
var ErrKeysUnavailable = token.ErrKeysUnavailable

// MaxEarly is how long before its nbf a token is accepted, because the clock of its issuer may be ahead: a minute.
const MaxEarly = token.MaxEarly

// ParseUnverified returns the claims of a token, including header.kid and token.sha256, and refuses malformed tokens.
// It does not verify the signature. Use it only if another library has verified exactly this raw token.
func ParseUnverified(raw string) (*revocation.Claims, error) { return token.ParseUnverified(raw) }
