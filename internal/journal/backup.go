package journal

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
)

// A backup is a file of frames: a first frame with the format and all metadata, data frames with the records, and a
// trailer with the totals. Every frame has the same random id in place of a segment number, and its checksum covers its
// offset, so frames cannot be reordered or mixed between backups. The directory's [Incarnation] is left out, because a
// restored directory gets a new one.

// BackupInfo describes a backup.
type BackupInfo struct {
	RecordSize int
	KeyID      uint64
	Keys       []string // the metadata keys, sorted
	Records    int64
	Bytes      int64
}

// Backup writes to w all metadata and records that are durable at the time of the call. Some records may be expired or
// occur twice. Appends go on meanwhile, and Expire is blocked only briefly. Backup must come after Replay, and also
// works while the disk refuses writes. It streams, in constant memory. After an error the output has no trailer, so
// [ReadBackup] refuses it.
func (j *Journal) Backup(ctx context.Context, w io.Writer) (BackupInfo, error) {
	info, err := j.backup(ctx, w)
	if err != nil {
		return info, fmt.Errorf("back up the journal: %w", err)
	}
	return info, nil
}

func (j *Journal) backup(ctx context.Context, w io.Writer) (BackupInfo, error) {
	r, err := j.snapshot()
	if err != nil {
		return BackupInfo{}, err
	}
	defer r.Close()

	out, err := newBackupWriter(w, r.format, r.meta)
	if err != nil {
		return BackupInfo{}, err
	}
	if _, err := r.Records(ctx, out.add); err != nil {
		return BackupInfo{}, err
	}
	if damage := j.realDamage(r); len(damage) > 0 {
		return BackupInfo{}, &DamageError{damage}
	}
	return out.finish()
}

// snapshot opens the journal's current files. The open descriptors keep them readable if Expire removes them.
func (j *Journal) snapshot() (*Reading, error) {
	j.maintenanceMu.Lock()
	defer j.maintenanceMu.Unlock()
	j.mu.Lock()
	if !j.replayed || j.closeCalled {
		released := j.closeCalled
		j.mu.Unlock()
		if released {
			return nil, ErrClosed
		}
		return nil, ErrNotReplayed
	}

	// Copy the metadata and the files' lengths under one lock, so that they belong to the same commit.
	r := &Reading{dir: j.dir, format: format{recordSize: j.cfg.RecordSize, keyID: j.cfg.KeyID}}
	for key, v := range j.meta.entries {
		if !isReservedKey(key) {
			r.meta.set(Meta{key, v})
		}
	}
	var list []openedFile
	for _, f := range j.expiryFiles {
		list = append(list, openedFile{sourceFile: sourceFile{f.path(), f.id, f.length}})
	}
	newest := uint64(0)
	for _, s := range j.closedSegments {
		list = append(list, openedFile{sourceFile: sourceFile{s.name(), s.seq, s.end}})
		newest = s.seq
	}
	writing := j.activeSegment.seq != 0
	if writing {
		list = append(list, openedFile{
			sourceFile: sourceFile{j.activeSegment.name(), j.activeSegment.seq, j.activeSegment.end},
		})
	}
	j.mu.Unlock()

	if !writing {
		// There is no active segment, because the disk refuses writes. The last acknowledged records may then lie
		// outside the files and lengths listed above, until they can be copied to a new segment (see
		// committer.closeSegment). To include them, read the newest closed segment and all later ones to their ends.
		l, err := j.dir.list()
		if err != nil {
			return nil, diskError("list the directory", err)
		}
		for _, seq := range l.segmentIDs {
			if seq >= newest {
				list = append(list,
					openedFile{sourceFile: sourceFile{segment{seq: seq}.name(), seq, -1}, readToEOF: true})
			}
		}
	}

	for _, s := range list {
		if err := r.open(s.sourceFile, s.readToEOF); err != nil {
			r.Close()
			return nil, diskError("open "+s.name, err)
		}
	}
	return r, nil
}

