package journal

import (
	"encoding/binary"
	"errors"
	"io"
)

const (
	scanChunkBytes = 1 << 20 // bytes that a scanner reads at once
	diskBlockSize  = 4096    // assumed size of a disk block, which fails as a whole
)

// gap is a part of a file without a valid frame.
type gap struct {
	offset, bytes int64
	atEnd         bool  // no valid frame follows
	err           error // the read error, if the part could not be read
}

// scanner reads the frames of a file through a buffer. It checks each frame's length against the rest of the file
// before it allocates.
type scanner struct {
	file       io.ReaderAt
	limit      int64 // end of the part to read
	segment    uint64
	recordSize int

	buf       []byte // the buffered part of the file
	bufOffset int64  // file offset of buf
	readErr   error  // the latest read error, until scan reports it with a gap
}

// scan passes each valid frame within the first limit bytes to fn, in order, and returns the gaps between them. The
// error is that of fn. fn must not keep the frame.
func (s *scanner) scan(fn func(offset int64, f frame) error) ([]gap, error) {
	var gaps []gap
	for off := int64(0); off < s.limit; {
		f, ok := s.frameAt(off)
		if !ok {
			next := s.nextFrameOffset(off + frameAlign)
			gaps = append(gaps, gap{offset: off, bytes: next - off, atEnd: next == s.limit, err: s.readErr})
			s.readErr = nil
			off = next
			continue
		}

		if err := fn(off, f); err != nil {
			return gaps, err
		}
		off += int64(f.size)
	}
	return gaps, nil
}

// firstFrame returns the frame at offset 0, which in a segment is the head.
func (s *scanner) firstFrame() (frame, bool) { return s.frameAt(0) }

func (s *scanner) frameAt(off int64) (frame, bool) {
	b := s.bytesAt(off, headerSize)
	h, err := parseHeader(b, s.recordSize)
	if err != nil || h.segment != s.segment || int64(h.length) > s.limit-off-headerSize {
		return frame{}, false
	}
	f, err := parseFrame(s.bytesAt(off, headerSize+h.length), s.recordSize, s.segment, off)
	return f, err == nil
}

// nextFrameOffset returns the offset of the next valid frame at or after off, or s.limit if there is none. It tries
// only multiples of frameAlign, where frames begin.
func (s *scanner) nextFrameOffset(off int64) int64 {
	for ; off <= s.limit-headerSize; off += frameAlign {
		b := s.bytesAt(off, headerSize)
		if binary.LittleEndian.Uint32(b) != frameMagic {
			continue
		}
		if _, ok := s.frameAt(off); ok {
			return off
		}
	}
	return s.limit
}

// bytesAt returns the n bytes of the file at off, or fewer if s.limit comes first. They are valid until the next call.
func (s *scanner) bytesAt(off int64, n int) []byte {
	n = int(min(int64(n), s.limit-off))
	if off < s.bufOffset || off+int64(n) > s.bufOffset+int64(len(s.buf)) {
		size := int(min(int64(max(n, scanChunkBytes)), s.limit-off))
		if cap(s.buf) < size {
			s.buf = make([]byte, size)
		}
		s.buf = s.buf[:size]
		s.bufOffset = off
		s.fill()
	}
	return s.buf[off-s.bufOffset:][:n]
}

// fill reads s.buf from the file. After a read error it retries block by block, and zeroes the unreadable bytes, so
// that scan reports them as a gap.
func (s *scanner) fill() {
	n, err := s.file.ReadAt(s.buf, s.bufOffset)
	if n == len(s.buf) {
		return
	}
	clear(s.buf[n:])
	if errors.Is(err, io.EOF) {
		return
	}

	s.readErr = err
	for i := n; i < len(s.buf); {
		end := min(len(s.buf), i+diskBlockSize-int((s.bufOffset+int64(i))%diskBlockSize))
		if k, err := s.file.ReadAt(s.buf[i:end], s.bufOffset+int64(i)); err != nil {
			clear(s.buf[i+k : end])
		}
		i = end
	}
}
