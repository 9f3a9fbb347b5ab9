package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/revokd/revokd/cluster"
	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/cluster/voters"
	"github.com/revokd/revokd/internal/shared/clock/clocktest"
	"github.com/revokd/revokd/internal/testkit/sweep"
	"github.com/revokd/revokd/journal"
	"github.com/revokd/revokd/revocation"
)

func TestReplication(t *testing.T) {
	t.Parallel()
	for _, durability := range []Durability{DurabilityMemory, DurabilityDisk} {
		t.Run(durability.String(), func(t *testing.T) {
			m := newMesh(t, Config{Durability: durability, Key: revocation.Key{1}}, "a", "b", "c")
			m.ready()
			now := time.Now()
			for i := range sweep.Size(t, 60, 200) {
				name := m.names[i%3]
				r := revocation.Request{Match: match(t, fmt.Sprint("iss=i,jti=", i)), ExpiresAt: now.Add(time.Hour).UnixMilli()}
				_, receipt, err := m.nodes[name].Write(t.Context(), []revocation.Request{r}, WriteOptions{Ack: AckAll})
				if err != nil || receipt.Ack != AckAll || len(receipt.Confirmed) != 3 {
					t.Fatalf("%d: %+v %v", i, receipt, err)
				}
				for _, other := range m.names {
					c := claimsAt(t, now, fmt.Sprint(i))
					if v := m.nodes[other].Check(c); v.Status != revocation.Revoked {
						t.Fatalf("%d is %v on %s", i, v, other)
					}
				}
			}
			for _, name := range m.names {
				if v := m.nodes[name].CheckFresh(claimsAt(t, now, "x"), CheckOptions{Freshness: FreshnessAll}); v.Status != revocation.Active {
					t.Fatalf("%s: %+v", name, v)
				}
			}
		})
	}
}

// A minority cannot acknowledge at quorum, says so, and its view grows old; what it wrote arrives when the link is back.
func TestMinority(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		m := newMesh(t, Config{Durability: DurabilityMemory, Key: revocation.Key{1}, ProbeEvery: 20 * time.Millisecond}, "a", "b", "c")
		m.ready()
		now := time.Now()
		m.links["ab"]()
		m.links["ac"]()
		r := revocation.Request{Match: match(t, "iss=i,jti=lonely"), ExpiresAt: now.Add(time.Hour).UnixMilli()}
		results, receipt, err := m.nodes["a"].Write(t.Context(), []revocation.Request{r}, WriteOptions{AckTimeout: 50 * time.Millisecond})
		if !errors.Is(err, ErrAck) || results[0].Outcome != OutcomeRevoked || receipt.Ack != AckLocal || len(receipt.Unconfirmed) != 2 {
			t.Fatalf("%+v %+v %v", results, receipt, err)
		}
		fresh := CheckOptions{MaxStaleness: 100 * time.Millisecond}
		c := claimsAt(t, now, "other")
		m.until("a's view grows old", func() bool { return m.nodes["a"].CheckFresh(c, fresh).Cause == revocation.CauseStale })
		m.until("the majority's view is fresh", func() bool { return m.nodes["b"].CheckFresh(c, fresh).Status == revocation.Active })
		m.link("a", "b")
		c = claimsAt(t, now, "lonely")
		m.until("c learns it through b", func() bool { return m.nodes["c"].Check(c).Status == revocation.Revoked })
		m.until("a's view is fresh", func() bool { return m.nodes["a"].CheckFresh(claimsAt(t, now, "j1"), fresh).Status == revocation.Active })
	})
}

