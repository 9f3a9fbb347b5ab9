package journal

import (
	"context"
	"path"
)

// replay is the state of one call of Journal.Replay.
type replay struct {
	ctx        context.Context
	dir        directory
	state      *diskState
	fn         func(records []byte) error
	onProgress func(Progress)

	buf      []byte
	stats    ReplayStats
	progress Progress
	damage   []Damage
}

// sourceFile is the valid part of a file: its first length bytes, all of which must be valid frames.
type sourceFile struct {
	name   string
	id     uint64
	length int64
}

// sources returns the valid files, oldest first.
func (m *diskState) sources() []sourceFile {
	var list []sourceFile
	for _, f := range m.expiryFiles {
		list = append(list, sourceFile{path.Join(expDir, f.name()), f.id, f.length})
	}
	for _, s := range m.segments {
		list = append(list, sourceFile{s.name(), s.seq, s.end})
	}
	return list
}

func (r *replay) run() (ReplayStats, error) {
	list := r.state.sources()
	for _, s := range list {
		r.progress.BytesTotal += s.length
	}
	r.stats.Cut = r.state.tornTail.bytes
	r.reportProgress() // the caller learns the totals before the first record

	for _, s := range list {
		if err := r.ctx.Err(); err != nil {
			return r.stats, err
		}
		damage, err := r.dir.read(s, r.state.format.recordSize, &r.buf, r.handleFrame)
		if err != nil {
			return r.stats, err
		}
		r.damage = append(r.damage, damage...)
		r.stats.Files++
		r.stats.Bytes += s.length
		r.progress.Files++
		r.progress.Bytes = r.stats.Bytes
		r.reportProgress()
	}

	if len(r.damage) > 0 {
		return r.stats, &DamageError{r.damage}
	}
	return r.stats, nil
}

// handleFrame hands the records of a frame to r.fn and counts them.
func (r *replay) handleFrame(off int64, f frame) error {
	if len(f.records) > 0 {
		if err := r.fn(f.records); err != nil {
			return err
		}
	}

	before := r.stats.Records
	r.stats.Records += int64(len(f.records) / r.state.format.recordSize)
	r.progress.Records = r.stats.Records

	// Report progress and check for cancellation once every 2^18 records.
	if before>>18 != r.stats.Records>>18 {
		r.progress.Bytes = r.stats.Bytes + off
		r.reportProgress()
		return r.ctx.Err()
	}
	return nil
}

func (r *replay) reportProgress() {
	if r.onProgress != nil {
		r.onProgress(r.progress)
	}
}

// read passes the valid frames of the file s to fn, and returns the unreadable parts. *buf is a read buffer that is
// reused between calls.
func (d directory) read(
	s sourceFile, recordSize int, buf *[]byte, fn func(off int64, f frame) error,
) ([]Damage, error) {
	file, err := d.fs.Open(d.path(s.name), false)
	if err != nil && !notExist(err) {
		return nil, err
	}
	if err != nil {
		return []Damage{{
			File: s.name, Bytes: s.length, Records: s.length / int64(recordSize), Reason: err.Error(),
		}}, nil
	}
	defer file.Close()
	return readFile(file, s, recordSize, buf, fn)
}

// readFile is like directory.read, for a file that is already open.
func readFile(
	file File, s sourceFile, recordSize int, buf *[]byte, fn func(off int64, f frame) error,
) ([]Damage, error) {
	size, err := file.Size()
	if err != nil {
		return nil, err
	}
	sc := &scanner{file: file, limit: min(s.length, size), segment: s.id, recordSize: recordSize, buf: (*buf)[:0]}
	gaps, err := sc.scan(fn)
	*buf = sc.buf

	// If the file is too short, report the missing part without scanning it, because a corrupt length can be huge.
	if size < s.length {
		rest := gap{offset: size, bytes: s.length - size, atEnd: true}
		if n := len(gaps); n > 0 && gaps[n-1].atEnd {
			rest.offset = gaps[n-1].offset
			rest.bytes = s.length - gaps[n-1].offset
			rest.err = gaps[n-1].err
			gaps = gaps[:n-1]
		}
		gaps = append(gaps, rest)
	}

	var damage []Damage
	for _, g := range gaps {
		damage = append(damage, *damageOf(s.name, g, recordSize))
	}
	return damage, err
}
