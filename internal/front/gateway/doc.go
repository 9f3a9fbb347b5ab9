// Package gateway serves forward authentication: reverse proxies ask about each request before they pass it on. It runs
// on a node, in a sidecar, and in revokd gateway beside a proxy.
//
// A proxy sends the headers of the request, and the HTTP status is the answer (status.go). The URL path selects the
// mode, which says which requests pass besides those with active tokens. Envoy asks by gRPC (envoy.go). GET requests
// may take the server's HTTP/1.1 fast path.
//
// judge.go examines the named places, in which a token authenticates the request: Authorization, the configured cookies
// (cookie.go), URL parameters (query.go) and WebSocket subprotocols. A value that is not simply a token is searched for
// embedded tokens (find.go) and for obfuscated ones (damaged.go). elsewhere.go searches the other cookies and headers.
// removal.go deletes the cookies of rejected tokens.
//
// # Guarantees
//
//   - 200 means that every token in the named places has a valid signature and is active, unless the mode or its issuer
//     exempts it. A JWT counts anywhere in a value, because applications differ in where they look. A damaged JWT is
//     rejected.
//   - Elsewhere, a valid token that is not active gets the request rejected, unless it is left over beside an active
//     one of its user that does as much, or is in a cookie's encoded link. Nothing else there does.
//   - A token that may be another application's authenticates nobody. Without a key, no request passes, unless the
//     proxy verifies tokens.
//   - A refresh token does not authenticate a request: it names no user and does not satisfy the mode "require", which
//     also rejects it in Authorization. Otherwise it passes unless it is revoked or has expired, because the
//     application needs it to issue new tokens.
//   - A token with an unknown verdict gets 503, never 401, because clients discard a token after 401.
//   - In the mode "open", a check hardly waits, and a client cannot make the gateway fail open by what it sends.
//   - No credential is needed. A validly signed token reveals only its own status.
//   - A proxy that asks / or a health endpoint by mistake gets 421, and so lets nobody in.
//   - No body is read. Errors and logs contain no token, no query and no claim value.
//
// A [Gateway] is safe for concurrent use, and starts no goroutine.
package gateway
