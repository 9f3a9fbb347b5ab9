// Package redis is the front for code that keeps a denylist in Redis.
//
// A [Server] speaks RESP2 and RESP3. [Keys] finds the token or the user that a key of a denylist names. Setting such a
// key revokes, and reading the key checks; see write.go and read.go. The value of a key is stored with its revocation;
// see values.go. Two own commands can do more; see own.go.
//
// # What it promises
//
//   - Nil means that the token is not revoked. If nobody can tell, the answer is an error that client libraries repeat
//     or raise; see status.go.
//   - A command that revokes is answered when the revocation is durable. The commands of a pipeline share a write, and
//     so do those of several clients.
//   - No command ends a revocation or shortens it. The time of a user never goes down.
//   - The operator hears of each kind of refusal; see refusals.go.
//   - Memory is allocated for what a client has sent, and not for what it announces. Each connection has a limit. The
//     long commands, the open transactions and the unread answers of all clients together have one too.
//
// # Goroutines
//
// [New] starts nothing. [Server.Serve] accepts connections and has a goroutine for each. A second one sends answers
// while the client is slow to read, or has TLS, so that commands are still read; see backlog.go. Another one moves the
// file of an earlier release; see earlier.go. All end before Serve returns.
//
// [Keys] may be used concurrently, and its zero value is ready.
package redis
