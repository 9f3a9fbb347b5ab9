// Package oauth is the front for the clients and resource servers of OAuth 2.0: token revocation (RFC 7009) and token
// introspection (RFC 7662).
//
// # What it promises
//
//   - 200 for a revocation means that the token lets nobody in any more, as widely as any write reaches.
//   - Only a genuine token that is known to be active is called active. A token that cannot be judged gets 503, because
//     active:false would log its user out.
//   - An answer about a token has nothing that is not in the token, and no error contains the value of a claim.
package oauth
