// Package revokdauth verifies the JWT of a request, checks that it is not revoked, and gives the handler its user, its
// claims and the logouts.
//
// Most services use it through revokdhttp.Protect or revokdgrpc.Protect:
//
//	protect, err := revokdhttp.Protect(revoked, revokdauth.Config{Secret: secret})
//	...
//	mux.Handle("GET /me", protect(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
//		fmt.Fprintln(w, revokdauth.User(r.Context()))
//	})))
//
// A handler logs out with [Logout], [LogoutEverywhere], [LogoutOtherDevices] or [ChangePassword], and reads the claims
// with [Claims] or [Decode]. [Token] returns the token itself. All of them need only the request's context.
//
// In gin, that is c.Request.Context(). The *gin.Context c works too, but only until its handler returns, because gin
// then reuses it for another user's request. Never pass c to a goroutine.
//
// For a request without a token, which revokdhttp.Optional lets pass, User and Token are empty and Claims is nil.
// Decode and the logouts return [ErrNoToken], and the client's checks treat nil claims as revoked.
//
// A service that already has JWT middleware calls [Check] with the token that it has verified. A server without
// net/http or gRPC, such as fiber, calls [Verifier.Verify].
//
// # Which tokens pass
//
// A token needs a valid signature and exp, and must not be marked as a refresh token. With a key set, [Config] must
// name the issuer and the audience. Without a key set, tokens that have a kid need Config.KeyID or Config.NoKeyID.
//
// # Errors
//
// Answer 401 if an error of Check or Verify matches [ErrNoToken], [ErrInvalidToken] or client.ErrRevoked. Answer 503
// if it matches client.ErrUnknown: the token may be good, and a browser discards it after 401. A logout that fails
// with client.ErrRefused is not worth a retry, and its token may still be accepted: answer 500. revokdhttp.RefusalOf
// and revokdgrpc.RefusalOf make these decisions.
//
// # The cache
//
// A Verifier caches the tokens that it has accepted, so that their next requests need neither parsing nor a signature
// check. It caches no verdict. Revocations, expiry, staleness, consistency tokens and removed keys count for each
// request, exactly as without the cache. [Check] has a separate cache, which only saves the parsing.
//
// # Goroutines
//
// With [Config.JWKSURL] or [Config.SecretFile], [New] starts the goroutines that refresh the keys. They end when the
// client is closed. All functions and methods may be called concurrently.
package revokdauth
