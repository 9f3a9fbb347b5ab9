// Package token verifies JSON Web Tokens (RFC 7519) before they are revoked or checked. It is strict, uses only the
// keys of configured issuers, and ignores keys and key URLs in a token's header.
//
//	v, err := token.NewVerifier(token.Config{Issuers: []token.Issuer{{Name: "https://id.example", Discovery: true}}})
//	go v.Run(ctx)                                        // fetches the keys and keeps them fresh
//	t, err := v.Verify(ctx, raw, token.Options{Now: now}) // t.Claims are verified if err is nil
//
// # Guarantees
//
//   - [Verifier.Verify] returns claims only if a key of the token's issuer has made the signature. The issuer must
//     allow the algorithm, and the key must be meant for it. The signature is checked before times, types and
//     audiences.
//   - A token has only one valid encoding: strict base64url, no duplicate names in header or payload, and nothing
//     around it.
//   - If a key set cannot be fetched, the last good one stays in use. If there is none, tokens of the issuer fail with
//     [ErrKeysUnavailable].
//   - A key counts as unknown only if the key set was fetched after the token first arrived. Until then the error is
//     [ErrKeysUnavailable].
//   - After a wrong signature the key set is refetched in the background, because a new key may reuse an old id.
//   - Key sets are limited in size and number of keys, and requests for them in time and rate. The header members jku,
//     x5u, x5c and jwk are never used.
//   - Keys that have rejected many tokens and verified none are logged once, and shown by [Verifier.Keys].
//   - Errors contain no token, no value of a claim and no key id.
//
// # Concurrency
//
// A [Verifier] may be used concurrently. The zero Verifier is not usable.
//
// # Goroutines
//
// [NewVerifier] starts no goroutine. [Verifier.Run] starts one for each issuer whose keys come from a URL or a file.
// That goroutine fetches the key set and refreshes it, and publishes only sets that it has validated. One more
// goroutine saves which keys have verified a token, and cancels the others when the context ends or the issuers are
// replaced. Run then starts those of the new issuers.
//
// Keys from the configuration or from files also work without Run, but then changed files are not read again.
package token
