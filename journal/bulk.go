package journal

import "errors"

const (
	bulkFrame   = 256 << 10 // bytes of records in a frame; one damaged byte loses the whole frame
	bulkSegment = 64 << 20  // bytes after which a segment is closed
)

// bulkWriter writes segments offline, for Repair and RestoreBackup. The segments become part of a journal only when the
// caller renames them into place (Repair) or writes the file FORMAT (RestoreBackup).
type bulkWriter struct {
	dir    directory
	format format
	meta   metadata
	suffix string // appended to the file names until the segments take effect
	next   uint64 // number of the next segment
	limit  int64  // bulkSegment, or less in tests

	builder frameBuilder
	origin  prev     // the link for the next segment's head frame
	file    File     // the open segment, or nil
	end     int64    // bytes written to file
	made    []uint64 // numbers of the segments created so far, ascending
	pending []byte   // records that do not fill a frame yet
	records int64    // number of records written
}

func newBulkWriter(d directory, f format, meta metadata, suffix string, next uint64, limit int64) *bulkWriter {
	w := &bulkWriter{dir: d, format: f, suffix: suffix, next: next, limit: limit}
	if limit == 0 {
		w.limit = bulkSegment
	}
	w.builder.recordSize = f.recordSize

	// Leave out the journal's own entries: the old manifest lists files that the new log does not have.
	for key, v := range meta.entries {
		if !isOwn(key) {
			w.meta.set(Meta{key, v})
		}
	}
	return w
}

func (w *bulkWriter) name(seq uint64) string { return segment{seq: seq}.name() + w.suffix }

func (w *bulkWriter) begin() error {
	seq := w.next
	w.made = append(w.made, seq) // noted first, so that abort removes the file after a failure
	file, err := createSegment(w.dir, w.name(seq), seq, head{format: w.format, prev: w.origin, meta: w.meta}, &w.builder)
	if err != nil {
		return err
	}
	w.next++
	w.file, w.end = file, int64(len(w.builder.buf))
	return nil
}

func (w *bulkWriter) add(records []byte) error {
	limit := max(int(min(bulkFrame, w.limit))/w.format.recordSize, 1) * w.format.recordSize
	for len(records) > 0 {
		n := min(len(records), limit-len(w.pending))
		w.pending = append(w.pending, records[:n]...)
		records = records[n:]
		if len(w.pending) == limit {
			if err := w.flush(); err != nil {
				return err
			}
		}
	}
	return nil
}

// flush writes the pending records as one frame, in a new segment if the open one is full.
func (w *bulkWriter) flush() error {
	if len(w.pending) == 0 {
		return nil
	}

	if w.file != nil && w.end >= w.limit {
		w.origin = prev{w.made[len(w.made)-1], w.end}
		if err := w.close(); err != nil {
			return err
		}
	}
	if w.file == nil {
		if err := w.begin(); err != nil {
			return err
		}
	}

	w.records += int64(len(w.pending) / w.format.recordSize)
	err := w.frame(frameData, w.pending)
	w.pending = w.pending[:0]
	return err
}

func (w *bulkWriter) frame(t frameType, records []byte) error {
	w.builder.begin(t, w.made[len(w.made)-1])
	w.builder.addRecords(records)
	frame, err := w.builder.finish(w.end)
	if err != nil {
		return err
	}

	if _, err := w.file.WriteAt(frame, w.end); err != nil {
		return err
	}
	w.end += int64(len(frame))
	return nil
}

func (w *bulkWriter) close() error {
	if w.file == nil {
		return nil
	}
	err := errors.Join(w.file.Sync(), w.file.Close())
	w.file = nil
	return err
}

// finish makes the segments and their names durable.
func (w *bulkWriter) finish() error {
	err := w.flush()
	if err == nil && w.file == nil {
		err = w.begin()
	}
	if err == nil {
		err = w.frame(frameEnd, nil)
	}
	if err == nil {
		err = w.close()
	}
	if err == nil {
		err = w.dir.fs.SyncDir(w.dir.path(walDir))
	}
	if err != nil {
		return diskError("write a segment", err)
	}
	return nil
}

// abort removes the segments that w has created.
func (w *bulkWriter) abort() {
	if w.file != nil {
		w.file.Close()
		w.file = nil
	}
	for _, seq := range w.made {
		_ = w.dir.fs.Remove(w.dir.path(w.name(seq))) // the file may not exist; if it stays, it has no effect
	}
}
