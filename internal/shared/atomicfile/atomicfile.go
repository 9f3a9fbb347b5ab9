// Package atomicfile writes files so that a crash leaves the old content or the new, never a part.
//
// The sequence is: temporary file in the same directory (mode 0600), write, fsync, rename or link, fsync of the
// directory. When a function returns nil the new content survives a power loss (for Windows, see [SyncDir]). Functions
// may be called concurrently; for the same path the last one wins.
//
// A file that root writes gets the owner of the file that it replaces, or else that of its directory: see [Inherit].
package atomicfile

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
)

// Write replaces the content of a file, or creates it. If root replaces a file, the group keeps its read permission.
func Write(path string, content []byte) error {
	return writeAtomically(path, writeBytes(content), os.Rename, 0o040)
}

// Rewrite is Write for a file that belongs to the user, who has decided who may read it. An existing file keeps its
// mode, and its owner and group as far as the process may set them.
func Rewrite(path string, content []byte) error {
	return writeAtomically(path, writeBytes(content), os.Rename, os.ModePerm)
}

// Create is Write for a file that must not exist: the error then matches [os.ErrExist] and the file is as it was.
func Create(path string, content []byte) error {
	return writeAtomically(path, writeBytes(content), os.Link, 0)
}

// CreateFrom is Create for content that is too large for memory. The error of write is returned as it is; then there is
// no file.
func CreateFrom(path string, write func(io.Writer) error) error {
	return writeAtomically(path, write, os.Link, 0)
}

func writeBytes(content []byte) func(io.Writer) error {
	return func(w io.Writer) error {
		_, err := w.Write(content)
		return err
	}
}

// writeAtomically fills a temporary file with write, and calls put to give it the name path. keep selects the
// permission bits that are copied from an existing file: see [inheritOwner].
func writeAtomically(
	path string, write func(io.Writer) error, put func(from, to string) error, keep os.FileMode,
) (err error) {
	dir := filepath.Dir(path)
	f, err := os.CreateTemp(dir, "."+filepath.Base(path)+".*.tmp") // mode 0600
	if err != nil {
		return err
	}
	defer func() {
		// After a rename there is nothing to remove.
		if rmErr := os.Remove(f.Name()); rmErr != nil && !errors.Is(rmErr, os.ErrNotExist) {
			err = errors.Join(err, rmErr)
		}
	}()

	if err := write(f); err != nil {
		f.Close()
		return err
	}
	inheritOwner(f, filepath.Base(path), keep)
	if err = errors.Join(f.Sync(), f.Close()); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}

	if err := put(f.Name(), path); err != nil {
		return err
	}
	return SyncDir(dir)
}

// SyncDir fsyncs a directory, so that its entries survive a power loss. It ignores EINVAL from file systems such as
// squashfs and autofs, which cannot fsync a directory and have no entries to lose.
//
// On Windows, which refuses to flush a directory that is open for reading, it only checks that the directory exists.
// A power loss can undo the latest changes of its entries there.
func SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	if runtime.GOOS != "windows" {
		err = d.Sync()
	}
	if errors.Is(err, syscall.EINVAL) {
		err = nil
	}
	return errors.Join(err, d.Close())
}
