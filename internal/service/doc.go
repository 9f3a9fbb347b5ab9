// Package service holds the logic that all protocols share. A protocol package under internal/front parses a request,
// calls [Checker.Check] or [Writer.Write], and encodes the answer.
//
// A [Checker] trims a token, verifies it, waits for the writes named in Revokd-After, asks its [Replica] and updates
// the metrics. A [Writer] makes sure that the audit log works, turns each [WriteRequest] into a request, writes it, traces it
// and logs it.
//
// # Files
//
//   - Checks: check.go, verify.go (signatures), ids.go (lookups by jti or user id), consistency.go (Revokd-After and
//     fresh reads), replica.go, sync.go (for libraries that cache verdicts) and sample.go.
//   - Writes: write.go, write_request.go, resolve.go (from an order to a request), queue.go (group commit), logout*.go
//     (logouts of applications), diagnose*.go (their dry run), rotate.go (refresh tokens) and unauthenticated.go.
//   - Records of writes: audit.go, tracing.go and failing.go (why logouts fail).
//   - For single protocols: attachments.go (Redis values) and console.go.
//
// # What it promises
//
//   - A check answers Active only if the replica finds the claims active, and the token has a valid signature or the
//     caller vouches for it.
//   - Every order has its line in the audit log before Write returns, even if the order is refused. Unauthenticated
//     callers are the exception: their refusals are logged up to a rate limit, and [Writer.Run] summarizes their orders
//     that change nothing.
//   - Errors are meant for package refusal. Neither errors, spans nor the log contain a token or the value of a claim.
//
// # Goroutines
//
// All types may be used concurrently, except for a [Scratch]. Constructors start nothing. Shared writes have goroutines
// while orders wait in the queue. They never wait for a client, and they hand the queue to another goroutine before
// they wait for other nodes or for a slow audit log.
package service
