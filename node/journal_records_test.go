package node

import (
	"context"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/shared/clock/clocktest"
	"github.com/revokd/revokd/journal"
	"github.com/revokd/revokd/revocation"
)

// A write of the disk that fails in the midst of what a peer sends leaves no hole below the vector on disk, and is made up for while more comes.
func TestDiskRefusesPeers(t *testing.T) {
	t.Parallel()
	t.Run("the first records", func(t *testing.T) { diskRefusesPeers(t, 0) })
	t.Run("later records", func(t *testing.T) { diskRefusesPeers(t, 10) })
}

// diskRefusesPeers lets the disk take some records before it fails.
func diskRefusesPeers(t *testing.T, before int) {
	inVirtualTime(t, func(t *testing.T) {
		fs := &failingFS{gate: make(chan struct{})}
		m := newMesh(t, Config{Key: revocation.Key{1}, FS: fs}, "b")
		m.names = []string{"a", "b"}
		m.start("a", Config{Name: "a", Durability: DurabilityMemory, Key: revocation.Key{1}, Cluster: &ClusterConfig{}})
		m.nodes["b"].setVoters(replication.Voters{Number: 1, Hash: 7, Names: m.names}, true)
		m.link("a", "b")
		m.ready()
		now := time.Now()
		written := 0
		put := func() {
			t.Helper()
			r := revocation.Request{Match: match(t, fmt.Sprint("iss=i,jti=", written)), ExpiresAt: now.Add(time.Hour).UnixMilli()}
			if _, _, err := m.nodes["a"].Write(t.Context(), []revocation.Request{r}, WriteOptions{Ack: AckLocal}); err != nil {
				t.Fatalf("Write: %v", err)
			}
			written++
			m.until("b has it in memory", func() bool {
				return m.nodes["b"].Check(claimsAt(t, now, fmt.Sprint(written-1))).Status == revocation.Revoked
			})
		}
		b := m.nodes["b"].replicator
		missed := func() bool {
			b.mu.Lock()
			defer b.mu.Unlock()
			return b.missed
		}
		for range before {
			put()
		}
		m.until("the disk has them", func() bool { return m.nodes["b"].journal.Stats().QueueBatches == 0 })
		fs.fail.Store(1)
		put()
		m.until("the write that fails has begun", func() bool { return fs.fail.Load() == 0 })
		for range 20 { // they are behind the one that is refused
			put()
		}
		close(fs.gate)
		m.until("the disk refuses a batch", missed)
		m.until("it takes others", func() bool {
			s := m.nodes["b"].journal.Stats()
			return m.nodes["b"].diskError() == nil && s.QueueBatches == 0
		})
		copied := t.TempDir()
		if err := os.CopyFS(copied, os.DirFS(m.nodes["b"].cfg.Dir)); err != nil {
			t.Fatalf("os.CopyFS: %v", err)
		}
		m.until("it is made up for", func() bool { put(); return !missed() })
		if _, _, err := m.nodes["a"].Write(t.Context(), []revocation.Request{{Match: match(t, "iss=i,jti=last"), ExpiresAt: now.Add(time.Hour).UnixMilli()}}, WriteOptions{Ack: AckAll}); err != nil {
			t.Fatalf("Write: %v", err)
		}
		m.stops["b"]()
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
					t.Errorf("number %d is claimed, up to %d, but not on disk", i+1, claimed)
				}
			}
			if dir != copied && claimed != uint64(written)+1 {
				t.Errorf("%d on disk of %d", claimed, written+1)
			}
			if err := n.Close(); err != nil {
				t.Fatalf("Close: %v", err)
			}
		}
	})
}

// What the journal's queue had no room for goes there even if no peer sends anything more.
func TestBacklogMovesByItself(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		n, stop := runNode(t, Config{Dir: t.TempDir()})
		defer stop()
		r := n.replicator
		r.mu.Lock()
		b := newRecordBatch(&replication.JournalWrite{Token: 1, Vector: []replication.VectorEntry{{Index: 9, Number: 1}}})
		r.backlog, r.bytes = append(r.backlog, b), r.bytes+64
		r.mu.Unlock()
		deadline := time.Now().Add(20 * time.Second)
		for {
			r.mu.Lock()
			left := r.bytes
			r.mu.Unlock()
			if left == 0 {
				return
			}
			if time.Now().After(deadline) {
				t.Fatal("it stays")
			}
			time.Sleep(time.Millisecond) // between polls
		}
	})
}

// While the disk is far behind, a session that ends does not wait for it, and one that goes on is not taken for silent afterwards.
func TestFarBehind(t *testing.T) {
	clk := clocktest.New(start)
	n, stop := runNode(t, Config{Clock: clk, Cluster: &ClusterConfig{StartAlone: true}})
	defer stop()
	r := n.replicator
	begin := func(name string) (end func(), ended chan error) {
		a, b := newPipe()
		ctx, cancel := context.WithCancel(t.Context())
		ended = make(chan error, 1)
		go func() { ended <- n.Session(ctx, a, SessionPeer{Name: name}) }()
		if err := b.Send(nil); err != nil {
			t.Fatalf("Send: %v", err)
		}
		return cancel, ended
	}
	r.mu.Lock()
	r.bytes = maxUnwritten + 100
	r.mu.Unlock()
	end, ended := begin("x")
	endOther, otherEnded := begin("y")
	defer func() { endOther(); <-otherEnded }()
	for ok := false; !ok; time.Sleep(time.Millisecond) { // between polls
		ok = r.connected("x") && r.connected("y")
	}
	time.Sleep(10 * time.Millisecond) // most often the readers wait then
	end()
	<-ended
	clk.Advance(2 * sessionTimeout)
	r.mu.Lock()
	r.done(&journal.Batch{Records: make([]byte, 100), User: new(recordWrite)}, nil)
	r.mu.Unlock()
	r.closeSilent()
	r.mu.Lock()
	defer r.mu.Unlock()
	if s := r.byName["y"]; s == nil || s.over() {
		t.Error("it was not listened to, and called silent")
	}
}
