package journal_test

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"math"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/revokd/revokd/internal/journal"
)

// crashFS is an in-memory file system that tracks both what programs see and what is durable. It promises no more than
// POSIX does. A power loss may keep or lose any sector written since the file's last fsync, and any name created,
// changed or removed since the directory's last fsync. A later fsync never saves what a failed one has left unwritten.
type crashFS struct {
	mu    sync.Mutex
	root  *dir
	locks map[string]bool

	// before is called with the operation and its path before each step that changes something. An error fails the
	// step.
	before func(op, name string) error
	// skipSync selects the fsyncs that do nothing but report success.
	skipSync func(op, name string) bool
}

// inode is a file.
type inode struct {
	data    []byte // what programs see
	durable []byte // what is on disk whatever happens
	pending []write
	linked  bool
}

// write is a change of a file since its last sync.
type write struct {
	off        int64
	data       []byte
	truncate   bool // to off
	syncFailed bool // its fsync failed, so no later fsync makes it durable
}

// dir is a directory; its nodes are *inode and *dir.
type dir struct {
	entries map[string]any
	durable map[string]any
	pending []dirChange
}

// dirChange is a change of a directory since its last fsync. from is empty for a creation, and to for a removal.
type dirChange struct {
	from, to   string
	node       any
	syncFailed bool
}

func newDir() *dir { return &dir{entries: map[string]any{}, durable: map[string]any{}} }

func newCrashFS() *crashFS { return &crashFS{root: newDir(), locks: map[string]bool{}} }

// failEvery makes every step of one kind, such as "sync", fail with err.
func (f *crashFS) failEvery(op string, err error) {
	f.setHook(func(current, _ string) error {
		if current == op {
			return err
		}
		return nil
	})
}

// step calls the hook f.before, and returns the error that it injects. f.mu must be held.
func (f *crashFS) step(op, name string) error {
	if f.before == nil {
		return nil
	}
	if err := f.before(op, name); err != nil {
		return &fs.PathError{Op: op, Path: name, Err: err}
	}
	return nil
}

func (f *crashFS) skipsSync(op, name string) bool { return f.skipSync != nil && f.skipSync(op, name) }

func (f *crashFS) find(name string) (any, error) {
	var n any = f.root
	for elem := range strings.SplitSeq(strings.Trim(name, "/"), "/") {
		d, ok := n.(*dir)
		if !ok {
			return nil, &fs.PathError{Op: "open", Path: name, Err: syscall.ENOTDIR}
		}
		if elem == "" || elem == "." {
			continue
		}
		n = d.entries[elem]
		if n == nil {
			return nil, &fs.PathError{Op: "open", Path: name, Err: fs.ErrNotExist}
		}
	}
	return n, nil
}

func (f *crashFS) parent(name string) (*dir, string, error) {
	i := strings.LastIndexByte(name, '/')
	n, err := f.find(name[:max(i, 0)])
	if err != nil {
		return nil, "", err
	}
	d, ok := n.(*dir)
	if !ok {
		return nil, "", &fs.PathError{Op: "open", Path: name, Err: syscall.ENOTDIR}
	}
	return d, name[i+1:], nil
}

func (f *crashFS) Create(name string) (journal.File, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.step("create", name); err != nil {
		return nil, err
	}
	d, base, err := f.parent(name)
	if err != nil {
		return nil, err
	}
	if d.entries[base] != nil {
		return nil, &fs.PathError{Op: "create", Path: name, Err: fs.ErrExist}
	}
	n := &inode{linked: true}
	d.entries[base] = n
	d.pending = append(d.pending, dirChange{to: base, node: n})
	return &handle{f, n, name, true}, nil
}

func (f *crashFS) Open(name string, write bool) (journal.File, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	n, err := f.find(name)
	if err != nil {
		return nil, err
	}
	file, ok := n.(*inode)
	if !ok {
		return nil, &fs.PathError{Op: "open", Path: name, Err: syscall.EISDIR}
	}
	return &handle{f, file, name, write}, nil
}

