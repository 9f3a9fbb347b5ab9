// Package audit records who changed what. The audit log is a series of append-only files with JSON lines, which are chained by hashes.
//
// # What it knows
//
// The package knows lines, files and their chain. It does not know what a write is or who may do it. Callers pass an [Event] with the names of claims and a
// fingerprint, and with values only if the operator wants them.
//
//	audit-0000000000000001.jsonl    the number is that of the first line
//	{"n":1,"event":"begin","time":"...","format":1,"node":"n1","prev":"00..","seal":"sha256","hash":".."}
//	{"n":2,"event":"write","time":"...","method":"Revoke",..,"outcome":"revoked",..,"hash":".."}
//
// The hash of a line is SHA-256, or HMAC-SHA-256 with a key. It covers the hash of the line before (32 bytes) and the bytes of the line up to `,"hash":`. A
// file begins with a line "begin" that repeats the last hash of the file before. So the chain continues
// after a rotation or a restart, and the remaining files can be checked when older ones are gone.
//
// # What it promises
//
//   - When [Log.Append] returns nil, the lines have been written to the file and survive the end of the process. They are synced within a second, at a rotation and at the end. A power failure can cost the last second.
//   - Nothing is cut off. A crash or a full disk can leave an incomplete line at the end of a file. It stays there, and a following line "torn" states its size and its SHA-256. Lines that could not be written are counted. A line "lost" states their number as soon
//     as the file can be written again.
//   - [Verify] finds the first line that was changed, removed, inserted or moved. Somebody who can write the files, and has the key if there is one, can still cut off lines at the end or write the whole chain anew. To detect that, keep a later state elsewhere: see
//     [Head].
//
// # Concurrency
//
// Any number of goroutines may call Append and Stats. The zero Log is not usable.
//
// # Goroutines
//
// [Open] starts no goroutine. [Log.Run] must be called once. Its goroutine is the writer, which owns the last file and
// the chain. The writer ends when the context has ended and the queue is written.
//
// Run starts the syncer, which syncs that file once a second. So a caller of Append does not wait for that sync. The
// syncer ends after the writer, and before Run returns.
package audit
