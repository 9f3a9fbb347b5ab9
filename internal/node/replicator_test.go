package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clock/clocktest"
	"github.com/revokd/revokd/internal/shared/view"
	"github.com/revokd/revokd/internal/testkit/sweep"
	"github.com/revokd/revokd/internal/testkit/wait"
)

// When a write at AckAll returns, its token is revoked on every node, whichever node took the write. Other tokens stay
// active.
func TestWriteAckedByAllIsInForceEverywhere(t *testing.T) {
	t.Parallel()
	for _, durability := range []Durability{DurabilityMemory, DurabilityDisk} {
		t.Run(durability.String(), func(t *testing.T) {
			m := newMesh(t, Config{Durability: durability, Key: revocation.Key{1}}, "a", "b", "c")
			m.waitCaughtUp()

			now := time.Now()
			for i := range sweep.Size(t, 60, 200) {
				name := m.names[i%3]
				r := revocation.Request{
					Match: match(t, fmt.Sprint("iss=i,jti=", i)), ExpiresAt: now.Add(time.Hour).UnixMilli(),
				}
				opts := WriteOptions{Ack: AckAll}
				_, receipt, err := m.nodes[name].Write(t.Context(), []revocation.Request{r}, opts)
				if err != nil || receipt.Ack != AckAll || len(receipt.Confirmed) != 3 {
					t.Fatalf("Write %d = %+v, %v; want AckAll by 3 nodes", i, receipt, err)
				}
				for _, other := range m.names {
					c := claimsAt(t, now, fmt.Sprint(i))
					if v := m.nodes[other].Check(c); v.Status != revocation.Revoked {
						t.Fatalf("Check(token %d) at %s = %v, want revoked", i, other, v)
					}
				}
			}

			for _, name := range m.names {
				v := m.nodes[name].check(claimsAt(t, now, "x"), view.CheckOptions{Freshness: view.All})
				if v.Status != revocation.Active {
					t.Fatalf("check(another token) at %s = %+v, want active", name, v)
				}
			}
		})
	}
}

// A node that is partitioned from the majority applies a write but reports that it has no quorum, and becomes stale.
// Its write reaches all nodes once one link is back.
func TestPartitionedNodeLosesQuorumAndRecovers(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		m := newMesh(t, Config{
			Durability: DurabilityMemory, Key: revocation.Key{1}, ProbeEvery: 20 * time.Millisecond,
		}, "a", "b", "c")
		m.waitCaughtUp()
		now := time.Now()

		// Partition a.
		m.cutLink["ab"]()
		m.cutLink["ac"]()
		r := revocation.Request{Match: match(t, "iss=i,jti=lonely"), ExpiresAt: now.Add(time.Hour).UnixMilli()}
		opts := WriteOptions{AckTimeout: 50 * time.Millisecond}
		results, receipt, err := m.nodes["a"].Write(t.Context(), []revocation.Request{r}, opts)
		if !errors.Is(err, ErrAck) {
			t.Fatalf("Write(without a quorum) = %v, want ErrAck", err)
		}
		if results[0].Outcome != OutcomeRevoked {
			t.Fatalf("Outcome = %s, want %s", results[0].Outcome, OutcomeRevoked)
		}
		if receipt.Ack != AckLocal || len(receipt.Unconfirmed) != 2 {
			t.Fatalf("receipt = %+v, want AckLocal with 2 unconfirmed nodes", receipt)
		}
		fresh := view.CheckOptions{MaxStaleness: 100 * time.Millisecond}
		c := claimsAt(t, now, "other")
		m.waitUntil("a is stale", func() bool {
			return m.nodes["a"].check(c, fresh).Cause == revocation.CauseStale
		})
		m.waitUntil("b is fresh", func() bool { return m.nodes["b"].check(c, fresh).Status == revocation.Active })

		// One link is enough for the write to spread, and for a to be fresh again.
		m.link("a", "b")
		c = claimsAt(t, now, "lonely")
		m.waitUntil("c gets the write through b", func() bool {
			return m.nodes["c"].Check(c).Status == revocation.Revoked
		})
		m.waitUntil("a is fresh", func() bool {
			return m.nodes["a"].check(claimsAt(t, now, "j1"), fresh).Status == revocation.Active
		})
	})
}

