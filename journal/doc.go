// Package journal is a log on disk for fixed-size records with deadlines. It also stores a few keyed values, called metadata.
//
// The journal does not know what its records mean, and it is not a database. Records are read only at the start: all of them, in any order, and some of them
// twice. The reader must combine them in an idempotent way. A record cannot be changed, and it disappears only after its deadline. In return a write costs one
// write call and one sync, which all waiting callers share, and every fault has a simple answer.
//
//	j, err := journal.Open(journal.Config{Dir: "data", RecordSize: 40})
//	_, err = j.Replay(ctx, func(records []byte) error { return nil }, nil) // a whole number of records in each call
//	go j.Run(ctx)
//	err = j.Append(ctx, &journal.Batch{Records: record}) // nil: the record is durable
//
// # What it promises
//
//   - When [Journal.Append] has acknowledged a batch, the whole batch is on disk. It survives a kill at any moment and a power loss, until the deadlines of its records. A batch is found as a whole or not at all, and never without the
//     batches before it.
//   - After a failed write or sync the file is never written again, and the batch is never acknowledged. The journal then tries a new file. If the disk accepts it, the journal continues. Otherwise it refuses writes: on a full disk until
//     space returns, else for good. [Journal.Err] and [Stats] report that. Reading continues.
//   - Metadata is never newer than the records written before it, and never older than acknowledged.
//   - [Journal.Expire] removes no record before its deadline, unless the owner says that another record replaces it. It keeps the used space in proportion to the live records, and runs beside writes.
//   - Damage is reported with file and offset as a [*DamageError]. It is never skipped. [Repair] keeps the undamaged rest.
//   - Only one process can use a directory ([ErrLocked]). Data of a later release is not touched ([ErrNewerFormat]).
//
// # What it assumes of the disk
//
// Data that a successful fdatasync covered stays. Other data may be there, missing or torn, in any order of sectors. Names that were created, changed or
// removed are durable after a sync of their directory, and a rename happens completely or not
// at all. After a failed sync nothing is known about the data, even if a later sync succeeds. A read may fail or return wrong bytes, so every frame has a
// checksum.
//
// Two errors of a disk look like a crash and are treated as one: damage in the last commit of the log, and a last segment that was cut short. Only a
// comparison with a copy can detect them.
//
// # Layout
//
//	LOCK                       held with flock
//	FORMAT                     text: version, record size, key, incarnation, CRC-32C
//	wal/0000000000000007.wal   segments of the log, 64 MiB each
//	exp/h-472223-9.seg         expiry files: older records by the hour (h), the day (d) or 512 days (f) of their deadlines, with a number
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
// An entry has the length of its key (4 bytes), the length of its value (4 bytes; 0xffffffff deletes the key), the key and the value. The checksum includes
// the number and the offset, so a frame is valid only in its place. Old data in a reused
// disk block is not mistaken for a frame.
//
// The types of frames are numbered, and numbers are never reused. A head (1) begins a segment. It has all metadata, the content of FORMAT, and the number and
// valid length of the segment before. Data (2) is a commit. An end (3) closes a
// segment in an orderly way. Expiry (4) is part of a file in exp/. Types 5 and 6 begin and end a backup. A metadata entry lists the valid files of exp/ with
// their lengths. One commit changes the whole list, so at every moment each live record is in
// exactly the valid files.
//
// A segment gets its name when its head is durable. The log ends in the segment with the largest number. Bytes after its last valid frame are a torn tail and
// are cut. Any other unreadable data is damage. A new run never writes to older files,
// except after the valid length of those in exp/. It begins a segment, whose head repeats the last commit if that may not be durable.
//
// A segment without an end frame may end in a reserve of up to 64 KiB of the byte 0x2e, which later commits overwrite. The reserve is cut like a torn tail, but
// is not reported.
//
// # Use
//
// Call [Open], then [Journal.Replay], and [Journal.Run] in a goroutine. To end, cancel the context of Run and call
// [Journal.Close]. [Config] needs Dir and RecordSize. Its other fields have defaults. The zero [Journal] is not usable.
//
// Append, AppendAsync, AppendLater, Flush, Expire, Backup, Stats, Err, Get and Keys may be called concurrently, also while Run works. The goroutine of Run calls Assign,
// Committed and the callbacks of AppendAsync, one at a time and in commit order. They must not wait
// for the journal. A batch belongs to the journal until it has a result. Slices that Get returns belong to the caller. The queue has a limit: [ErrBusy].
//
// # Goroutines
//
// The package starts no goroutine. The goroutine that calls [Journal.Run] is the committer, which appends to the open
// segment. Run returns when its context has ended and every queued batch has its result. The committer must not
// acknowledge a batch before the sync that the configuration asks for.
//
// [Journal.Expire] works on sealed files, in the goroutine of its caller. It must not delay an append.
package journal
