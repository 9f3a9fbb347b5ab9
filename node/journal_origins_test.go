package node

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/journal"
	"github.com/revokd/revokd/revocation"
)

// A node in a crash loop is warned of, then refuses writes, and recovers under its name once it stays up.
func TestCrashLoopPausesWrites(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		m := newMesh(t, Config{Key: testKey}, "a", "b")
		m.ready()
		cfg := m.nodes["a"].cfg
		restart := func() *Node {
			m.stops["a"]()
			m.start("a", cfg)
			m.link("a", "b")
			m.until("a has caught up", m.nodes["a"].available)
			return m.nodes["a"]
		}
		write(t, m.nodes["a"], deny(t, "first"))
		var record revocation.Record
		m.nodes["a"].table.Range(revocation.Fingerprint{}, start.UnixMilli(), func(r revocation.Record, _ uint64) bool {
			record = r
			return false
		})
		runs := uint32(1)
		haveRun := func(total uint32) { // stores earlier runs with a record each, because real ones take too long
			b := new(journal.Batch)
			for ; runs < total; runs++ {
				id := replication.MakeOrigin(random(), replication.Urgent)
				b.Put(originKey(10+runs), appendOrigin(nil, replication.Origin{ID: id, Node: "a"}))
				record.Fingerprint.Hi = random()
				dot := uint64(replication.MakeDot(10+runs, 1))
				b.Records, _ = appendEntry(b.Records, record, dot)
			}
			b.Put(metaNode, []byte("a"))
			if err := m.nodes["a"].journal.Append(t.Context(), b); err != nil {
				t.Fatalf("Append: %v", err)
			}
		}
		put := func(n *Node, jti string) error {
			_, _, err := n.Write(t.Context(), []revocation.Request{deny(t, jti)}, WriteOptions{Ack: AckAll})
			return err
		}
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		warned := func(want bool) {
			t.Helper()
			for name, n := range m.nodes {
				for _, list := range [][]string{n.Warnings(), n.LifetimeWarnings()} {
					if strings.Contains(fmt.Sprint(list), "many restarts") != want {
						t.Errorf("%s after %d runs: %q", name, runs, list)
					}
				}
			}
		}

		haveRun(1024)
		a := restart()
		warned(false)
		must(put(a, "early"))
		warned(true)

		haveRun(3070)
		must(put(restart(), "last"))
		for range 2 {
			a = restart()
			err := put(a, "refused")
			if why := fmt.Sprint(a.Ready()); !errors.Is(err, ErrNotReady) || !strings.Contains(why, "running for 1m") {
				t.Fatalf("write: %v; waits for %s", err, why)
			}
			reissue := &pendingWrite{node: a, lane: replication.Bulk, staged: []stagedRecord{{record: record}}}
			if err := a.replicator.commit(t.Context(), reissue); !errors.Is(err, ErrBusy) {
				t.Errorf("a reissue may begin an origin: %v", err)
			}
		}
		must(put(m.nodes["b"], "elsewhere")) // needs the acknowledgement of a

		time.Sleep(time.Minute + time.Second) // virtual time
		must(put(a, "recovered"))
		for name, n := range m.nodes {
			if why := n.Ready(); len(why) > 0 {
				t.Errorf("%s waits for %q", name, why)
			}
			for _, jti := range []string{"early", "last", "elsewhere", "recovered"} {
				wantStatus(t, n, claimsAt(t, start, jti), revocation.Revoked)
			}
		}
	})
}