func (f *crashFS) ReadDir(name string) ([]string, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	n, err := f.find(name)
	if err != nil {
		return nil, err
	}
	d, ok := n.(*dir)
	if !ok {
		return nil, &fs.PathError{Op: "readdir", Path: name, Err: syscall.ENOTDIR}
	}
	return keysOf(d.entries), nil
}

func (f *crashFS) Mkdir(name string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.step("mkdir", name); err != nil {
		return err
	}
	d, base, err := f.parent(name)
	if err != nil {
		return err
	}
	if d.entries[base] != nil {
		return &fs.PathError{Op: "mkdir", Path: name, Err: fs.ErrExist}
	}
	n := newDir()
	d.entries[base] = n
	d.pending = append(d.pending, dirChange{to: base, node: n})
	return nil
}

func (f *crashFS) Rename(from, to string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.step("rename", from); err != nil {
		return err
	}
	d, old, err := f.parent(from)
	if err != nil {
		return err
	}
	d2, base, err := f.parent(to)
	if err != nil {
		return err
	}
	n := d.entries[old]
	switch {
	case d2 != d:
		return errors.New("crashFS: a rename stays in its directory")
	case n == nil:
		return &fs.PathError{Op: "rename", Path: from, Err: fs.ErrNotExist}
	}

	if replaced, ok := d.entries[base].(*inode); ok {
		replaced.linked = false
	}
	delete(d.entries, old)
	d.entries[base] = n
	d.pending = append(d.pending, dirChange{from: old, to: base, node: n})
	return nil
}

func (f *crashFS) Remove(name string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	d, base, err := f.parent(name)
	if err != nil {
		return err
	}
	n, ok := d.entries[base].(*inode)
	if !ok {
		return &fs.PathError{Op: "remove", Path: name, Err: fs.ErrNotExist}
	}
	if err := f.step("remove", name); err != nil {
		return err
	}
	n.linked = false
	delete(d.entries, base)
	d.pending = append(d.pending, dirChange{from: base})
	return nil
}

func (f *crashFS) SyncDir(name string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	n, err := f.find(name)
	if err != nil {
		return err
	}
	d, ok := n.(*dir)
	if !ok {
		return &fs.PathError{Op: "syncdir", Path: name, Err: syscall.ENOTDIR}
	}

	if err := f.step("syncdir", name); err != nil {
		// After a failed fsync, the pending changes never become durable. The exceptions are new subdirectories, and
		// entries of the journal's root directory j: Open can only retry those, and a real file system would stop
		// altogether after such a failure.
		for i, r := range d.pending {
			_, isDir := r.node.(*dir)
			d.pending[i].syncFailed = !isDir && path.Base(name) != "j"
		}
		return err
	}
	if f.skipsSync("syncdir", name) {
		return nil
	}

	var lost []dirChange
	for i, r := range d.pending {
		if !r.syncFailed {
			r.apply(d.durable)
		} else if !superseded(r, d.pending[i+1:]) {
			lost = append(lost, r)
		}
	}
	d.pending = lost
	return nil
}

func (r dirChange) touches(o dirChange) bool {
	for _, name := range []string{r.from, r.to} {
		if name != "" && (name == o.from || name == o.to) {
			return true
		}
	}
	return false
}

// superseded reports whether a later change of the same name has reached the disk.
func superseded(r dirChange, later []dirChange) bool {
	for _, l := range later {
		if !l.syncFailed && r.touches(l) {
			return true
		}
	}
	return false
}

func (r dirChange) apply(entries map[string]any) {
	if r.from != "" {
		delete(entries, r.from)
	}
	if r.to != "" {
		entries[r.to] = r.node
	}
}

