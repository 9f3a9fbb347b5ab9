// Package redis lets code that keeps a denylist in Redis use revokd instead.
//
// # What it knows
//
// A [Server] speaks RESP2 and RESP3. [Keys] finds the token that a key of a denylist names. To set such a key is to revoke the token, and to ask for the key is
// to check the token; see read.go and write.go. Two commands of our own can do more; see own.go. The package takes everything else from the node through a
// [Client]: credentials, verdicts and writes.
//
// # What it promises
//
//   - Nil is said only of a token that is not revoked. If nobody can tell, the answer is an error that client libraries repeat or raise; see status.go.
//   - A command that revokes is answered when the revocation is durable. Commands that follow each other in a pipeline share a write, and so do those of several clients.
//   - No command ends a revocation or shortens it.
//   - Memory is allocated for what a client has sent, not for what it announces. Each connection has a limit, and so have the long commands and the unread answers of all clients together.
//
// # Concurrency
//
// Each connection has a goroutine. The goroutine that writes a lone SET also answers it; see handover.go and streak.go. Answers that would wait for the client have another one; see backlog.go.
// A Server is made by [New], which starts nothing. [Keys] may be used concurrently, and its zero value is ready.
package redis
