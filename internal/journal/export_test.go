package journal

import "encoding/binary"

// FixChecksums recomputes the checksums of the frames in a file. It stops at the first frame whose header is invalid.
func FixChecksums(file []byte, recordSize int) {
	for off := 0; ; {
		h, err := parseHeader(file[off:], recordSize)
		if err != nil || h.length > len(file)-off-headerSize {
			return
		}
		frame := file[off : off+headerSize+h.length]
		binary.LittleEndian.PutUint32(frame[28:], checksum(frame, int64(off)))
		off += len(frame)
	}
}

// FrameTypes returns the types of the frames in a file. It stops at the first frame whose header is invalid.
func FrameTypes(file []byte, recordSize int) (types []int) {
	for {
		h, err := parseHeader(file, recordSize)
		if err != nil || h.length > len(file)-headerSize {
			return types
		}
		types = append(types, int(h.typ))
		file = file[headerSize+h.length:]
	}
}

// WithSegments returns c with another segment size, so that a few records fill several segments.
func (c RepairConfig) WithSegments(bytes int64) RepairConfig {
	c.segmentBytes = bytes
	return c
}

// WithSegments returns c with another segment size, so that a few records fill several segments.
func (c RestoreConfig) WithSegments(bytes int64) RestoreConfig {
	c.segmentBytes = bytes
	return c
}

// WithReserve returns c with another size of the space that is preallocated in a segment.
func (c Config) WithReserve(bytes int64) Config {
	c.preallocBytes = bytes
	return c
}

// CloseSegment closes the active segment, and returns when the next one has been begun.
func (j *Journal) CloseSegment() error {
	if err := j.commitControl(&controlRequest{rotate: true}); err != nil {
		return err
	}
	return j.commitControl(&controlRequest{})
}

// AppendAsync is [Journal.Append] with a callback, so that one goroutine can queue several batches in a known order.
func (j *Journal) AppendAsync(b *Batch, done func(error)) error { return j.submit(b, done, false) }
