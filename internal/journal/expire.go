package journal

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"time"
)

const (
	expiryFrameBytes  = 64 << 10 // bytes of records per frame; limited, because one damaged byte loses a whole frame
	maxPartitionBytes = 64 << 20 // most bytes of segments that are moved to expiry files in one step
	minCompactBytes   = 64 << 10 // bytes below which a bucket is not worth rewriting to drop its expired records
	maxBucketFiles    = 4        // a bucket with more files is rewritten into one
	histogramBins     = 64       // bins in an expiry file's histogram of deadlines
)

// expiryFile is the in-memory state of an expiry file: a file in exp/ with the records of one range of deadlines. Only
// Expire changes it. Journal.mu guards the fields that Stats and Backup read.
type expiryFile struct {
	manifestEntry
	readOnly     bool                   // a write may have failed, so the file is never written again
	maybeDamaged bool                   // its last disk block may be damaged, so it must be rewritten
	histogram    *[histogramBins]uint32 // number of records by deadline; nil: not counted yet
}

func (f *expiryFile) path() string { return path.Join(expDir, f.name()) }

// fileSetChange is one atomic change of the set of files. Expire first prepares the new files, then commits a manifest
// (the list of valid files) that names them, and then removes the old ones. So at every moment, each live record is in
// a segment or in a file that the manifest lists.
type fileSetChange struct {
	files          []*expiryFile                 // the valid files after the change
	writtenEntries map[*expiryFile]manifestEntry // the new manifest entries of the files that were written
	createdFiles   []*expiryFile                 // the files that were created for this change
	dropThrough    uint64                        // highest number of a dropped segment, or 0 if none is dropped
	obsoletePaths  []string                      // files to remove after the commit
}

// Expire removes records whose deadlines are before now, which is in Unix seconds and should come from a clock that
// does not jump. It works in three steps:
//
//   - It removes files of exp/ in which all records have expired.
//   - It moves the records of closed segments into the files of exp/, grouped by deadline, once the segments are old
//     enough or too many. Expired records, and those that Config.Live rejects, are left out.
//   - It rewrites files in which most records have expired.
//
// Expire waits for Run to begin, and runs concurrently with writes. Concurrent calls are serialized. After an error no
// data is lost, and the next call tries again.
func (j *Journal) Expire(ctx context.Context, now int64) error {
	return j.runMaintenance(ctx, now, j.removeExpiredFiles, j.partitionDueSegments, j.compact, j.rotateOldSegment)
}

// runMaintenance runs steps that change the files of exp/, in order and under the maintenance lock.
func (j *Journal) runMaintenance(ctx context.Context, now int64, steps ...func(context.Context, int64) error) error {
	select {
	case <-j.runStarted:
	case <-ctx.Done():
		return ctx.Err()
	}

	j.maintenanceMu.Lock()
	defer j.maintenanceMu.Unlock()
	j.mu.Lock()
	closed := j.closed
	j.mu.Unlock()
	if closed {
		return fmt.Errorf("expire: %w", ErrClosed)
	}

	for _, step := range steps {
		if err := step(ctx, now); err != nil {
			return fmt.Errorf("expire: %w", err)
		}
	}
	return nil
}

// removeExpiredFiles drops the files whose records have all expired.
func (j *Journal) removeExpiredFiles(ctx context.Context, now int64) error {
	var c fileSetChange
	released := 0
	for _, f := range j.expiryFiles {
		if f.end() <= now {
			c.obsoletePaths = append(c.obsoletePaths, f.path())
			released++
		} else {
			c.files = append(c.files, f)
		}
	}
	if released == 0 {
		return nil
	}

	if err := j.commitChange(&c); err != nil {
		return err
	}
	j.updateStats(func(s *counters) { s.expiredFiles += uint64(released) })
	return nil
}

// partitionDueSegments moves the live records of the closed segments that are due into expiry files, grouped by
// deadline.
func (j *Journal) partitionDueSegments(ctx context.Context, now int64) error {
	for {
		if err := ctx.Err(); err != nil {
			return err
		}
		group := j.dueSegments(now)
		if len(group) == 0 {
			return nil
		}
		if err := j.partitionSegments(ctx, group, now); err != nil {
			return err
		}
	}
}

