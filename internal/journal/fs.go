package journal

import (
	"errors"
	"io"
	"io/fs"
	"slices"
	"syscall"

	"github.com/revokd/revokd/internal/shared/platform"
)

// FS has the operations that the journal needs from a file system. Names are paths with slashes, as in [Config.Dir].
// Implementations must be safe for concurrent use. Their errors must match [fs.ErrNotExist] and the [syscall.Errno]
// values where those apply.
type FS interface {
	// Create makes a file and opens it for reading and writing. The file must not exist.
	Create(name string) (File, error)
	// Open opens a file for reading, and also for writing if write is set.
	Open(name string, write bool) (File, error)
	// ReadDir returns the names in a directory, in any order.
	ReadDir(name string) ([]string, error)
	Mkdir(name string) error
	Rename(from, to string) error
	Remove(name string) error
	// SyncDir makes changes in a directory durable: created, renamed and removed files.
	SyncDir(name string) error
	// Lock takes the exclusive lock of a file without waiting. If create is set, it creates the file. The error matches
	// [ErrLocked] if the lock is held, by another process or by another call in this one.
	Lock(name string, create bool) (Lock, error)
}

// Lock is a held lock. Close releases it.
type Lock interface {
	io.Closer
	// Linked reports whether the lock's path still refers to the locked file. If not, another process may have locked a
	// new file there.
	Linked() (bool, error)
}

// File is an open file of an [FS]. The journal calls WriteAt and Sync of one file from one goroutine at a time.
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	// Sync makes the content durable (fdatasync). After a failure, nothing is known about the data written since the
	// last success, even if a later Sync succeeds.
	Sync() error
	Truncate(size int64) error
	Size() (int64, error)
	// Linked reports whether the file still has a name in the file system.
	Linked() (bool, error)
}

// isFull reports whether err means that the disk or the user's disk quota is full. It accepts the Unix error numbers on
// every system, because a custom [FS] may return them.
func isFull(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) ||
		errors.Is(err, platform.ErrDiskFull) || errors.Is(err, platform.ErrDiskQuota)
}

// isTransient reports whether err is a temporary condition, such as a lack of space, memory or file descriptors.
func isTransient(err error) bool {
	return isFull(err) || slices.ContainsFunc([]error{
		syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM, syscall.EAGAIN, syscall.EINTR,
	}, func(target error) bool {
		return errors.Is(err, target)
	})
}

func notExist(err error) bool { return errors.Is(err, fs.ErrNotExist) }
