package node

import (
	"bytes"
	"context"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clock/clocktest"
	"github.com/revokd/revokd/internal/shared/view"
)

// revokeLocally revokes a jti on n without waiting for other nodes, and returns the consistency token of the write.
func revokeLocally(t *testing.T, n *Node, jti string, now time.Time) string {
	t.Helper()
	r := revocation.Request{Match: match(t, "iss=i,jti="+jti), ExpiresAt: now.Add(time.Hour).UnixMilli()}
	results, receipt, err := n.Write(t.Context(), []revocation.Request{r}, WriteOptions{Ack: AckLocal})
	if err != nil || results[0].Err != nil || receipt.After == "" {
		t.Fatalf("Write(%s) = %+v, %+v, %v; want a receipt with a consistency token", jti, results, receipt, err)
	}
	return receipt.After
}

// wantCheckAfter fails the test unless CheckAfter, with the consistency tokens after, gives this status and cause to a
// token with this jti that was issued at now.
func wantCheckAfter(
	t *testing.T, n *Node, jti string, now time.Time, want revocation.Status, cause revocation.Cause, after ...string,
) {
	t.Helper()
	v := n.CheckAfter(t.Context(), claimsAt(t, now, jti), view.CheckOptions{}, after)
	if v.Status != want || v.Cause != cause {
		t.Errorf("CheckAfter(%s) on %s = %s (%s), want %s (%s)", jti, n.cfg.Name, v.Status, v.Cause, want, cause)
	}
}

// All retries with one idempotency key get the same consistency token. A call with NoAfter gets none, and does not
// change what the others get.
func TestRetriesShareOneConsistencyToken(t *testing.T) {
	t.Parallel()
	n := testNode(t, Config{})
	retry := func(noAfter bool) Receipt {
		t.Helper()
		o := WriteOptions{IdempotencyKey: "k", NoAfter: noAfter}
		_, receipt, err := n.Write(t.Context(), []revocation.Request{deny(t, "j1")}, o)
		if err != nil || len(receipt.Positions) != 1 {
			t.Fatalf("Write = %+v, %v; want a receipt with one position", receipt, err)
		}
		return receipt
	}

	// The argument of retry is NoAfter.
	if r := retry(true); r.After != "" {
		t.Errorf("After of a first call with NoAfter = %q, want none", r.After)
	}
	first := retry(false).After
	again := retry(false).After
	if first == "" || again != first {
		t.Errorf("After of two retries = %q and %q, want the same token", first, again)
	}
	if without := retry(true).After; without != "" {
		t.Errorf("After of a retry with NoAfter = %q, want none", without)
	}
}

// A node that lacks the write which a consistency token names answers Unknown instead of Active, for any token. It
// gives real verdicts again when the write arrives.
func TestCheckAfterIsUnknownUntilTheWriteArrives(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		m := newMesh(t, Config{Durability: DurabilityMemory, Key: revocation.Key{1}}, "a", "b", "c")
		m.waitCaughtUp()
		now := time.Now()
		a, b := m.nodes["a"], m.nodes["b"]

		// b gets one revocation. Then a is partitioned, and writes another.
		known := revokeLocally(t, a, "known", now)
		m.waitUntil("b has it", func() bool { return b.Holds(t.Context(), []string{known}) })
		m.cutLink["ab"]()
		m.cutLink["ac"]()
		after := revokeLocally(t, a, "secret", now)
		again := revokeLocally(t, a, "secret", now) // covered by the first

		// With any consistency token of that write, b answers Unknown, except for the token that it knows to be
		// revoked. a has the write, and gives real verdicts.
		for _, consistencyToken := range []string{after, again, known + ", " + after} {
			wantCheckAfter(t, b, "secret", now, revocation.Unknown, revocation.CauseAfter, consistencyToken)
			wantCheckAfter(t, b, "other", now, revocation.Unknown, revocation.CauseAfter, consistencyToken)
			wantCheckAfter(t, b, "known", now, revocation.Revoked, revocation.CauseNone, consistencyToken)
			wantCheckAfter(t, a, "secret", now, revocation.Revoked, revocation.CauseNone, consistencyToken)
			wantCheckAfter(t, a, "other", now, revocation.Active, revocation.CauseNone, consistencyToken)
		}

		// Without a valid consistency token for the missing write, b cannot know of it. "1"+after is a corrupted one.
		wantCheckAfter(t, b, "secret", now, revocation.Active, revocation.CauseNone)
		wantCheckAfter(t, b, "secret", now, revocation.Active, revocation.CauseNone, known, "nonsense", "1"+after)

		// A check that waits gets its answer when the record comes.
		needs, _ := b.afterCodec.Read([]string{after}, b.Now())
		reached := make(chan bool)
		go func() { reached <- b.replicator.Reach(t.Context(), needs) }()
		m.waitUntil("it waits", func() bool {
			b.replicator.mu.Lock()
			defer b.replicator.mu.Unlock()
			return len(b.replicator.afterWaiters) == 1
		})
		m.link("a", "b")
		if !<-reached {
			t.Error("Reach = false after the partition healed, want true")
		}
		wantCheckAfter(t, b, "secret", now, revocation.Revoked, revocation.CauseNone, after)
		wantCheckAfter(t, b, "other", now, revocation.Active, revocation.CauseNone, after)
	})
}