func (f *crashFS) Lock(name string, create bool) (journal.Lock, error) {
	f.mu.Lock()
	_, err := f.find(name)
	f.mu.Unlock()
	if errors.Is(err, fs.ErrNotExist) && create {
		var file journal.File
		file, err = f.Create(name)
		if err == nil {
			err = file.Close()
		}
	}
	if err != nil {
		return nil, err
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	if f.locks[name] {
		return nil, fmt.Errorf("%w: %s", journal.ErrLocked, name)
	}
	f.locks[name] = true
	n, _ := f.find(name)
	return &lock{f, name, n}, nil
}

type lock struct {
	fs   *crashFS
	name string
	n    any
}

func (l *lock) Close() error {
	l.fs.mu.Lock()
	defer l.fs.mu.Unlock()
	delete(l.fs.locks, l.name)
	return nil
}

func (l *lock) Linked() (bool, error) {
	l.fs.mu.Lock()
	defer l.fs.mu.Unlock()
	n, _ := l.fs.find(l.name)
	return n == l.n, nil
}

// handle is an open file.
type handle struct {
	fs    *crashFS
	n     *inode
	name  string
	write bool
}

func (h *handle) ReadAt(b []byte, off int64) (int, error) {
	h.fs.mu.Lock()
	defer h.fs.mu.Unlock()
	if off >= int64(len(h.n.data)) {
		return 0, io.EOF
	}
	n := copy(b, h.n.data[off:])
	if n < len(b) {
		return n, io.EOF
	}
	return n, nil
}

// WriteAt writes only the first half of b if the hook injects an error.
func (h *handle) WriteAt(b []byte, off int64) (int, error) {
	h.fs.mu.Lock()
	defer h.fs.mu.Unlock()
	if !h.write {
		return 0, &fs.PathError{Op: "write", Path: h.name, Err: syscall.EBADF}
	}
	err := h.fs.step("write", h.name)
	if err != nil {
		b = b[:len(b)/2]
	}
	w := write{off: off, data: append([]byte{}, b...)}
	h.n.data = w.apply(h.n.data)
	h.n.pending = append(h.n.pending, w)
	return len(b), err
}

func (h *handle) Truncate(size int64) error {
	h.fs.mu.Lock()
	defer h.fs.mu.Unlock()
	if !h.write {
		return &fs.PathError{Op: "truncate", Path: h.name, Err: syscall.EBADF}
	}
	if err := h.fs.step("truncate", h.name); err != nil {
		return err
	}
	w := write{off: size, truncate: true}
	h.n.data = w.apply(h.n.data)
	h.n.pending = append(h.n.pending, w)
	return nil
}

func (h *handle) Sync() error {
	h.fs.mu.Lock()
	defer h.fs.mu.Unlock()
	if err := h.fs.step("sync", h.name); err != nil {
		for i := range h.n.pending {
			h.n.pending[i].syncFailed = true
		}
		return err
	}
	if h.fs.skipsSync("sync", h.name) {
		return nil
	}

	var lost []write
	for i, w := range h.n.pending {
		if !w.syncFailed {
			h.n.durable = w.apply(h.n.durable)
		} else if !w.overwritten(h.n.pending[i+1:]) {
			lost = append(lost, w)
		}
	}
	h.n.pending = lost
	return nil
}

// overwritten reports whether a later change of any of the same bytes has reached the disk.
func (w write) overwritten(later []write) bool {
	return slices.ContainsFunc(later, func(l write) bool { return !l.syncFailed && l.off < w.end() && w.off < l.end() })
}

// end returns the offset after the last byte that w affects. A truncation affects all bytes from its offset on.
func (w write) end() int64 {
	if w.truncate {
		return math.MaxInt64
	}
	return w.off + int64(len(w.data))
}

// apply returns b with the change. It never modifies the existing bytes of b, which copies of the file system share.
func (w write) apply(b []byte) []byte {
	if w.truncate {
		if w.off <= int64(len(b)) {
			return b[:w.off:w.off]
		}
		return append(b[:len(b):len(b)], make([]byte, w.off-int64(len(b)))...)
	}
	if w.off == int64(len(b)) {
		return append(b, w.data...)
	}
	changed := append([]byte{}, b...)
	if gap := w.off + int64(len(w.data)) - int64(len(b)); gap > 0 {
		changed = append(changed, make([]byte, gap)...)
	}
	copy(changed[w.off:], w.data)
	return changed
}

func (h *handle) Size() (int64, error) {
	h.fs.mu.Lock()
	defer h.fs.mu.Unlock()
	return int64(len(h.n.data)), nil
}

func (h *handle) Linked() (bool, error) {
	h.fs.mu.Lock()
	defer h.fs.mu.Unlock()
	return h.n.linked, nil
}

func (h *handle) Close() error { return nil }

// loss says which of the unsynced changes a crash loses.
type loss int

const (
	loseNothing loss = iota
	loseHalf         // the later half of the changes; the write in the middle is torn
	loseRandom       // a random choice of sectors or names
	loseAll
)

func (l loss) String() string { return []string{"nothing", "half", "random", "everything"}[l] }

// crash describes a power loss by what it loses of file contents and of directory entries.
type crash struct{ data, names loss }

func (c crash) String() string {
	return fmt.Sprintf("unsynced data lost: %s, unsynced names lost: %s", c.data, c.names)
}

// possibleCrashes returns the kinds of power loss that can have different results now. f.mu must be held.
func (f *crashFS) possibleCrashes() []crash {
	data, names := f.root.unsynced()
	switch {
	case data && names:
		return []crash{
			{loseAll, loseAll},
			{loseNothing, loseNothing},
			{loseAll, loseNothing},
			{loseNothing, loseAll},
			{loseHalf, loseHalf},
			{loseRandom, loseRandom},
		}
	case data:
		return []crash{
			{loseAll, loseNothing},
			{loseNothing, loseNothing},
			{loseHalf, loseNothing},
			{loseRandom, loseNothing},
		}
	case names:
		return []crash{
			{loseNothing, loseAll},
			{loseNothing, loseNothing},
			{loseNothing, loseHalf},
			{loseNothing, loseRandom},
		}
	}
	return []crash{{loseNothing, loseNothing}}
}

// unsynced reports whether there are unsynced file contents, and unsynced directory entries, in or below d.
func (d *dir) unsynced() (data, names bool) {
	names = len(d.pending) > 0
	for _, entries := range []map[string]any{d.entries, d.durable} {
		for _, n := range entries {
			switch n := n.(type) {
			case *inode:
				data = data || len(n.pending) > 0
			case *dir:
				a, b := n.unsynced()
				data, names = data || a, names || b
			}
		}
	}
	return data, names
}

// afterCrash returns a copy of the file system as the crash c leaves it. f.mu must be held.
func (f *crashFS) afterCrash(c crash, rng *rand.Rand) *crashFS {
	return &crashFS{root: f.root.afterCrash(c, rng), locks: map[string]bool{}}
}

// afterPowerLoss returns a copy of what is durable. It may be called while a journal runs.
func (f *crashFS) afterPowerLoss() *crashFS {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.afterCrash(crash{data: loseAll, names: loseAll}, nil)
}

func (d *dir) afterCrash(c crash, rng *rand.Rand) *dir {
	entries := map[string]any{}
	for name, n := range d.durable {
		entries[name] = n
	}
	var dropped []dirChange
	for i, r := range d.pending {
		keep := c.names == loseNothing || c.names == loseHalf && i < len(d.pending)/2 ||
			c.names == loseRandom && rng.IntN(2) == 0
		for _, earlier := range dropped {
			keep = keep && !r.touches(earlier)
		}
		if keep {
			r.apply(entries)
		} else {
			dropped = append(dropped, r)
		}
	}

	after := newDir()
	for _, name := range keysOf(entries) { // in order: the same seed gives the same state
		switch n := entries[name].(type) {
		case *inode:
			b := n.afterCrash(c.data, rng)
			after.entries[name] = &inode{data: b, durable: b, linked: true}
		case *dir:
			after.entries[name] = n.afterCrash(c, rng)
		}
		after.durable[name] = after.entries[name]
	}
	return after
}

func (n *inode) afterCrash(l loss, rng *rand.Rand) []byte {
	const sector = 512
	if len(n.pending) == 0 || l == loseAll {
		return n.durable[:len(n.durable):len(n.durable)]
	}

	full := n.durable[:len(n.durable):len(n.durable)]
	for i, w := range n.pending {
		if l == loseHalf && i >= len(n.pending)/2 {
			if i == len(n.pending)/2 && !w.truncate {
				w.data = w.data[:len(w.data)/2]
				full = w.apply(full)
			}
			break
		}
		full = w.apply(full)
	}
	if l != loseRandom {
		return full[:len(full):len(full)]
	}

	// Choose between the old and the new size, and between the old and the new content of each sector.
	size := len(full)
	if rng.IntN(2) == 0 {
		size = len(n.durable)
	}
	mixed := make([]byte, size)
	for at := 0; at < size; at += sector {
		end := min(at+sector, size)
		from := full
		if rng.IntN(2) == 0 {
			from = n.durable
		}
		if at < len(from) {
			copy(mixed[at:end], from[at:])
		}
	}
	return mixed
}

// afterKill returns a copy of the file system as a killed process leaves it: all changes are visible, and the unsynced
// ones are still not durable. f.mu must be held.
func (f *crashFS) afterKill() *crashFS {
	copies := map[any]any{}
	return &crashFS{root: f.root.afterKill(copies), locks: map[string]bool{}}
}

func (d *dir) afterKill(copies map[any]any) *dir {
	k := newDir()
	copies[d] = k
	same := func(n any) any {
		if n == nil {
			return nil
		}
		if c := copies[n]; c != nil {
			return c
		}
		switch n := n.(type) {
		case *inode:
			copies[n] = &inode{
				data: n.data[:len(n.data):len(n.data)], durable: n.durable[:len(n.durable):len(n.durable)],
				pending: append([]write{}, n.pending...), linked: n.linked,
			}
		case *dir:
			n.afterKill(copies)
		}
		return copies[n]
	}

	for name, n := range d.entries {
		k.entries[name] = same(n)
	}
	for name, n := range d.durable {
		k.durable[name] = same(n)
	}
	for _, r := range d.pending {
		r.node = same(r.node)
		k.pending = append(k.pending, r)
	}
	return k
}

// testFile is the file /d/a of a crashFS, for the tests of crashFS itself.
type testFile struct {
	journal.File
	t  *testing.T
	fs *crashFS
}

// newTestFile returns a file with the synced content "one". No directory has been synced.
func newTestFile(t *testing.T) *testFile {
	f := &testFile{t: t, fs: newCrashFS()}
	f.must(f.fs.Mkdir("/d"))
	var err error
	f.File, err = f.fs.Create("/d/a")
	f.must(err)
	f.write("one", 0)
	f.must(f.Sync())
	return f
}

// newPartlySyncedFile returns a file with a durable name and the content "onefour", of which only "one" is synced.
func newPartlySyncedFile(t *testing.T) *testFile {
	f := newTestFile(t)
	f.must(f.fs.SyncDir("/d"))
	f.must(f.fs.SyncDir("/"))
	f.write("four", 3)
	return f
}

// contentWithHole is what is durable of the file that newFileWithHole returns.
const contentWithHole = "one\x00\x00\x00\x00!"

// newFileWithHole returns a file with the content "onefour!", in which the fsync of "four" has failed.
func newFileWithHole(t *testing.T) *testFile {
	f := newPartlySyncedFile(t)
	f.failSync()
	f.must(f.Sync())
	f.write("!", 7)
	f.must(f.Sync())
	return f
}

func (f *testFile) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *testFile) write(s string, off int64) {
	f.t.Helper()
	_, err := f.WriteAt([]byte(s), off)
	f.must(err)
}

