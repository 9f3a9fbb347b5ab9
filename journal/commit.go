package journal

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"time"
)

// Intervals at which the journal checks whether there is space again: with waiting batches, and without.
const (
	retryFull = 100 * time.Millisecond
	probeFull = time.Second
)

// head is the content of the first frame of a segment.
type head struct {
	format  format
	prev    prev
	meta    metadata
	records []byte // records of a frame after prev that may not be durable there
}

func (h head) encode(b *frameBuilder, seq uint64) ([]byte, error) {
	b.begin(frameHead, seq)
	b.addRecords(h.records)
	b.addEntry(keyFormat, h.format.marshal())
	b.addEntry(keyPrev, h.prev.marshal())
	for _, key := range h.meta.keys() {
		b.addEntry(key, h.meta.entries[key])
	}
	return b.finish(0)
}

// createSegment makes a file with a head. Neither is durable yet.
func createSegment(d directory, name string, seq uint64, h head, b *frameBuilder) (File, error) {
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

// committer writes the segments. Only one goroutine uses it. The state that others read is in Journal, under mu.
type committer struct {
	j        *Journal
	builder  frameBuilder
	file     File  // the file of Journal.active; nil: the next commit begins a segment
	start    int64 // offset of the end of its head
	reserved int64 // offset of the end of its reserve
	empty    bool  // whether it has no commit after its head
	// The content of the head of the active segment. If there is none, the content of the next head.
	base  prev
	carry []byte // records after base that must be repeated
	block lastBlock

	spare string    // a segment that the next head makes redundant
	tried time.Time // time of the last attempt to begin a segment
	roll  bool
}

// lastBlock remembers the frames in the last disk block of the active segment. A failed write can damage its whole first block, including frames that were
// acknowledged. They are then repeated in another file.
type lastBlock struct {
	frames  []blockFrame
	records []byte // of all frames
}

type blockFrame struct {
	offset, end int64
	records     int // bytes of records
}

// add notes a durable frame.
func (l *lastBlock) add(offset int64, size int, records []byte) {
	end := offset + int64(size)
	n, bytes := 0, 0
	for n < len(l.frames) && l.frames[n].end <= end/ioBlock*ioBlock {
		bytes += l.frames[n].records
		n++
	}
	l.frames = slices.Delete(l.frames, 0, n)
	l.records = slices.Delete(l.records, 0, bytes)
	if cap(l.records) > 1<<20 && len(l.records) < ioBlock {
		l.records = slices.Clone(l.records)
	}
	if end%ioBlock != 0 {
		l.frames = append(l.frames, blockFrame{offset, end, len(records)})
		l.records = append(l.records, records...)
	}
}

func (c *committer) init(j *Journal) {
	c.j = j
	c.builder.recordSize = j.cfg.RecordSize
}

func (c *committer) continueFrom(m *image) {
	c.base, c.carry, c.j.nextID = m.next, m.tail, m.listing.maxID
	for _, f := range m.files {
		c.j.nextID = max(c.j.nextID, f.id)
	}
}

// Run commits queued batches until ctx ends. Then it commits the rest of the queue and returns nil. It may run once, after Replay. It continues after a
// failure of the disk: see [Journal.Err].
func (j *Journal) Run(ctx context.Context) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	j.mu.Lock()
	if j.closed || !j.replayed || j.running != nil {
		closed := j.closed
		j.mu.Unlock()
		if closed {
			return ErrClosed
		}
		return ErrNotReplayed
	}
	running := make(chan struct{})
	j.running, j.stop = running, stop
	close(j.started)
	j.mu.Unlock()
	defer close(running)

	probe := time.NewTicker(probeFull)
	defer probe.Stop()
	for ended := false; !ended; {
		select {
		case <-ctx.Done():
			j.mu.Lock()
			j.closed = true
			j.mu.Unlock()
			ended = true
		case <-j.wake:
			runtime.Gosched() // callers that are about to append share the commit
		case <-probe.C:
			j.committer.heal()
		}
		for group := j.take(); len(group) > 0; group = j.take() {
			for len(group) > 0 {
				group = group[j.committer.commit(group):]
			}
		}
	}
	j.committer.end()
	return nil
}

// commit writes batches in one frame. It returns how many of them were committed or failed.
func (c *committer) commit(group []*Batch) int {
	j := c.j
	if err := c.ready(slices.ContainsFunc(group, func(b *Batch) bool { return b.control != nil })); err != nil {
		for _, b := range group {
			j.finish(b, err)
		}
		return len(group)
	}
	n, refused := c.assign(group)
	if n > 0 {
		early := j.cfg.mutant("ack-before-write")
		if early {
			finishAll(j, group[:n], nil)
			time.Sleep(mutantPause)
		}
		err := c.write(group[:n])
		if !early {
			finishAll(j, group[:n], err)
		}
	}
	if refused != nil {
		j.finish(group[n], refused)
		n++
	}
	if c.roll {
		_ = c.ready(false) // a failure shows in Err
	}
	return n
}

