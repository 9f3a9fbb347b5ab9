// Package oauth serves OAuth 2.0 token revocation (RFC 7009) and token introspection (RFC 7662).
//
// # Guarantees
//
//   - 200 for a revocation means that the token is no longer accepted, and that the session of a refresh token has
//     ended, with the same replication guarantee as any other write.
//   - Introspection calls a token active only if its signature is valid and it is known not to be revoked. An unknown
//     verdict gets 503, because active:false would log the user out.
//   - A response about a token reveals nothing that is not in the token, and no error contains a claim value.
package oauth
