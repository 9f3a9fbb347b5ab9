package journal

import (
	"bytes"
	"cmp"
)

// An fsync of a file that has grown must also write the file's length and block list. The active segment is therefore
// preallocated in large steps: a commit that passes the end of the file also writes a reserve of filler bytes, which
// the next commits overwrite.
const (
	reserveBytes = 64 << 10
	// filler is not a zero byte, so that preallocated space can be told from a lost write, which often leaves zeros.
	filler = "."
)

var reserveFill = bytes.Repeat([]byte(filler), reserveBytes)

// preallocate writes a new reserve behind the frame that is about to be written, if that frame outgrows the current
// one. The reserve is written before the frame, so that on a full disk the commit fails before any of it is in the
// file. Large frames get no reserve, because few would fit in it. A reserve never extends past SegmentBytes.
func (c *committer) preallocate(frameSize int) error {
	size := cmp.Or(c.j.cfg.reserveBytes, reserveBytes)
	end := c.j.active.end + int64(frameSize)
	room := min(size, c.j.cfg.SegmentBytes-(end-c.headEnd))

	// A segment with little data gets no reserve, so that it takes no more of a nearly full disk than it needs.
	if young := end-c.headEnd < size/4; young || end <= c.reserveEnd || room <= 0 || frameSize > reserveBytes/8 {
		return nil
	}

	c.reserveEnd = end + room
	_, err := c.file.WriteAt(reserveFill[:room], end)
	return err
}

// dropReserve durably truncates the preallocated space, because any byte after an end frame counts as damage.
func (c *committer) dropReserve() error {
	if c.reserveEnd <= c.j.active.end {
		return nil
	}
	if err := c.file.Truncate(c.j.active.end); err != nil {
		return err
	}
	return c.sync(c.file)
}

// withoutReserve trims the preallocated filler from tail, the bytes after the last frame. The rest is a torn write.
func (s *scanner) withoutReserve(tail gap) gap {
	if n := min(tail.bytes, reserveBytes); n > 0 {
		tail.bytes -= n - int64(len(bytes.TrimRight(s.window(s.limit-n, int(n)), filler)))
	}
	return tail
}
