package replication

import (
	"testing"
	"time"
)

// During anti-entropy, a node hashes the next batch of its store on a tick, but not on a message. Otherwise a node with
// many clients would delay the messages of its peers until the whole store is hashed.
func TestAntiEntropyHashesOnlyOnTicks(t *testing.T) {
	p := newPair(t, func(_ int, c *Config) { c.AuditEvery = time.Hour })
	records := make([]Record, 3*compareBatch)
	for i := range records {
		records[i] = testRecord(uint64(i+1), 1)
	}
	p.write(nodeA, records...)

	node := p.replicas[nodeA]
	node.beginComparison()
	p.step(nodeA, Tick{}) // hashes the first of three batches
	first := node.comparison.cursor

	p.step(nodeA, Received{pairSession, nil}) // an empty message
	if at := node.comparison.cursor; at != first {
		t.Errorf("after a message the comparison is at %v, want still %v", at, first)
	}

	p.step(nodeA, Tick{})
	if at := node.comparison.cursor; !first.less(at) {
		t.Errorf("after a tick the comparison is at %v, want beyond %v", at, first)
	}
}
