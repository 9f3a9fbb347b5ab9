package journal

import "encoding/binary"

// Seal puts right the checksums of the frames in a file, as far as one leads to the next.
func Seal(file []byte, recordSize int) {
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

// WithSegments makes small segments.
func (c RepairConfig) WithSegments(bytes int64) RepairConfig {
	c.segmentBytes = bytes
	return c
}

// WithSegments makes small segments.
func (c RestoreConfig) WithSegments(bytes int64) RestoreConfig {
	c.segmentBytes = bytes
	return c
}

// WithReserve makes small reserves.
func (c Config) WithReserve(bytes int64) Config {
	c.reserveBytes = bytes
	return c
}
