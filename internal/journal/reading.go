package journal

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
)

// readAttempts is the number of attempts to read a directory that another process is changing.
const readAttempts = 10

// ReadConfig configures [OpenReading]. Dir and RecordSize are required.
type ReadConfig struct {
	_ struct{}

	Dir        string
	FS         FS // if nil, the operating system's file system is used
	RecordSize int
}

// Reading is a journal opened read-only. It takes no lock and changes nothing, so the directory may be read-only, or in
// use by another process. It sees a snapshot of one moment, and perhaps some later records. It can also read a damaged
// journal. It is not safe for concurrent use.
type Reading struct {
	dir       directory
	format    format
	meta      metadata
	tornBytes int64 // bytes of an incomplete last commit, which are ignored
	damage    []Damage
	listing   listing
	files     []openedFile
}

// openedFile is an open file. It can still be read after another process has removed its name.
type openedFile struct {
	sourceFile
	file      File
	readToEOF bool // also read frames after the valid length, but report no damage there
}

// OpenReading opens all valid files of a journal and keeps them open until Close. Errors match [ErrNotJournal],
// [ErrNewerFormat] or [ErrRecordSize]. Damage is not an error: see [Reading.Damage].
func OpenReading(cfg ReadConfig) (*Reading, error) {
	if cfg.RecordSize <= 0 || cfg.RecordSize > maxRecordSize {
		return nil, fmt.Errorf("journal: RecordSize is %d, must be 1 to %d", cfg.RecordSize, maxRecordSize)
	}

	d := newDirectory(cfg.FS, cfg.Dir)
	for attempt := 1; ; attempt++ {
		before, err := d.list()
		if err != nil {
			return nil, fmt.Errorf("read the journal in %s: %w", cfg.Dir, err)
		}
		r, err := d.openReading(cfg.RecordSize, before)
		if err == nil && len(r.damage) == 0 {
			return r, nil
		}

		// A running journal may have replaced files meanwhile, so try again if the listing has changed.
		after, listErr := d.list()
		if attempt < readAttempts && listErr == nil && !before.equal(after) {
			if r != nil {
				r.Close()
			}
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("read the journal in %s: %w", cfg.Dir, err)
		}
		return r, nil
	}
}

func (l listing) equal(o listing) bool {
	return slices.Equal(l.segmentIDs, o.segmentIDs) && maps.Equal(l.expiryFiles, o.expiryFiles) &&
		maps.Equal(l.tombstones, o.tombstones)
}

func (d directory) openReading(recordSize int, l listing) (*Reading, error) {
	r := &Reading{dir: d, format: format{recordSize: recordSize}, listing: l}

	// A lost or damaged FORMAT file is not fatal, because the first frame of every segment has a copy of its values.
	have, err := d.readFormat()
	switch {
	case errors.Is(err, ErrNewerFormat):
		return nil, err
	case notExist(err) && len(l.segmentIDs)+len(l.expiryFiles)+len(l.tombstones) == 0:
		return nil, ErrNotJournal
	case err != nil && !notExist(err) && !errors.Is(err, errBadFormatFile):
		return nil, err
	case err != nil:
		reason := err.Error()
		if notExist(err) {
			reason = "the file is missing"
		}
		r.damage = append(r.damage, Damage{File: formatName, Reason: reason})
		r.recoverFormat()
	case have.recordSize != recordSize:
		return nil, fmt.Errorf("%w: %d bytes, expected %d", ErrRecordSize, have.recordSize, recordSize)
	default:
		r.format = have
	}

	// Open the files that belong to the log. If damage makes it impossible to tell which those are, open all files.
	m, err := d.inspectLive(r.format)
	var damage *DamageError
	switch {
	case err == nil:
		r.meta = m.meta
		r.tornBytes = m.tornTail.bytes
		for _, s := range m.sources() {
			if err := r.open(s, false); err != nil {
				r.Close()
				return nil, err
			}
		}
	case errors.As(err, &damage):
		r.damage = append(r.damage, damage.Damage...)
		if err := r.openAll(); err != nil {
			r.Close()
			return nil, err
		}
	default:
		return nil, err
	}
	return r, nil
}

// inspectLive is inspect for a directory that another process may be appending to. A read that races with commits can
// see unused preallocated space followed by a valid frame, which looks like damage. Real damage does not move, so
// inspectLive retries until two attempts report the same damage.
func (d directory) inspectLive(f format) (m *diskState, err error) {
	var before []Damage
	for range readAttempts {
		m, err = d.inspect(f)
		found, ok := errors.AsType[*DamageError](err)
		if !ok || slices.Equal(found.Damage, before) {
			break
		}
		before = found.Damage
	}
	return m, err
}

func (r *Reading) open(s sourceFile, readToEOF bool) error {
	file, err := r.dir.fs.Open(r.dir.path(s.name), false)
	if err != nil {
		return err
	}
	r.files = append(r.files, openedFile{s, file, readToEOF})
	return nil
}

// recoverFormat sets r.format when the FORMAT file is lost or damaged. Each segment's head frame has a copy, and the
// newest readable one is used.
func (r *Reading) recoverFormat() {
	for _, seq := range slices.Backward(r.listing.segmentIDs) {
		file, err := r.dir.fs.Open(r.dir.path(segment{seq: seq}.name()), false)
		if err != nil {
			continue
		}

		size, _ := file.Size()
		f, ok := (&scanner{file: file, limit: size, segment: seq, recordSize: r.format.recordSize}).firstFrame()
		var v format
		ok = ok && v.unmarshal(f.metaValue(keyFormat)) && v.recordSize == r.format.recordSize
		file.Close()
		if ok {
			r.format = v
			return
		}
	}
}

