package apitest

import (
	"cmp"
	"sync/atomic"
	"syscall"

	"github.com/revokd/revokd/internal/journal"
)

// FaultyFS is a file system whose writes fail while On is set.
type FaultyFS struct {
	journal.FS
	On  atomic.Bool
	Err error // the error of a write; nil means ENOSPC
}

func (f *FaultyFS) Create(name string) (journal.File, error) {
	file, err := f.FS.Create(name)
	return faultyFile{file, f}, err
}

func (f *FaultyFS) Open(name string, write bool) (journal.File, error) {
	file, err := f.FS.Open(name, write)
	return faultyFile{file, f}, err
}

type faultyFile struct {
	journal.File
	fs *FaultyFS
}

func (f faultyFile) WriteAt(b []byte, off int64) (int, error) {
	if f.fs.On.Load() {
		return 0, cmp.Or(f.fs.Err, error(syscall.ENOSPC))
	}
	return f.File.WriteAt(b, off)
}
