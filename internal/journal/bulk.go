package journal

import "errors"

const (
	bulkFrameBytes   = 256 << 10 // bytes of records per frame; limited, because one damaged byte loses a whole frame
	bulkSegmentBytes = 64 << 20  // bytes after which a segment is closed
)

// bulkWriter writes segments offline, for Repair and RestoreBackup. The segments become part of a journal only when the
// caller renames them into place (Repair) or writes the file FORMAT (RestoreBackup).
type bulkWriter struct {
	dir          directory
	format       format
	meta         metadata
	suffix       string // appended to the file names if the caller renames them into place later
	nextSeq      uint64 // number of the next segment
	segmentBytes int64  // bulkSegmentBytes, or less in tests

	builder        frameBuilder
	link           segmentLink // number and length of the previous segment, for the next segment's head frame
	file           File        // the open segment, or nil
	end            int64       // bytes written to file
	segmentIDs     []uint64    // numbers of the segments created so far, ascending
	pendingRecords []byte      // records that do not fill a frame yet
	records        int64       // number of records written
}

func newBulkWriter(d directory, f format, meta metadata, suffix string, next uint64, limit int64) *bulkWriter {
	w := &bulkWriter{dir: d, format: f, suffix: suffix, nextSeq: next, segmentBytes: limit}
	if limit == 0 {
		w.segmentBytes = bulkSegmentBytes
	}
	w.builder.recordSize = f.recordSize

	// Leave out the journal's own entries: the old manifest lists files that the new log does not have.
	for key, v := range meta.entries {
		if !isReservedKey(key) {
			w.meta.set(Meta{key, v})
		}
	}
	return w
}

func (w *bulkWriter) name(seq uint64) string { return segment{seq: seq}.name() + w.suffix }

func (w *bulkWriter) beginSegment() error {
	seq := w.nextSeq
	w.segmentIDs = append(w.segmentIDs, seq) // noted first, so that abort removes the file after a failure
	file, err := createSegment(w.dir, w.name(seq), seq, segmentHead{format: w.format, prev: w.link, meta: w.meta},
		&w.builder)
	if err != nil {
		return err
	}
	w.nextSeq++
	w.file = file
	w.end = int64(len(w.builder.buf))
	return nil
}

func (w *bulkWriter) add(records []byte) error {
	limit := max(int(min(bulkFrameBytes, w.segmentBytes))/w.format.recordSize, 1) * w.format.recordSize
	for len(records) > 0 {
		n := min(len(records), limit-len(w.pendingRecords))
		w.pendingRecords = append(w.pendingRecords, records[:n]...)
		records = records[n:]
		if len(w.pendingRecords) == limit {
			if err := w.flush(); err != nil {
				return err
			}
		}
	}
	return nil
}

// flush writes the pending records as one frame, in a new segment if the open one is full.
func (w *bulkWriter) flush() error {
	if len(w.pendingRecords) == 0 {
		return nil
	}

	if w.file != nil && w.end >= w.segmentBytes {
		w.link = segmentLink{w.segmentIDs[len(w.segmentIDs)-1], w.end}
		if err := w.close(); err != nil {
			return err
		}
	}
	if w.file == nil {
		if err := w.beginSegment(); err != nil {
			return err
		}
	}

	w.records += int64(len(w.pendingRecords) / w.format.recordSize)
	err := w.writeFrame(frameData, w.pendingRecords)
	w.pendingRecords = w.pendingRecords[:0]
	return err
}

func (w *bulkWriter) writeFrame(t frameType, records []byte) error {
	w.builder.begin(t, w.segmentIDs[len(w.segmentIDs)-1])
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
		err = w.beginSegment()
	}
	if err == nil {
		err = w.writeFrame(frameEnd, nil)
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
	for _, seq := range w.segmentIDs {
		_ = w.dir.fs.Remove(w.dir.path(w.name(seq))) // the file may not exist; if it stays, it has no effect
	}
}
