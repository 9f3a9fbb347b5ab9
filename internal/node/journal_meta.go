package node

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/revocation"
)

// onDisk mirrors the journal's metadata, including changes that are being written. Only the journal's committer
// goroutine uses it, once the replay has filled it.
type onDisk struct {
	shapes         map[revocation.ShapeID]*shapeDefinition
	keyIDs         map[string]bool // the names of the stored entries that list fingerprint keys (metaKeyIDPrefix)
	policy         []byte          // the stored policy, as JSON
	lastTimeMillis int64           // the value of Node.Now last stored, Unix milliseconds
	slackStored    bool            // metaSlack is stored
	// vectorDistrusted is set if this run ignores the version vector on disk, because the journal was repaired.
	vectorDistrusted bool
	// inheritedVector has the version vector entries for the records of the journal's former owner, a node with another
	// name. It is nil if there are none, or once they are on disk.
	inheritedVector []replication.VectorEntry
}

// shapeDefinition tracks the stored definition of a shape, which must stay on disk until no journal file can hold a
// record that needs it. Files keep records for a while after their expiry, and a start with a wrong clock may load
// them.
type shapeDefinition struct {
	absentFromFiles bool // no journal file has a record with this shape
	// idleSince is the time, in Unix ms, since which the table has had no record with this shape. It is 0 if the table
	// has one, or if housekeeping has not looked yet.
	idleSince int64
}

// shapeDefinitionRetention is how long the definition of a shape stays on disk after its last live record. That is
// longer than any journal file outlives its records, even if the clock goes back by a month.
const shapeDefinitionRetention = 33 * 24 * time.Hour

// removable reports whether the definition can be removed from the disk. It is called while the table has no record
// with this shape, and the first such call starts the retention period.
func (d *shapeDefinition) removable(now int64) bool {
	if d.idleSince == 0 || d.idleSince > now {
		d.idleSince = now
	}
	return d.absentFromFiles || now-d.idleSince >= shapeDefinitionRetention.Milliseconds()
}

// noteShapeUsed notes that the journal has a record with this shape, so its definition must stay.
func (d *onDisk) noteShapeUsed(id revocation.ShapeID) {
	if def := d.shapes[id]; def != nil {
		*def = shapeDefinition{}
	} else {
		d.shapes[id] = new(shapeDefinition)
	}
}

// putShape adds the definition of a shape to b, unless b or the disk has it already.
func (n *Node) putShape(b *journal.Batch, id revocation.ShapeID, s revocation.Shape) {
	definesShape := func(m journal.Meta) bool { return m.Key == shapeKey(id) }
	if n.onDisk.shapes[id] != nil || slices.ContainsFunc(b.Meta, definesShape) {
		return
	}

	def, err := s.AppendBinary(nil)
	if err != nil {
		return // cannot happen, because the table has validated the shape
	}
	b.Put(shapeKey(id), def)
}

func shapeKey(id revocation.ShapeID) string {
	return metaShapePrefix + strconv.FormatUint(uint64(id), 16)
}

// maxPolicyBytes is the size of the largest policy that can be stored. It leaves room for the other metadata of a
// housekeeping batch.
const maxPolicyBytes = journal.MaxBatch - 512<<10

// encodePolicy returns p as the journal stores it. Even a valid policy can be too large, because it also lists removed
// issuers whose tokens may still be valid.
func encodePolicy(p *revocation.Policy) ([]byte, error) {
	b, err := json.Marshal(p)
	if len(b) > maxPolicyBytes {
		return nil, fmt.Errorf("the settings of the issuers are too large: %d bytes, at most %d, including removed "+
			"issuers whose tokens may still live: replace fewer issuers at a time", len(b), maxPolicyBytes)
	}
	return b, err
}

// putLargeValue adds a value that may exceed [journal.MaxMetaValue] to b, in pieces under key, key/1, key/2 and so on.
func (n *Node) putLargeValue(b *journal.Batch, key string, value []byte) {
	for _, former := range n.journal.Keys(key + "/") {
		b.Put(former, nil)
	}

	i := 0
	for piece := range slices.Chunk(value, journal.MaxMetaValue) {
		b.Put(pieceKey(key, i), piece)
		i++
	}

	// getLargeValue stops at the first piece that is not full. If the last piece is full, delete the one after it, so
	// that a piece of an older value is not appended. The first loop can miss that piece, because Keys does not list
	// the entries of a batch that is not durable yet.
	if len(value)%journal.MaxMetaValue == 0 {
		b.Put(pieceKey(key, i), nil)
	}
}

// getLargeValue returns a value that putLargeValue has stored. The value ends with the first piece that is not full.
func (n *Node) getLargeValue(key string) (value []byte, ok bool) {
	for i := 0; len(value) == i*journal.MaxMetaValue; i++ {
		piece, _ := n.journal.Get(pieceKey(key, i))
		value = append(value, piece...)
	}
	return value, len(value) > 0
}

// pieceKey returns the metadata key for piece i of a large value.
func pieceKey(key string, i int) string {
	if i == 0 {
		return key
	}
	return key + "/" + strconv.Itoa(i)
}
