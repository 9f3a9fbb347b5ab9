package node

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/shared/view"
	"github.com/revokd/revokd/journal"
	"github.com/revokd/revokd/revocation"
)

// disk implements commits with the journal.
type disk Node

func (d *disk) commit(ctx context.Context, w *pendingWrite) error {
	b := &w.batch
	b.User, b.FailFast = w, true // the caller is better off at another node
	b.Records = w.one.bytes[:0]
	if len(w.staged) > 1 {
		b.Records = make([]byte, 0, len(w.staged)*entrySize)
	}
	for _, e := range w.staged {
		var err error
		if b.Records, err = appendEntry(b.Records, e); err != nil {
			(*Node)(d).merged(w, err)
			return err
		}
	}
	err := d.journal.Append(ctx, b)
	if err != nil && !b.Taken() {
		(*Node)(d).merged(w, err)
	}
	switch {
	case errors.Is(err, journal.ErrBusy):
		return fmt.Errorf("%w: %w", ErrBusy, err)
	case errors.Is(err, journal.ErrClosed):
		return fmt.Errorf("%w: %w", ErrNotReady, err)
	}
	return err
}

// assign gives the records their sequence numbers and adds the metadata that they need. Numbering in commit order keeps
// the numbers consecutive on disk.
func (w *pendingWrite) assign(n *Node, b *journal.Batch) {
	n.clearBlank(b)
	made, err := n.number(w)
	if err != nil { // assign cannot return an error, so a truncated record makes the journal refuse the batch
		b.Records = b.Records[:len(b.Records)-1]
		return
	}
	w.origins = n.putOrigins(b)
	if made != nil {
		w.origins.origins = append(w.origins.origins, *made)
		b.Put(originKey(made.Index), appendOrigin(nil, *made))
	}
	n.putKeyIDs(b)
	for i, e := range w.staged {
		binary.BigEndian.PutUint64(b.Records[i*entrySize+revocation.RecordSize:], e.dot)
		n.putShape(b, e.record.Shape, e.shape)
	}
	w.ticket.Save(b.Put)
}

func (w *pendingWrite) committed(n *Node, _ *journal.Batch, err error) {
	if err != nil {
		n.own[w.lane] = origin{} // never reuse the failed sequence numbers: they may have reached the disk
		n.replica.origins.requeue(w.origins)
	} else {
		for _, e := range w.staged {
			n.onDisk.holds(e.record.Shape)
		}
	}
	n.merged(w, err)
}

// merged finishes a commit. If err is nil, it merges the staged records of w, which are durable now, into the table and
// hands them to replication. In any case it releases the write's reservations. Calls come in commit order.
func (n *Node) merged(w *pendingWrite, err error) {
	defer w.release(err != nil)
	if err != nil {
		return
	}
	now := n.Now()
	e := replication.Written{Index: replication.Dot(w.staged[0].dot).Index(), First: replication.Dot(w.staged[0].dot).Number()}
	e.Records = make([]replication.Record, len(w.staged))
	var run [revocation.MaxRun]revocation.Fingerprint
	for i := range w.staged {
		if next := w.staged[i:]; i%len(run) == 0 && len(next) > 1 {
			next = next[:min(len(next), len(run))]
			for j := range next {
				run[j] = next[j].record.Fingerprint
			}
			n.table.Ahead(run[:len(next)])
		}
		staged := &w.staged[i]
		e.Records[i] = view.Encode(staged.record)
		if _, err := n.table.Define(staged.shape, staged.record.RetainUntil(), now, revocation.Unbound); err != nil {
			staged.err = err
			continue
		}
		// Merge without the writers' limits: they were checked earlier, and a record on disk must also be in memory.
		var delta revocation.Delta
		delta, staged.err = n.table.Merge(staged.record, staged.dot, now, false)
		if delta.Joined {
			e.Unnamed = append(e.Unnamed, e.Records[i])
		}
		if w.renames && !delta.Changed && delta.Dot != staged.dot {
			n.table.Rename(staged.record, staged.dot, now)
		}
	}
	n.replica.written(e, w.ack)
}

// commits makes writes durable and merges them into the table, in the order of their sequence numbers.
type commits interface {
	commit(ctx context.Context, w *pendingWrite) error
}

// memory implements commits for a node without a journal.
type memory struct {
	node *Node
	mu   sync.Mutex
}

func (m *memory) commit(_ context.Context, w *pendingWrite) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if _, err := m.node.number(w); err != nil {
		m.node.merged(w, err)
		return err
	}
	m.node.merged(w, nil)
	return nil
}

// origin is the source of sequence numbers for the records that one run of this node writes in one lane (urgent or
// bulk). An origin and a number form a dot, which identifies a record in the cluster: see [replication.Dot].
type origin struct {
	index uint32
	id    replication.OriginID // random and never reused; 0: the next write creates a new origin
	next  uint64
}

// number assigns sequence numbers to the records of w. If it has to start a new [origin] for that, it returns the
// origin. Only the goroutine that commits writes calls it.
func (n *Node) number(w *pendingWrite) (made *replication.Origin, err error) {
	if n.fenced.Swap(false) {
		n.own = [2]origin{}
	}
	o := &n.own[w.lane]
	if o.id == 0 || o.next+uint64(len(w.staged)) > replication.MaxNumber {
		id := replication.MakeOrigin(random(), w.lane)
		index, err := n.replica.newOrigin(id)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrBusy, err)
		}
		*o = origin{index: index, id: id}
		made = &replication.Origin{Index: index, ID: id, Node: n.cfg.Name}
	}
	for i := range w.staged {
		o.next++
		w.staged[i].dot = uint64(replication.MakeDot(o.index, o.next))
	}
	return made, nil
}

// entrySize is the size of a journal entry: a record followed by its dot (origin and sequence number).
const entrySize = revocation.RecordSize + 8

func appendEntry(b []byte, e stagedRecord) ([]byte, error) {
	b, err := e.record.AppendBinary(b)
	if err != nil {
		return b, err
	}
	return binary.BigEndian.AppendUint64(b, e.dot), nil
}

func parseEntry(b []byte) (revocation.Record, uint64, error) {
	if len(b) != entrySize {
		return revocation.Record{}, 0, errors.New("entry has the wrong length")
	}
	r, err := revocation.ParseRecord(b[:revocation.RecordSize])
	return r, binary.BigEndian.Uint64(b[revocation.RecordSize:]), err
}