// Cutoffs that were moved on several nodes at once join to content that nobody wrote; it gets a name and is the same everywhere.
func TestJoinedContent(t *testing.T) {
	m := newMesh(t, Config{Durability: DurabilityMemory, Key: revocation.Key{1}}, "a", "b", "c")
	m.ready()
	now := time.Now()
	var wg sync.WaitGroup
	for i, name := range m.names {
		wg.Go(func() {
			for j := range 50 {
				r := revocation.Request{
					Match: match(t, fmt.Sprint("iss=i,sub=u", j)), Cutoff: true,
					IssuedBefore: now.Add(-time.Duration(i*7+j%5) * time.Second).UnixMilli(), ExpiresAt: now.Add(25*time.Hour + time.Duration(i)*time.Minute).UnixMilli(),
				}
				if _, _, err := m.nodes[name].Write(t.Context(), []revocation.Request{r}, WriteOptions{Ack: AckLocal}); err != nil {
					t.Errorf("Write: %v", err)
				}
			}
		})
	}
	wg.Wait()
	m.until("all have the same", func() bool {
		var all []map[revocation.Record]bool
		for _, name := range m.names {
			set := map[revocation.Record]bool{}
			n := m.nodes[name]
			unnamed := false
			n.table.Range(revocation.Fingerprint{}, n.Now(), func(r revocation.Record, dot uint64) bool {
				set[r] = true
				unnamed = unnamed || dot == 0
				return true
			})
			if len(set) != 2*50+1 || unnamed { // each cutoff has a part, and all share a marker
				return false
			}
			all = append(all, set)
		}
		for r := range all[0] {
			if !all[1][r] || !all[2][r] {
				return false
			}
		}
		return true
	})
}

// The sums of a comparison are over all of a record: a cutoff that lies higher on one node, though both have it under one name, comes to the other one.
func TestComparisonSumsCutoffs(t *testing.T) {
	m := newMesh(t, Config{Durability: DurabilityMemory, Key: revocation.Key{1}, AuditEvery: 20 * time.Millisecond}, "a", "b")
	m.ready()
	a, b := m.nodes["a"], m.nodes["b"]
	r := revocation.Request{Match: match(t, "iss=i,sub=u"), Cutoff: true, IssuedBefore: time.Now().Add(-2 * time.Hour).UnixMilli()}
	if _, _, err := a.Write(t.Context(), []revocation.Request{r}, WriteOptions{Ack: AckAll}); err != nil {
		t.Fatalf("Write: %v", err)
	}
	var rec revocation.Record
	var dot uint64
	a.table.Range(revocation.Fingerprint{}, a.Now(), func(r revocation.Record, d uint64) bool {
		rec, dot = r, d
		return false
	})
	rec.Value += time.Hour.Milliseconds()
	if d, err := a.table.Merge(rec, dot, a.Now(), false); err != nil || !d.Changed {
		t.Fatalf("%+v, %v", d, err)
	}
	m.until("b has the higher cutoff", func() bool { held, _, ok := b.table.Held(rec, b.Now()); return ok && held.Value == rec.Value })
}

