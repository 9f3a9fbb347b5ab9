package node

import (
	"context"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clock/clocktest"
	"github.com/revokd/revokd/internal/testkit/wait"
)

// When a disk write fails amid the records of a peer, the version vector on disk never covers the records that are
// missing. A backfill writes them while more records arrive.
func TestBackfillRestoresRefusedPeerRecords(t *testing.T) {
	t.Parallel()
	t.Run("the first records", func(t *testing.T) { testBackfillOfPeerRecords(t, 0) })
	t.Run("later records", func(t *testing.T) { testBackfillOfPeerRecords(t, 10) })
}

// testBackfillOfPeerRecords has node a send records to node b, whose disk fails once. accepted is the number of records
// that the disk stores before that.
func testBackfillOfPeerRecords(t *testing.T, accepted int) {
	inVirtualTime(t, func(t *testing.T) {
		// Start two linked nodes: a, which has no disk, and b, whose disk can be made to fail.
		fs := &failingFS{releaseFailure: make(chan struct{})}
		m := newMesh(t, Config{Key: revocation.Key{1}, FS: fs}, "b")
		m.names = []string{"a", "b"}
		m.start("a", Config{Name: "a", Durability: DurabilityMemory, Key: revocation.Key{1}, Cluster: &ClusterConfig{}})
		// Give b the list of voters that mesh.start has given to a.
		m.nodes["b"].setVoters(replication.Voters{Number: 1, Hash: 7, Names: m.names}, true)
		m.link("a", "b")
		m.waitCaughtUp()

		now := time.Now()
		written := 0
		writeNext := func() {
			t.Helper()
			r := revocation.Request{
				Match: match(t, fmt.Sprint("iss=i,jti=", written)), ExpiresAt: now.Add(time.Hour).UnixMilli(),
			}
			_, _, err := m.nodes["a"].Write(t.Context(), []revocation.Request{r}, WriteOptions{Ack: AckLocal})
			if err != nil {
				t.Fatalf("Write: %v", err)
			}
			written++
			m.waitUntil("b has the record in memory", func() bool {
				return m.nodes["b"].Check(claimsAt(t, now, fmt.Sprint(written-1))).Status == revocation.Revoked
			})
		}
		b := m.nodes["b"].replicator
		lacksRecords := func() bool {
			b.mu.Lock()
			defer b.mu.Unlock()
			return b.diskLacksRecords
		}

		for range accepted {
			writeNext()
		}
		m.waitUntil("the disk of b has the records", func() bool {
			return m.nodes["b"].journal.Stats().QueueBatches == 0
		})

		// One write fails, and twenty more records queue up behind it.
		fs.failuresLeft.Store(1)
		writeNext()
		m.waitUntil("the write that fails has begun", func() bool { return fs.failuresLeft.Load() == 0 })
		for range 20 {
			writeNext()
		}
		close(fs.releaseFailure)
		m.waitUntil("the disk refuses a batch", lacksRecords)
		m.waitUntil("the disk takes the later batches", func() bool {
			s := m.nodes["b"].journal.Stats()
			return m.nodes["b"].diskError() == nil && s.QueueBatches == 0
		})

		// Copy the directory as a crash would leave it now. Then let the backfill finish under further writes.
		copied := t.TempDir()
		if err := os.CopyFS(copied, os.DirFS(m.nodes["b"].cfg.Dir)); err != nil {
			t.Fatalf("os.CopyFS: %v", err)
		}
		m.waitUntil("the backfill is complete", func() bool {
			writeNext()
			return !lacksRecords()
		})
		last := []revocation.Request{{Match: match(t, "iss=i,jti=last"), ExpiresAt: now.Add(time.Hour).UnixMilli()}}
		if _, _, err := m.nodes["a"].Write(t.Context(), last, WriteOptions{Ack: AckAll}); err != nil {
			t.Fatalf("Write: %v", err)
		}
		m.stops["b"]()

		// Both directories have every record that their version vector claims. The final one claims all records.
		for _, dir := range []string{copied, m.nodes["b"].cfg.Dir} {
			n, err := New(Config{
				Name: "b", Dir: dir, Key: revocation.Key{1}, Clock: newRuntimeClock(), Cluster: &ClusterConfig{},
			})
			if err != nil {
				t.Fatalf("New: %v", err)
			}
			if err := n.start(t.Context()); err != nil {
				t.Fatalf("start: %v", err)
			}

			claimed := uint64(0)
			for _, v := range n.replicator.core.Vector() {
				claimed += v.Number
			}
			for i := range int(claimed) {
				if i < written && n.Check(claimsAt(t, now, fmt.Sprint(i))).Status != revocation.Revoked {
					t.Errorf("Check(record %d) is not Revoked, want Revoked: the version vector covers %d records",
						i+1, claimed)
				}
			}
			if dir != copied && claimed != uint64(written)+1 {
				t.Errorf("the version vector covers %d records, want %d", claimed, written+1)
			}
			if err := n.Close(); err != nil {
				t.Fatalf("Close: %v", err)
			}
		}
	})
}