// Cutoffs for the same user that several nodes write at once merge into a record that none of them wrote. That record
// gets a dot of its own, and all nodes end up with the same records.
func TestConcurrentCutoffsConverge(t *testing.T) {
	m := newMesh(t, Config{Durability: DurabilityMemory, Key: revocation.Key{1}}, "a", "b", "c")
	m.waitCaughtUp()

	// Each node writes different cutoffs and expiry times for the same 50 users.
	now := time.Now()
	var wg sync.WaitGroup
	for i, name := range m.names {
		wg.Go(func() {
			for j := range 50 {
				r := revocation.Request{
					Match: match(t, fmt.Sprint("iss=i,sub=u", j)), Cutoff: true,
					IssuedBefore: now.Add(-time.Duration(i*7+j%5) * time.Second).UnixMilli(),
					ExpiresAt:    now.Add(25*time.Hour + time.Duration(i)*time.Minute).UnixMilli(),
				}
				_, _, err := m.nodes[name].Write(t.Context(), []revocation.Request{r}, WriteOptions{Ack: AckLocal})
				if err != nil {
					t.Errorf("Write: %v", err)
				}
			}
		})
	}
	wg.Wait()

	m.waitUntil("all nodes have the same records, each with a dot", func() bool {
		var all []map[revocation.Record]bool
		for _, name := range m.names {
			set := map[revocation.Record]bool{}
			n := m.nodes[name]
			lacksDot := false
			eachRecord(n, n.Now(), func(r revocation.Record, dot uint64) bool {
				set[r] = true
				lacksDot = lacksDot || dot == 0
				return true
			})
			// Each of the 50 cutoffs is two records, the rule and a part, and all share one entry of the wildcard
			// index.
			if len(set) != 2*50+1 || lacksDot {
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

// Anti-entropy compares the whole content of records, not only their dots. If two nodes hold different cutoffs under
// the same dot, the later cutoff reaches the other node.
func TestAntiEntropyRepairsCutoffUnderSameDot(t *testing.T) {
	// AuditEvery is the interval of anti-entropy.
	m := newMesh(t, Config{
		Durability: DurabilityMemory, Key: revocation.Key{1}, AuditEvery: 20 * time.Millisecond,
	}, "a", "b")
	m.waitCaughtUp()
	a, b := m.nodes["a"], m.nodes["b"]
	r := revocation.Request{
		Match: match(t, "iss=i,sub=u"), Cutoff: true, IssuedBefore: time.Now().Add(-2 * time.Hour).UnixMilli(),
	}
	if _, _, err := a.Write(t.Context(), []revocation.Request{r}, WriteOptions{Ack: AckAll}); err != nil {
		t.Fatalf("Write: %v", err)
	}

	// Raise the cutoff in the table of a, bypassing replication.
	var rec revocation.Record
	var dot uint64
	eachRecord(a, a.Now(), func(r revocation.Record, d uint64) bool {
		rec, dot = r, d
		return false
	})
	rec.Value += time.Hour.Milliseconds()
	if d, err := a.table.Merge(rec, dot, a.Now(), false); err != nil || !d.Changed {
		t.Fatalf("Merge(a later cutoff) = %+v, %v; want a change", d, err)
	}

	m.waitUntil("b has the later cutoff", func() bool {
		held, _, ok := b.table.Held(rec, b.Now())
		return ok && held.Value == rec.Value
	})
}

// A repaired journal lacks records that its version vector covers. The node fetches them from a peer again, and
// afterwards stores a version vector that claims only what it has.
func TestRepairedNodeFetchesLostRecords(t *testing.T) {
	t.Parallel()
	m := newMesh(t, Config{Key: revocation.Key{1}}, "a", "b")
	m.waitCaughtUp()
	now := time.Now()
	write := func(name, jti string) {
		t.Helper()
		r := revocation.Request{Match: match(t, "iss=i,jti="+jti), ExpiresAt: now.Add(time.Hour).UnixMilli()}
		_, _, err := m.nodes[name].Write(t.Context(), []revocation.Request{r}, WriteOptions{Ack: AckAll})
		if err != nil {
			t.Fatalf("Write: %v", err)
		}
	}
	for i := range 50 {
		write("a", fmt.Sprint("x", i))
		write("b", fmt.Sprint("y", i))
	}

	// Make the version vector of b also claim 9 records of an origin, with the arbitrary index 77, that no peer can
	// supply.
	lost := &journal.Batch{Meta: []journal.Meta{
		{Key: originKey(77), Value: appendOrigin(nil, replication.Origin{ID: 77, Node: "gone"})},
		{Key: vectorKey(77), Value: []byte{0, 0, 0, 0, 0, 0, 0, 9}},
	}}
	if err := m.nodes["b"].journal.Append(t.Context(), lost); err != nil {
		t.Fatalf("Append: %v", err)
	}

	// Damage the journal of b in the middle, so that the repair loses some of the 100 records, and start b again.
	m.stops["b"]()
	if report := damageAndRepair(t, m.nodes["b"].cfg.Dir, 0.5); report.Kept >= 100 {
		t.Fatalf("RepairJournal = %+v, want fewer than 100 records kept", report)
	}
	cfg := m.nodes["b"].cfg
	m.start("b", cfg)
	m.link("a", "b")
	m.waitCaughtUp()
	for i := range 50 {
		for _, jti := range []string{fmt.Sprint("x", i), fmt.Sprint("y", i)} {
			if v := m.nodes["b"].Check(claimsAt(t, now, jti)); v.Status != revocation.Revoked {
				t.Fatalf("Check(%s) at the repaired node = %+v, want revoked", jti, v)
			}
		}
	}

	// The next housekeeping ends the repair.
	n := m.nodes["b"]
	if err := n.runHousekeeping(t.Context()); err != nil {
		t.Fatalf("runHousekeeping: %v", err)
	}
	if _, ok := n.journal.Get(metaRepaired); ok {
		t.Error("the journal still has metaRepaired after the node caught up, want it removed")
	}
	if b, ok := n.journal.Get(vectorKey(77)); ok {
		t.Errorf("the stored version vector has %x for the lost origin, want no entry", b)
	}
}

// A write that repeats another node's revocation is covered by that record, and stores nothing itself. Confirm must
// then wait until enough nodes hold the covering record, just as for a new one.
func TestConfirmWaitsForTheCoveringRecord(t *testing.T) {
	m := newMesh(t, Config{Durability: DurabilityMemory, Key: revocation.Key{1}}, "a", "b", "c")
	m.waitCaughtUp()

	// a writes while c is partitioned, and b repeats the write.
	m.cutLink["ac"]()
	m.cutLink["bc"]()
	c := claimsAt(t, time.Now(), "x")
	r := []revocation.Request{{Match: match(t, "iss=i,jti=x"), ExpiresAt: time.Now().Add(time.Hour).UnixMilli()}}
	if _, _, err := m.nodes["a"].Write(t.Context(), r, WriteOptions{Ack: AckLocal}); err != nil {
		t.Fatalf("Write: %v", err)
	}
	b := m.nodes["b"]
	m.waitUntil("b has the record", func() bool { return b.Check(c).Status == revocation.Revoked })
	results, receipt, err := b.Write(t.Context(), r, WriteOptions{Ack: AckLocal})
	if err != nil || results[0].Outcome != OutcomeCovered {
		t.Fatalf("Write(the same request at b) = %+v, %v; want covered", results, err)
	}

	// a and b are a quorum, but c is missing.
	receipt, err = b.Confirm(t.Context(), receipt.Positions, AckQuorum, 0)
	if err != nil || receipt.Ack != AckQuorum {
		t.Fatalf("Confirm(AckQuorum) = %+v, %v; want AckQuorum", receipt, err)
	}
	receipt, err = b.Confirm(t.Context(), receipt.Positions, AckAll, 20*time.Millisecond)
	if !errors.Is(err, ErrAck) || len(receipt.Unconfirmed) != 1 {
		t.Fatalf("Confirm(AckAll, without c) = %+v, %v; want ErrAck and 1 unconfirmed node", receipt, err)
	}

	m.link("b", "c")
	receipt, err = b.Confirm(t.Context(), receipt.Positions, AckAll, 0)
	if err != nil || receipt.Ack != AckAll {
		t.Fatalf("Confirm(AckAll, with c) = %+v, %v; want AckAll", receipt, err)
	}
}

// errInjected is the error of a disk that a test makes fail.
var errInjected = errors.New("injected")

// A session whose peer is silent is unregistered at once, even if its stream does not end. A write to a broken link can
// block for minutes.
func TestSilentSessionIsUnregisteredBeforeItsStreamEnds(t *testing.T) {
	clk := clocktest.New(start)
	n, stop := runNode(t, Config{Clock: clk, Cluster: &ClusterConfig{StartAlone: true}})
	defer stop()

	a, b := newStreamPair()
	ended := make(chan error, 1)
	go func() { ended <- n.Session(t.Context(), unclosableStream{a}, SessionPeer{Name: "x"}) }()
	if err := b.Send(nil); err != nil { // the peer's last message before it falls silent
		t.Fatalf("Send: %v", err)
	}
	for !n.replicator.connected("x") {
		time.Sleep(time.Millisecond) // between polls
	}

	clk.Advance(2 * sessionTimeout)
	n.replicator.closeSilentSessions()
	if n.replicator.connected("x") || len(n.Peers()) > 0 {
		t.Errorf("x is still connected after the timeout (Peers() = %v), want no peers", n.Peers())
	}
	select {
	case err := <-ended:
		t.Errorf("Session returned %v, want it to block until its stream ends", err)
	default:
	}

	a.Close()
	if err := <-ended; !errors.Is(err, ErrSession) || err != SessionError("the peer has sent nothing for 5s") {
		t.Errorf("Session = %v, want an ErrSession that names the silence", err)
	}
}

// unclosableStream is a stream that ignores Close.
type unclosableStream struct{ Stream }

func (unclosableStream) Close() {}

// A peer's record that is only in memory covers a write, but the write does not succeed until that record is on this
// node's disk.
func TestCoveredWriteNeedsTheRecordOnDisk(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		// Start two linked nodes: a, which has no disk, and b, whose disk can be made to fail.
		fs := &failingFS{releaseFailure: make(chan struct{})}
		m := newMesh(t, Config{Key: revocation.Key{1}, FS: fs}, "b")
		m.names = []string{"a", "b"}
		m.start("a", Config{Name: "a", Durability: DurabilityMemory, Key: revocation.Key{1}, Cluster: &ClusterConfig{}})
		m.link("a", "b")
		m.waitCaughtUp()

		// The record of a reaches the table of b, whose disk write hangs and then fails.
		fs.failuresLeft.Store(1)
		r := []revocation.Request{{Match: match(t, "iss=i,jti=x"), ExpiresAt: time.Now().Add(time.Hour).UnixMilli()}}
		if _, _, err := m.nodes["a"].Write(t.Context(), r, WriteOptions{Ack: AckLocal}); err != nil {
			t.Fatalf("Write: %v", err)
		}
		c := claimsAt(t, time.Now(), "x")
		m.waitUntil("b has the record in memory", func() bool {
			return m.nodes["b"].Check(c).Status == revocation.Revoked
		})
		_, _, err := m.nodes["b"].Write(t.Context(), r, WriteOptions{Ack: AckLocal, AckTimeout: 20 * time.Millisecond})
		close(fs.releaseFailure)
		if !errors.Is(err, journal.ErrDisk) { // ErrAck would claim that the record is durable here
			t.Fatalf("Write(covered by a record that is not on disk) = %v, want ErrDisk", err)
		}

		// Once the disk works again, the record is backfilled and the same write succeeds.
		m.waitUntil("the disk works again", func() bool { return m.nodes["b"].diskError() == nil })
		if _, _, err := m.nodes["b"].Write(t.Context(), r, WriteOptions{Ack: AckLocal}); err != nil {
			t.Fatalf("Write(after the disk recovered) = %v, want nil", err)
		}
	})
}

// damageAndRepair flips a bit in the first write-ahead file of a stopped node, at the given fraction of its length, and
// repairs the journal.
func damageAndRepair(t *testing.T, dir string, fraction float64) RepairReport {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "wal", "*.wal"))
	if err != nil || len(files) == 0 {
		t.Fatalf("Glob = %v, %v; want at least one file", files, err)
	}
	b, err := os.ReadFile(files[0])
	if err != nil {
		t.Fatalf("os.ReadFile: %v", err)
	}
	b[int(float64(len(b))*fraction)] ^= 0x10
	if err := os.WriteFile(files[0], b, 0o600); err != nil {
		t.Fatalf("os.WriteFile: %v", err)
	}

	report, err := RepairJournal(t.Context(), dir, time.Now())
	if err != nil || !report.Repaired {
		t.Fatalf("RepairJournal = %+v, %v; want a repair", report, err)
	}
	return report
}

// A repair loses some of a node's own records that no peer has. The node never claims to hold that range of sequence
// numbers, in this run or later ones. The surviving records get new dots once, and reach the peer.
func TestRepairedNodeReissuesItsUnreplicatedRecords(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		m := newMesh(t, Config{Key: revocation.Key{1}}, "a", "b")
		m.waitCaughtUp()
		now := time.Now()
		write := func(jti string, level Ack) {
			t.Helper()
			r := revocation.Request{Match: match(t, "iss=i,jti="+jti), ExpiresAt: now.Add(time.Hour).UnixMilli()}
			_, _, err := m.nodes["b"].Write(t.Context(), []revocation.Request{r}, WriteOptions{Ack: level})
			if err != nil {
				t.Fatalf("Write: %v", err)
			}
		}

		// Records 1 to 20 of b reach a, and the next 60 do not. The damage falls among these.
		for i := range 20 {
			write(fmt.Sprint("y", i), AckAll)
		}
		m.cutLink["ab"]()
		for i := range 60 {
			write(fmt.Sprint("z", i), AckLocal)
		}
		b := m.nodes["b"]
		id := b.replicator.core.OriginOf(replication.Dot(b.replicator.core.Own()[0])) // the origin of these 80 records
		m.stops["b"]()
		if report := damageAndRepair(t, b.cfg.Dir, 0.7); report.Kept >= 80 || report.Kept < 60 {
			t.Fatalf("RepairJournal = %+v, want 60 to 79 records kept", report)
		}

		// Start b three times. survivors counts, by node, the unreplicated records that are in force. The count of b
		// adds up over the runs, while that of a starts over in each.
		survivors := map[string]int{}
		for run := range 3 {
			m.start("b", b.cfg)
			n := m.nodes["b"]
			m.link("a", "b")
			m.waitCaughtUp()
			if err := n.runHousekeeping(t.Context()); err != nil {
				t.Fatalf("runHousekeeping: %v", err)
			}
			if _, ok := n.journal.Get(metaRepaired); ok {
				t.Fatal("the journal still has metaRepaired after the node caught up, want it removed")
			}

			for i := range 60 {
				if n.Check(claimsAt(t, now, fmt.Sprint("z", i))).Status == revocation.Revoked {
					survivors["b"]++
				}
			}
			if run == 0 && (survivors["b"] == 60 || survivors["b"] < 40) {
				t.Fatalf("%d of the 60 unreplicated records survived the repair, want 40 to 59", survivors["b"])
			}
			m.waitUntil("a has the surviving records", func() bool {
				survivors["a"] = 0
				for i := range 60 {
					if m.nodes["a"].Check(claimsAt(t, now, fmt.Sprint("z", i))).Status == revocation.Revoked {
						survivors["a"]++
					}
				}
				return survivors["a"] == survivors["b"]/(run+1)
			})

			// No number from 21 on counts as durable, or is still the dot of a record.
			n.replicator.mu.Lock()
			d, ok := n.replicator.core.DotOf(id, 21)
			if !ok || n.replicator.core.Durable(d) {
				t.Errorf("run %d: record 21 is known: %t, want it known and not durable", run, ok)
			}
			reissued := n.replicator.core.Stats().Reissued
			n.replicator.mu.Unlock()
			eachRecord(n, n.Now(), func(_ revocation.Record, dot uint64) bool {
				if replication.Dot(dot).Index() == d.Index() && replication.Dot(dot) >= d {
					t.Errorf("run %d: a record still has the number %d, want a new dot",
						run, replication.Dot(dot).Number())
				}
				return true
			})
			if run > 0 && reissued > 0 {
				t.Errorf("run %d reissued %d records, want 0: the first run gave them dots", run, reissued)
			}
			m.stops["b"]()
		}
	})
}