// mutantPause is the delay of the write in a mutant that acknowledges first, so that a kill can happen in between.
const mutantPause = 5 * time.Millisecond

func finishAll(j *Journal, group []*Batch, err error) {
	for _, b := range group {
		j.finish(b, err)
	}
}

// assign lets the owner number the batches. It stops at a batch that becomes invalid by that. This batch fails after the results of the earlier ones are
// known, and before the later ones are numbered.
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
		if err := b.check(c.j.cfg.RecordSize); err != nil {
			return n, err
		}
		size += b.bytes()
		// Replaced values count twice, so the limit applies a little early.
		for _, m := range b.Meta {
			if m.Value != nil {
				total += entryHeader + len(m.Key) + len(m.Value)
			}
		}
		if len(b.Meta) > 0 && total > MaxMetaTotal {
			return n, fmt.Errorf("%w: the metadata would have %d bytes, limit %d", ErrInvalid, total, MaxMetaTotal)
		}
		if size > maxFrame/2 {
			return n, fmt.Errorf("%w: a commit of %d bytes, limit %d", ErrInvalid, size, maxFrame/2)
		}
		n++
	}
	return n, nil
}

// write writes one frame, makes it durable and notes it.
func (c *committer) write(group []*Batch) error {
	j := c.j
	b := &c.builder
	b.begin(frameData, j.active.seq)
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
			if batch.control.files != nil {
				b.addEntry(keyFiles, batch.control.files)
			}
			c.roll = c.roll || batch.control.roll
		}
	}
	if len(b.buf) == headerSize {
		return nil // nothing to write
	}
	frame, err := b.finish(j.active.end)
	if err != nil {
		return err
	}
	began := time.Now()
	if err := c.extend(len(frame)); err != nil {
		return c.failed(err)
	}
	if err := c.put(frame); err != nil {
		return c.failed(err)
	}
	took := time.Since(began)
	c.empty = false
	c.block.add(j.active.end, len(frame), frame[headerSize:headerSize+records*j.cfg.RecordSize])
	j.mu.Lock()
	defer j.mu.Unlock()
	j.active.end += int64(len(frame))
	for _, batch := range group {
		for _, m := range batch.Meta {
			j.meta.set(m)
		}
		if batch.control != nil && batch.control.files != nil {
			j.meta.set(Meta{keyFiles, batch.control.files})
			batch.control.apply()
		}
	}
	j.stats.commit(len(group), records, len(frame), took)
	b.shrink()
	return nil
}

// put writes a frame at the end of the active segment and makes it durable.
func (c *committer) put(frame []byte) error {
	if _, err := c.file.WriteAt(frame, c.j.active.end); err != nil {
		return err
	}
	if err := c.sync(c.file); err != nil {
		return err
	}
	return c.linked()
}

// errUnlinked: somebody has removed the directory or the file. A new file would hide that the older ones are missing.
var errUnlinked = errors.New("the segment's file was removed")

func (c *committer) linked() error {
	ok, err := c.file.Linked()
	if err == nil && !ok {
		err = errUnlinked
	}
	if err != nil {
		return err
	}
	return c.locked()
}

// errUnlocked: somebody has removed the lock file, so another process may use the directory.
var errUnlocked = errors.New("the lock file was removed or replaced")

func (c *committer) locked() error {
	ok, err := c.j.lock.Linked()
	if err == nil && !ok {
		err = errUnlocked
	}
	return err
}

// failed handles a failed write or sync. It gives up the active segment and begins another one. If the disk accepts the new file, the journal continues. The
// old file is never written again. The next head says how much of it is valid, so no part of the failed commit is ever read.
func (c *committer) failed(err error) error {
	err = diskError("write the journal", err)
	c.abandon(true)
	c.note(err)
	if errors.Is(err, errUnlinked) || errors.Is(err, errUnlocked) {
		c.fail(err, true)
	} else {
		_ = c.begin() // a failure shows in Err
	}
	return err
}

