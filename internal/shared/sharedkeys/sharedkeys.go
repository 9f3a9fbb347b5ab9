// Package sharedkeys lets the server ask package token whether a valid signature says who has issued a token. It does
// not if the provider signs for all its customers with the same keys, as Microsoft Entra does, and no issuer is
// configured. The question goes through a variable, because the public API has no such method.
package sharedkeys

// Signed reports whether verifier, a *token.Verifier, accepts the token raw whatever its iss is, by a key that the
// provider has marked as shared among its customers. Package token sets it when it is initialized.
var Signed func(verifier any, raw string) bool