// failSync calls Sync with an injected I/O error.
func (f *testFile) failSync() {
	f.t.Helper()
	f.fs.failEvery("sync", syscall.EIO)
	defer f.fs.setHook(nil)
	if err := f.Sync(); !errors.Is(err, syscall.EIO) {
		f.t.Fatalf("Sync() = %v, want the injected EIO", err)
	}
}

// expectAfter checks the content of the file in a copy of the file system after the crash c.
func (f *testFile) expectAfter(c crash, want string) {
	f.t.Helper()
	if got := testFileContent(f.fs.afterCrash(c, nil)); got != want {
		f.t.Errorf("content after a crash (%v) = %q, want %q", c, got, want)
	}
}

const noFile = "no file"

func testFileContent(f *crashFS) string {
	n, err := f.find("/d/a")
	if err != nil {
		return noFile
	}
	return string(n.(*inode).data)
}

// In the simulated file system, a crash can lose a synced file as long as any directory on its path is unsynced.
func TestCrashFSLosesUnsyncedNames(t *testing.T) {
	f := newTestFile(t) // the file /d/a, with synced content
	f.expectAfter(crash{names: loseAll}, noFile)

	f.must(f.fs.SyncDir("/d")) // the entry for d in / is still unsynced
	f.expectAfter(crash{names: loseAll}, noFile)
}

