// Package keyless lets package token tell the server that it has refused a token only because it has no key at all. The
// public API has no such error: there it is token.ErrUnknownIssuer.
package keyless

import "errors"

// Err accompanies token.ErrUnknownIssuer under --no-issuer. It says nothing about the token, which may be good or
// revoked. Its text is for callers that cannot state that they have verified a token, such as identity providers.
var Err = errors.New("revokd has no key to verify the token: replace --no-issuer by " + Flags)

// ValueKind is the value_kind in the refusal for Err. It tells clients that the fault is not the token's.
const ValueKind = "unverified"

// Flags are the flags that give a node a key.
const Flags = "--jwt-secret-file, --issuer, --jwks-url or --issuers"
