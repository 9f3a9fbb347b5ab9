package journal

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"time"
)

// While the disk is full, the journal keeps trying to begin a new segment. Arriving batches trigger an attempt at most
// once per minRetryInterval. A timer triggers one every idleRetryInterval.
const (
	minRetryInterval  = 100 * time.Millisecond
	idleRetryInterval = time.Second
)

// segmentHead is the content of the first frame of a segment.
type segmentHead struct {
	format  format
	prev    segmentLink
	meta    metadata
	records []byte // records repeated from the previous segment, where they may not be durable
}

func (h segmentHead) encode(b *frameBuilder, seq uint64) ([]byte, error) {
	b.begin(frameHead, seq)
	b.addRecords(h.records)
	b.addEntry(keyFormat, h.format.marshal())
	b.addEntry(keyPrevSegment, h.prev.marshal())
	for _, key := range h.meta.keys() {
		b.addEntry(key, h.meta.entries[key])
	}
	return b.finish(0)
}

// createSegment creates a segment file and writes its head frame. It fsyncs neither the file nor the directory.
func createSegment(d directory, name string, seq uint64, h segmentHead, b *frameBuilder) (File, error) {
	frame, err := h.encode(b, seq)
	if err != nil {
		return nil, err
	}

	file, err := d.fs.Create(d.path(name))
	if err != nil {
		return nil, err
	}
	if _, err := file.WriteAt(frame, 0); err != nil {
		file.Close()
		return nil, err
	}
	return file, nil
}

// committer appends group commits to the segments. Only one goroutine uses it. The state that other goroutines read is
// in Journal, guarded by Journal.mu.
type committer struct {
	j           *Journal
	builder     frameBuilder
	file        File  // the file of Journal.activeSegment; if nil, the next commit begins a segment
	headEnd     int64 // offset at which the head frame of file ends
	preallocEnd int64 // offset at which the preallocated space of file ends
	headOnly    bool  // file holds only its head frame, and no commit yet

	// A segment's first frame, its head, says how much of the previous segment is valid (headLink), and repeats the
	// records that lie past that point (headRecords). These fields describe the active segment's head or, if there is
	// no active segment, the head to write next.
	headLink    segmentLink
	headRecords []byte
	lastBlock   lastBlock

	obsoleteSegment string    // name of an abandoned segment, to be removed once its replacement is durable
	lastFailedAt    time.Time // time of the last failed attempt to begin a segment
	rotateRequested bool      // Expire or Squeeze has asked for a new segment
}

// lastBlock remembers the frames that reach into the last, partial disk block of the active segment. A failed write can
// damage that whole block, including acknowledged frames, so their records are then copied to the next segment.
type lastBlock struct {
	frames  []blockFrame
	records []byte // the records of these frames, concatenated
}

// blockFrame is the position of a frame in the active segment.
type blockFrame struct {
	offset, end int64
	recordBytes int // total size of the frame's records
}

// add records a frame that was just fsynced, and forgets the frames that no longer reach into the file's last block.
func (l *lastBlock) add(offset int64, size int, records []byte) {
	end := offset + int64(size)
	n, bytes := 0, 0
	for n < len(l.frames) && l.frames[n].end <= end/diskBlockSize*diskBlockSize {
		bytes += l.frames[n].recordBytes
		n++
	}
	l.frames = slices.Delete(l.frames, 0, n)
	l.records = slices.Delete(l.records, 0, bytes)

	// Free the memory that one large commit has left behind.
	if cap(l.records) > 1<<20 && len(l.records) < diskBlockSize {
		l.records = slices.Clone(l.records)
	}

	if end%diskBlockSize != 0 {
		l.frames = append(l.frames, blockFrame{offset, end, len(records)})
		l.records = append(l.records, records...)
	}
}

func (c *committer) init(j *Journal) {
	c.j = j
	c.builder.recordSize = j.cfg.RecordSize
}

// continueFrom positions the committer at the end of the log that Open has found.
func (c *committer) continueFrom(m *diskState) {
	c.headLink = m.durableEnd
	c.headRecords = m.unsyncedRecords
	c.j.lastFileID = m.listing.maxID
	for _, f := range m.expiryFiles {
		c.j.lastFileID = max(c.j.lastFileID, f.id)
	}
}

