package journal

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/shared/stall"
)

// Size limits. Some are part of the file format, and the others bound memory use.
const (
	MaxMetaKey   = 128      // bytes of a key
	MaxMetaValue = 64 << 10 // bytes of a value
	MaxMetaTotal = 16 << 20 // bytes of all keys and values together
	MaxBatch     = 4 << 20  // bytes of a batch, records and metadata

	maxRecordSize = 64 << 10
	maxGroupBytes = 8 << 20 // total size of the batches in one frame
)

// Config configures a [Journal]. Zero fields mean the defaults.
type Config struct {
	_ struct{}

	Dir    string
	FS     FS // if nil, the operating system's file system is used
	Logger hclog.Logger

	RecordSize int // size of a record; required, at most 64 KiB
	// KeyID identifies the secret key, if any, with which the caller has made the records. The journal only stores the
	// id, and Open refuses a directory that was created with another one.
	KeyID uint64

	// Deadline returns the last Unix second for which a record must be kept. It may be called concurrently, and must be
	// deterministic. If it is nil, records never expire.
	Deadline func(record []byte) int64
	// Live reports whether a record is still needed. Expire calls it, possibly concurrently, before it copies a record
	// to another file. Live may return false only if another durable record replaces this one. Nil: all records are
	// needed until their deadlines.
	Live func(record []byte) bool
	// Assign is called for each batch in commit order, before the batch is encoded. It may change the records of the
	// batch and add metadata. It may be nil.
	Assign func(*Batch)
	// Committed is called for each accepted batch in commit order, when the batch is durable or has failed. Append
	// returns afterwards. A later Replay may or may not find a failed batch. Committed may be nil.
	Committed func(*Batch, error)

	SegmentBytes int64         // size at which a segment is closed; default 64 MiB
	SealAge      time.Duration // age at which Expire moves a closed segment to expiry files; default 15 minutes
	QueueBatches int           // largest number of waiting batches; default 16384

	preallocBytes int64 // overrides how many bytes are preallocated at once, for tests with small segments
}

// validate checks c and fills in the defaults.
func (c *Config) validate() error {
	switch {
	case c.Dir == "":
		return errors.New("journal: Dir is empty")
	case c.RecordSize <= 0 || c.RecordSize > maxRecordSize:
		return fmt.Errorf("journal: RecordSize is %d, must be 1 to %d", c.RecordSize, maxRecordSize)
	case c.SegmentBytes < 0 || c.SealAge < 0 || c.QueueBatches < 0:
		return errors.New("journal: a limit is negative")
	}

	if c.Logger == nil {
		c.Logger = hclog.NewNullLogger()
	}
	if c.Deadline == nil {
		c.Deadline = func([]byte) int64 { return 1<<63 - 1 }
	}
	if c.Live == nil {
		c.Live = func([]byte) bool { return true }
	}
	if c.Assign == nil {
		c.Assign = func(*Batch) {}
	}
	if c.Committed == nil {
		c.Committed = func(*Batch, error) {}
	}

	if c.SegmentBytes == 0 {
		c.SegmentBytes = 64 << 20
	}
	if c.SealAge == 0 {
		c.SealAge = 15 * time.Minute
	}
	if c.QueueBatches == 0 {
		c.QueueBatches = 16384
	}
	return nil
}

