// Package journal is a write-ahead log for fixed-size records with deadlines. It also stores a few keyed values, called
// metadata.
//
// The journal does not interpret its records, and it is not a database. Records are read only at startup: all of them,
// in any order, and some of them twice. The reader must therefore merge them idempotently. A record cannot be changed,
// and it disappears only after its deadline. In return a write costs one write call and one fsync, shared by all
// waiting callers (group commit), and recovery from faults is simple.
//
//	j, err := journal.Open(journal.Config{Dir: "data", RecordSize: 40})
//	_, err = j.Replay(ctx, func(records []byte) error { return nil }, nil) // a whole number of records in each call
//	go j.Run(ctx)
//	err = j.Append(ctx, &journal.Batch{Records: record}) // nil: the record is durable
//
// # What it promises
//
//   - When [Journal.Append] has acknowledged a batch, the whole batch is on disk. It survives a kill at any moment and
//     a power loss, until the deadlines of its records. A batch is atomic, and is never replayed without the batches
//     before it.
//   - After a failed write or fsync the file is never written again, and the batch is never acknowledged. The journal
//     then tries a new file, and continues if the disk accepts it. Otherwise it refuses writes: on a full disk until
//     space returns, else until it is reopened. [Journal.Err] and [Stats] report that. Reads still work.
//   - A commit that hangs for five seconds is reported in the same way, until it ends.
//   - Recovered metadata includes every acknowledged change, and no change without the records written before it.
//   - [Journal.Expire] removes no record before its deadline, unless Config.Live says that another record replaces it.
//     It keeps disk usage proportional to the live records, and runs concurrently with writes.
//   - Damage is reported with file and offset as a [*DamageError]. It is never skipped. [Repair] keeps the undamaged
//     rest.
//   - Only one process can use a directory ([ErrLocked]). Data of a later release is not touched ([ErrNewerFormat]).
//
// # What it assumes of the disk
//
// Data that a successful fdatasync covered is durable. Other data may be present, missing or torn, in any order of
// sectors. Created, renamed and removed files are durable after an fsync of their directory, and a rename is atomic.
// After a failed fsync nothing is known about the data, even if a later one succeeds. A read may fail or return wrong
// bytes, so every frame has a checksum.
//
// Two kinds of damage look like a crash and are treated as one: damage in the last commit of the log, and a truncated
// last segment. Only a comparison with a replica can detect them.
//
// # Layout
//
//	LOCK                       held with flock
//	FORMAT                     text: version, record size, key, incarnation, CRC-32C
//	wal/0000000000000007.wal   segments of the log, 64 MiB each
//	exp/h-472223-9.seg         expiry files: older records, grouped by the hour (h), the day (d) or the 512 days (f)
//	                           of their deadlines; the last number makes the name unique
//	wal/*.tmp, exp/*.expired   files of interrupted steps, without effect
//	quarantine/                files that [Repair] could not read
//
// Segments and expiry files consist of frames. Frames are little-endian and aligned to 8 bytes:
//
//	 0  4  magic 0x0a46ab7f          16  8  number of the segment or file
//	 4  1  version 1                 24  4  metadata entries
//	 5  1  type                      28  4  CRC-32C of the offset in the file and of all other bytes
//	 6  2  zero                      32     records, then entries, then zeros up to the length
//	 8  4  length after the header
//	12  4  records
//
// An entry has the length of its key (4 bytes), the length of its value (4 bytes; 0xffffffff deletes the key), the key
// and the value. The checksum includes the number and the offset, so a frame is valid only in its place. Old data in a
// reused disk block is not mistaken for a frame.
//
// Frame types are numbered, and numbers are never reused. A head frame (1) begins a segment. It has all metadata, the
// content of FORMAT, and the number and valid length of the previous segment. A data frame (2) is one commit. An end
// frame (3) closes a segment at a clean shutdown. Expiry frames (4) make up the files in exp/. Types 5 and 6 begin and
// end a backup. The manifest, a metadata entry, lists the valid files of exp/ with their lengths. One commit replaces
// the whole manifest, so at every moment the valid files hold every live record.
//
// A segment is renamed into place once its head is durable. The log ends in the segment with the highest number. Bytes
// after its last valid frame are a torn tail and are discarded. Any other unreadable data is damage. After a restart
// the journal never writes to existing files, except to append to those in exp/. It begins a new segment, whose head
// repeats the last commit if that may not be durable.
//
// A segment without an end frame may end in a reserve: up to 64 KiB of preallocated space, filled with the byte 0x2e,
// which later commits overwrite. The reserve is discarded like a torn tail, but is not reported.
//
// # Files
//
//	journal.go, append.go                   opening, closing, and the queue of batches
//	commit.go, reserve.go                   group commit, failure handling, preallocation
//	inspect.go, replay.go, scan.go          recovery at startup
//	expire.go, compact.go                   expiry and compaction
//	frame.go, layout.go                     the formats of frames, file names and the manifest
//	backup.go, reading.go, repair.go        the offline tools; bulk.go writes their segments
//	fs*.go, sync_*.go                       the file system interface and its implementation
//
// # Use
//
// Call [Open], then [Journal.Replay], and [Journal.Run] in a goroutine. To end, cancel the context of Run and call
// [Journal.Close]. [Config] needs Dir and RecordSize. Its other fields have defaults. The zero [Journal] is not usable.
//
// Append, AppendLater, Flush, Expire, Backup, Stats, Err, Get and Keys may be called concurrently, also during Run. The
// goroutine of Run calls Assign, Committed and the callbacks of AppendLater, one at a time and in commit order. They
// must not wait for the journal. A batch belongs to the journal until it has a result. Slices that Get returns belong
// to the caller. The queue has a limit: [ErrBusy].
//
// # Goroutines
//
// The package starts no goroutine. The goroutine that calls [Journal.Run] is the committer, which appends to the open
// segment. Run returns when its context has ended and every queued batch has its result. The committer must not
// acknowledge a batch before its fsync has succeeded. A timer watches each commit.
//
// [Journal.Expire] works on closed segments and expiry files, in its caller's goroutine. It must not delay an append.
package journal
