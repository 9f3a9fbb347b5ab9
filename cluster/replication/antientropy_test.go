package replication

import (
	"testing"
	"time"
)

// During anti-entropy, a node hashes the next batch of its store on a tick, but not on a message. Otherwise a node with
// many clients would delay the messages of its peers until the whole store is hashed.
func TestMessagesDoNotDriveComparison(t *testing.T) {
	p := newPair(t, func(_ int, c *Config) { c.AuditEvery = time.Hour })
	records := make([]Record, 3*compareBatch)
	for i := range records {
		records[i] = testRecord(uint64(i+1), 1)
	}
	p.write(0, records...)

	node := p.replicas[0]
	node.beginComparison()
	p.step(0, Tick{})
	first := node.comparison.cursor

	p.step(0, Received{1, nil})
	if at := node.comparison.cursor; at != first {
		t.Errorf("after a message the comparison is at %v, want still %v", at, first)
	}

	p.step(0, Tick{})
	if at := node.comparison.cursor; !first.less(at) {
		t.Errorf("after a tick the comparison is at %v, want beyond %v", at, first)
	}
}
