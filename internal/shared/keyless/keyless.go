// Package keyless has what the packages say to each other, and to callers, about a node without a key. The public API
// has no error for that: there it is token.ErrUnknownIssuer.
package keyless

import "errors"

// Err accompanies token.ErrUnknownIssuer under --no-issuer. It says nothing about the token, which may be good or
// revoked. Its text is for callers that cannot mark a token as verified, such as identity providers.
var Err = errors.New("revokd has no key to verify the token: replace --no-issuer by " + Flags)

// ValueKind is the value_kind in the refusal for Err. It tells clients that the fault is not the token's.
const ValueKind = "unverified"

// Flags are the flags that give a node a key.
const Flags = "--jwt-secret-file, --issuer, --jwks-url or --issuers"

// The advice for callers of the API, in the refusal for Err. The commands and the Go client put it in their own words.
const (
	IfAccepted = "only if your own verifier has accepted it, "
	Mark       = "mark it as verified"
)

// ProofID stands among the ids of the keys that have verified a token, which nodes save and tell each other. It says
// that an application marks the tokens of its logouts as verified.
const ProofID = "no-issuer.verified"