// dueSegments returns the oldest closed segments whose records should move to expiry files now, up to
// maxPartitionBytes. A segment is normally due after Config.SealAge, so that short-lived records expire without being
// copied. To bound disk usage, it is due earlier if the closed segments together exceed both 4*SegmentBytes and the
// total size of the expiry files.
func (j *Journal) dueSegments(now int64) []segment {
	j.mu.Lock()
	defer j.mu.Unlock()

	// Add up the sizes of the segments and of the expiry files. A segment's age counts from the first call of Expire
	// that finds it, so record that time in firstSeen. If the clock has gone back, the age restarts.
	var waiting, live int64
	for i := range j.closedSegments {
		s := &j.closedSegments[i]
		if s.firstSeen == 0 || s.firstSeen > now {
			s.firstSeen = now
		}
		waiting += s.end
	}
	for _, f := range j.expiryFiles {
		live += f.length
	}
	limit := max(4*j.cfg.SegmentBytes, live)

	var group []segment
	var size int64
	for _, s := range j.closedSegments {
		old := now-s.firstSeen >= int64(j.cfg.SealAge/time.Second)
		if !old && waiting <= limit || len(group) > 0 && size+s.end > maxPartitionBytes {
			break
		}
		waiting -= s.end
		size += s.end
		group = append(group, s)
	}
	return group
}