// A journal that was repaired lacks records that its vector covers: they are fetched anew.
func TestRepairedNode(t *testing.T) {
	t.Parallel()
	m := newMesh(t, Config{Key: revocation.Key{1}}, "a", "b")
	m.ready()
	now := time.Now()
	write := func(name, jti string) {
		t.Helper()
		r := revocation.Request{Match: match(t, "iss=i,jti="+jti), ExpiresAt: now.Add(time.Hour).UnixMilli()}
		if _, _, err := m.nodes[name].Write(t.Context(), []revocation.Request{r}, WriteOptions{Ack: AckAll}); err != nil {
			t.Fatalf("Write: %v", err)
		}
	}
	for i := range 50 {
		write("a", fmt.Sprint("x", i))
		write("b", fmt.Sprint("y", i))
	}
	// And something that nobody can bring back now.
	lost := &journal.Batch{Meta: []journal.Meta{
		{Key: originKey(77), Value: appendOrigin(nil, replication.Origin{ID: 77, Node: "gone"})}, {Key: vectorKey(77), Value: []byte{0, 0, 0, 0, 0, 0, 0, 9}},
	}}
	if err := m.nodes["b"].journal.Append(t.Context(), lost); err != nil {
		t.Fatalf("Append: %v", err)
	}
	m.stops["b"]()
	if report := damage(t, m.nodes["b"].cfg.Dir, 0.5); report.Kept >= 100 {
		t.Fatalf("%+v", report)
	}
	cfg := m.nodes["b"].cfg
	m.start("b", cfg)
	m.link("a", "b")
	m.ready()
	for i := range 50 {
		for _, jti := range []string{fmt.Sprint("x", i), fmt.Sprint("y", i)} {
			if v := m.nodes["b"].Check(claimsAt(t, now, jti)); v.Status != revocation.Revoked {
				t.Fatalf("%s: %+v", jti, v)
			}
		}
	}
	n := m.nodes["b"]
	if err := n.runHousekeeping(t.Context()); err != nil {
		t.Fatalf("runHousekeeping: %v", err)
	}
	if _, ok := n.journal.Get(metaRepaired); ok {
		t.Error("the vector is never believed again")
	}
	if b, ok := n.journal.Get(vectorKey(77)); ok {
		t.Errorf("the vector on disk claims %x of what was lost", b)
	}
}

// The index of an origin that was dropped may be that of another one before a batch has said so, or after one has failed to.
func TestOriginIndexAgain(t *testing.T) {
	n, stop := runNode(t, Config{Dir: t.TempDir()})
	defer stop()
	d := &n.replicator.origins
	d.add(nil, []uint32{5})
	d.add([]replication.Origin{{Index: 5, ID: 9, Node: "new"}}, nil)
	failed := d.take()
	d.add([]replication.Origin{{Index: 5, ID: 9, Node: "new", Sealed: 3}}, nil)
	d.requeue(failed)
	b := new(journal.Batch)
	n.putOrigins(b)
	if len(b.Meta) != 3 || b.Meta[0].Value != nil || b.Meta[1].Key != vectorKey(5) || b.Meta[1].Value != nil {
		t.Fatalf("%q", b.Meta)
	}
	if o, err := parseOrigin(b.Meta[2].Value); err != nil || o.Sealed != 3 {
		t.Errorf("%+v %v", o, err)
	}
}

// What covers an item of a stream has to be held by as many as what it writes.
// A commit fails of which the first batch brought an origin that the second one dropped, with another one under its index.
func TestOriginIndexAgainInOneCommit(t *testing.T) {
	d := &newReplicator(&Node{}).origins
	d.add([]replication.Origin{{Index: 5, ID: 50}}, nil)
	first := d.take()
	d.add(nil, []uint32{5})
	d.add([]replication.Origin{{Index: 5, ID: 52}}, nil)
	second := d.take()
	d.requeue(first)
	d.requeue(second)
	b := d.take()
	if len(b.dropped) != 1 || b.dropped[0] != 5 {
		t.Errorf("dropped %v, want 5", b.dropped)
	}
	if len(b.origins) != 1 || b.origins[0].ID != 52 {
		t.Errorf("origins %v, want only 52", b.origins)
	}
}

