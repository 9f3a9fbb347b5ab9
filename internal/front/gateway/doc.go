// Package gateway is the front for proxies, which ask about each request before they pass it on. It runs on a node, and
// in revokd gateway beside a proxy.
//
// A proxy sends the headers of the request, and the status is the answer; see status.go. The path names the mode, which
// says what passes besides active tokens. Envoy asks by gRPC; see envoy.go. Most questions look alike, and are answered
// without net/http; see direct.go.
//
// judge.go takes the texts that may have a token: Authorization, cookies (cookie.go), parameters of the URL (query.go)
// and the subprotocols of a WebSocket. A text that is not plainly a token is searched (find.go, damaged.go).
//
// # What it promises
//
//   - 200 means that every token in these texts is genuine and active, unless the mode or its issuer exempts it. A JWT
//     counts anywhere in a text, because applications differ in where they look. A damaged one is refused.
//   - A token that cannot be judged gets 503, and never 401. Clients throw a token away after 401.
//   - In the mode open nothing waits, and nothing that a client sends counts as an outage.
//   - No credential is needed. A genuine token reveals only its own status.
//   - A proxy that asks / or a health page by mistake gets 421, and lets nobody in.
//   - No body is read. Errors and logs contain no token, no query and no value of a claim.
//
// A [Gateway] may be used concurrently, and starts no goroutine.
package gateway