// realDamage returns the damage that r has found, minus false alarms. On a full disk, Expire truncates obsolete files,
// which looks like damage if r was still reading them.
func (j *Journal) realDamage(r *Reading) []Damage {
	if len(r.damage) == 0 {
		return nil
	}

	j.mu.Lock()
	defer j.mu.Unlock()
	valid := map[string]bool{j.activeSegment.name(): true}
	for _, s := range j.closedSegments {
		valid[s.name()] = true
	}
	for _, f := range j.expiryFiles {
		valid[f.path()] = true
	}

	return slices.DeleteFunc(r.damage, func(d Damage) bool {
		i := slices.IndexFunc(r.files, func(f openedFile) bool { return f.name == d.File })
		size, err := r.files[i].file.Size()
		return !valid[d.File] && err == nil && size < r.files[i].length
	})
}

// backupWriter encodes a backup.
type backupWriter struct {
	w              io.Writer
	format         format
	builder        frameBuilder
	id             uint64     // random id of the backup, written in each frame's field for the segment number
	info           BackupInfo // describes what has been written so far
	frames         uint64     // number of frames written
	pendingRecords []byte     // records that do not fill a frame yet
}

func newBackupWriter(w io.Writer, f format, meta metadata) (*backupWriter, error) {
	var id [8]byte
	rand.Read(id[:])
	b := &backupWriter{
		w: w, format: f, id: binary.LittleEndian.Uint64(id[:]),
		info: BackupInfo{RecordSize: f.recordSize, KeyID: f.keyID},
	}
	b.format.incarnation = Incarnation{}
	b.builder.recordSize = f.recordSize

	b.builder.begin(frameBackup, b.id)
	b.builder.addEntry(keyFormat, b.format.marshal())
	b.info.Keys = meta.keys()
	for _, key := range b.info.Keys {
		b.builder.addEntry(key, meta.entries[key])
	}
	return b, b.writeFrame()
}

func (b *backupWriter) writeFrame() error {
	frame, err := b.builder.finish(b.info.Bytes)
	if err != nil {
		return err
	}
	n, err := b.w.Write(frame)
	b.info.Bytes += int64(n)
	b.frames++
	return err
}

func (b *backupWriter) add(records []byte) error {
	limit := max(bulkFrameBytes/b.format.recordSize, 1) * b.format.recordSize
	for len(records) > 0 {
		n := min(len(records), limit-len(b.pendingRecords))
		b.pendingRecords = append(b.pendingRecords, records[:n]...)
		records = records[n:]
		if len(b.pendingRecords) == limit {
			if err := b.flush(); err != nil {
				return err
			}
		}
	}
	return nil
}

func (b *backupWriter) flush() error {
	if len(b.pendingRecords) == 0 {
		return nil
	}
	b.builder.begin(frameData, b.id)
	b.builder.addRecords(b.pendingRecords)
	b.info.Records += int64(len(b.pendingRecords) / b.format.recordSize)
	b.pendingRecords = b.pendingRecords[:0]
	return b.writeFrame()
}

func (b *backupWriter) finish() (BackupInfo, error) {
	if err := b.flush(); err != nil {
		return b.info, err
	}
	b.builder.begin(frameTrailer, b.id)
	b.builder.addEntry(keyBackupTotals, marshalTotal(b.info.Records, b.frames))
	return b.info, b.writeFrame()
}

func marshalTotal(records int64, frames uint64) []byte {
	return binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(nil, uint64(records)), frames)
}

// BackupReader receives the content of a backup from [ReadBackup]. Nil functions are skipped.
type BackupReader struct {
	// Begin is called first, with the format and the metadata, which it may keep. An error from it ends the reading.
	Begin func(info BackupInfo, meta []Meta) error
	// Records is called with whole records, which it must not keep. An error from it ends the reading.
	Records func(records []byte) error
}