func TestConfirmCovered(t *testing.T) {
	m := newMesh(t, Config{Durability: DurabilityMemory, Key: revocation.Key{1}}, "a", "b", "c")
	m.ready()
	m.links["ac"]()
	m.links["bc"]()
	c := claimsAt(t, time.Now(), "x")
	r := []revocation.Request{{Match: match(t, "iss=i,jti=x"), ExpiresAt: time.Now().Add(time.Hour).UnixMilli()}}
	if _, _, err := m.nodes["a"].Write(t.Context(), r, WriteOptions{Ack: AckLocal}); err != nil {
		t.Fatalf("Write: %v", err)
	}
	b := m.nodes["b"]
	m.until("b has it", func() bool { return b.Check(c).Status == revocation.Revoked })
	results, receipt, err := b.Write(t.Context(), r, WriteOptions{Ack: AckLocal})
	if err != nil || results[0].Outcome != OutcomeCovered {
		t.Fatal(results, err)
	}
	receipt, err = b.Confirm(t.Context(), receipt.Positions, AckQuorum, 0)
	if err != nil || receipt.Ack != AckQuorum { // a has it
		t.Fatalf("%+v %v", receipt, err)
	}
	receipt, err = b.Confirm(t.Context(), receipt.Positions, AckAll, 20*time.Millisecond)
	if !errors.Is(err, ErrAck) || len(receipt.Unconfirmed) != 1 {
		t.Fatalf("%+v %v", receipt, err)
	}
	m.link("b", "c")
	receipt, err = b.Confirm(t.Context(), receipt.Positions, AckAll, 0)
	if err != nil || receipt.Ack != AckAll {
		t.Fatalf("%+v %v", receipt, err)
	}
}

var errInjected = errors.New("injected")

// Of a session whose peer is silent nothing is left, though its stream does not end: what is written to a cut link may wait for minutes.
func TestSilentStreamDoesNotEnd(t *testing.T) {
	clk := clocktest.New(start)
	n, stop := runNode(t, Config{Clock: clk, Cluster: &ClusterConfig{StartAlone: true}})
	defer stop()
	a, b := newPipe()
	ended := make(chan error, 1)
	go func() { ended <- n.Session(t.Context(), endless{a}, SessionPeer{Name: "x"}) }()
	if err := b.Send(nil); err != nil {
		t.Fatalf("Send: %v", err)
	}
	for !n.replicator.connected("x") {
		time.Sleep(time.Millisecond) // between polls
	}
	clk.Advance(2 * sessionTimeout)
	n.replicator.closeSilent()
	if n.replicator.connected("x") || len(n.Peers()) > 0 {
		t.Errorf("connected to %v", n.Peers())
	}
	select {
	case err := <-ended:
		t.Error("the stream has ended:", err)
	default:
	}
	a.Close()
	if err := <-ended; !errors.Is(err, ErrSession) {
		t.Error(err)
	}
}

// endless is a stream that does not end when it is closed.
type endless struct{ Stream }

func (endless) Close() {}

// In a large cluster everybody has few sessions, all of them mutual, and one with each voter; everybody is reached in a few steps.
func TestNeighbours(t *testing.T) {
	t.Parallel()
	var members []cluster.Member
	for i := range 200 {
		members = append(members, cluster.Member{Name: fmt.Sprintf("n%03d", i), Status: cluster.Alive, Meta: cluster.Meta{APIAddr: "a", State: cluster.Ready}})
	}
	members[7].Status = cluster.Dead
	members[100].Status = cluster.Dead
	config := voters.Config{Number: 1, Voters: []voters.Voter{{Name: "n003"}, {Name: "n100"}}}
	wanted := map[string]map[string]string{}
	for _, m := range members {
		wanted[m.Name] = neighbours(members, config, m.Name)
	}
	steps := map[string]int{"n000": 0}
	for queue := []string{"n000"}; len(queue) > 0; queue = queue[1:] {
		list := wanted[queue[0]]
		if len(list) > 20 && queue[0] != "n003" && queue[0] != "n100" {
			t.Fatalf("%s has %d sessions", queue[0], len(list))
		}
		if queue[0] != "n003" && list["n003"] == "" || queue[0] != "n100" && list["n100"] == "" {
			t.Fatalf("%s has no session with a voter", queue[0])
		}
		for name := range list {
			if wanted[name][queue[0]] == "" {
				t.Fatalf("%s wants %s and not the other way round", queue[0], name)
			}
			if _, seen := steps[name]; !seen {
				steps[name] = steps[queue[0]] + 1
				queue = append(queue, name)
			}
		}
	}
	for name, n := range steps {
		if n > 3 {
			t.Fatalf("%s is %d steps away", name, n)
		}
	}
	if len(steps) != 199 {
		t.Fatalf("%d members are reached, want all but the dead one that does not vote", len(steps))
	}
	if list := neighbours(members[:10], voters.Config{}, "n001"); len(list) != 8 {
		t.Fatalf("a small cluster: %d sessions", len(list))
	}
}