// A node that is stale and also lacks the named write gives CauseAfter, not CauseStale. Some callers accept a token if
// the only problem is staleness, and they must learn that a write is missing.
func TestMissingWriteIsReportedBeforeStaleness(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		cfg := Config{Durability: DurabilityMemory, Key: revocation.Key{1}, ProbeEvery: 20 * time.Millisecond}
		m := newMesh(t, cfg, "a", "b", "c")
		m.waitCaughtUp()
		now := time.Now()
		a := m.nodes["a"]

		// b writes while a is partitioned.
		m.cutLink["ab"]()
		m.cutLink["ac"]()
		after := []string{revokeLocally(t, m.nodes["b"], "secret", now)}
		strict := view.CheckOptions{MaxStaleness: 100 * time.Millisecond}
		c := claimsAt(t, now, "secret")
		m.waitUntil("a is stale", func() bool { return a.check(c, strict).Cause == revocation.CauseStale })

		v := a.CheckAfter(t.Context(), c, strict, after)
		if v.Status != revocation.Unknown || v.Cause != revocation.CauseAfter {
			t.Errorf("CheckAfter = %s (%s), want Unknown with CauseAfter", v.Status, v.Cause)
		}
	})
}

// A consistency token stays valid across a restart of the cluster. That also holds on a new node, which has to copy the
// table because no replication log has the records any more.
func TestConsistencyTokenSurvivesRestarts(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		m := newMesh(t, Config{Key: revocation.Key{1}}, "a", "b")
		m.waitCaughtUp()
		now := time.Now()
		var after string
		for i := range 20 {
			after = revokeLocally(t, m.nodes["a"], fmt.Sprint("x", i), now)
		}
		m.waitUntil("b has it", func() bool { return m.nodes["b"].Holds(t.Context(), []string{after}) })

		// Restart both nodes, and add a third.
		for _, name := range m.names {
			m.stops[name]()
		}
		for _, name := range m.names {
			m.start(name, m.nodes[name].cfg)
		}
		m.link("a", "b")
		m.waitCaughtUp()
		m.names = append(m.names, "c")
		m.start("c", Config{Name: "c", Cluster: &ClusterConfig{}, Key: revocation.Key{1}, Durability: DurabilityMemory})
		m.link("a", "c")
		m.waitUntil("c has caught up", func() bool { return m.nodes["c"].caughtUp.Load() })

		for _, name := range m.names {
			n := m.nodes[name]
			if !n.Holds(t.Context(), []string{after}) {
				t.Errorf("Holds(a write from before the restart) on %s = false, want true", name)
			}
			if v := n.Check(claimsAt(t, now, "x19")); v.Status != revocation.Revoked {
				t.Errorf("Check(the last revoked token) on %s = %+v, want Revoked", name, v)
			}
		}
	})
}

