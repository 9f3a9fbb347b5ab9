package journal

import (
	"bytes"
	"cmp"
)

// An fsync of a file that has grown must also write the file's length and block list. The active segment is therefore
// preallocated in large steps: a commit that passes the end of the file also writes a reserve of filler bytes, which
// the next commits overwrite.
const (
	preallocBytes = 64 << 10
	// filler is not a zero byte, so that preallocated space can be told from a lost write, which often leaves zeros.
	filler = "."
)

var fillerBytes = bytes.Repeat([]byte(filler), preallocBytes)

// preallocate extends the active segment with filler bytes if the next frame, of frameSize bytes, does not fit in the
// space preallocated so far. It is called before the frame is written, so that on a full disk the commit fails before
// any of it is in the file. It does nothing for large frames, of which few would fit, and never preallocates past
// Config.SegmentBytes.
func (c *committer) preallocate(frameSize int) error {
	size := cmp.Or(c.j.cfg.preallocBytes, preallocBytes)
	end := c.j.activeSegment.end + int64(frameSize)
	room := min(size, c.j.cfg.SegmentBytes-(end-c.headEnd))

	// Do not preallocate while the segment has little data, so that it wastes no space on a nearly full disk.
	if young := end-c.headEnd < size/4; young || end <= c.preallocEnd || room <= 0 || frameSize > preallocBytes/8 {
		return nil
	}

	c.preallocEnd = end + room
	_, err := c.file.WriteAt(fillerBytes[:room], end)
	return err
}

// truncatePrealloc durably truncates the preallocated space, because any byte after an end frame counts as damage.
func (c *committer) truncatePrealloc() error {
	if c.preallocEnd <= c.j.activeSegment.end {
		return nil
	}
	if err := c.file.Truncate(c.j.activeSegment.end); err != nil {
		return err
	}
	return c.sync(c.file)
}

// trimFiller shortens tail, the bytes after the last valid frame, by the preallocated filler at its end. Any bytes
// that remain come from an interrupted write.
func (s *scanner) trimFiller(tail gap) gap {
	if n := min(tail.bytes, preallocBytes); n > 0 {
		tail.bytes -= n - int64(len(bytes.TrimRight(s.bytesAt(s.limit-n, int(n)), filler)))
	}
	return tail
}
