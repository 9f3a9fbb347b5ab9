package node

import (
	"bytes"
	"context"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/shared/clock/clocktest"
	"github.com/revokd/revokd/revocation"
)

// told writes a revocation on a node and returns the text of its receipt.
func told(t *testing.T, n *Node, jti string, now time.Time) string {
	t.Helper()
	r := revocation.Request{Match: match(t, "iss=i,jti="+jti), ExpiresAt: now.Add(time.Hour).UnixMilli()}
	results, receipt, err := n.Write(t.Context(), []revocation.Request{r}, WriteOptions{Ack: AckLocal})
	if err != nil || results[0].Err != nil || receipt.After == "" {
		t.Fatalf("%+v %+v %v", results, receipt, err)
	}
	return receipt.After
}

func wantAfter(t *testing.T, n *Node, jti string, now time.Time, want revocation.Status, cause revocation.Cause, after ...string) {
	t.Helper()
	if v := n.CheckAfter(t.Context(), claimsAt(t, now, jti), CheckOptions{}, after); v.Status != want || v.Cause != cause {
		t.Errorf("%s on %s is %s %s, want %s %s", jti, n.cfg.Name, v.Status, v.Cause, want, cause)
	}
}

// Retries get one text, and a call that does not want it changes nothing for them.
func TestNoAfter(t *testing.T) {
	t.Parallel()
	n := testNode(t, Config{})
	write := func(no bool) Receipt {
		t.Helper()
		_, receipt, err := n.Write(t.Context(), []revocation.Request{deny(t, "j1")}, WriteOptions{IdempotencyKey: "k", NoAfter: no})
		if err != nil || len(receipt.Positions) != 1 {
			t.Fatalf("%+v %v", receipt, err)
		}
		return receipt
	}
	if r := write(true); r.After != "" {
		t.Errorf("After is %q", r.After)
	}
	if first, again, without := write(false).After, write(false).After, write(true).After; first == "" || again != first || without != "" {
		t.Errorf("%q, then %q, and without %q", first, again, without)
	}
}

// The caller of a check knows of a revocation that has not come to this node: it is no longer Active, and neither is any other token.
func TestCheckAfter(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		m := newMesh(t, Config{Durability: DurabilityMemory, Key: revocation.Key{1}}, "a", "b", "c")
		m.ready()
		now := time.Now()
		a, b := m.nodes["a"], m.nodes["b"]
		known := told(t, a, "known", now)
		m.until("b has it", func() bool { return b.Holds(t.Context(), []string{known}) })
		m.links["ab"]()
		m.links["ac"]()
		after := told(t, a, "secret", now)
		again := told(t, a, "secret", now) // covered by the first
		for _, text := range []string{after, again, known + ", " + after} {
			wantAfter(t, b, "secret", now, revocation.Unknown, revocation.CauseAfter, text)
			wantAfter(t, b, "other", now, revocation.Unknown, revocation.CauseAfter, text)
			wantAfter(t, b, "known", now, revocation.Revoked, revocation.CauseNone, text)
			wantAfter(t, a, "secret", now, revocation.Revoked, revocation.CauseNone, text)
			wantAfter(t, a, "other", now, revocation.Active, revocation.CauseNone, text)
		}
		wantAfter(t, b, "secret", now, revocation.Active, revocation.CauseNone)
		wantAfter(t, b, "secret", now, revocation.Active, revocation.CauseNone, known, "nonsense", "1"+after)

		// A check that waits gets its answer when the record comes.
		needs, _ := b.after.Read([]string{after}, b.Now())
		reached := make(chan bool)
		go func() { reached <- b.replicator.Reach(t.Context(), needs) }()
		m.until("it waits", func() bool {
			b.replicator.mu.Lock()
			defer b.replicator.mu.Unlock()
			return len(b.replicator.afterWaiters) == 1
		})
		m.link("a", "b")
		if !<-reached {
			t.Error("the wait ended without the record")
		}
		wantAfter(t, b, "secret", now, revocation.Revoked, revocation.CauseNone, after)
		wantAfter(t, b, "other", now, revocation.Active, revocation.CauseNone, after)
	})
}

// Some callers accept what only an old view speaks against. They must hear that a write is missing.
func TestAfterInOldView(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		m := newMesh(t, Config{Durability: DurabilityMemory, Key: revocation.Key{1}, ProbeEvery: 20 * time.Millisecond}, "a", "b", "c")
		m.ready()
		now, a := time.Now(), m.nodes["a"]
		m.links["ab"]()
		m.links["ac"]()
		after := []string{told(t, m.nodes["b"], "secret", now)}
		fresh, c := CheckOptions{MaxStaleness: 100 * time.Millisecond}, claimsAt(t, now, "secret")
		m.until("a's view is old", func() bool { return a.CheckFresh(c, fresh).Cause == revocation.CauseStale })
		if v := a.CheckAfter(t.Context(), c, fresh, after); v.Status != revocation.Unknown || v.Cause != revocation.CauseAfter {
			t.Errorf("%s %s", v.Status, v.Cause)
		}
	})
}