// A restore loses the revocations that are newer than the backup. A caller with the consistency token of such a write
// gets Unknown, until that token expires after an hour.
func TestCheckAfterDetectsWriteLostInRestore(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		clock := clocktest.New(start)
		n, stop := runNode(t, Config{Dir: filepath.Join(t.TempDir(), "journal"), Clock: clock})
		// Revoke one token before the backup, and one after it.
		kept := revokeLocally(t, n, "kept", start)
		var backup bytes.Buffer
		if _, err := n.Backup(t.Context(), &backup); err != nil {
			t.Fatalf("Backup: %v", err)
		}
		lost := revokeLocally(t, n, "lost", start)
		stop()

		// Restore the backup. Only the consistency token of the lost write reveals that it is missing.
		dir := filepath.Join(t.TempDir(), "journal")
		if _, err := RestoreJournal(t.Context(), dir, revocation.NewRing(testKey), &backup); err != nil {
			t.Fatalf("RestoreJournal: %v", err)
		}
		n = testNode(t, Config{Dir: dir, Clock: clock})
		wantCheckAfter(t, n, "kept", start, revocation.Revoked, revocation.CauseNone, kept)
		wantCheckAfter(t, n, "other", start, revocation.Active, revocation.CauseNone, kept)
		wantCheckAfter(t, n, "lost", start, revocation.Unknown, revocation.CauseAfter, lost)
		wantCheckAfter(t, n, "lost", start, revocation.Active, revocation.CauseNone)

		// The consistency tokens of new writes work.
		written := revokeLocally(t, n, "written", start)
		wantCheckAfter(t, n, "other", start, revocation.Active, revocation.CauseNone, written)

		// The consistency token of the lost write expires.
		clock.Advance(time.Hour + 2*time.Second)
		n.tick()
		wantCheckAfter(t, n, "other", clock.Now(), revocation.Active, revocation.CauseNone, lost)
	})
}

// A node forgets an origin some time after its records have expired. A consistency token that names the origin must
// expire before that. Otherwise the node would take the write for one that it lacks, and answer Unknown.
func TestConsistencyTokenExpiresBeforeItsOrigin(t *testing.T) {
	t.Parallel()
	clock := clocktest.New(start)
	dir := filepath.Join(t.TempDir(), "journal")
	n, stop := runNode(t, Config{Dir: dir, Clock: clock})
	r := revocation.Request{Match: match(t, "iss=i,jti=brief"), ExpiresAt: start.Add(time.Second).UnixMilli()}
	_, receipt, err := n.Write(t.Context(), []revocation.Request{r}, WriteOptions{})
	if err != nil {
		t.Fatalf("Write: %v", err)
	}

	// After a restart the origin gets no more records, so it is forgotten in time.
	stop()
	n = testNode(t, Config{Dir: dir, Clock: clock})
	forgotten := func() bool {
		n.replicator.mu.Lock()
		defer n.replicator.mu.Unlock()
		return !n.replicator.core.ReachedOrigin(receipt.Positions[0].Origin, 1)
	}

	// Until then, and afterwards, a check with the consistency token must never be Unknown.
	for passed := time.Duration(0); !forgotten(); passed += 10 * time.Minute {
		if passed > 4*time.Hour {
			t.Fatal("the node still knows the origin after four hours, want it forgotten")
		}
		wantCheckAfter(t, n, "other", clock.Now(), revocation.Active, revocation.CauseNone, receipt.After)
		clock.Advance(10 * time.Minute)
		n.tick()
		n.replicator.step(replication.Tick{})
	}
	wantCheckAfter(t, n, "other", clock.Now(), revocation.Active, revocation.CauseNone, receipt.After)
}