// An origin is fenced when another process has used it, so its sequence numbers are ambiguous. They stay invalid after
// restarts, and this node's records from that origin get new dots.
func TestFencedOriginStaysInvalidAcrossRestarts(t *testing.T) {
	dir, clk := t.TempDir(), clocktest.New(start)
	n, stop := runNode(t, Config{Dir: dir, Clock: clk})
	// rec is the record that the write stores. The test needs it to look up its dot later.
	clocks := revocation.PlanOptions{Wall: n.Now(), Filtered: n.Now()}
	rec := n.table.Record(ignoreErr(n.table.Plan(deny(t, "j1"), clocks)).Main())
	mustWrite(t, n, deny(t, "j1"))

	// Store the origin of that record as fenced.
	n.replicator.mu.Lock()
	own := n.replicator.core.Own()[0]
	origin := n.replicator.core.Origins()[0]
	n.replicator.mu.Unlock()
	origin.Fenced = true
	n.replicator.origins.add([]replication.Origin{origin}, nil)
	if err := n.runHousekeeping(t.Context()); err != nil {
		t.Fatalf("runHousekeeping: %v", err)
	}
	stop()

	for run := range 3 {
		n, stop = runNode(t, Config{Dir: dir, Clock: clk})
		wantStatus(t, n, aliceToken(t, start, ""), revocation.Revoked)
		n.replicator.mu.Lock()
		if d, ok := n.replicator.core.DotOf(origin.ID, 1); !ok || n.replicator.core.Durable(d) {
			t.Errorf("run %d: record 1 of the fenced origin is known: %t, want it known and not durable", run, ok)
		}
		n.replicator.mu.Unlock()

		// Let the replicator tick until it has reissued the record.
		var reissued uint64
		wait.For(t, 10*time.Second, "the record has a dot again", func() bool {
			_, reissued, _ = n.table.Held(rec, n.Now())
			if reissued == 0 {
				clk.Advance(time.Millisecond)
				n.replicator.step(replication.Tick{})
			}
			return reissued != 0
		})
		if replication.Dot(reissued).Index() == own.Index() {
			t.Errorf("run %d: the record is still in the origin of %d:%d, want a new one",
				run, own.Index(), own.Number())
		}
		stop()
	}
}
