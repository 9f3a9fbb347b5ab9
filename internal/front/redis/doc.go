// Package redis serves the Redis protocol, for applications that keep a JWT denylist in Redis.
//
// A [Server] speaks RESP2 and RESP3. Package denylist finds the token or the user that a key names. Setting such a key
// revokes, and reading it checks. The value of a key is stored with its revocation.
//
// # What it promises
//
//   - A nil reply means that the token is not revoked. If the verdict is unknown, the reply is an error that client
//     libraries retry or raise.
//   - A command that revokes is answered when the revocation is durable. The commands of a pipeline share a write, and
//     so do those of several clients.
//   - No command removes or shortens a revocation: one that has no other purpose fails. A user's cutoff never moves
//     back. A key without a TTL stays for good, unless an EXPIRE follows within a minute.
//   - Each kind of refusal is reported to the operator.
//   - Memory is allocated for the bytes that a client has sent, not for the lengths that it announces. Each connection
//     has a limit. So do the long commands, the open transactions and the unread replies of all clients together.
//
// # Files
//
//   - server.go, settings.go, conn.go, login.go: listener, flags, the command loop and authentication.
//   - reader.go, reply.go, backlog.go: parsing and writing RESP.
//   - commands.go: the table of handlers. They are in read.go, write.go, conditional.go, expiry.go, sets.go,
//     transaction.go and handshake.go, and those of REVOKD.* in extensions.go and rotate.go.
//   - values.go, legacy.go: the values of keys, and their migration from older releases.
//   - errors.go, refusals.go, metrics.go: error replies, and their reports to the operator.
//
// # Goroutines
//
// [New] starts nothing. [Server.Serve] accepts connections and has a goroutine for each. A second one sends replies
// while the client is slow to read, or has TLS, so that commands are still read; see backlog.go. All end before Serve
// returns. [Server.Migrate] runs in the goroutine of its caller.
package redis