// What a peer sent and the disk does not have yet covers a write, and does not acknowledge it.
func TestCoveredByMemory(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		fs := &failingFS{gate: make(chan struct{})}
		m := newMesh(t, Config{Key: revocation.Key{1}, FS: fs}, "b")
		m.names = []string{"a", "b"}
		m.start("a", Config{Name: "a", Durability: DurabilityMemory, Key: revocation.Key{1}, Cluster: &ClusterConfig{}})
		m.link("a", "b")
		m.ready()
		fs.fail.Store(1)
		r := []revocation.Request{{Match: match(t, "iss=i,jti=x"), ExpiresAt: time.Now().Add(time.Hour).UnixMilli()}}
		if _, _, err := m.nodes["a"].Write(t.Context(), r, WriteOptions{Ack: AckLocal}); err != nil {
			t.Fatalf("Write: %v", err)
		}
		c := claimsAt(t, time.Now(), "x")
		m.until("b has it in memory", func() bool { return m.nodes["b"].Check(c).Status == revocation.Revoked })
		_, _, err := m.nodes["b"].Write(t.Context(), r, WriteOptions{Ack: AckLocal, AckTimeout: 20 * time.Millisecond})
		close(fs.gate)
		if !errors.Is(err, journal.ErrDisk) { // ErrAck would say that it is durable here
			t.Fatal(err)
		}
		m.until("the disk answers", func() bool { return m.nodes["b"].diskError() == nil })
		if _, _, err := m.nodes["b"].Write(t.Context(), r, WriteOptions{Ack: AckLocal}); err != nil { // the disk has been brought up to memory
			t.Fatalf("Write: %v", err)
		}
	})
}

// damage repairs a stopped node's journal of whose last file one frame was damaged, the one behind a part of its length.
func damage(t *testing.T, dir string, part float64) RepairReport {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "wal", "*.wal"))
	if err != nil || len(files) == 0 {
		t.Fatal(files, err)
	}
	b, err := os.ReadFile(files[0])
	if err != nil {
		t.Fatalf("os.ReadFile: %v", err)
	}
	b[int(float64(len(b))*part)] ^= 0x10
	if err := os.WriteFile(files[0], b, 0o600); err != nil {
		t.Fatalf("os.WriteFile: %v", err)
	}
	report, err := RepairJournal(t.Context(), dir, time.Now())
	if err != nil || !report.Repaired {
		t.Fatalf("%+v %v", report, err)
	}
	return report
}