// openAll opens every segment and expiry file, to salvage a journal whose list of valid files is unusable. Reading an
// obsolete or uncommitted file does no harm: its records are unacknowledged, duplicates or expired.
func (r *Reading) openAll() error {
	// Scan the segments from the oldest on, to recover the newest metadata and the valid length of each segment.
	var buf []byte
	lengths := map[uint64]int64{} // valid length of each segment, which the next segment's head frame records
	var list []sourceFile
	for _, seq := range r.listing.segmentIDs {
		s := segment{seq: seq}
		size, err := r.dir.size(s.name())
		if err != nil {
			return err
		}
		src := sourceFile{s.name(), seq, size}
		readable := int64(0)
		_, err = r.dir.read(src, r.format.recordSize, &buf, func(off int64, f frame) error {
			readable = off + int64(f.size)
			if f.typ == frameHead {
				r.meta = metadata{} // start afresh, because a head frame repeats all metadata
			}
			for _, e := range f.meta() {
				switch e.Key {
				case keyPrevSegment:
					if p, ok := parseSegmentLink(e.Value); ok {
						lengths[p.segment] = p.length
					}
				case keyFormat:
				default:
					r.meta.set(e)
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
		if seq == r.listing.segmentIDs[len(r.listing.segmentIDs)-1] {
			lengths[seq] = readable // inspect has already judged the bytes after the last valid frame
		}
		list = append(list, src)
	}

	// Open the segments. Each is read to its end, but damage is reported only within its valid length. An obsolete
	// segment gets the length -1, so that no damage in it is reported.
	files, known := parseManifest(r.meta.entries[keyManifest])
	for _, src := range list {
		if n, ok := lengths[src.id]; ok {
			src.length = min(n, src.length)
		}
		if src.id < files.firstSegment {
			src.length = -1
		}
		if err := r.open(src, true); err != nil {
			return err
		}
		if _, ok := lengths[src.id]; !ok { // length unknown: count all but the preallocated space at the end
			f := &r.files[len(r.files)-1]
			f.length = (&scanner{file: f.file, limit: f.length}).trimFiller(gap{bytes: f.length}).bytes
		}
	}

	// Open the expiry files. Their valid lengths come from the manifest or, if that is lost, are their sizes.
	validLengths := map[string]int64{}
	for _, f := range files.files {
		validLengths[f.name()] = f.length
	}
	for _, name := range slices.Sorted(maps.Keys(r.listing.expiryFiles)) {
		src := sourceFile{path.Join(expDir, name), r.listing.expiryFiles[name].id, -1}
		size, err := r.dir.size(src.name)
		if err != nil {
			return err
		}
		if n, ok := validLengths[name]; ok {
			src.length = min(n, size)
		} else if !known || len(r.listing.segmentIDs) == 0 {
			src.length = size
		}
		if err := r.open(src, true); err != nil {
			return err
		}
	}
	return nil
}

// Incarnation returns the incarnation of the directory.
func (r *Reading) Incarnation() Incarnation { return r.format.incarnation }

// KeyID returns the key id of the directory, or 0 if it cannot be read.
func (r *Reading) KeyID() uint64 { return r.format.keyID }

// Get returns a metadata value. It must not be changed.
func (r *Reading) Get(key string) ([]byte, bool) {
	v, ok := r.meta.entries[key]
	return v, ok && !isReservedKey(key)
}

// Keys returns the sorted keys of the metadata that begin with prefix.
func (r *Reading) Keys(prefix string) []string {
	var keys []string
	for _, k := range r.meta.keys() {
		if strings.HasPrefix(k, prefix) && !isReservedKey(k) {
			keys = append(keys, k)
		}
	}
	return keys
}

// Damage returns the damage found so far. After [Reading.Records] it is complete.
func (r *Reading) Damage() []Damage { return slices.Clone(r.damage) }

// Records passes every readable record to fn, in any order and some of them twice. fn must not keep the slice, and an
// error from it ends the reading. Records may be called again.
func (r *Reading) Records(ctx context.Context, fn func(records []byte) error) (ReplayStats, error) {
	stats := ReplayStats{Cut: r.tornBytes}
	var buf []byte
	for _, f := range r.files {
		if err := ctx.Err(); err != nil {
			return stats, err
		}

		src := f.sourceFile
		if f.readToEOF {
			size, err := f.file.Size()
			if err != nil {
				return stats, err
			}
			src.length = size
		}

		damage, err := readFile(f.file, src, r.format.recordSize, &buf, func(_ int64, fr frame) error {
			stats.Records += int64(len(fr.records) / r.format.recordSize)
			if len(fr.records) == 0 {
				return nil
			}
			if err := fn(fr.records); err != nil {
				return err
			}
			return ctx.Err()
		})
		if err != nil {
			return stats, err
		}

		stats.Files++
		stats.Bytes += src.length
		for _, d := range damage {
			if !f.readToEOF || d.Offset < f.length {
				r.addDamage(d)
			}
		}
	}
	return stats, nil
}

// addDamage adds d to the list of damage, or merges it with an entry for the same place.
func (r *Reading) addDamage(d Damage) {
	for i, known := range r.damage {
		if known.File == d.File &&
			(known.Bytes == 0 || known.Offset <= d.Offset && d.Offset < known.Offset+known.Bytes) {
			// Keep the more precise of the two descriptions.
			if known.Bytes == 0 || known.Records == 0 || d.Bytes < known.Bytes {
				r.damage[i] = d
			}
			return
		}
	}
	r.damage = append(r.damage, d)
}

// Close closes the files.
func (r *Reading) Close() {
	for _, f := range r.files {
		f.file.Close() // the file was only read, so the error does not matter
	}
	r.files = nil
}