// Run commits queued batches until ctx ends. Then it commits the rest of the queue and returns nil. It may run once,
// after Replay. It continues after a failure of the disk: see [Journal.Err].
func (j *Journal) Run(ctx context.Context) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()

	j.mu.Lock()
	if j.closed || !j.replayed || j.runDone != nil {
		closed := j.closed
		j.mu.Unlock()
		if closed {
			return ErrClosed
		}
		return ErrNotReplayed
	}
	running := make(chan struct{})
	j.runDone = running
	j.cancelRun = stop
	close(j.runStarted)
	j.mu.Unlock()
	defer close(running)

	probe := time.NewTicker(idleRetryInterval)
	defer probe.Stop()
	for ended := false; !ended; {
		select {
		case <-ctx.Done():
			j.mu.Lock()
			j.closed = true
			j.mu.Unlock()
			ended = true
		case <-j.wake:
			runtime.Gosched() // yield, so that callers that are about to append join this commit
		case <-probe.C:
			j.stallDetector.Do(j.committer.retryBeginSegment)
		}

		for group := j.dequeueGroup(); len(group) > 0; group = j.dequeueGroup() {
			for len(group) > 0 {
				group = group[j.committer.commit(group):]
			}
		}
	}

	j.committer.writeEndFrame()
	return nil
}

// commit writes the first batches of group, usually all, as one frame. It returns how many batches it has finished,
// successfully or not. Only the disk operations run under j.stallDetector, so that slow callbacks are not mistaken for
// a hanging disk.
func (c *committer) commit(group []*Batch) int {
	j := c.j
	var err error
	j.stallDetector.Do(func() {
		err = c.ensureSegment(slices.ContainsFunc(group, func(b *Batch) bool { return b.control != nil }))
	})
	if err != nil {
		for _, b := range group {
			j.finishBatch(b, err)
		}
		return len(group)
	}

	n, refused := c.assign(group)
	if n > 0 {
		j.stallDetector.Do(func() { err = c.write(group[:n]) })
		finishAll(j, group[:n], err)
	}
	if refused != nil {
		j.finishBatch(group[n], refused)
		n++
	}

	if c.rotateRequested {
		j.stallDetector.Do(func() { _ = c.ensureSegment(false) }) // Journal.Err reports a failure
	}
	return n
}

func finishAll(j *Journal, group []*Batch, err error) {
	for _, b := range group {
		j.finishBatch(b, err)
	}
}

// assign calls Config.Assign for the batches in order, and returns how many can be written. If Assign leaves a batch
// invalid, or the batch exceeds a limit, assign stops there and returns its error. To keep the callbacks in order, the
// caller must finish the earlier batches, then fail that one, and only then assign the later ones.
func (c *committer) assign(group []*Batch) (n int, err error) {
	c.j.mu.Lock()
	total := c.j.meta.size
	c.j.mu.Unlock()

	size := 0
	for _, b := range group {
		if b.control != nil {
			n++
			continue
		}
		c.j.cfg.Assign(b)
		if err := b.validate(c.j.cfg.RecordSize); err != nil {
			return n, err
		}
		size += b.encodedSize()

		// total still includes the old value of an overwritten key, so it may reach the limit a little early.
		for _, m := range b.Meta {
			if m.Value != nil {
				total += entryHeaderSize + len(m.Key) + len(m.Value)
			}
		}
		if len(b.Meta) > 0 && total > MaxMetaTotal {
			return n, fmt.Errorf("%w: the metadata would have %d bytes, limit %d", ErrInvalid, total, MaxMetaTotal)
		}
		if size > maxFrameBytes/2 {
			return n, fmt.Errorf("%w: a commit of %d bytes, limit %d", ErrInvalid, size, maxFrameBytes/2)
		}
		n++
	}
	return n, nil
}

// write encodes the batches as one frame, makes it durable, and then applies their metadata.
func (c *committer) write(group []*Batch) error {
	j := c.j
	b := &c.builder

	// In a frame, the records of all batches come before all metadata entries.
	b.begin(frameData, j.activeSegment.seq)
	records := 0
	for _, batch := range group {
		b.addRecords(batch.Records)
		records += len(batch.Records) / j.cfg.RecordSize
	}
	for _, batch := range group {
		for _, m := range batch.Meta {
			b.addEntry(m.Key, m.Value)
		}
		if batch.control != nil {
			if batch.control.manifest != nil {
				b.addEntry(keyManifest, batch.control.manifest)
			}
			c.rotateRequested = c.rotateRequested || batch.control.rotate
		}
	}
	if len(b.buf) == headerSize {
		return nil // nothing to write
	}
	frame, err := b.finish(j.activeSegment.end)
	if err != nil {
		return err
	}

	// Write and fsync the frame.
	began := time.Now()
	if err := c.preallocate(len(frame)); err != nil {
		return c.handleWriteError(err)
	}
	if err := c.writeAndSync(frame); err != nil {
		return c.handleWriteError(err)
	}
	took := time.Since(began)
	c.headOnly = false
	c.lastBlock.add(j.activeSegment.end, len(frame), frame[headerSize:headerSize+records*j.cfg.RecordSize])

	// The frame is durable, so its changes may now become visible.
	j.mu.Lock()
	defer j.mu.Unlock()
	j.activeSegment.end += int64(len(frame))
	for _, batch := range group {
		for _, m := range batch.Meta {
			j.meta.set(m)
		}
		if batch.control != nil && batch.control.manifest != nil {
			j.meta.set(Meta{keyManifest, batch.control.manifest})
			batch.control.onCommit()
		}
	}
	j.stats.addCommit(len(group), records, len(frame), took)
	b.shrink()
	return nil
}