// abandon ends the active segment. After a failure the next head repeats the frames that share a disk block with it, even if that is the whole segment.
func (c *committer) abandon(failed bool) {
	c.closeFile()
	j := c.j
	end := j.active.end
	whole := c.empty
	if failed && len(c.block.frames) > 0 {
		end = c.block.frames[0].offset
		whole = whole || end == 0
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	switch {
	case whole && c.empty:
		c.spare = j.active.name() // it has only a head, which the next one repeats
	case whole:
		c.spare = j.active.name()
		c.carry = slices.Clone(c.block.records) // includes the records of the head
	default:
		c.base, c.carry = prev{j.active.seq, end}, nil
		if failed {
			c.carry = slices.Clone(c.block.records)
		}
		s := j.active
		s.end = end
		j.sealed = append(j.sealed, s)
	}
	j.active = segment{}
}

// ready makes sure that there is a segment to write to. On a full disk it does not try for every batch, unless force is set.
func (c *committer) ready(force bool) error {
	j := c.j
	if j.latched {
		return j.Err()
	}
	if c.file != nil && !c.empty && (j.active.end-c.start >= j.cfg.SegmentBytes || c.roll) {
		if err := c.linked(); err != nil {
			return c.failed(err)
		}
		c.abandon(false)
	}
	c.roll = false
	if c.file != nil {
		return nil
	}
	if err := j.Err(); err != nil && !force && time.Since(c.tried) < retryFull {
		return err
	}
	return c.begin()
}

// heal begins a segment if there is none.
func (c *committer) heal() {
	if c.file == nil && !c.j.latched {
		_ = c.begin() // a failure shows in Err
	}
}

// begin makes a new segment: it writes the head to a file, syncs it, names it, and syncs the directory. A named segment therefore always has a complete head,
// and a segment without one is damaged. Nothing else is written until begin has succeeded. If it failed for lack of something that may return, such as space,
// begin can be tried again, because its leftovers have no effect. Any other failure is final.
func (c *committer) begin() error {
	j := c.j
	seq := j.newID()
	s := segment{seq: seq}
	j.mu.Lock()
	h := head{
		format: format{recordSize: j.cfg.RecordSize, keyID: j.cfg.KeyID, incarnation: j.incarnation},
		prev:   c.base, meta: metadata{entries: j.meta.entries}, records: c.carry,
	}
	j.mu.Unlock() // only this goroutine changes the metadata
	began := time.Now()
	temp := s.name() + tempSuffix
	var file File
	err := c.locked()
	if err == nil {
		file, err = createSegment(j.dir, temp, seq, h, &c.builder)
	}
	if err == nil {
		if err = c.sync(file); err == nil {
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
		// The next start may find this head and continue after it. That is safe, because nothing was acknowledged meanwhile.
		_ = j.dir.fs.Remove(j.dir.path(temp))
		_ = j.dir.fs.Remove(j.dir.path(s.name()))
		err = diskError("begin a segment", err)
		c.tried = time.Now()
		c.note(err)
		c.fail(err, !isTransient(err))
		return err
	}
	c.file, c.start, c.reserved, c.empty = file, int64(len(c.builder.buf)), 0, true
	c.block = lastBlock{}
	c.block.add(0, len(c.builder.buf), c.carry)
	s.end = c.start
	j.mu.Lock()
	healed := j.failure != nil
	j.active, j.failure = s, nil
	j.stats.segment(len(c.builder.buf), time.Since(began))
	j.mu.Unlock()
	if healed {
		j.log.Info("the journal accepts writes again")
	}
	c.builder.shrink()
	if c.spare != "" {
		j.remove([]string{c.spare})
		c.spare = ""
	}
	return nil
}

// fail refuses writes from now on. With latch that is final, else it lasts until a segment can be begun.
func (c *committer) fail(err error, latch bool) {
	j := c.j
	j.mu.Lock()
	first := j.failure == nil || latch && !j.latched
	j.failure = err
	j.latched = j.latched || latch
	j.mu.Unlock()
	if first {
		j.log.Error("the journal refuses writes", "error", err, "for_good", latch)
	}
}

// note stores a failure for Stats.
func (c *committer) note(err error) {
	c.j.mu.Lock()
	defer c.j.mu.Unlock()
	c.j.stats.failures++
	c.j.stats.lastError = err
}

// end closes the active segment with a frame that proves that everything before it was synced.
func (c *committer) end() {
	if c.file == nil || c.empty {
		return // a segment with only a head needs no proof
	}
	c.builder.begin(frameEnd, c.j.active.seq)
	frame, err := c.builder.finish(c.j.active.end)
	if err == nil {
		err = c.dropReserve()
	}
	if err == nil {
		err = c.put(frame)
	}
	if err != nil {
		c.note(diskError("end the journal", err)) // everything acknowledged is durable without this frame
	}
	c.closeFile()
}

func (c *committer) closeFile() {
	if c.file != nil {
		c.file.Close() // the important data was synced
		c.file = nil
	}
}

func (c *committer) sync(f File) error {
	if c.j.cfg.mutant("no-fsync") {
		return nil
	}
	err := f.Sync()
	if err != nil && c.j.cfg.mutant("retry-fsync") {
		err = f.Sync()
	}
	if err != nil && c.j.cfg.mutant("ignore-fsync") {
		return nil
	}
	return err
}

func (c *committer) syncDir(name string) error {
	if c.j.cfg.mutant("no-dir-fsync") {
		return nil
	}
	return c.j.dir.fs.SyncDir(name)
}

// syncFile makes the data durable that an earlier process has written to a file.
func (c *committer) syncFile(name string) error {
	f, err := c.j.dir.fs.Open(c.j.dir.path(name), true)
	if err != nil {
		return err
	}
	return errors.Join(c.sync(f), f.Close())
}
