// Package gateway is the front for proxies, which ask about each request before they pass it on. It runs on a node, and
// in revokd gateway beside a proxy.
//
// A proxy sends the headers of the request, and the status is the answer; see status.go. The two paths differ for a
// request without a JWT: /gateway/check lets it pass to the application, and /gateway/require refuses it. The rest of
// the path and the query come from the client and mean nothing. Envoy asks by gRPC; see envoy.go. Most questions look
// alike, and are answered without net/http; see direct.go.
//
// # What it promises
//
//   - 200 means that the token is genuine and active, or at /gateway/check that the request has no JWT. A JWT counts
//     behind any scheme and anywhere in the text, because applications differ in where they look.
//   - A token that cannot be judged gets 503, and never 401. Clients throw a token away after 401.
//   - No credential is needed. A genuine token reveals only its own status.
//   - A proxy that asks / or a health page by mistake gets 421, and lets nobody in.
//   - No body is read. Errors and logs contain no token and no value of a claim.
//
// A [Gateway] may be used concurrently, and starts no goroutine.
package gateway