// Consistency tokens from before and after a rotation of the fingerprint key are valid on all nodes.
func TestConsistencyTokenSurvivesKeyRotation(t *testing.T) {
	t.Parallel()
	m := newKeyringMesh(t, "a", "b")
	now := time.Now()
	// Write on a, then add a key and switch to it, then write on b.
	before := revokeLocally(t, m.nodes["a"], "before", now)
	m.changeKeys("a", KeyChange{New: true})
	m.changeKeys("b", KeyChange{Use: m.nodes["a"].table.Ring().Keys()[1].ID})
	after := revokeLocally(t, m.nodes["b"], "after", now)

	for _, name := range m.names {
		n := m.nodes[name]
		m.waitUntil(name+" has both", func() bool { return n.Holds(t.Context(), []string{before, after}) })
		needs, ok := n.afterCodec.Read([]string{before, after}, n.Now())
		if !ok || len(needs) != 2 {
			t.Errorf("Read(both consistency tokens) on %s = %v, %v; want two positions", name, needs, ok)
		}
		wantCheckAfter(t, n, "before", now, revocation.Revoked, revocation.CauseNone, before, after)
		wantCheckAfter(t, n, "after", now, revocation.Revoked, revocation.CauseNone, before, after)
	}
}

// With the consistency token of any kind of write, a node that lacks the write answers Unknown instead of its old
// verdict. That includes the writes that make a token Active again.
func TestCheckAfterCoversEveryKindOfWrite(t *testing.T) {
	t.Parallel()
	m := newMesh(t, Config{Durability: DurabilityMemory, Key: revocation.Key{1}}, "a", "b", "c")
	m.waitCaughtUp()
	a, b := m.nodes["a"], m.nodes["b"]
	issued := time.Now().Add(-time.Minute)
	write := func(requests ...revocation.Request) []string {
		t.Helper()
		results, receipt, err := a.Write(t.Context(), requests, WriteOptions{Ack: AckLocal})
		if err != nil || results[0].Err != nil || receipt.After == "" {
			t.Fatalf("Write = %+v, %+v, %v; want a receipt with a consistency token", results, receipt, err)
		}
		return []string{receipt.After}
	}

	type request = revocation.Request
	user := func(name string) revocation.Match { return match(t, "iss=i,sub="+name) }
	block := func(name string) request { return request{Action: revocation.Block, Match: user(name)} }
	unblock := func(name string) request { return request{Action: revocation.Unblock, Match: user(name)} }
	kinds := []struct {
		user   string // the sub and jti of the token, which also names the kind of write
		write  []request
		want   revocation.Status  // the verdict on the user's token after the write
		claims *revocation.Claims // the user's token; filled in below
		afters [][]string         // the consistency tokens of the write and of its repetition; filled in below
	}{
		{user: "cutoff", write: []request{{Match: user("cutoff")}}, want: revocation.Revoked},
		{user: "block", write: []request{block("block")}, want: revocation.Revoked},
		{user: "unblock", write: []request{unblock("unblock")}, want: revocation.Active},
		{user: "batch", write: []request{block("nobody"), unblock("batch")}, want: revocation.Active},
		// A cutoff that exempts the token.
		{user: "kept", want: revocation.Active, write: []request{
			{Match: user("kept"), Keep: []revocation.Match{match(t, "iss=i,jti=kept")}},
		}},
		// A revocation of the versions below 2. The token has version 1.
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

	// b gets the blocks that two of the writes will lift. Then a is partitioned.
	known := write(block("unblock"), block("batch"))
	m.waitUntil("b has the blocks", func() bool { return b.Holds(t.Context(), known) })
	m.cutLink["ab"]()
	m.cutLink["ac"]()

	// a takes the writes. The checks on b get a canceled context, so that they do not wait.
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	for i := range kinds {
		k := &kinds[i]
		k.afters = [][]string{write(k.write...), write(k.write...)} // the table may cover the second one
		for _, after := range k.afters {
			if v := b.CheckAfter(canceled, k.claims, view.CheckOptions{}, after); v.Cause != revocation.CauseAfter {
				t.Errorf("CheckAfter(%s) without the write = %s (%s), want CauseAfter", k.user, v.Status, v.Cause)
			}
		}
	}

	// Once b has the writes, it gives the new verdicts.
	m.link("a", "b")
	for _, k := range kinds {
		m.waitUntil("b has the write", func() bool { return b.Holds(t.Context(), k.afters[1]) })
		for _, after := range k.afters {
			if v := b.CheckAfter(t.Context(), k.claims, view.CheckOptions{}, after); v.Status != k.want {
				t.Errorf("CheckAfter(%s) with the write = %s (%s), want %s", k.user, v.Status, v.Cause, k.want)
			}
		}
	}
}
