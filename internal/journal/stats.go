package journal

import (
	"fmt"
	"time"
)

// Stats describes the journal at one moment.
type Stats struct {
	Bytes       int64 // total size of the valid files
	Files       int   // the sum of Segments and ExpiryFiles
	Segments    int   // number of write-ahead log files, in the directory wal/
	ExpiryFiles int   // number of files with records grouped by deadline, in the directory exp/
	MetaBytes   int   // size of all metadata
	Cut         int64 // bytes of a torn or damaged last commit that Replay has discarded

	Commits uint64 // frames written
	Batches uint64 // batches that were committed successfully
	Records uint64 // records in those batches
	Written uint64 // bytes written to files, including those of Expire
	Busy    uint64 // batches refused because the queue was full

	Failures  uint64 // writes, syncs and new files that failed or hung
	LastError error  // the latest failure, even if the journal has continued since
	Failed    error  // why writes are refused at the moment, or nil
	Latched   bool   // writes are refused until the journal is opened again

	QueueBatches int
	QueueBytes   int

	Commit Histogram // commit latency, from the write to the end of the fsync

	Partitioned uint64 // segments whose live records were moved to expiry files
	Kept        uint64 // records copied from those segments into expiry files
	Compacted   uint64 // expiry files that were rewritten with only their live records
	Released    uint64 // expiry files that were removed because all their records had expired
}

// Histogram counts durations. Bucket i has the durations up to [Histogram.Bound](i), and the last bucket has all longer
// ones.
type Histogram struct {
	Count   uint64
	Sum     time.Duration
	Buckets [22]uint64
}

// Bound returns the upper bound of bucket i: 16 µs for the first, doubling with each bucket.
func (Histogram) Bound(i int) time.Duration { return 16 * time.Microsecond << i }

func (h *Histogram) add(d time.Duration) {
	h.Count++
	h.Sum += d
	i := 0
	for i < len(h.Buckets)-1 && d > h.Bound(i) {
		i++
	}
	h.Buckets[i]++
}

// counters are the running counts of Stats. Journal.mu guards them.
type counters struct {
	commits, batches, records, bytesWritten, refusedBatches   uint64
	failures                                                  uint64
	lastError                                                 error
	latency                                                   Histogram
	movedSegments, movedRecords, compactedFiles, expiredFiles uint64
}

func (c *counters) addCommit(batches, records, bytes int, took time.Duration) {
	c.commits++
	c.batches += uint64(batches)
	c.records += uint64(records)
	c.bytesWritten += uint64(bytes)
	c.latency.add(took)
}

func (c *counters) addSegment(bytes int, took time.Duration) {
	c.bytesWritten += uint64(bytes)
	c.latency.add(took)
}

// Stats returns the current state. It may be called at any time.
func (j *Journal) Stats() Stats {
	failed := j.Err()
	j.mu.Lock()
	defer j.mu.Unlock()

	c := &j.stats
	s := Stats{
		Cut: j.tornBytes, MetaBytes: j.meta.size, Commits: c.commits, Batches: c.batches, Records: c.records,
		Written: c.bytesWritten, Busy: c.refusedBatches,
		Failures: c.failures, LastError: c.lastError, Failed: failed, Latched: j.failedPermanently,
		QueueBatches: j.pendingBatches, QueueBytes: j.pendingBytes, Commit: c.latency,
		Partitioned: c.movedSegments, Kept: c.movedRecords, Compacted: c.compactedFiles, Released: c.expiredFiles,
		Segments: len(j.closedSegments), ExpiryFiles: len(j.expiryFiles), Bytes: j.activeSegment.end,
	}

	if j.activeSegment.seq != 0 {
		s.Segments++
	}
	for _, g := range j.closedSegments {
		s.Bytes += g.end
	}
	for _, f := range j.expiryFiles {
		s.Bytes += f.length
	}
	s.Files = s.Segments + s.ExpiryFiles
	return s
}

// Progress reports the progress of a replay.
type Progress struct {
	Files             int
	Bytes, BytesTotal int64
	Records           int64
}

func (p Progress) String() string {
	if p.BytesTotal == 0 {
		return fmt.Sprintf("%d records", p.Records)
	}
	return fmt.Sprintf("%d %% of %d bytes, %d records", p.Bytes*100/p.BytesTotal, p.BytesTotal, p.Records)
}

// ReplayStats is the result of a replay.
type ReplayStats struct {
	Files   int
	Records int64 // records passed to the callback, including duplicates
	Bytes   int64
	// Cut is the number of bytes that were discarded at the end of the log, because the last commit was incomplete or
	// damaged.
	Cut int64
}
