// Package service holds the logic that all protocols share. A protocol package under internal/front parses a request,
// calls [Checker.Check], [Writer.Write] or [Writer.Logout], and encodes the result.
//
// A [Checker] takes a [CheckRequest]. It verifies the token, waits for the writes that the caller names in the
// Revokd-After header, looks the claims up in its [Replica], and updates the metrics. A check by [IDs] has no token, so
// it looks up synthetic tokens that are built from the ids.
//
// A [Writer] takes a list of [WriteRequest]. It makes sure that the audit log works, resolves each into a
// [revocation.Request], writes these on the node, and traces and audits the write. A logout is first planned as such a
// list. docs/contributing/design.md follows a check and a logout through all packages.
//
// # Files
//
//   - Checks: check.go (start here), check_request.go, check_hints.go, check_explain.go, verify*.go (signatures),
//     ids.go (checks by jti or user id), consistency.go (Revokd-After and fresh reads), replica.go, sync.go (for
//     libraries that cache verdicts) and sample.go.
//   - Writes: write.go (start here), write_request.go, resolve*.go (from a write request to a request for the node),
//     outcome*.go (whether a write has worked), nomatch.go and issuers.go (warnings), queue.go (group commit),
//     unauthenticated.go, withdraw.go and rotate*.go (refresh tokens).
//   - Logouts: logout.go (start here), logout_*.go (what to revoke), diagnose*.go (dry runs) and provider.go (messages
//     of identity providers). internal/revocation/identity.go explains how a token's user and session are found.
//   - Reporting on writes: audit*.go, tracing.go and failing.go (why logouts fail).
//   - For single protocols: attachments.go (Redis values) and console.go.
//
// # What it promises
//
//   - A check returns Active only if the replica finds the claims active, and the token has a valid signature or the
//     caller says that it has verified it.
//   - Every write request has its line in the audit log before Write returns, even if it is refused. Unauthenticated
//     callers are the exception: their refusals are logged up to a rate limit, and [Writer.RunAuditSummaries]
//     summarizes their requests that change nothing.
//   - Errors are meant for package refusal. Neither errors, spans nor the log contain a token or the value of a claim.
//
// # Goroutines
//
// All types may be used concurrently, except for a [Scratch]. Constructors start nothing. Group commit
// ([Options.GroupCommit]) runs goroutines while write requests wait in its queue. They never wait for a client, and
// they hand the queue to another goroutine before they wait for other nodes or for a slow audit log. The caller runs
// [Writer.RunAuditSummaries] and [Writer.RunOverlapChecks].
package service
