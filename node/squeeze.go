package node

import (
	"context"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/revocation"
)

// Each rotation writes a mark that replaces the one before. Without the work in this file the journal would grow with
// the rotations, and not with the sessions.

const (
	squeezeEvery = 10 * time.Second
	squeezeFloor = 1 << 20 // bytes of waste that are not worth a rewrite
)

// squeezer rewrites the journal when about half of it is replaced marks. So a record is written about twice on average.
type squeezer struct {
	n    *Node
	left int64 // bytes after the last rewrite; the journal has other waste too, which a rewrite may not remove
}

func (s *squeezer) run(ctx context.Context) {
	n := s.n
	records, _ := n.table.Size()
	before := n.journal.Stats()
	s.left = min(s.left, before.Bytes)
	if before.Bytes < 2*max(int64(records)*entrySize, s.left)+squeezeFloor || !n.table.HasMarks(n.Now()) {
		return
	}
	if err := n.journal.Squeeze(ctx, n.Now()/1000); err != nil && ctx.Err() == nil {
		n.log.Warn("replaced marks of refresh tokens stay on disk", "error", err)
		s.left = before.Bytes
		return
	}
	// What was written meanwhile does not count, because it may be all waste.
	after := n.journal.Stats()
	s.left = after.Bytes - int64(after.Records-before.Records)*entrySize
}

// markReplaced reports whether the journal can do without a mark, because the table holds a later generation that is
// on disk. The last record of an origin stays, because it tells the last number of that origin.
func (r *replica) markReplaced(mark, held revocation.Record, dot, holds replication.Dot) bool {
	if held.Value <= mark.Value || dot.Number() == replication.MaxNumber {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.core != nil && r.core.Durable(holds) && r.core.Durable(dot+1)
}