// Journal is an open journal. See the package comment.
type Journal struct {
	cfg  Config
	dir  directory
	log  hclog.Logger
	lock Lock

	incarnation Incarnation

	committer     committer       // owned by the goroutine of Replay, and later by that of Run
	wake          chan struct{}   // tells Run that a commit is due; capacity 1
	stallDetector *stall.Detector // reports when the committer's disk operations hang

	// maintenanceMu is held by Expire, by Backup while it opens the files, and by Close. It is locked before mu.
	maintenanceMu sync.Mutex
	firstSegment  uint64   // segments below this number are obsolete; guarded by maintenanceMu
	tombstones    []string // files emptied by replaceWithTombstones, still to be removed; guarded by maintenanceMu

	// mu guards the fields below. A goroutine that is the only writer of a field may read it without mu: the committer
	// does so for activeSegment and failedPermanently, and Expire for expiryFiles.
	mu          sync.Mutex
	diskState   *diskState    // the state that Open has found on disk; nil once Replay has begun
	replayed    bool          // Replay has succeeded
	runStarted  chan struct{} // closed by Run, or by Close if Run was not called
	runDone     chan struct{} // closed when Run has returned; nil before Run
	cancelRun   func()        // cancels the context of Run
	closed      bool          // new batches are refused with ErrClosed
	closeCalled bool          // Close was called

	queue          []*Batch // batches that wait for a commit, oldest first
	commitDue      bool     // the queue must be committed; false while it has only batches of AppendLater
	pendingBytes   int      // bytes in the queue and in the current commit
	pendingBatches int      // batches in the queue and in the current commit

	meta           metadata      // the committed metadata, including the manifest
	closedSegments []segment     // closed segments whose records have not moved to expiry files yet, oldest first
	activeSegment  segment       // the segment that is being written; its seq is 0 if there is none
	expiryFiles    []*expiryFile // the valid expiry files

	failure           error  // why writes are refused at the moment, or nil
	tornBytes         int64  // bytes of an incomplete last commit that Replay has discarded
	failedPermanently bool   // failure is permanent, until the journal is reopened
	lastFileID        uint64 // the highest number given to a segment or an expiry file so far
	stats             counters
}

// Open takes the lock of a directory, creates a journal if the directory is empty, and reads the metadata. It starts no
// goroutine. Errors match [ErrLocked], [ErrNewerFormat], [ErrKeyMismatch], [ErrRecordSize], [ErrFull] or [ErrDisk], or
// are a [*DamageError].
func Open(cfg Config) (*Journal, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}

	j := &Journal{
		cfg: cfg, dir: newDirectory(cfg.FS, cfg.Dir), log: cfg.Logger,
		wake: make(chan struct{}, 1), runStarted: make(chan struct{}),
	}
	j.committer.init(j)
	j.stallDetector = stall.New(j.committer.reportStall)

	if err := j.open(); err != nil {
		if j.lock != nil {
			j.lock.Close()
		}
		return nil, fmt.Errorf("open the journal in %s: %w", cfg.Dir, err)
	}
	return j, nil
}

func (j *Journal) open() (err error) {
	want := format{recordSize: j.cfg.RecordSize, keyID: j.cfg.KeyID}
	_, err = j.dir.readFormat()
	if notExist(err) {
		if err := j.dir.create(); err != nil {
			return diskError("make the directory", err)
		}
	}

	if j.lock, err = j.dir.fs.Lock(j.dir.path(lockName), true); err != nil {
		if errors.Is(err, ErrLocked) {
			return err
		}
		return diskError("take the lock", err)
	}

	// Read FORMAT again, because another process may have written it before the lock was taken.
	have, err := j.dir.readFormat()
	switch {
	case notExist(err):
		want.incarnation = newIncarnation()
		have = want
		err = j.create(want)
		if err != nil {
			return err
		}
	case errors.Is(err, ErrNewerFormat):
		return err
	case errors.Is(err, errBadFormatFile):
		return &DamageError{[]Damage{{File: formatName, Reason: err.Error()}}}
	case err != nil:
		return diskError("read "+formatName, err)
	case have.keyID != want.keyID:
		return fmt.Errorf("%w: the directory has key %016x, expected %016x", ErrKeyMismatch, have.keyID, want.keyID)
	case have.recordSize != want.recordSize:
		return fmt.Errorf("%w: %d bytes, expected %d", ErrRecordSize, have.recordSize, want.recordSize)
	}

	j.incarnation = have.incarnation
	if j.diskState, err = j.dir.inspect(have); err != nil {
		return err
	}
	if err := j.dir.createMissingSubdirs(); err != nil {
		return err
	}
	if err := j.checkWritable(); err != nil {
		return err
	}

	j.meta = j.diskState.meta
	j.committer.continueFrom(j.diskState)
	return nil
}

