// Package denylist interprets the keys, values and commands of a JWT denylist that an application keeps in Redis.
//
// A node's Redis-compatible server and the command "revokd import" both use it, so they accept and refuse the same
// data. It does no I/O.
//
//   - key.go, users.go: [Keys.Find] locates the token or the user id in a key.
//   - words.go: the vocabulary by which usual keys, such as blacklist:7, are recognised.
//   - layout.go: the patterns of --redis-key, for all other keys.
//   - entry.go: [Keys.Entry] turns a key and its value into a revocation; the stored form of values.
//   - content.go: decodes values that Java, PHP, Python, Ruby and Node.js libraries have serialized.
//   - commands.go, errors.go: the supported commands, and the errors for everything else.
//   - options.go: [Command.Options] parses conditions and expiries.
//   - probes.go: what client libraries send by themselves when they connect.
//   - trial.go, differences.go: [Trial] predicts where a node would refuse a command, or differ from Redis.
//   - guess.go: proposals for --redis-key.
package denylist
