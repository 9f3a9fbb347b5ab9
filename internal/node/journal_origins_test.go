package node

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/revocation"
)

// When a node is in a crash loop, all nodes first warn about it. Later the node refuses writes, because each run that
// writes adds an origin. It recovers under the same name once it stays up.
func TestCrashLoopPausesWrites(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		m := newMesh(t, Config{Key: testKey}, "a", "b")
		m.waitCaughtUp()
		cfg := m.nodes["a"].cfg
		restart := func() *Node {
			m.stops["a"]()
			m.start("a", cfg)
			m.link("a", "b")
			m.waitUntil("a has caught up", m.nodes["a"].available)
			return m.nodes["a"]
		}

		// Write one real record, as a template for those of simulated runs.
		mustWrite(t, m.nodes["a"], deny(t, "first"))
		var record revocation.Record
		eachRecord(m.nodes["a"], start.UnixMilli(), func(r revocation.Record, _ uint64) bool {
			record = r
			return false
		})

		runs := uint32(1)
		// simulateRuns stores origins with one record each until a has had total runs. Real restarts would take too
		// long.
		simulateRuns := func(total uint32) {
			b := new(journal.Batch)
			for ; runs < total; runs++ {
				id := replication.MakeOrigin(randomUint64(), replication.Urgent)
				// The indices begin above 10, clear of those that the real runs have used.
				b.Put(originKey(10+runs), appendOrigin(nil, replication.Origin{ID: id, Node: "a"}))
				record.Fingerprint.Hi = randomUint64()
				dot := uint64(replication.MakeDot(10+runs, 1))
				b.Records, _ = appendEntry(b.Records, record, dot)
			}
			b.Put(metaOwnerName, []byte("a"))
			if err := m.nodes["a"].journal.Append(t.Context(), b); err != nil {
				t.Fatalf("Append: %v", err)
			}
		}

		revokeAt := func(n *Node, jti string) error {
			_, _, err := n.Write(t.Context(), []revocation.Request{deny(t, jti)}, WriteOptions{Ack: AckAll})
			return err
		}
		wantSuccess := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatalf("Write = %v, want nil", err)
			}
		}
		wantWarning := func(want bool) {
			t.Helper()
			for name, n := range m.nodes {
				if list := n.health.List().Lines(); strings.Contains(fmt.Sprint(list), "many restarts") != want {
					t.Errorf("conditions of %s after %d runs = %q, want \"many restarts\": %t", name, runs, list, want)
				}
			}
		}

		// The warning begins when a node has more than 1024 origins, an eighth of replication.MaxOrigins. The write
		// after the restart adds the 1025th.
		simulateRuns(1024)
		a := restart()
		wantWarning(false)
		wantSuccess(revokeAt(a, "early"))
		wantWarning(true)

		// The pause begins at 3072 origins, three quarters of what one node may have. The simulated runs and "early"
		// make 3071, so one more run may write. Later ones must first stay up for a minute.
		simulateRuns(3070)
		wantSuccess(revokeAt(restart(), "last"))
		for range 2 { // another restart does not end the pause
			a = restart()
			err := revokeAt(a, "refused")
			why := fmt.Sprint(a.Ready())
			if !errors.Is(err, ErrNotReady) {
				t.Fatalf("Write(in a crash loop) = %v, want ErrNotReady", err)
			}
			if !strings.Contains(why, "running for 1m") {
				t.Fatalf("Ready() = %s, want \"running for 1m\" in it", why)
			}
			reissue := &pendingWrite{node: a, lane: replication.Bulk, staged: []stagedRecord{{record: record}}}
			if err := a.replicator.commit(t.Context(), reissue); !errors.Is(err, ErrBusy) {
				t.Errorf("commit(a reissue) = %v, want ErrBusy: it must not start an origin either", err)
			}
		}
		wantSuccess(revokeAt(m.nodes["b"], "elsewhere")) // needs the acknowledgement of a

		// After that minute the node writes again, and nothing is lost.
		time.Sleep(time.Minute + time.Second) // virtual time
		wantSuccess(revokeAt(a, "recovered"))
		for name, n := range m.nodes {
			if why := n.Ready(); len(why) > 0 {
				t.Errorf("Ready() at %s = %q, want nothing", name, why)
			}
			for _, jti := range []string{"early", "last", "elsewhere", "recovered"} {
				wantStatus(t, n, claimsAt(t, start, jti), revocation.Revoked)
			}
		}
	})
}

// The journal stores each origin under a small index, which a new origin may reuse before the old one's deletion is on
// disk. Even after a failed batch, the next batch must delete the old entries first, and then store the latest state of
// the new origin. In the other order it would delete the new origin.
func TestReusedOriginIndexIsStoredAfterTheDrop(t *testing.T) {
	n, stop := runNode(t, Config{Dir: t.TempDir()})
	defer stop()

	// The origin at index 5 is dropped, and a new one takes the index. A batch takes both changes.
	queue := &n.replicator.origins
	queue.add(nil, []uint32{5})
	queue.add([]replication.Origin{{Index: 5, ID: 9, Node: "new"}}, nil)
	failed := queue.take()

	// While that batch is written, the new origin changes: it is sealed at sequence number 3. Then the batch fails.
	queue.add([]replication.Origin{{Index: 5, ID: 9, Node: "new", Sealed: 3}}, nil)
	queue.requeue(failed)

	// The next batch deletes the old origin and its version vector entry (a nil value deletes), and stores the new one.
	b := new(journal.Batch)
	n.putOrigins(b)
	if len(b.Meta) != 3 {
		t.Fatalf("putOrigins added %q, want 3 entries", b.Meta)
	}
	if b.Meta[0].Value != nil {
		t.Fatalf("the first entry = %q, want the deletion of the old origin", b.Meta[0])
	}
	if b.Meta[1].Key != vectorKey(5) || b.Meta[1].Value != nil {
		t.Fatalf("the second entry = %q, want the deletion of its version vector entry", b.Meta[1])
	}
	if o, err := parseOrigin(b.Meta[2].Value); err != nil || o.Sealed != 3 {
		t.Errorf("parseOrigin(the third entry) = %+v, %v; want Sealed 3", o, err)
	}
}

// Two batches fail in one commit. The first stored an origin, and the second dropped it and reused its index. The retry
// stores the drop and only the new origin.
func TestRequeuedBatchesKeepOnlyTheNewOriginOfAnIndex(t *testing.T) {
	queue := &newReplicator(&Node{}).origins
	// The first batch stores the origin 50 at index 5.
	queue.add([]replication.Origin{{Index: 5, ID: 50}}, nil)
	first := queue.take()

	// The second batch drops it, and stores the origin 52 at the same index.
	queue.add(nil, []uint32{5})
	queue.add([]replication.Origin{{Index: 5, ID: 52}}, nil)
	second := queue.take()

	// Both fail, and one batch takes their changes again.
	queue.requeue(first)
	queue.requeue(second)
	b := queue.take()
	if len(b.dropped) != 1 || b.dropped[0] != 5 {
		t.Errorf("take: dropped = %v, want only index 5", b.dropped)
	}
	if len(b.origins) != 1 || b.origins[0].ID != 52 {
		t.Errorf("take: origins = %v, want only id 52", b.origins)
	}
}
