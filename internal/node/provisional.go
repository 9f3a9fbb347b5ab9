package node

import (
	"context"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/revocation"
)

// settler makes the records of Redis keys endless that have been given no TTL: see [revocation.Table.Settle]. Every
// node does so for all such records, because the node that wrote them may be gone.
type settler struct {
	node       *Node
	settlement revocation.Settlement
	unwritten  []revocation.Record // endless in the table, but not yet in the journal
}

// startSettler returns the node's settler. After a long downtime it settles all records at once, because they may
// expire as soon as another node has confirmed the clock. It must be called before the node meets its peers.
func (n *Node) startSettler() *settler {
	s := &settler{node: n}
	now := n.tick()
	s.settle(now.Wall.Sub(now.Guarded) > 10*revocation.ProvisionalFor)
	return s
}

// run settles and writes records until ctx ends.
func (s *settler) run(ctx context.Context) error {
	s.write(ctx)
	return s.node.every(ctx, s.node.cfg.SweepEvery, func() {
		s.settle(false)
		s.write(ctx)
	})
}

// settle makes the records that are due endless in the table, which works even while the disk does not.
func (s *settler) settle(all bool) {
	table, now := s.node.table, s.node.Now()
	for _, r := range table.Settle(&s.settlement, all, now) {
		if _, err := table.Merge(r, 0, now, false); err == nil { // it fails if the fingerprint key has been dropped
			s.unwritten = append(s.unwritten, r)
		}
	}
}

// write journals and replicates the settled records. It leaves what fails to the next call.
func (s *settler) write(ctx context.Context) {
	for len(s.unwritten) > 0 {
		n := min(len(s.unwritten), MaxBatch)
		if s.node.replicator.reissue(ctx, s.unwritten[:n]) != nil {
			return
		}
		s.unwritten = s.unwritten[n:]
	}
	s.unwritten = nil
}

// reissue commits records that are in the table already as a bulk write of this node, which gives them dots.
func (r *replicator) reissue(ctx context.Context, records []revocation.Record) error {
	w := &pendingWrite{node: r.n, lane: replication.Bulk, ack: AckLocal, onlyRenumbers: true}
	for _, record := range records {
		if shape, ok := r.n.table.Shape(record.Shape); ok {
			w.staged = append(w.staged, stagedRecord{record: record, shape: shape})
		}
	}
	return r.commit(ctx, w)
}
