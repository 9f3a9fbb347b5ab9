package journal

import (
	"bytes"
	"cmp"
)

// A sync of a file that has grown must also write the file's length and the list of its blocks. The active segment therefore grows in large steps: a commit
// that passes the end of the file brings a reserve of filler, and the next commits overwrite it.
const (
	reserveBytes = 64 << 10
	// filler is not zero, because a disk that loses a commit often leaves zeros. Those must count as a torn tail.
	filler = "."
)

var reserve = bytes.Repeat([]byte(filler), reserveBytes)

// extend writes a new reserve behind the place of the next commit, if one is due. It comes first, so that a commit that a full disk refuses is not in the file.
// A large commit gets no reserve, because few such commits would fit. The reserve ends where the segment is full.
func (c *committer) extend(commit int) error {
	size := cmp.Or(c.j.cfg.reserve, reserveBytes)
	end := c.j.active.end + int64(commit)
	room := min(size, c.j.cfg.SegmentBytes-(end-c.start))
	// A new segment on a nearly full disk takes no more than it needs.
	if young := end-c.start < size/4; young || end <= c.reserved || room <= 0 || commit > reserveBytes/8 {
		return nil
	}
	c.reserved = end + room
	_, err := c.file.WriteAt(reserve[:room], end)
	return err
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
