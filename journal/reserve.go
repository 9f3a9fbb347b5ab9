package journal

import "bytes"

// A sync of a file that has grown must also write the file's length and the list of its blocks. The active segment therefore grows in large steps: a commit
// that passes the end of the file brings a reserve of filler, and the next commits overwrite it.
const (
	reserveBytes = 64 << 10
	// reserveAfter is the size of the commits in a segment from which on it has a reserve. A new segment on a nearly full disk takes no more than it needs.
	reserveAfter = 16 << 10
	// filler is not zero, because a disk that loses a commit often leaves zeros. Those must count as a torn tail.
	filler = "."
)

var reserve = bytes.Repeat([]byte(filler), reserveBytes)

// withReserve returns what to write for a commit at the end of the active segment. A large commit gets no reserve, because few such commits would fit. The
// reserve ends where the segment is full.
func (c *committer) withReserve(frame []byte) []byte {
	end := c.j.active.end + int64(len(frame))
	room := min(reserveBytes, c.j.cfg.SegmentBytes-(end-c.start))
	if end <= c.reserved || room <= 0 || len(frame) > reserveBytes/8 || end-c.start < reserveAfter && !c.j.cfg.reserveAtOnce {
		return frame
	}
	c.reserved = end + room
	c.builder.buf = append(frame, reserve[:room]...) // the builder keeps the memory
	return c.builder.buf
}

// dropReserve removes the reserve durably. Any byte after an end frame is damage.
func (c *committer) dropReserve() error {
	if c.reserved <= c.j.active.end {
		return nil
	}
	if err := c.file.Truncate(c.j.active.end); err != nil {
		return err
	}
	return c.sync(c.file)
}

// withoutReserve returns the torn part of the tail of a segment.
func (s *scanner) withoutReserve(tail gap) gap {
	if n := min(tail.bytes, reserveBytes); n > 0 {
		tail.bytes -= n - int64(len(bytes.TrimRight(s.window(s.limit-n, int(n)), filler)))
	}
	return tail
}