// What a repaired node wrote itself and nobody else has is not claimed as a whole, in that run and later ones, and what is left of it reaches the others.
func TestRepairedNodeWroteMore(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		m := newMesh(t, Config{Key: revocation.Key{1}}, "a", "b")
		m.ready()
		now := time.Now()
		write := func(jti string, level Ack) {
			t.Helper()
			r := revocation.Request{Match: match(t, "iss=i,jti="+jti), ExpiresAt: now.Add(time.Hour).UnixMilli()}
			if _, _, err := m.nodes["b"].Write(t.Context(), []revocation.Request{r}, WriteOptions{Ack: level}); err != nil {
				t.Fatalf("Write: %v", err)
			}
		}
		for i := range 20 {
			write(fmt.Sprint("y", i), AckAll)
		}
		m.links["ab"]()
		for i := range 60 {
			write(fmt.Sprint("z", i), AckLocal)
		}
		b := m.nodes["b"]
		id := b.replicator.core.OriginOf(replication.Dot(b.replicator.core.Own()[0]))
		m.stops["b"]()
		if report := damage(t, b.cfg.Dir, 0.7); report.Kept >= 80 || report.Kept < 60 {
			t.Fatalf("%+v", report)
		}
		left := map[string]int{}
		for run := range 3 {
			m.start("b", b.cfg)
			n := m.nodes["b"]
			m.link("a", "b")
			m.ready()
			if err := n.runHousekeeping(t.Context()); err != nil {
				t.Fatalf("runHousekeeping: %v", err)
			}
			if _, ok := n.journal.Get(metaRepaired); ok {
				t.Fatal("the journal is never believed again")
			}
			for i := range 60 {
				if n.Check(claimsAt(t, now, fmt.Sprint("z", i))).Status == revocation.Revoked {
					left["b"]++
				}
			}
			if run == 0 && (left["b"] == 60 || left["b"] < 40) {
				t.Fatalf("the repair has left %d", left["b"])
			}
			m.until("a has what was left", func() bool {
				left["a"] = 0
				for i := range 60 {
					if m.nodes["a"].Check(claimsAt(t, now, fmt.Sprint("z", i))).Status == revocation.Revoked {
						left["a"]++
					}
				}
				return left["a"] == left["b"]/(run+1)
			})
			n.replicator.mu.Lock()
			d, ok := n.replicator.core.DotOf(id, 21)
			if !ok || n.replicator.core.Durable(d) {
				t.Errorf("run %d claims what was lost", run)
			}
			reissued := n.replicator.core.Stats().Reissued
			n.replicator.mu.Unlock()
			n.table.Range(revocation.Fingerprint{}, n.Now(), func(_ revocation.Record, dot uint64) bool {
				if replication.Dot(dot).Index() == d.Index() && replication.Dot(dot) >= d {
					t.Errorf("run %d: number %d is still a name", run, replication.Dot(dot).Number())
				}
				return true
			})
			if run > 0 && reissued > 0 {
				t.Errorf("run %d writes %d records again that have a name", run, reissued)
			}
			m.stops["b"]()
		}
	})
}

// The names that somebody else has used say nothing after a restart either, and what this node wrote under them has others.
func TestFencedAcrossRestart(t *testing.T) {
	dir, clk := t.TempDir(), clocktest.New(start)
	n, stop := runNode(t, Config{Dir: dir, Clock: clk})
	rec := n.table.Record(must(n.table.Plan(deny(t, "j1"), n.Now(), n.Now())).Main())
	write(t, n, deny(t, "j1"))
	n.replicator.mu.Lock()
	own, origin := n.replicator.core.Own()[0], n.replicator.core.Origins()[0]
	n.replicator.mu.Unlock()
	origin.Fenced = true
	n.replicator.origins.add([]replication.Origin{origin}, nil)
	if err := n.runHousekeeping(t.Context()); err != nil {
		t.Fatalf("runHousekeeping: %v", err)
	}
	stop()
	for run := range 3 {
		n, stop = runNode(t, Config{Dir: dir, Clock: clk})
		wantStatus(t, n, token(t, start, ""), revocation.Revoked)
		n.replicator.mu.Lock()
		if d, ok := n.replicator.core.DotOf(origin.ID, 1); !ok || n.replicator.core.Durable(d) {
			t.Errorf("run %d claims the numbers of somebody else", run)
		}
		n.replicator.mu.Unlock()
		for deadline := time.Now().Add(10 * time.Second); ; time.Sleep(time.Millisecond) { // until it has another name
			if _, dot, _ := n.table.Held(rec, n.Now()); dot != 0 {
				if replication.Dot(dot).Index() == own.Index() {
					t.Errorf("run %d: the name is still %d:%d", run, own.Index(), own.Number())
				}
				break
			}
			if time.Now().After(deadline) {
				t.Fatal("it never gets a name")
			}
			clk.Advance(time.Millisecond)
			n.replicator.step(replication.Tick{})
		}
		stop()
	}
}
