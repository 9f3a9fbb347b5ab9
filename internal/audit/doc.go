// Package audit records who changed what. The audit log is a series of append-only files of JSON lines, which form a
// hash chain.
//
// # Format
//
// The package knows only lines, files and the chain, and nothing about writes or permissions. Callers pass an [Event]
// with claim names and a fingerprint, and with claim values only if the operator has enabled them.
//
//	audit-0000000000000001.jsonl    the number is that of the file's first line
//	{"n":1,"event":"begin","time":"...","format":1,"node":"n1","prev":"00..","seal":"sha256","hash":".."}
//	{"n":2,"event":"write","time":"...","method":"Revoke",..,"outcome":"revoked",..,"hash":".."}
//
// The hash of a line is SHA-256, or HMAC-SHA-256 if there is a key. It covers the previous line's hash (32 bytes) and
// the bytes of the line up to `,"hash":`. Each file starts with a "begin" line that repeats the last hash of the
// previous file. The chain therefore continues across rotations and restarts, and the remaining files can be verified
// after older ones are deleted.
//
// # Guarantees
//
//   - When [Log.Append] returns nil, the lines are in the file and survive a process crash. They are fsynced within a
//     second, at rotation and at shutdown, so a power failure can lose the last second.
//   - Files are never truncated. A crash or a full disk can leave a torn line at the end of a file. It stays there, and
//     the next line states its size and its SHA-256. Lines that could not be written are counted, and a "lost" line
//     states their number as soon as the file is writable again.
//   - A write that hangs for five seconds counts as a failure until it ends. Lines are queued meanwhile, and nobody
//     waits for them.
//   - [Verify] finds the first line that was changed, removed, inserted or moved. An attacker who can write the files,
//     and has the key if there is one, can still truncate the log or rewrite the whole chain. To detect that, store a
//     recent [Head] elsewhere.
//
// # Concurrency
//
// Any number of goroutines may call Append and Stats. The zero Log is not usable.
//
// # Goroutines
//
// [Open] starts no goroutine. [Log.Run] must be called once. Its goroutine is the writer, which owns the last file and
// the chain. The writer exits when the context is done and the queue is written.
//
// Run starts the syncer, which fsyncs the last file once a second, so that Append does not wait for the fsync. The
// syncer exits after the writer, and before Run returns.
package audit