// writeAndSync writes a frame at the end of the active segment and makes it durable.
func (c *committer) writeAndSync(frame []byte) error {
	if _, err := c.file.WriteAt(frame, c.j.activeSegment.end); err != nil {
		return err
	}
	if err := c.sync(c.file); err != nil {
		return err
	}
	return c.checkFilesExist()
}

// errUnlinked means that the active segment or its directory was deleted while the journal was open. The failure is
// permanent, because carrying on in a new segment would hide the loss.
var errUnlinked = errors.New("the segment's file was removed")

// checkFilesExist returns an error if the active segment or the lock file has been deleted.
func (c *committer) checkFilesExist() error {
	ok, err := c.file.Linked()
	if err == nil && !ok {
		err = errUnlinked
	}
	if err != nil {
		return err
	}
	return c.checkLock()
}

// errLockLost means that the lock file was deleted, so another process may be using the directory.
var errLockLost = errors.New("the lock file was removed or replaced")

// checkLock returns an error if the lock file has been deleted or replaced.
func (c *committer) checkLock() error {
	ok, err := c.j.lock.Linked()
	if err == nil && !ok {
		err = errLockLost
	}
	return err
}

// handleWriteError handles a failed write or fsync. It abandons the active segment, which is never written again, and
// tries to begin another. The new segment's head frame records how much of the old segment is valid, so no part of the
// failed commit is replayed.
func (c *committer) handleWriteError(err error) error {
	err = diskError("write the journal", err)
	c.closeSegment(true)
	c.countFailure(err)
	if errors.Is(err, errUnlinked) || errors.Is(err, errLockLost) {
		c.refuseWrites(err, true)
	} else {
		_ = c.beginSegment() // Journal.Err reports a failure
	}
	return err
}

// closeSegment closes the active segment. failed says that its last write or fsync has failed. That may have damaged
// earlier frames in the same disk block, so their records are kept for the next segment's head frame. If no commit
// remains valid, the segment is marked for removal.
func (c *committer) closeSegment(failed bool) {
	c.closeFile()
	j := c.j

	// Find the length up to which the segment stays valid. If that part holds no commit, drop the whole segment.
	end := j.activeSegment.end
	dropAll := c.headOnly
	if failed && len(c.lastBlock.frames) > 0 {
		end = c.lastBlock.frames[0].offset
		dropAll = dropAll || end == 0
	}

	j.mu.Lock()
	defer j.mu.Unlock()
	switch {
	case dropAll && c.headOnly:
		c.obsoleteSegment = j.activeSegment.name() // it has only a head frame, whose content the next segment repeats
	case dropAll:
		c.obsoleteSegment = j.activeSegment.name()
		c.headRecords = slices.Clone(c.lastBlock.records) // these include the records of the dropped head frame
	default:
		c.headLink = segmentLink{j.activeSegment.seq, end}
		c.headRecords = nil
		if failed {
			c.headRecords = slices.Clone(c.lastBlock.records)
		}
		s := j.activeSegment
		s.end = end
		j.closedSegments = append(j.closedSegments, s)
	}
	j.activeSegment = segment{}
}

// ensureSegment makes sure that there is a segment to write to, and rolls over to a new one if that is due. On a full
// disk it tries only once per minRetryInterval, unless force is set.
func (c *committer) ensureSegment(force bool) error {
	j := c.j
	if j.failedPermanently {
		return j.Err()
	}

	if c.file != nil && !c.headOnly && (j.activeSegment.end-c.headEnd >= j.cfg.SegmentBytes || c.rotateRequested) {
		if err := c.checkFilesExist(); err != nil {
			return c.handleWriteError(err)
		}
		c.closeSegment(false)
	}
	c.rotateRequested = false

	if c.file != nil {
		return nil
	}
	if err := j.Err(); err != nil && !force && time.Since(c.lastFailedAt) < minRetryInterval {
		return err
	}
	return c.beginSegment()
}

// retryBeginSegment tries to begin a segment after a transient failure, such as a full disk.
func (c *committer) retryBeginSegment() {
	if c.file == nil && !c.j.failedPermanently {
		_ = c.beginSegment() // Journal.Err reports a failure
	}
}