// A node that is started again, and one that copies its table because no log has the records any more, know what the texts of the earlier run mean.
func TestAfterEarlierRun(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		m := newMesh(t, Config{Key: revocation.Key{1}}, "a", "b")
		m.ready()
		now := time.Now()
		var after string
		for i := range 20 {
			after = told(t, m.nodes["a"], fmt.Sprint("x", i), now)
		}
		m.until("b has it", func() bool { return m.nodes["b"].Holds(t.Context(), []string{after}) })
		for _, name := range m.names {
			m.stops[name]()
		}
		for _, name := range m.names {
			m.start(name, m.nodes[name].cfg)
		}
		m.link("a", "b")
		m.ready()
		m.names = append(m.names, "c")
		m.start("c", Config{Name: "c", Cluster: &ClusterConfig{}, Key: revocation.Key{1}, Durability: DurabilityMemory})
		m.link("a", "c")
		m.until("c is level", func() bool { return m.nodes["c"].caughtUp.Load() })
		for _, name := range m.names {
			n := m.nodes[name]
			if !n.Holds(t.Context(), []string{after}) {
				t.Errorf("%s does not hold what was written before the start", name)
			}
			if v := n.Check(claimsAt(t, now, "x19")); v.Status != revocation.Revoked {
				t.Errorf("%s: %+v", name, v)
			}
		}
	})
}

// A revocation that is newer than the backup a node was restored from is lost, and whoever knows of it is told so, for an hour.
func TestAfterRestore(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		clock := clocktest.New(start)
		n, stop := runNode(t, Config{Dir: filepath.Join(t.TempDir(), "journal"), Clock: clock})
		kept := told(t, n, "kept", start)
		var backup bytes.Buffer
		if _, err := n.Backup(t.Context(), &backup); err != nil {
			t.Fatalf("Backup: %v", err)
		}
		lost := told(t, n, "lost", start)
		stop()
		dir := filepath.Join(t.TempDir(), "journal")
		if _, err := RestoreJournal(t.Context(), dir, revocation.NewRing(testKey), &backup); err != nil {
			t.Fatalf("RestoreJournal: %v", err)
		}
		n = testNode(t, Config{Dir: dir, Clock: clock})
		wantAfter(t, n, "kept", start, revocation.Revoked, revocation.CauseNone, kept)
		wantAfter(t, n, "other", start, revocation.Active, revocation.CauseNone, kept)
		wantAfter(t, n, "lost", start, revocation.Unknown, revocation.CauseAfter, lost)
		wantAfter(t, n, "lost", start, revocation.Active, revocation.CauseNone)
		written := told(t, n, "written", start)
		wantAfter(t, n, "other", start, revocation.Active, revocation.CauseNone, written)
		clock.Advance(time.Hour + 2*time.Second)
		n.tick()
		wantAfter(t, n, "other", clock.Now(), revocation.Active, revocation.CauseNone, lost)
	})
}

// When an origin is forgotten, with all its records, its texts have long ceased to count.
func TestAfterForgottenOrigin(t *testing.T) {
	t.Parallel()
	clock := clocktest.New(start)
	dir := filepath.Join(t.TempDir(), "journal")
	n, stop := runNode(t, Config{Dir: dir, Clock: clock})
	r := revocation.Request{Match: match(t, "iss=i,jti=brief"), ExpiresAt: start.Add(time.Second).UnixMilli()}
	_, receipt, err := n.Write(t.Context(), []revocation.Request{r}, WriteOptions{})
	if err != nil {
		t.Fatalf("Write: %v", err)
	}
	stop()
	n = testNode(t, Config{Dir: dir, Clock: clock})
	forgotten := func() bool {
		n.replicator.mu.Lock()
		defer n.replicator.mu.Unlock()
		return !n.replicator.core.ReachedOrigin(receipt.Positions[0].Origin, 1)
	}
	for passed := time.Duration(0); !forgotten(); passed += 10 * time.Minute {
		if passed > 4*time.Hour {
			t.Fatal("the origin is never forgotten")
		}
		wantAfter(t, n, "other", clock.Now(), revocation.Active, revocation.CauseNone, receipt.After)
		clock.Advance(10 * time.Minute)
		n.tick()
		n.replicator.step(replication.Tick{})
	}
	wantAfter(t, n, "other", clock.Now(), revocation.Active, revocation.CauseNone, receipt.After)
}

