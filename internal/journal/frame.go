package journal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
)

// The frame format, which the package comment describes. All numbers are little-endian.
const (
	frameMagic   = 0x0a46ab7f // starts with 0x7f and ends in a newline, so a text file is never a frame
	frameVersion = 1
	headerSize   = 32
	frameAlign   = 8
	// maxFrameBytes limits a frame's payload. It is this large because the first frame of a segment must hold all
	// metadata and the records of one commit.
	maxFrameBytes   = 48 << 20
	entryHeaderSize = 8          // bytes before the key of a metadata entry: the lengths of key and value
	deletedEntry    = ^uint32(0) // in place of the value's length: the entry deletes its key
)

type frameType uint8

// The types of frames. Numbers are never reused.
const (
	frameHead    frameType = 1 // first in a segment; holds a link to the previous segment, and all metadata
	frameData    frameType = 2 // one commit
	frameEnd     frameType = 3 // last in a segment after a clean shutdown
	frameExpiry  frameType = 4 // records in an expiry file
	frameBackup  frameType = 5 // first in a backup
	frameTrailer frameType = 6 // last in a backup
)

// Metadata keys that are reserved for the journal begin with a zero byte.
const (
	keyFormat       = "\x00format" // in head frames: a copy of the values in the FORMAT file
	keyPrevSegment  = "\x00prev"   // in head frames: number and valid length of the previous segment
	keyManifest     = "\x00files"  // the manifest: the valid files of exp/, with their lengths
	keyBackupTotals = "\x00total"  // in a backup's last frame: the numbers of records and frames
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

var errInvalidFrame = errors.New("not a valid frame")

// frame is a decoded frame. Its slices point into the encoded bytes.
type frame struct {
	typ        frameType
	records    []byte
	entries    []byte
	numEntries uint32 // number of metadata entries
	size       int    // encoded size in bytes, including the header
}

// header is the decoded first 32 bytes of a frame. Its fields are in range, but the checksum is not verified.
type header struct {
	typ              frameType
	length           int
	records, entries uint32
	segment          uint64
}

func parseHeader(b []byte, recordSize int) (header, error) {
	le := binary.LittleEndian
	if len(b) < headerSize || le.Uint32(b) != frameMagic || b[4] != frameVersion || b[6] != 0 || b[7] != 0 {
		return header{}, errInvalidFrame
	}

	h := header{
		typ: frameType(b[5]), length: int(le.Uint32(b[8:])), records: le.Uint32(b[12:]), segment: le.Uint64(b[16:]),
		entries: le.Uint32(b[24:]),
	}
	if h.length > maxFrameBytes || h.length%frameAlign != 0 ||
		uint64(h.records)*uint64(recordSize)+uint64(h.entries)*entryHeaderSize > uint64(h.length) {
		return header{}, errInvalidFrame
	}
	return h, nil
}

// parseFrame decodes and verifies the frame at the start of b. segment and offset say where b was read from, and must
// match where the frame was written. It accepts exactly what [frameBuilder] produces, and allocates nothing.
func parseFrame(b []byte, recordSize int, segment uint64, offset int64) (frame, error) {
	h, err := parseHeader(b, recordSize)
	if err != nil || h.segment != segment || h.length > len(b)-headerSize {
		return frame{}, errInvalidFrame
	}
	b = b[:headerSize+h.length]
	if binary.LittleEndian.Uint32(b[28:]) != checksum(b, offset) {
		return frame{}, errInvalidFrame
	}

	// The payload must consist of the records, the announced number of entries, and zeros up to the alignment.
	split := headerSize + int(h.records)*recordSize
	f := frame{
		typ: h.typ, records: b[headerSize:split], entries: b[split:], numEntries: h.entries,
		size: len(b),
	}
	rest := f.entries
	for range f.numEntries {
		if _, _, rest, err = nextEntry(rest); err != nil {
			return frame{}, err
		}
	}
	if len(rest) >= frameAlign {
		return frame{}, errInvalidFrame
	}
	for _, pad := range rest {
		if pad != 0 {
			return frame{}, errInvalidFrame
		}
	}

	f.entries = f.entries[:len(f.entries)-len(rest)]
	return f, nil
}

// checksum returns the CRC of a frame without its checksum field. The offset is included, so that a frame is valid only
// where it was written.
func checksum(b []byte, offset int64) uint32 {
	var at [8]byte
	binary.LittleEndian.PutUint64(at[:], uint64(offset))
	crc := crc32.Update(0, castagnoli, at[:])
	crc = crc32.Update(crc, castagnoli, b[:28])
	return crc32.Update(crc, castagnoli, b[headerSize:])
}

// nextEntry splits the first metadata entry off b. A nil value deletes the key.
func nextEntry(b []byte) (key, value, rest []byte, err error) {
	if len(b) < entryHeaderSize {
		return nil, nil, nil, errInvalidFrame
	}
	k := int(binary.LittleEndian.Uint32(b))
	v := binary.LittleEndian.Uint32(b[4:])
	deleted := v == deletedEntry
	if deleted {
		v = 0
	}

	b = b[entryHeaderSize:]
	if k > len(b) || int64(v) > int64(len(b)-k) {
		return nil, nil, nil, errInvalidFrame
	}
	key = b[:k]
	if !deleted {
		value = b[k : k+int(v) : k+int(v)]
	}
	return key, value, b[k+int(v):], nil
}

// meta returns the metadata entries of a frame. Their values point into the frame.
func (f frame) meta() []Meta {
	list := make([]Meta, 0, min(f.numEntries, 1024))
	for rest := f.entries; len(rest) > 0; {
		key, value, after, _ := nextEntry(rest) // parseFrame has checked it
		list = append(list, Meta{Key: string(key), Value: value})
		rest = after
	}
	return list
}

// metaValue returns the value of the frame's first metadata entry with this key, or nil.
func (f frame) metaValue(key string) []byte {
	for _, m := range f.meta() {
		if m.Key == key {
			return m.Value
		}
	}
	return nil
}

// frameBuilder encodes frames into a buffer that it reuses. Call begin, add all records, then all entries, and call
// finish.
type frameBuilder struct {
	recordSize int
	buf        []byte
	records    int
	entries    uint32
}

func (b *frameBuilder) begin(t frameType, segment uint64) {
	var h [headerSize]byte
	binary.LittleEndian.PutUint32(h[:], frameMagic)
	h[4] = frameVersion
	h[5] = byte(t)
	binary.LittleEndian.PutUint64(h[16:], segment)
	b.buf = append(b.buf[:0], h[:]...)
	b.records, b.entries = 0, 0
}

func (b *frameBuilder) addRecords(records []byte) {
	b.buf = append(b.buf, records...)
	b.records += len(records) / b.recordSize
}

func (b *frameBuilder) addEntry(key string, value []byte) {
	v := uint32(len(value))
	if value == nil {
		v = deletedEntry
	}
	b.buf = binary.LittleEndian.AppendUint32(b.buf, uint32(len(key)))
	b.buf = binary.LittleEndian.AppendUint32(b.buf, v)
	b.buf = append(append(b.buf, key...), value...)
	b.entries++
}

// finish completes the frame, which must then be written at offset. The result is valid until the next call of begin.
func (b *frameBuilder) finish(offset int64) ([]byte, error) {
	for len(b.buf)%frameAlign != 0 {
		b.buf = append(b.buf, 0)
	}
	length := len(b.buf) - headerSize
	if length > maxFrameBytes {
		return nil, fmt.Errorf("%w: a frame of %d bytes, limit %d", ErrInvalid, length, maxFrameBytes)
	}

	le := binary.LittleEndian
	le.PutUint32(b.buf[8:], uint32(length))
	le.PutUint32(b.buf[12:], uint32(b.records))
	le.PutUint32(b.buf[24:], b.entries)
	le.PutUint32(b.buf[28:], checksum(b.buf, offset))
	return b.buf, nil
}

// shrink drops the buffer if one large frame has grown it beyond 4 MiB.
func (b *frameBuilder) shrink() {
	if cap(b.buf) > 4<<20 {
		b.buf = nil
	}
}