// beginSegment starts a new segment: it writes the head frame to a temporary file, fsyncs it, renames it, and fsyncs
// the directory. So a crash never leaves a segment with a partial head under its final name. If beginSegment fails, the
// journal refuses writes. After a transient error, such as a full disk, it may be called again. Any other failure lasts
// until the journal is reopened.
func (c *committer) beginSegment() error {
	j := c.j
	seq := j.newFileID()
	s := segment{seq: seq}
	j.mu.Lock()
	h := segmentHead{
		format: format{recordSize: j.cfg.RecordSize, keyID: j.cfg.KeyID, incarnation: j.incarnation},
		prev:   c.headLink, meta: metadata{entries: j.meta.entries}, records: c.headRecords,
	}
	j.mu.Unlock() // h may share the map: only this goroutine changes the metadata

	began := time.Now()
	temp := s.name() + tempSuffix
	var file File
	err := c.checkLock()
	if err == nil {
		file, err = createSegment(j.dir, temp, seq, h, &c.builder)
	}
	if err == nil {
		err = c.sync(file)
		if err == nil {
			err = j.dir.fs.Rename(j.dir.path(temp), j.dir.path(s.name()))
		}
		if err == nil {
			err = c.syncDir(j.dir.path(walDir))
		}
		if err != nil {
			file.Close()
		}
	}

	if err != nil {
		// If the removal fails, the next Open may find this segment and continue the log after it. That is safe,
		// because no batch has been acknowledged since its head frame was built.
		_ = j.dir.fs.Remove(j.dir.path(temp))
		_ = j.dir.fs.Remove(j.dir.path(s.name()))
		err = diskError("begin a segment", err)
		c.lastFailedAt = time.Now()
		c.countFailure(err)
		c.refuseWrites(err, !isTransient(err))
		return err
	}

	// The segment is durable. Make it the active one, and accept writes again if they were refused.
	c.file = file
	c.headEnd = int64(len(c.builder.buf))
	c.preallocEnd = 0
	c.headOnly = true
	c.lastBlock = lastBlock{}
	c.lastBlock.add(0, len(c.builder.buf), c.headRecords)
	s.end = c.headEnd

	j.mu.Lock()
	healed := j.failure != nil
	j.activeSegment = s
	j.failure = nil
	j.stats.addSegment(len(c.builder.buf), time.Since(began))
	j.mu.Unlock()
	if healed {
		j.log.Info("the journal accepts writes again")
	}

	c.builder.shrink()
	if c.obsoleteSegment != "" {
		j.removeFiles([]string{c.obsoleteSegment})
		c.obsoleteSegment = ""
	}
	return nil
}

// refuseWrites makes the journal refuse writes: until it is reopened if permanent is set, otherwise until a segment can
// be begun.
func (c *committer) refuseWrites(err error, permanent bool) {
	j := c.j
	j.mu.Lock()
	first := j.failure == nil || permanent && !j.failedPermanently
	j.failure = err
	j.failedPermanently = j.failedPermanently || permanent
	j.mu.Unlock()

	if first {
		j.log.Error("the journal refuses writes", "error", err, "for_good", permanent)
	}
}

// reportStall logs that a disk operation hangs, or has stopped hanging. It fails no batch: the commit may still
// succeed.
func (c *committer) reportStall(hangs bool) {
	if !hangs {
		c.j.log.Info("the journal's disk answers again")
		return
	}
	c.countFailure(errStalled)
	c.j.log.Error("the journal refuses writes", "error", errStalled, "for_good", false)
}

// countFailure counts a failure for [Stats].
func (c *committer) countFailure(err error) {
	c.j.mu.Lock()
	defer c.j.mu.Unlock()
	c.j.stats.failures++
	c.j.stats.lastError = err
}

// writeEndFrame closes the active segment with an end frame, which marks a clean shutdown. Without it, the next Open
// would take damage in the last commit for a write that a crash has interrupted, and discard that commit.
func (c *committer) writeEndFrame() {
	if c.file == nil || c.headOnly {
		return // no commit follows the head frame, so an end frame would prove nothing
	}

	c.builder.begin(frameEnd, c.j.activeSegment.seq)
	frame, err := c.builder.finish(c.j.activeSegment.end)
	if err == nil {
		err = c.truncatePrealloc()
	}
	if err == nil {
		err = c.writeAndSync(frame)
	}
	if err != nil {
		c.countFailure(diskError("end the journal", err)) // everything acknowledged is durable without this frame
	}
	c.closeFile()
}

func (c *committer) closeFile() {
	if c.file != nil {
		c.file.Close() // the error does not matter: all acknowledged data was fsynced
		c.file = nil
	}
}

func (c *committer) sync(f File) error { return f.Sync() }

func (c *committer) syncDir(name string) error { return c.j.dir.fs.SyncDir(name) }

// syncFile fsyncs a file that an earlier process has written.
func (c *committer) syncFile(name string) error {
	f, err := c.j.dir.fs.Open(c.j.dir.path(name), true)
	if err != nil {
		return err
	}
	return errors.Join(c.sync(f), f.Close())
}