// ReadBackup reads a backup to its end and verifies it. The error matches [ErrBackup] if the data is damaged,
// incomplete, followed by other data or not a backup. It matches [ErrNewerFormat] if a later release has written it.
// After an error the caller must discard what the callbacks have received. Memory use is bounded, even for malicious
// input.
func ReadBackup(r io.Reader, to BackupReader) (BackupInfo, error) {
	b := backupParser{r: bufio.NewReaderSize(r, 64<<10)}

	// The first frame holds the format, followed by the metadata.
	f, err := b.next()
	if err != nil {
		return b.info, err
	}
	meta := f.meta()
	var v format
	if f.typ != frameBackup || len(f.records) > 0 || len(meta) == 0 || meta[0].Key != keyFormat ||
		!v.unmarshal(meta[0].Value) {
		return b.info, b.damageError(errors.New("the beginning is not that of a backup"))
	}

	meta = meta[1:]
	total := 0
	for i, e := range meta {
		total += entryHeaderSize + len(e.Key) + len(e.Value)
		switch {
		case e.Key == "" || len(e.Key) > MaxMetaKey || isReservedKey(e.Key) || e.Value == nil ||
			len(e.Value) > MaxMetaValue || total > MaxMetaTotal:
			return b.info, b.damageError(errors.New("the metadata exceeds a limit"))
		case i > 0 && strings.Compare(meta[i-1].Key, e.Key) >= 0:
			return b.info, b.damageError(errors.New("the metadata is not sorted"))
		}
		meta[i].Value = bytes.Clone(e.Value)
		b.info.Keys = append(b.info.Keys, e.Key)
	}

	b.info.RecordSize = v.recordSize
	b.info.KeyID = v.keyID
	if to.Begin != nil {
		if err := to.Begin(b.info, meta); err != nil {
			return b.info, err
		}
	}

	// Data frames follow, and then a trailer whose totals must match what was read.
	for frames := uint64(1); ; frames++ {
		if f, err = b.next(); err != nil {
			return b.info, err
		}
		switch {
		case f.typ == frameData && f.numEntries == 0 && len(f.records) > 0:
			b.info.Records += int64(len(f.records) / v.recordSize)
			if to.Records != nil {
				if err := to.Records(f.records); err != nil {
					return b.info, err
				}
			}
		case f.typ == frameTrailer && len(f.records) == 0 &&
			bytes.Equal(f.metaValue(keyBackupTotals), marshalTotal(b.info.Records, frames)) && f.numEntries == 1:
			if _, err := b.r.ReadByte(); !errors.Is(err, io.EOF) {
				return b.info, b.damageError(errorOr(err, errors.New("there is more data after the end")))
			}
			return b.info, nil
		default:
			return b.info, b.damageError(errors.New("there is a frame of another kind"))
		}
	}
}

func errorOr(err, otherwise error) error {
	if err != nil {
		return err
	}
	return otherwise
}

// backupParser reads the frames of a backup from a stream.
type backupParser struct {
	r      *bufio.Reader
	buf    bytes.Buffer
	id     uint64
	info   BackupInfo
	offset int64 // offset of the current frame
}

func (b *backupParser) damageError(err error) error {
	return fmt.Errorf("%w: at offset %d: %w", ErrBackup, b.offset, err)
}

// next returns a frame that is valid until the next call. It allocates memory only for data that has arrived, whatever
// length the frame claims.
func (b *backupParser) next() (frame, error) {
	b.offset = b.info.Bytes
	b.buf.Reset()
	if _, err := io.CopyN(&b.buf, b.r, headerSize); err != nil {
		return frame{}, b.damageError(describeEOF(err))
	}

	head := b.buf.Bytes()
	size := max(b.info.RecordSize, 1) // unknown until the first frame, which has no records, is read
	if binary.LittleEndian.Uint32(head) == frameMagic && head[4] > frameVersion {
		return frame{}, fmt.Errorf("%w: the backup has %d, this version reads up to %d", ErrNewerFormat, head[4],
			frameVersion)
	}
	h, err := parseHeader(head, size)
	if err != nil {
		return frame{}, b.damageError(err)
	}
	if b.offset == 0 {
		b.id = h.segment
	}

	if _, err := io.CopyN(&b.buf, b.r, int64(h.length)); err != nil {
		return frame{}, b.damageError(describeEOF(err))
	}
	f, err := parseFrame(b.buf.Bytes(), size, b.id, b.offset)
	if err != nil {
		return frame{}, b.damageError(err)
	}
	b.info.Bytes += int64(f.size)
	return f, nil
}

func describeEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return errors.New("the data ends early")
	}
	return err
}