// The texts do not depend on the fingerprint keys in use.
func TestAfterNewKey(t *testing.T) {
	t.Parallel()
	m := newRinged(t, "a", "b")
	now := time.Now()
	before := told(t, m.nodes["a"], "before", now)
	m.change("a", KeyChange{New: true})
	m.change("b", KeyChange{Use: m.nodes["a"].Ring().Keys()[1].ID})
	after := told(t, m.nodes["b"], "after", now)
	for _, name := range m.names {
		n := m.nodes[name]
		m.until(name+" has both", func() bool { return n.Holds(t.Context(), []string{before, after}) })
		needs, ok := n.after.Read([]string{before, after}, n.Now())
		if !ok || len(needs) != 2 {
			t.Errorf("%s reads %v in the texts of both keys", name, needs)
		}
		wantAfter(t, n, "before", now, revocation.Revoked, revocation.CauseNone, before, after)
		wantAfter(t, n, "after", now, revocation.Revoked, revocation.CauseNone, before, after)
	}
}

// The text of every kind of write keeps a node that lacks the write from giving the verdict of before.
func TestAfterEveryKindOfWrite(t *testing.T) {
	t.Parallel()
	m := newMesh(t, Config{Durability: DurabilityMemory, Key: revocation.Key{1}}, "a", "b", "c")
	m.ready()
	a, b := m.nodes["a"], m.nodes["b"]
	issued := time.Now().Add(-time.Minute)
	write := func(requests ...revocation.Request) []string {
		t.Helper()
		results, receipt, err := a.Write(t.Context(), requests, WriteOptions{Ack: AckLocal})
		if err != nil || results[0].Err != nil || receipt.After == "" {
			t.Fatalf("%+v %+v %v", results, receipt, err)
		}
		return []string{receipt.After}
	}
	type request = revocation.Request
	user := func(name string) revocation.Match { return match(t, "iss=i,sub="+name) }
	block := func(name string) request { return request{Action: revocation.Block, Match: user(name)} }
	unblock := func(name string) request { return request{Action: revocation.Unblock, Match: user(name)} }
	kinds := []struct {
		user   string
		write  []request
		want   revocation.Status
		claims *revocation.Claims
		texts  [][]string
	}{
		{user: "cutoff", write: []request{{Match: user("cutoff")}}, want: revocation.Revoked},
		{user: "block", write: []request{block("block")}, want: revocation.Revoked},
		{user: "unblock", write: []request{unblock("unblock")}, want: revocation.Active},
		{user: "batch", write: []request{block("nobody"), unblock("batch")}, want: revocation.Active},
		{user: "kept", want: revocation.Active, write: []request{
			{Match: user("kept"), Keep: []revocation.Match{match(t, "iss=i,jti=kept")}},
		}},
		{user: "below", want: revocation.Revoked, write: []request{
			{Match: user("below"), Below: &revocation.Below{Claim: "version", Value: 2}},
		}},
	}
	for i := range kinds {
		k := &kinds[i]
		const payload = `{"iss":"i","sub":%q,"jti":%[1]q,"version":1,"iat":%d,"exp":%d}`
		var err error
		k.claims, err = revocation.ParseClaims(fmt.Appendf(nil, payload, k.user, issued.Unix(), issued.Unix()+3600))
		if err != nil {
			t.Fatalf("revocation.ParseClaims: %v", err)
		}
	}
	known := write(block("unblock"), block("batch"))
	m.until("b has the blocks", func() bool { return b.Holds(t.Context(), known) })
	m.links["ab"]()
	m.links["ac"]()

	hurried, cancel := context.WithCancel(t.Context())
	cancel()
	for i := range kinds {
		k := &kinds[i]
		k.texts = [][]string{write(k.write...), write(k.write...)} // the table may cover the second one
		for _, text := range k.texts {
			if v := b.CheckAfter(hurried, k.claims, CheckOptions{}, text); v.Cause != revocation.CauseAfter {
				t.Errorf("%s, on a node without the write: %s %s", k.user, v.Status, v.Cause)
			}
		}
	}
	m.link("a", "b")
	for _, k := range kinds {
		m.until("b has the write", func() bool { return b.Holds(t.Context(), k.texts[1]) })
		for _, text := range k.texts {
			if v := b.CheckAfter(t.Context(), k.claims, CheckOptions{}, text); v.Status != k.want {
				t.Errorf("%s: %s %s, want %s", k.user, v.Status, v.Cause, k.want)
			}
		}
	}
}
