package audit

import (
	"errors"
	"io"
	"io/fs"
	"strings"
	"sync"
	"syscall"

	"github.com/revokd/revokd/internal/journal"
)

var errCrashed = errors.New("the machine is off")

// memFS is a file system in memory. It can crash at a chosen operation, run out of space, and lose unsynced data.
type memFS struct {
	mu            sync.Mutex
	files         map[string]*memFile
	opsUntilCrash int // modifying operations until the crash; negative: no crash
	writtenHalves int // how many halves of the interrupted write reach the file: 0, 1 or 2
	crashed       bool
	freeBytes     int   // negative: unlimited
	syncErr       error // returned by the next Sync
	ops           int   // modifying operations so far
}

type memFile struct {
	fs          *memFS
	data        []byte
	synced      []byte
	entrySynced bool // the file's directory entry was synced
}

func newMemFS() *memFS { return &memFS{files: map[string]*memFile{}, opsUntilCrash: -1, freeBytes: -1} }

// step counts a modifying operation. last is true if the crash happens during this one.
func (m *memFS) step() (last bool, err error) {
	if m.crashed {
		return false, errCrashed
	}
	m.ops++
	if m.opsUntilCrash > 0 {
		m.opsUntilCrash--
	}
	if m.opsUntilCrash == 0 {
		m.crashed = true
		return true, nil
	}
	return false, nil
}

// reboot returns the files after a restart: all that was written or, after a power failure, only what was synced.
func (m *memFS) reboot(power bool) *memFS {
	m.mu.Lock()
	defer m.mu.Unlock()
	next := newMemFS()
	for name, f := range m.files {
		data := f.data
		if power {
			if !f.entrySynced {
				continue
			}
			data = f.synced
		}
		next.files[name] = &memFile{
			fs: next, data: append([]byte(nil), data...), synced: append([]byte(nil), data...), entrySynced: true,
		}
	}
	return next
}

func (m *memFS) Create(name string) (journal.File, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.files[name] != nil {
		return nil, fs.ErrExist
	}
	if _, err := m.step(); err != nil {
		return nil, err
	}
	f := &memFile{fs: m}
	m.files[name] = f
	return f, nil
}

func (m *memFS) Open(name string, _ bool) (journal.File, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if f := m.files[name]; f != nil && !m.crashed {
		return f, nil
	}
	return nil, fs.ErrNotExist
}

func (m *memFS) ReadDir(dir string) ([]string, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.crashed {
		return nil, errCrashed
	}
	var names []string
	for name := range m.files {
		names = append(names, strings.TrimPrefix(name, dir+"/"))
	}
	return names, nil
}

func (m *memFS) Mkdir(string) error                      { return fs.ErrExist }
func (m *memFS) Rename(string, string) error             { return errors.ErrUnsupported }
func (m *memFS) Lock(string, bool) (journal.Lock, error) { return memLock{}, nil }

func (m *memFS) Remove(name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, err := m.step(); err != nil {
		return err
	}
	delete(m.files, name)
	return nil
}

func (m *memFS) SyncDir(string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, err := m.step(); err != nil {
		return err
	}
	for _, f := range m.files {
		f.entrySynced = true
	}
	return nil
}

type memLock struct{}

func (memLock) Close() error          { return nil }
func (memLock) Linked() (bool, error) { return true, nil }

func (f *memFile) ReadAt(b []byte, off int64) (int, error) {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	if off >= int64(len(f.data)) {
		return 0, io.EOF
	}
	n := copy(b, f.data[off:])
	if n < len(b) {
		return n, io.EOF
	}
	return n, nil
}

func (f *memFile) WriteAt(b []byte, off int64) (int, error) {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	last, err := f.fs.step()
	if err != nil {
		return 0, err
	}
	n := len(b)
	if last {
		n = n * f.fs.writtenHalves / 2
		err = errCrashed
	}
	if f.fs.freeBytes >= 0 && n > f.fs.freeBytes {
		n, err = f.fs.freeBytes, syscall.ENOSPC
	}
	if f.fs.freeBytes >= 0 {
		f.fs.freeBytes -= n
	}
	if grow := int(off) + n - len(f.data); grow > 0 {
		f.data = append(f.data, make([]byte, grow)...)
	}
	copy(f.data[off:], b[:n])
	return n, err
}

func (f *memFile) Sync() error {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	if _, err := f.fs.step(); err != nil {
		return err
	}
	if err := f.fs.syncErr; err != nil {
		f.fs.syncErr = nil
		return err
	}
	f.synced = append([]byte(nil), f.data...)
	return nil
}

func (f *memFile) Truncate(int64) error { return errors.ErrUnsupported }

func (f *memFile) Size() (int64, error) {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	return int64(len(f.data)), nil
}
func (f *memFile) Linked() (bool, error) { return true, nil }
func (f *memFile) Close() error          { return nil }
