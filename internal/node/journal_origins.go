package node

import (
	"encoding/binary"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/journal"
)

// originQueue holds the changes to origins that the next journal batch must store.
type originQueue struct {
	mu     sync.Mutex
	latest originChanges // changes that no batch has taken yet
	failed originChanges // from batches that the disk has refused; older than latest
	urgent bool          // do not wait for the next write: a restart must find these changes
}

// originChanges is a set of changes to origins, by their local index. Indices are reused, so a batch stores the drops
// before the origins.
type originChanges struct {
	origins map[uint32]replication.Origin // the new or changed origins
	dropped map[uint32]bool               // the indices whose origins were forgotten
}

func newOriginChanges() originChanges {
	return originChanges{make(map[uint32]replication.Origin), make(map[uint32]bool)}
}

// add applies later changes on top of c: first the drops, then the origins.
func (c originChanges) add(dropped []uint32, origins []replication.Origin) {
	for _, index := range dropped {
		c.dropped[index] = true
		delete(c.origins, index)
	}
	for _, o := range origins {
		c.origins[o.Index] = o
	}
}

// batchOrigins has the changes to origins that one batch stores. They are requeued if the batch fails.
type batchOrigins struct {
	origins []replication.Origin
	dropped []uint32 // the indices of the origins to delete from the disk
}

// add queues the origins that one step of replication has changed, and the indices that it has dropped. The drops are
// applied last: if a step both changes and drops an index, the change is to the origin being dropped.
func (d *originQueue) add(origins []replication.Origin, dropped []uint32) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.latest.add(nil, origins)
	d.latest.add(dropped, nil)
}

// markUrgent asks for a housekeeping batch soon, even if no write comes.
func (d *originQueue) markUrgent() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.urgent = true
}

// hasUrgent reports whether urgent changes are waiting for a batch.
func (d *originQueue) hasUrgent() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.urgent && len(d.latest.origins)+len(d.failed.origins) > 0
}

// requeue puts back the changes of a failed batch. Calls must come in batch order, because a later batch may have
// dropped an origin of an earlier one.
func (d *originQueue) requeue(b batchOrigins) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.failed.add(b.dropped, b.origins)
}

// take removes and returns all changes, for one batch.
func (d *originQueue) take() (b batchOrigins) {
	d.mu.Lock()
	defer d.mu.Unlock()

	// The common case: nothing has changed.
	if len(d.latest.origins)+len(d.latest.dropped)+len(d.failed.origins)+len(d.failed.dropped) == 0 {
		return b
	}

	// The failed changes are older, so the latest ones go on top of them.
	all := d.failed
	all.add(slices.Collect(maps.Keys(d.latest.dropped)), slices.Collect(maps.Values(d.latest.origins)))
	b = batchOrigins{origins: slices.Collect(maps.Values(all.origins)), dropped: slices.Collect(maps.Keys(all.dropped))}

	for _, c := range []originChanges{d.latest, d.failed} {
		clear(c.origins)
		clear(c.dropped)
	}
	return b
}

// resetVector replaces the version vector on disk, which still covers records that a repair has lost, with the durable
// vector of this run.
func (n *Node) resetVector(b *journal.Batch) {
	durable := n.replicator.durableVector()
	for _, key := range n.journal.Keys(metaVectorPrefix) {
		var value []byte // nil deletes the entry
		index, err := parseOriginIndex(key, metaVectorPrefix)
		if err == nil && int(index) < len(durable) && durable[index] > 0 {
			value = binary.BigEndian.AppendUint64(nil, durable[index])
		}
		b.Put(key, value)
	}
}

// putOrigins moves the queued changes to origins into b, and returns them.
func (n *Node) putOrigins(b *journal.Batch) batchOrigins {
	changes := n.replicator.origins.take()
	for _, index := range changes.dropped {
		b.Put(originKey(index), nil)
		b.Put(vectorKey(index), nil)
	}
	for _, o := range changes.origins {
		b.Put(originKey(o.Index), appendOrigin(nil, o))
	}
	return changes
}

// appendOrigin appends the disk encoding of o: the ID (8 bytes); the flags Partial and Fenced with 62 bits of Sealed (8
// bytes); Expires (4 bytes); and the node's name.
func appendOrigin(b []byte, o replication.Origin) []byte {
	sealed := o.Sealed
	if o.Partial {
		sealed |= partialOriginFlag
	}
	if o.Fenced {
		sealed |= fencedOriginFlag
	}

	b = binary.BigEndian.AppendUint64(b, uint64(o.ID))
	b = binary.BigEndian.AppendUint64(b, sealed)
	b = binary.BigEndian.AppendUint32(b, o.Expires)
	return append(b, o.Node...)
}

// These bits store the fields Partial and Fenced of a [replication.Origin], in the same word as its field Sealed.
const (
	partialOriginFlag = 1 << 63
	fencedOriginFlag  = 1 << 62
)

// parseOrigin is the inverse of appendOrigin. It does not set Index, which is in the metadata key.
func parseOrigin(b []byte) (o replication.Origin, err error) {
	// 20 bytes of fixed fields, and a name of at least one byte.
	if len(b) < 21 {
		return o, errors.New("an origin is too short")
	}
	sealed := binary.BigEndian.Uint64(b[8:])
	return replication.Origin{
		ID:      replication.OriginID(binary.BigEndian.Uint64(b)),
		Sealed:  sealed &^ (partialOriginFlag | fencedOriginFlag),
		Expires: binary.BigEndian.Uint32(b[16:]),
		Node:    string(b[20:]),
		Partial: sealed&partialOriginFlag != 0,
		Fenced:  sealed&fencedOriginFlag != 0,
	}, nil
}

func originKey(index uint32) string { return metaOriginPrefix + strconv.FormatUint(uint64(index), 10) }

func vectorKey(index uint32) string { return metaVectorPrefix + strconv.FormatUint(uint64(index), 10) }

// parseOriginIndex returns the index in an originKey or vectorKey.
func parseOriginIndex(key, prefix string) (uint32, error) {
	index, err := strconv.ParseUint(strings.TrimPrefix(key, prefix), 10, 24)
	return uint32(index), err
}
