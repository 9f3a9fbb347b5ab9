package node

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/journal"
)

// paused returns the reason why this node may not begin an origin, and so takes no writes, or "".
func (r *replicator) paused() string {
	const many = "this node has restarted too often for replication"
	switch pause := time.Duration(r.pause.Load()); pause {
	case 0:
		return ""
	case math.MaxInt64:
		return many + ", and takes no writes until older revocations expire: keep it running, " + seeRestarts
	default:
		return fmt.Sprintf("%s, and takes writes after running for %s: keep it running, %s", many, pause, seeRestarts)
	}
}

const seeRestarts = "upgrade any node of release 0.5, and see Crash loops in docs/operations/monitor.md"

// originWarnings warns long before [replication.Replica.WritePause] stops a node, be it this one or a peer, which may
// not stay up to say so itself. The alert RevokdManyRestarts has the same thresholds.
func (r *replicator) originWarnings() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.core == nil {
		return nil
	}
	most, all := 0, 0
	for _, n := range r.core.Nodes() {
		most, all = max(most, n.Origins), all+n.Origins
	}
	if most <= replication.MaxOrigins/8 && all <= replication.MaxOrigins/2 {
		return nil
	}
	return []string{"the live revocations come from many restarts, and a node that keeps restarting will stop taking " +
		"writes: end any crash loop, " + seeRestarts}
}

// originQueue holds the changes to origins (the writers of sequence numbers) that the next journal batch must store.
type originQueue struct {
	mu     sync.Mutex
	latest originChanges // changes that no batch has taken yet
	failed originChanges // from batches that the disk has refused; older than latest
	urgent bool          // do not wait for the next write: a restart must find these changes
}

// originChanges is a set of changes to origins, by their local index. Indices are reused, so a batch stores the drops
// before the origins.
type originChanges struct {
	origins map[uint32]replication.Origin
	dropped map[uint32]bool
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
	dropped []uint32 // indices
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

// waits reports whether urgent changes are waiting for a batch.
func (d *originQueue) waits() bool {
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
	durable := n.replicator.durable()
	for _, key := range n.journal.Keys(metaVector) {
		var held []byte
		if index, err := indexOf(key, metaVector); err == nil && int(index) < len(durable) && durable[index] > 0 {
			held = binary.BigEndian.AppendUint64(nil, durable[index])
		}
		b.Put(key, held)
	}
}

// putOrigins moves the queued changes to origins (the writers of sequence numbers) into b, and returns them.
func (n *Node) putOrigins(b *journal.Batch) batchOrigins {
	o := n.replicator.origins.take()
	for _, index := range o.dropped {
		b.Put(originKey(index), nil)
		b.Put(vectorKey(index), nil)
	}
	for _, o := range o.origins {
		b.Put(originKey(o.Index), appendOrigin(nil, o))
	}
	return o
}

// appendOrigin appends the disk encoding of o: the ID (8 bytes); the flags Partial and Fenced with 62 bits of Sealed (8
// bytes); Expires (4 bytes); and the node's name.
func appendOrigin(b []byte, o replication.Origin) []byte {
	sealed := o.Sealed
	if o.Partial {
		sealed |= originPartial
	}
	if o.Fenced {
		sealed |= originFenced
	}
	b = binary.BigEndian.AppendUint64(b, uint64(o.ID))
	b = binary.BigEndian.AppendUint64(b, sealed)
	b = binary.BigEndian.AppendUint32(b, o.Expires)
	return append(b, o.Node...)
}

const (
	originPartial = 1 << 63
	originFenced  = 1 << 62
)

func parseOrigin(b []byte) (o replication.Origin, err error) {
	if len(b) < 21 {
		return o, errors.New("an origin is too short")
	}
	sealed := binary.BigEndian.Uint64(b[8:])
	return replication.Origin{
		ID: replication.OriginID(binary.BigEndian.Uint64(b)), Sealed: sealed &^ (originPartial | originFenced), Expires: binary.BigEndian.Uint32(b[16:]), Node: string(b[20:]),
		Partial: sealed&originPartial != 0, Fenced: sealed&originFenced != 0,
	}, nil
}

func originKey(index uint32) string { return metaOrigin + strconv.FormatUint(uint64(index), 10) }

func vectorKey(index uint32) string { return metaVector + strconv.FormatUint(uint64(index), 10) }

// indexOf returns the index in an originKey or vectorKey.
func indexOf(key, prefix string) (uint32, error) {
	index, err := strconv.ParseUint(strings.TrimPrefix(key, prefix), 10, 24)
	return uint32(index), err
}