// A crash can lose all, half or none of an unsynced write.
func TestCrashFSLosesUnsyncedData(t *testing.T) {
	f := newPartlySyncedFile(t) // "one" is synced, and "four" after it is not
	f.expectAfter(crash{data: loseAll, names: loseAll}, "one")
	f.expectAfter(crash{data: loseHalf, names: loseAll}, "onefo")
	f.expectAfter(crash{data: loseNothing, names: loseAll}, "onefour")
}

// Data whose fsync has failed does not become durable by later fsyncs that succeed.
func TestCrashFSFailedSyncIsFinal(t *testing.T) {
	f := newPartlySyncedFile(t) // "one" is synced, and "four" after it is not
	f.failSync()
	f.must(f.Sync())
	f.expectAfter(crash{data: loseAll, names: loseAll}, "one")

	// A later write, after "onefour", does become durable. That leaves zeros in place of "four".
	f.write("!", 7)
	f.must(f.Sync())
	f.expectAfter(crash{data: loseAll, names: loseAll}, contentWithHole)
}

// Killing the process, unlike a power loss, leaves unsynced data readable. A later power loss still loses it.
func TestCrashFSKillKeepsUnsyncedData(t *testing.T) {
	f := newFileWithHole(t) // "onefour!", of which "four" is not durable
	f.fs = f.fs.afterKill()
	if got := testFileContent(f.fs); got != "onefour!" {
		t.Errorf("content after a kill = %q, want %q", got, "onefour!")
	}
	f.expectAfter(crash{data: loseAll, names: loseAll}, contentWithHole)
}

