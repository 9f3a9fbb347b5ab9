// Package service decides what every front answers. A front reads its protocol, calls [Checker.Check] or
// [Writer.Write], and writes the answer.
//
// A [Checker] cleans a token, verifies it by both clocks, waits for the writes in Revokd-After, asks its [Replica] and
// counts. A [Writer] tests the audit, turns each [Order] into a request, writes, traces and records.
//
// # What it promises
//
//   - Active is said only of a genuine token, or of claims that the caller vouches for, that the replica finds active.
//   - Every order has its line in the audit before Write returns, also if the order is refused. Strangers are the
//     exception: their refusals have lines up to a limit, and [Writer.Run] sums up their orders that change nothing.
//   - Errors are for package refusal. Neither errors, spans nor the log contain a token or the value of a claim.
//
// # Goroutines
//
// All types may be used concurrently, except for a [Scratch]. Constructors start nothing. Shared writes have goroutines
// while orders wait in the queue. They never wait for a client, and they pass the queue on before they wait for other
// nodes or for a slow audit.
package service