// create initializes a directory that has no FORMAT file. It writes the first segment and then FORMAT, which marks the
// directory as a journal. An interrupted earlier call may have left one segment without commits, which is replaced. Any
// other data belongs to a journal that has lost its FORMAT file, and is reported as damage.
func (j *Journal) create(f format) error {
	l, err := j.dir.list()
	if err != nil {
		return err
	}

	// Refuse a directory that holds more than an interrupted create can have left.
	var b frameBuilder
	b.recordSize = f.recordSize
	first := segmentHead{format: f}
	name := segment{seq: 1}.name()
	errNoFormat := &DamageError{[]Damage{{File: formatName, Reason: "the file is missing"}}}
	switch {
	case len(l.expiryFiles)+len(l.tombstones) > 0 || len(l.segmentIDs) > 1:
		return errNoFormat
	case len(l.segmentIDs) == 1:
		size, err := j.dir.size(name)
		if err != nil && !notExist(err) {
			return err
		}
		frame, err := first.encode(&b, 1)
		if err != nil {
			return err
		}
		if l.segmentIDs[0] != 1 || size > int64(len(frame)) {
			return errNoFormat
		}
		if err := j.dir.fs.Remove(j.dir.path(name)); err != nil {
			return diskError("remove an interrupted start", err)
		}
	}

	file, err := createSegment(j.dir, segment{seq: 1}.name(), 1, first, &b)
	if err == nil {
		err = file.Sync()
		err = errors.Join(err, file.Close())
	}
	if err == nil {
		err = j.dir.fs.SyncDir(j.dir.path(walDir))
	}
	if err != nil {
		return diskError("make the first segment", err)
	}

	if err := j.dir.writeFormat(f); err != nil {
		return diskError("write "+formatName, err)
	}
	return nil
}

// checkWritable fails if the directory cannot be written, so that Open reports this before a long replay. A full disk
// is not an error, because space may return and reading works without it.
func (j *Journal) checkWritable() error {
	name := j.dir.path(walDir, "probe"+tempSuffix)
	if err := j.dir.fs.Remove(name); err != nil && !notExist(err) {
		return diskError("write in the directory", err)
	}

	f, err := j.dir.fs.Create(name)
	if err == nil {
		err = errors.Join(f.Close(), j.dir.fs.Remove(name))
	}
	if err != nil && !isFull(err) {
		return diskError("write in the directory", err)
	}
	return nil
}

// Incarnation returns the random id that the directory got when it was created, repaired or restored. A changed id
// warns that the directory may hold less data than was acknowledged.
func (j *Journal) Incarnation() Incarnation { return j.incarnation }

// Get returns a copy of a durable metadata value.
func (j *Journal) Get(key string) ([]byte, bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	v, ok := j.meta.entries[key]
	if !ok || isReservedKey(key) {
		return nil, false
	}
	return append([]byte{}, v...), true
}

// Keys returns the sorted keys of the durable metadata that begin with prefix.
func (j *Journal) Keys(prefix string) []string {
	j.mu.Lock()
	defer j.mu.Unlock()
	var keys []string
	for k := range j.meta.entries {
		if strings.HasPrefix(k, prefix) && !isReservedKey(k) {
			keys = append(keys, k)
		}
	}
	slices.Sort(keys)
	return keys
}

// isReservedKey reports whether a metadata key is reserved for the journal itself.
func isReservedKey(key string) bool { return strings.HasPrefix(key, "\x00") }

