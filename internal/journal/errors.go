package journal

import (
	"errors"
	"fmt"

	"github.com/revokd/revokd/internal/shared/stall"
)

// Errors of [Open] and of the offline tools: [OpenReading], [Repair], [ReadBackup] and [RestoreBackup].
var (
	// ErrLocked: another process uses the directory.
	ErrLocked = errors.New("the journal is in use by another process")
	// ErrNewerFormat: a later release has written the directory. It is not changed.
	ErrNewerFormat = errors.New("the journal has a newer format")
	// ErrKeyMismatch: the directory or backup was written with another KeyID.
	ErrKeyMismatch = errors.New("the journal belongs to another key")
	// ErrRecordSize: the directory holds records of another size.
	ErrRecordSize = errors.New("the journal has records of another size")
	// ErrNotJournal: the directory does not hold a journal.
	ErrNotJournal = errors.New("not a journal")
	// ErrNotEmpty: RestoreBackup needs an empty directory.
	ErrNotEmpty = errors.New("the directory is not empty")
	// ErrBackup: a backup is damaged or incomplete.
	ErrBackup = errors.New("the backup is damaged or incomplete")
)

// Errors of a running journal.
var (
	// ErrBusy: the queue is full, and the batch was not accepted. Retry later.
	ErrBusy = errors.New("the journal's queue is full")
	// ErrFull: the disk has no space. The journal continues by itself when space returns.
	ErrFull = errors.New("the journal's disk is full")
	// ErrDisk: the disk failed in another way. [Journal.Err] says whether the journal still accepts writes.
	ErrDisk = errors.New("the journal's disk failed")
	// ErrClosed: Run has ended or Close was called.
	ErrClosed = errors.New("the journal is closed")
	// ErrInvalid: a batch is malformed or exceeds a limit.
	ErrInvalid = errors.New("invalid batch")
	// ErrNotReplayed: Replay must be called exactly once, before Run.
	ErrNotReplayed = errors.New("the journal must be replayed once, before it runs")
)

// errStalled is the journal's failure while a commit hangs.
var errStalled = diskError("write the journal", stall.ErrOverdue)

// Damage is an unreadable part of a file, or a missing file.
type Damage struct {
	File    string // relative to the directory
	Offset  int64
	Bytes   int64
	Records int64 // approximate number of records in it; 0 if unknown
	Reason  string
}

func (d Damage) String() string {
	if d.Offset == 0 && d.Bytes == 0 {
		return d.File + ": " + d.Reason
	}
	return fmt.Sprintf("%s: %d bytes at offset %d (about %d records): %s", d.File, d.Bytes, d.Offset, d.Records,
		d.Reason)
}

// DamageError lists the parts of the journal that cannot be read. See [Repair].
type DamageError struct {
	Damage []Damage // at least one
}

func (e *DamageError) Error() string {
	if more := len(e.Damage) - 1; more > 0 {
		return fmt.Sprintf("the journal is damaged: %s; and in %d more places", e.Damage[0], more)
	}
	return fmt.Sprintf("the journal is damaged: %s", e.Damage[0])
}

// diskError wraps an error of the file system in [ErrFull] or [ErrDisk].
func diskError(what string, err error) error {
	if isFull(err) {
		return fmt.Errorf("%w: %s: %w", ErrFull, what, err)
	}
	return fmt.Errorf("%w: %s: %w", ErrDisk, what, err)
}