// partitionSegments writes the live records of some segments to expiry files, and drops the segments.
func (j *Journal) partitionSegments(ctx context.Context, group []segment, now int64) error {
	// Collect the live records in memory, by bucket.
	buckets := map[bucket][]byte{}
	var buf []byte
	for _, s := range group {
		if err := ctx.Err(); err != nil {
			return err
		}
		err := j.readRecords(sourceFile{s.name(), s.seq, s.end}, &buf, func(record []byte) error {
			if deadline := j.cfg.Deadline(record); deadline >= now && j.cfg.Live(record) {
				b := bucketOf(deadline, now)
				buckets[b] = append(buckets[b], record...)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}

	last := group[len(group)-1].seq
	c := fileSetChange{files: slices.Clone(j.expiryFiles), dropThrough: last}
	for _, s := range group {
		c.obsoletePaths = append(c.obsoletePaths, s.name())
	}
	if len(buckets) > 0 {
		if err := j.Err(); err != nil {
			return err // the journal refuses writes, so new files could not be committed
		}
	}

	// Append each bucket's records to one of its expiry files. The new bytes become valid only when commitChange
	// records the new lengths in the manifest.
	keys := make([]bucket, 0, len(buckets))
	for b := range buckets {
		keys = append(keys, b)
	}
	slices.SortFunc(keys, compareBuckets)
	kept := 0
	for _, b := range keys {
		if err := ctx.Err(); err != nil {
			j.rollBack(&c)
			return err
		}
		w, err := j.openForAppend(&c, b)
		if err == nil {
			err = w.close(w.add(buckets[b]))
		}
		if err != nil {
			j.rollBack(&c)
			return diskError("write an expiry file", err)
		}
		kept += len(buckets[b]) / j.cfg.RecordSize
	}

	if err := j.commitChange(&c); err != nil {
		return err
	}
	j.updateStats(func(s *counters) { s.movedSegments += uint64(len(group)); s.movedRecords += uint64(kept) })
	return nil
}

// compact rewrites the files of a bucket (a range of deadlines) if most of its records have expired, if it has many
// files, or if a failed write may have damaged one. Waiting until most records have expired means that a rewrite drops
// more than it copies, which bounds the amortized cost at one extra write per record.
func (j *Journal) compact(ctx context.Context, now int64) error {
	for b, files := range j.filesByBucket() {
		if err := ctx.Err(); err != nil {
			return err
		}

		var size int64
		for _, f := range files {
			size += f.length
		}
		suspect := slices.ContainsFunc(files, func(f *expiryFile) bool { return f.maybeDamaged })
		if len(files) <= maxBucketFiles && !suspect && (b.start() >= now || size < minCompactBytes) {
			continue
		}

		// Estimate from the histograms how many records have not expired.
		var total, live int64
		for _, f := range files {
			if f.histogram == nil {
				if err := j.buildHistogram(f); err != nil {
					return err
				}
			}
			for slot, n := range f.histogram {
				total += int64(n)
				if binEnd(b, slot) > now {
					live += int64(n)
				}
			}
		}

		if len(files) > maxBucketFiles || suspect || live*2 < total {
			if err := j.rewriteBucket(ctx, b, files, now); err != nil {
				return err
			}
		}
	}
	return nil
}

func (j *Journal) filesByBucket() map[bucket][]*expiryFile {
	buckets := map[bucket][]*expiryFile{}
	for _, f := range j.expiryFiles {
		buckets[f.bucket] = append(buckets[f.bucket], f)
	}
	return buckets
}

// binWidth returns the seconds covered by one bin of the histogram of deadlines in b. The last bin is an
// exception: it extends to b.end(), however far away that is.
func binWidth(b bucket) int64 { return (bucketWidth(b.unit) + histogramBins - 1) / histogramBins }

// binOf returns the bin of b's histogram that counts a deadline.
func binOf(b bucket, deadline int64) int {
	return int(min(max(deadline-b.start(), 0)/binWidth(b), histogramBins-1))
}

// binEnd returns the first second at which all deadlines in one bin of b's histogram have passed.
func binEnd(b bucket, slot int) int64 {
	if slot == histogramBins-1 {
		return b.end()
	}
	return b.start() + int64(slot+1)*binWidth(b)
}

// buildHistogram reads a file and builds its histogram of deadlines.
func (j *Journal) buildHistogram(f *expiryFile) error {
	var counts [histogramBins]uint32
	var buf []byte
	err := j.readRecords(sourceFile{f.path(), f.id, f.length}, &buf, func(record []byte) error {
		counts[binOf(f.bucket, j.cfg.Deadline(record))]++
		return nil
	})
	if err == nil {
		f.histogram = &counts
	}
	return err
}

// rewriteBucket replaces files, which are all those of bucket b, by one file with only their live records.
func (j *Journal) rewriteBucket(ctx context.Context, b bucket, files []*expiryFile, now int64) error {
	if err := j.Err(); err != nil {
		return err
	}

	var c fileSetChange
	for _, f := range j.expiryFiles {
		if f.bucket != b {
			c.files = append(c.files, f)
		}
	}
	w, err := j.newExpiryFile(&c, b)
	if err != nil {
		j.rollBack(&c)
		return diskError("write an expiry file", err)
	}

	// Copy the live records, about one frame at a time.
	var buf, out []byte
	for _, f := range files {
		err = ctx.Err()
		if err == nil {
			err = j.readRecords(sourceFile{f.path(), f.id, f.length}, &buf, func(record []byte) error {
				if j.cfg.Deadline(record) >= now && j.cfg.Live(record) {
					out = append(out, record...)
				}
				if len(out) < expiryFrameBytes {
					return nil
				}
				err := w.add(out)
				out = out[:0]
				return err
			})
		}
		if err != nil {
			break
		}
		c.obsoletePaths = append(c.obsoletePaths, f.path())
	}
	if err == nil {
		err = w.add(out)
	}
	if err = w.close(err); err != nil {
		j.rollBack(&c)
		var damage *DamageError
		if errors.As(err, &damage) || ctx.Err() != nil {
			return err
		}
		return diskError("write an expiry file", err)
	}

	if err := j.commitChange(&c); err != nil {
		return err
	}
	j.updateStats(func(s *counters) { s.compactedFiles += uint64(len(files)) })
	return nil
}

// rotateOldSegment closes the active segment once it is four times as old as Config.SealAge. Expire works only on
// closed segments, so a journal with too few writes to fill a segment would otherwise keep its expired records.
func (j *Journal) rotateOldSegment(_ context.Context, now int64) error {
	j.mu.Lock()
	s := &j.activeSegment
	if s.firstSeen == 0 || s.firstSeen > now {
		s.firstSeen = now
	}
	old := s.seq != 0 && now-s.firstSeen >= 4*int64(j.cfg.SealAge/time.Second)
	j.mu.Unlock()
	if !old {
		return nil
	}
	return j.commitControl(&controlRequest{rotate: true})
}

// readRecords passes each record of the file s to fn, and uses *buf as its read buffer. Damage is an error, because
// callers may delete the file afterwards, which would silently lose the unreadable records.
func (j *Journal) readRecords(s sourceFile, buf *[]byte, fn func(record []byte) error) error {
	damage, err := j.dir.read(s, j.cfg.RecordSize, buf, func(_ int64, f frame) error {
		for r := f.records; len(r) > 0; r = r[j.cfg.RecordSize:] {
			if err := fn(r[:j.cfg.RecordSize]); err != nil {
				return err
			}
		}
		return nil
	})
	if err == nil && len(damage) > 0 {
		err = &DamageError{damage}
	}
	return err
}

// expiryWriter appends frames to a file of exp/.
type expiryWriter struct {
	j       *Journal
	change  *fileSetChange
	target  *expiryFile
	file    File
	entry   manifestEntry // the file's manifest entry, including the frames written so far
	builder frameBuilder
}

// openForAppend returns a writer that appends to an expiry file of bucket b. It creates a new file if the bucket has no
// writable one.
func (j *Journal) openForAppend(c *fileSetChange, b bucket) (*expiryWriter, error) {
	for _, f := range c.files {
		if f.bucket != b || f.readOnly {
			continue
		}

		file, err := j.dir.fs.Open(j.dir.path(f.path()), true)
		if err != nil {
			return nil, err
		}
		w := &expiryWriter{j: j, change: c, target: f, file: file, entry: f.manifestEntry}
		w.builder.recordSize = j.cfg.RecordSize

		// An earlier Expire may have appended data that it never committed. Cut that off.
		size, err := file.Size()
		if err == nil && size > f.length {
			err = file.Truncate(f.length)
		}
		if err != nil {
			f.readOnly = true
			file.Close()
			return nil, err
		}
		return w, nil
	}
	return j.newExpiryFile(c, b)
}

// newExpiryFile creates an expiry file for bucket b, adds it to c, and returns its writer.
func (j *Journal) newExpiryFile(c *fileSetChange, b bucket) (*expiryWriter, error) {
	f := &expiryFile{manifestEntry: manifestEntry{bucket: b, id: j.newFileID()}}
	file, err := j.dir.fs.Create(j.dir.path(f.path()))
	if err != nil {
		return nil, err
	}

	c.createdFiles = append(c.createdFiles, f)
	c.files = append(c.files, f)
	w := &expiryWriter{j: j, change: c, target: f, file: file, entry: f.manifestEntry}
	w.builder.recordSize = j.cfg.RecordSize
	return w, nil
}

func (w *expiryWriter) add(records []byte) error {
	for len(records) > 0 {
		n := min(len(records), max(expiryFrameBytes/w.j.cfg.RecordSize, 1)*w.j.cfg.RecordSize)
		w.builder.begin(frameExpiry, w.entry.id)
		w.builder.addRecords(records[:n])
		frame, err := w.builder.finish(w.entry.length)
		if err != nil {
			return err
		}
		if _, err := w.file.WriteAt(frame, w.entry.length); err != nil {
			return err
		}
		w.entry.length += int64(len(frame))
		w.entry.records += int64(n / w.j.cfg.RecordSize)
		records = records[n:]
	}
	return nil
}

// close fsyncs and closes the file, and records its new manifest entry in w.change. err is the result of the preceding
// writes. If they or the fsync have failed, close returns that error and marks the file as read-only.
func (w *expiryWriter) close(err error) error {
	if err == nil {
		err = w.j.committer.sync(w.file)
	}
	if err != nil {
		w.target.readOnly = true
		if isFull(err) {
			_ = w.file.Truncate(w.target.length) // give back the space of the partial write
		} else {
			w.target.maybeDamaged = true
		}
		w.file.Close()
		return err
	}

	w.file.Close()
	if w.change.writtenEntries == nil {
		w.change.writtenEntries = map[*expiryFile]manifestEntry{}
	}
	w.change.writtenEntries[w.target] = w.entry
	written := w.entry.length - w.target.length
	w.j.updateStats(func(s *counters) { s.bytesWritten += uint64(written) })
	return nil
}

// rollBack undoes the preparation of c: it removes the new files, and truncates those that have grown. The caller must
// be sure that the manifest of c can never take effect.
func (j *Journal) rollBack(c *fileSetChange) {
	for _, f := range c.createdFiles {
		j.removeFiles([]string{f.path()})
	}

	for f := range c.writtenEntries {
		if slices.Contains(c.createdFiles, f) {
			continue
		}
		if file, err := j.dir.fs.Open(j.dir.path(f.path()), true); err == nil {
			_ = file.Truncate(f.length) // if this fails, the next writer truncates the file
			file.Close()
		}
	}
}

// commitChange commits a change and then removes the files that are no longer valid.
func (j *Journal) commitChange(c *fileSetChange) error {
	// The names of new files must be durable before a manifest lists them.
	if len(c.createdFiles) > 0 {
		if err := j.committer.syncDir(j.dir.path(expDir)); err != nil {
			j.rollBack(c)
			return diskError("fsync a directory", err)
		}
	}

	// Build the new manifest. Files that have ended up empty are removed instead.
	files := make([]*expiryFile, 0, len(c.files))
	m := manifest{firstSegment: max(j.firstSegment, c.dropThrough+1)}
	for _, f := range c.files {
		state := f.manifestEntry
		if grown, ok := c.writtenEntries[f]; ok {
			state = grown
		}
		if state.length == 0 {
			c.obsoletePaths = append(c.obsoletePaths, f.path())
			continue
		}
		files = append(files, f)
		m.files = append(m.files, state)
	}

	control := &controlRequest{manifest: m.marshal(), onCommit: func() {
		j.expiryFiles = files
		for f, grown := range c.writtenEntries {
			f.manifestEntry = grown
			f.histogram = nil
		}
		j.forgetSegments(c.dropThrough)
	}}
	err := j.commitControl(control)

	// If the disk is too full for the commit and the change only drops files, free their space first.
	if errors.Is(err, ErrFull) && len(c.createdFiles)+len(c.writtenEntries) == 0 {
		err = j.replaceWithTombstones(c)
		if err == nil {
			err = j.commitControl(control)
		}
	}

	switch {
	case err == nil:
		j.removeFiles(append(c.obsoletePaths, j.tombstones...))
		j.tombstones = nil
	case j.Err() == nil:
		j.rollBack(c) // the journal has moved on to a new segment, so the failed commit is never replayed
	default:
		// The commit has failed, but may have reached the disk, and the next Open would then use its manifest. So keep
		// the files that this manifest lists, and never write to them again.
		for f := range c.writtenEntries {
			f.readOnly = true
		}
	}
	return err
}

// forgetSegments removes the segments numbered upTo and below from j.closedSegments. It deletes no file. j.mu must be
// held.
func (j *Journal) forgetSegments(upTo uint64) {
	j.closedSegments = slices.DeleteFunc(j.closedSegments, func(s segment) bool { return s.seq <= upTo })
	j.firstSegment = max(j.firstSegment, upTo+1)
}

// replaceWithTombstones frees the space of obsolete files when the disk is too full to commit a manifest without them.
// It renames each file, which needs no space, and truncates it. The empty file is a tombstone: it tells the next Open
// that the file was dropped on purpose and is not lost. It is removed once a manifest without the file is committed.
func (j *Journal) replaceWithTombstones(c *fileSetChange) error {
	j.mu.Lock()
	upTo := c.dropThrough
	if n := len(j.closedSegments); upTo > 0 && j.activeSegment.seq == 0 && j.closedSegments[n-1].seq <= upTo {
		upTo = j.closedSegments[n-1].seq - 1 // the newest segment stays, because only it has all metadata
	}
	j.mu.Unlock()

	var names []string
	for _, name := range c.obsoletePaths {
		if seq, ok := parseSegmentFileName(path.Base(name)); !ok || seq <= upTo {
			names = append(names, name)
		}
	}

	// The renames must be durable before the files are truncated. Otherwise a crash could leave an empty file under its
	// old name, which Open would report as damage.
	for _, name := range names {
		if err := j.dir.fs.Rename(j.dir.path(name), j.dir.path(name+tombstoneSuffix)); err != nil && !notExist(err) {
			return diskError("free space", err)
		}
		j.tombstones = append(j.tombstones, name+tombstoneSuffix)

		// Forget a segment at once. If a later step fails, the next Expire would otherwise report it as missing, and
		// the next manifest would still need it after its tombstone is gone.
		if seq, ok := parseSegmentFileName(path.Base(name)); ok {
			j.mu.Lock()
			j.forgetSegments(seq)
			j.mu.Unlock()
		}
	}
	for _, sub := range []string{walDir, expDir} {
		if err := j.committer.syncDir(j.dir.path(sub)); err != nil {
			return diskError("fsync a directory", err)
		}
	}

	j.mu.Lock()
	j.expiryFiles = slices.DeleteFunc(slices.Clone(j.expiryFiles), func(f *expiryFile) bool {
		return slices.Contains(names, f.path())
	})
	j.forgetSegments(upTo)
	j.mu.Unlock()

	// Truncating the files frees the space. That includes those which a failed attempt has only renamed.
	for _, name := range j.tombstones {
		file, err := j.dir.fs.Open(j.dir.path(name), true)
		if err == nil {
			err = errors.Join(file.Truncate(0), file.Close())
		}
		if err != nil && !notExist(err) {
			return diskError("free space", err)
		}
	}
	c.obsoletePaths = slices.DeleteFunc(c.obsoletePaths, func(name string) bool { return slices.Contains(names, name) })
	return nil
}

// updateStats calls f with j.mu held, to update the counters of [Stats].
func (j *Journal) updateStats(f func(*counters)) {
	j.mu.Lock()
	f(&j.stats)
	j.mu.Unlock()
}