// A batch for which the journal's queue had no room is written even if no further record arrives.
func TestBacklogDrainsWithoutNewRecords(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		n, stop := runNode(t, Config{Dir: t.TempDir()})
		defer stop()

		// Put a batch without records into the backlog, as enqueue does when the queue is full. Its content is
		// arbitrary.
		r := n.replicator
		r.mu.Lock()
		vector := []replication.VectorEntry{{Index: 9, Number: 1}}
		b := newRecordBatch(&replication.JournalWrite{Token: 1, Vector: vector})
		r.backlog = append(r.backlog, b)
		r.unwrittenBytes += 64 // the overhead that enqueue counts for each batch
		r.mu.Unlock()

		wait.For(t, 20*time.Second, "the replicator has no unwritten bytes", func() bool {
			r.mu.Lock()
			defer r.mu.Unlock()
			return r.unwrittenBytes == 0
		})
	})
}

// openPausedSession pretends that the disk of n is far behind, so that n stops reading from its sessions, and opens a
// session with the named peer. end cancels the session and waits until it has ended.
func openPausedSession(t *testing.T, n *Node, peer string) (end func()) {
	t.Helper()
	r := n.replicator
	r.mu.Lock()
	r.unwrittenBytes = maxUnwrittenBytes + 100
	r.mu.Unlock()

	a, b := newStreamPair()
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- n.Session(ctx, a, SessionPeer{Name: peer}) }()
	if err := b.Send(nil); err != nil { // receiveLoop pauses only when it has a message
		t.Fatalf("Send: %v", err)
	}
	for !r.connected(peer) {
		time.Sleep(time.Millisecond) // between polls
	}

	// The test cannot observe that receiveLoop waits for the disk, so the sleep gives it time to get there.
	time.Sleep(10 * time.Millisecond)
	return func() {
		cancel()
		<-ended
	}
}

// While the disk is far behind, the node stops reading from its sessions. A session that is cancelled then ends without
// waiting for the disk.
func TestCancelledSessionDoesNotWaitForTheDisk(t *testing.T) {
	t.Parallel()
	n, stop := runNode(t, Config{Clock: clocktest.New(start), Cluster: &ClusterConfig{StartAlone: true}})
	defer stop()

	end := openPausedSession(t, n, "x")
	end() // hangs if the session waits for the disk, which never catches up
}

// While the disk is far behind, the node stops reading from its sessions. That pause does not count as silence of the
// peers, so their sessions do not time out.
func TestBackpressureDoesNotTimeOutSessions(t *testing.T) {
	clk := clocktest.New(start)
	n, stop := runNode(t, Config{Clock: clk, Cluster: &ClusterConfig{StartAlone: true}})
	defer stop()
	r := n.replicator
	endOther := openPausedSession(t, n, "x")
	end := openPausedSession(t, n, "y")
	defer end()
	endOther() // wakes the receiveLoop of y too, which must go on waiting

	// After more than the timeout, a finished batch brings the unwritten bytes back under the limit. Session y must
	// survive.
	clk.Advance(2 * sessionTimeout)
	r.mu.Lock()
	r.finishBatch(&journal.Batch{Records: make([]byte, 100), User: new(recordWrite)}, nil)
	r.mu.Unlock()
	r.closeSilentSessions()
	r.mu.Lock()
	defer r.mu.Unlock()
	if s := r.nodeSessions["y"]; s == nil || s.hasEnded() {
		t.Error("session y was closed as silent, want it open: the node was not reading from it")
	}
}
