package replication

import "sort"

// chunkRecords is the capacity of a chunk, which is the unit of eviction.
const chunkRecords = 512

// logChunk holds consecutive records of one origin.
type logChunk struct {
	origin   *origin
	firstSeq uint64 // sequence number of the first record in data
	data     []byte
}

func (c *logChunk) lastSeq() uint64 { return c.firstSeq + uint64(len(c.data)/RecordSize) - 1 }

// memLog is the in-memory replication log: the latest records of all origins as they were written, including superseded
// ones. When it is full, it evicts the oldest chunk. A peer that needs evicted records scans the store.
type memLog struct {
	limit  int         // capacity in bytes
	bytes  int         // total size of the records in all chunks
	chunks []*logChunk // oldest first; chunks before head are gone
	head   int
}

// append adds whole encoded records of o, numbered from first, and evicts old chunks beyond the limit.
func (l *memLog) append(o *origin, first uint64, records []byte) {
	for len(records) > 0 {
		// Continue the origin's last chunk, unless it is full or the numbers do not follow on.
		var c *logChunk
		if n := len(o.chunks); n > 0 {
			c = o.chunks[n-1]
		}
		if c == nil || len(c.data) >= chunkRecords*RecordSize || c.lastSeq()+1 != first {
			full := c != nil && len(c.data) >= chunkRecords*RecordSize
			c = &logChunk{origin: o, firstSeq: first}
			if full { // an origin that has filled one chunk will probably fill the next
				c.data = make([]byte, 0, chunkRecords*RecordSize)
			}
			o.chunks = append(o.chunks, c)
			l.chunks = append(l.chunks, c)
		}

		n := min(len(records), chunkRecords*RecordSize-len(c.data))
		c.data = append(c.data, records[:n]...)
		records = records[n:]
		first += uint64(n / RecordSize)
		l.bytes += n

		for l.bytes > l.limit && l.chunks[l.head] != c {
			l.evict()
		}
	}
}

// evict drops the oldest chunk.
func (l *memLog) evict() {
	c := l.chunks[l.head]
	l.chunks[l.head] = nil
	l.head++
	if l.head > len(l.chunks)/2 {
		l.chunks = append(l.chunks[:0], l.chunks[l.head:]...)
		l.head = 0
	}

	l.bytes -= len(c.data)
	o := c.origin
	if len(o.chunks) > 0 && o.chunks[0] == c { // otherwise the origin has dropped the chunk already
		o.logFloor = c.lastSeq()
		o.chunks = o.chunks[1:]
	}
}

// forget drops all records of o from the log, which continues after o.applied. It is needed after a scan, for example:
// scanned records do not enter the log, and an origin's log must have no gaps.
func (l *memLog) forget(o *origin) {
	for _, c := range o.chunks {
		l.bytes -= len(c.data)
		c.data = nil // the empty chunk stays in l.chunks until it is evicted
	}
	o.chunks = nil
	o.logFloor = o.applied
}

// readLog returns up to limit logged records of o, starting at sequence number from, or none if from is not in the log.
func (o *origin) readLog(from uint64, limit int) []byte {
	i := sort.Search(len(o.chunks), func(i int) bool { return o.chunks[i].lastSeq() >= from })
	if i == len(o.chunks) || o.chunks[i].firstSeq > from {
		return nil
	}
	c := o.chunks[i]
	b := c.data[(from-c.firstSeq)*RecordSize:]
	return b[:min(len(b), limit*RecordSize)]
}