// A truncation whose fsync has failed may take effect in a crash, but never undoes a later synced write.
func TestCrashFSSyncedWriteOverridesFailedTruncation(t *testing.T) {
	f := newFileWithHole(t) // "onefour!", of which "four" is not durable
	f.must(f.Truncate(7))   // cuts off the "!"
	f.failSync()
	f.expectAfter(crash{data: loseNothing, names: loseNothing}, "onefour")

	// Write the "!" again, and sync it. It now survives either kind of crash.
	f.write("!", 7)
	f.must(f.Sync())
	f.expectAfter(crash{data: loseNothing, names: loseNothing}, "onefour!")
	f.expectAfter(crash{data: loseAll, names: loseAll}, contentWithHole)
}

// A removal shows at once, but a crash can undo it while the directory is unsynced.
func TestCrashFSUndoesUnsyncedRemoval(t *testing.T) {
	f := newFileWithHole(t) // its durable content is contentWithHole
	f.must(f.fs.Remove("/d/a"))

	f.expectAfter(crash{data: loseAll, names: loseAll}, contentWithHole)
	f.expectAfter(crash{data: loseAll, names: loseNothing}, noFile)
	if ok, err := f.Linked(); ok || err != nil {
		t.Errorf("Linked() after Remove = %v, %v, want false, nil", ok, err)
	}
}

func keysOf(m map[string]any) []string { return slices.Sorted(maps.Keys(m)) }