// Err returns the reason why writes are refused at the moment, or nil. A temporary error clears when its cause ends: a
// full disk ([ErrFull]), a lack of memory or file descriptors, or a commit that hangs for over five seconds. Any other
// [ErrDisk] stays until the journal is opened again.
func (j *Journal) Err() error {
	if j.stallDetector.Stalled() {
		return errStalled
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.failure
}

// Close ends Run, waits for it and for Expire, and releases the lock. If Run was never called, queued batches fail with
// [ErrClosed]. Close may be called twice.
func (j *Journal) Close() error {
	j.mu.Lock()
	j.closed = true
	running := j.runDone
	stop := j.cancelRun
	j.mu.Unlock()
	if running != nil {
		stop()
		<-running
	}

	j.maintenanceMu.Lock()
	defer j.maintenanceMu.Unlock()
	j.mu.Lock()
	released := j.closeCalled
	j.closeCalled = true
	if running == nil && !released {
		close(j.runStarted)
	}
	j.mu.Unlock()
	if released {
		return nil
	}

	// Batches are still queued only if Run was never called.
	for group := j.dequeueGroup(); len(group) > 0; group = j.dequeueGroup() {
		for _, b := range group {
			j.finishBatch(b, ErrClosed)
		}
	}
	j.committer.closeFile()
	return j.lock.Close()
}

// Replay passes every record to fn, in any order and some of them twice. Then it makes all of them durable, since a
// crashed run may have written records without an fsync. It must be called once, before Run. All metadata is available
// from [Journal.Get] before the first record. fn must not keep the slice, and an error from it ends the replay.
// progress may be nil. Its first call comes before the first record.
//
// If there is damage, Replay passes everything else to fn and then returns a [*DamageError].
func (j *Journal) Replay(
	ctx context.Context, fn func(records []byte) error, progress func(Progress),
) (ReplayStats, error) {
	j.mu.Lock()
	m := j.diskState
	closed := j.closed
	j.diskState = nil
	j.mu.Unlock()
	switch {
	case closed:
		return ReplayStats{}, ErrClosed
	case m == nil:
		return ReplayStats{}, ErrNotReplayed
	}

	r := &replay{ctx: ctx, dir: j.dir, state: m, fn: fn, onProgress: progress}
	stats, err := r.run()
	if err != nil {
		return stats, fmt.Errorf("replay the journal: %w", err)
	}

	if m.tornTail.bytes > 0 {
		last := m.segments[len(m.segments)-1]
		j.log.Warn("the end of the journal is torn and was cut", "file", last.name(), "offset", m.tornTail.offset,
			"bytes", m.tornTail.bytes)
	}
	return stats, j.finishRecovery(m)
}

// finishRecovery prepares a replayed journal for writing: it records the files of m in j, begins a new segment, and
// removes obsolete files. Segments of earlier runs are never written again.
func (j *Journal) finishRecovery(m *diskState) error {
	sealed := slices.Clone(m.segments)
	last := &sealed[len(sealed)-1]
	if m.headOnly {
		sealed = sealed[:len(sealed)-1]
	} else {
		last.end = m.durableEnd.length
	}

	files := make([]*expiryFile, len(m.expiryFiles))
	for i, f := range m.expiryFiles {
		files[i] = &expiryFile{manifestEntry: f}
	}

	// Rebuild the manifest from the files that were found. The stored one may still list files that were dropped while
	// the disk was full: see replaceWithTombstones.
	manifest := manifest{firstSegment: m.segments[0].seq, files: m.expiryFiles}
	j.mu.Lock()
	j.closedSegments = sealed
	j.expiryFiles = files
	j.firstSegment = manifest.firstSegment
	j.tornBytes = m.tornTail.bytes
	j.meta.set(Meta{keyManifest, manifest.marshal()})
	j.mu.Unlock()

	// The previous process may have died before it fsynced the directories.
	for _, d := range []string{j.dir.path(walDir), j.dir.path(expDir), j.dir.root} {
		if err := j.committer.syncDir(d); err != nil {
			return diskError("fsync a directory", err)
		}
	}

	// The previous process may not have fsynced its last commit, which has now been replayed and so must not be lost.
	// The new segment will hold a copy of it, but cannot be created on a full disk, so fsync the old segment too. The
	// copy is still needed, because an fsync cannot save data whose earlier fsync has failed.
	if err := j.committer.syncFile(m.segments[len(m.segments)-1].name()); err != nil {
		return diskError("fsync the last segment", err)
	}

	// Begin the new segment. After a transient failure, such as a full disk, the replay still succeeds and Run tries
	// again. Obsolete files may be removed only once the new head is durable.
	if err := j.committer.beginSegment(); err != nil && j.failedPermanently {
		return err
	} else if err == nil {
		j.removeFiles(m.obsoleteFiles())
		if m.headOnly {
			j.removeFiles([]string{m.segments[len(m.segments)-1].name()})
		}
	}

	j.mu.Lock()
	j.replayed = true
	j.mu.Unlock()
	return nil
}

// removeFiles deletes files that the log does not need. If that fails, the next start removes them.
func (j *Journal) removeFiles(names []string) {
	for _, name := range names {
		if err := j.dir.fs.Remove(j.dir.path(name)); err != nil && !notExist(err) {
			j.log.Warn("an unneeded file cannot be removed", "file", name, "error", err)
		}
	}
}

func (d directory) size(name string) (int64, error) {
	f, err := d.fs.Open(d.path(name), false)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	return f.Size()
}

// newFileID returns a file number that has never been used.
func (j *Journal) newFileID() uint64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.lastFileID++
	return j.lastFileID
}