// RestoreConfig configures [RestoreBackup]. Dir and RecordSize are required.
type RestoreConfig struct {
	_ struct{}

	Dir        string
	FS         FS // if nil, the operating system's file system is used
	RecordSize int
	KeyID      uint64 // must equal the Config.KeyID of the journal that was backed up
	// Check is called with the backup's metadata before anything is written. An error from it refuses the backup. If
	// Check is nil, every backup is accepted.
	Check func(meta []Meta) error

	segmentBytes int64 // lets tests write smaller segments; 0 means bulkSegmentBytes
}

// RestoreBackup makes a journal from a backup, with a new [Incarnation]. The directory must be empty or not exist. It
// cannot be opened as a journal until the whole backup has been read and verified. After an error the directory is
// empty again; after a crash it must be emptied by hand. Errors match those of [ReadBackup], [ErrNotEmpty],
// [ErrKeyMismatch], [ErrRecordSize], [ErrLocked], [ErrFull] or [ErrDisk].
func RestoreBackup(ctx context.Context, cfg RestoreConfig, r io.Reader) (BackupInfo, error) {
	info, err := restore(ctx, cfg, r)
	if err != nil {
		return info, fmt.Errorf("restore a journal to %s: %w", cfg.Dir, err)
	}
	return info, nil
}

func restore(ctx context.Context, cfg RestoreConfig, from io.Reader) (info BackupInfo, err error) {
	d := newDirectory(cfg.FS, cfg.Dir)
	if err := d.checkEmpty(); err != nil {
		return info, err
	}

	// The Begin callback below sets w and lock once it has accepted the backup. If the restore fails after that, remove
	// what was written.
	var w *bulkWriter
	var lock io.Closer
	defer func() {
		if err != nil && w != nil {
			for _, name := range []string{formatName, formatName + tempSuffix} {
				_ = d.fs.Remove(d.path(name)) // best effort: the file may not exist
			}
			w.abort()
		}
		if lock != nil {
			lock.Close()
		}
	}()

	f := format{recordSize: cfg.RecordSize, keyID: cfg.KeyID, incarnation: newIncarnation()}
	info, err = ReadBackup(from, BackupReader{
		Begin: func(have BackupInfo, meta []Meta) (err error) {
			switch {
			case have.KeyID != cfg.KeyID:
				return fmt.Errorf("%w: the backup has key %016x, expected %016x", ErrKeyMismatch, have.KeyID, cfg.KeyID)
			case have.RecordSize != cfg.RecordSize:
				return fmt.Errorf("%w: %d bytes, expected %d", ErrRecordSize, have.RecordSize, cfg.RecordSize)
			}
			if cfg.Check != nil {
				if err := cfg.Check(meta); err != nil {
					return err
				}
			}

			if err := d.create(); err != nil {
				return diskError("make the directory", err)
			}
			if lock, err = d.fs.Lock(d.path(lockName), true); err != nil {
				if errors.Is(err, ErrLocked) {
					return err
				}
				return diskError("take the lock", err)
			}
			if err := d.checkEmpty(); err != nil { // again, now under the lock
				return err
			}

			var entries metadata
			for _, e := range meta {
				entries.set(e)
			}
			w = newBulkWriter(d, f, entries, "", 1, cfg.segmentBytes)
			return nil
		},
		Records: func(records []byte) error {
			if err := ctx.Err(); err != nil {
				return err
			}
			if err := w.add(records); err != nil {
				return diskError("write a segment", err)
			}
			return nil
		},
	})
	if err != nil {
		return info, err
	}

	// FORMAT is written last, because it is what makes the directory a journal.
	if err := w.finish(); err != nil {
		return info, err
	}
	if err := d.writeFormat(f); err != nil {
		return info, diskError("write "+formatName, err)
	}
	return info, nil
}

// checkEmpty returns nil if the directory is missing or empty. It tolerates the lock file and empty subdirectories,
// which a failed restore leaves behind.
func (d directory) checkEmpty() error {
	for _, sub := range []string{"", walDir, expDir} {
		names, err := d.fs.ReadDir(d.path(sub))
		if err != nil && !notExist(err) {
			return diskError("read the directory", err)
		}
		for _, name := range names {
			if sub != "" || name != walDir && name != expDir && name != lockName {
				return fmt.Errorf("%w: it has %s", ErrNotEmpty, strings.TrimPrefix(sub+"/"+name, "/"))
			}
		}
	}
	return nil
}
