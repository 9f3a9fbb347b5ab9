package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/testkit/logtest"
	"github.com/revokd/revokd/internal/testkit/modetest"
	"github.com/revokd/revokd/internal/testkit/sweep"
)

// keyringMesh is a mesh whose nodes have disks and key files. Each key file is in a directory of its own, which a test
// can remove to make writing the file fail.
type keyringMesh struct {
	*mesh
	cfgs map[string]Config // by name, for restarts
}

// newKeyringMesh starts linked nodes with short intervals and a short slack, and waits until they have caught up.
func newKeyringMesh(t *testing.T, names ...string) *keyringMesh {
	m := &keyringMesh{newMesh(t, Config{Key: revocation.Key{1}}), map[string]Config{}}
	m.names = names
	for i, name := range names {
		m.cfgs[name] = Config{
			Name: name, Key: revocation.Key{1}, Dir: filepath.Join(t.TempDir(), "journal"),
			RingFile: filepath.Join(t.TempDir(), "fingerprint.ring"), Cluster: &ClusterConfig{},
			Slack: time.Second, SweepEvery: 100 * time.Millisecond,
			ProbeEvery: 20 * time.Millisecond, MaxStaleness: time.Second,
			// A background compaction would leave too little garbage for a test that compacts by itself.
			compactEvery: time.Hour,
		}
		m.start(name, m.cfgs[name])
		for _, other := range names[:i] {
			m.link(other, name)
		}
	}

	t.Cleanup(func() {
		for _, stop := range m.stops {
			stop()
		}
	})
	m.waitCaughtUp()
	return m
}

// restart restarts a node, links it with all others, and waits until it has caught up.
func (m *keyringMesh) restart(name string) {
	m.stops[name]()
	m.start(name, m.cfgs[name])
	for _, other := range m.names {
		if other != name {
			m.link(other, name)
		}
	}
	m.waitUntil(name+" has caught up again", func() bool { return m.nodes[name].caughtUp.Load() })
}

// changeKeys changes the keys at the named node, which must succeed, and waits until all nodes have the new ring.
func (m *keyringMesh) changeKeys(name string, c KeyChange) {
	m.t.Helper()
	if err := m.nodes[name].ChangeKeys(m.t.Context(), c, 20*time.Second); err != nil {
		m.t.Fatalf("ChangeKeys(%+v) at %s = %v, want nil", c, name, err)
	}
	m.waitSameRing()
}

// waitSameRing waits until all nodes have the same ring.
func (m *keyringMesh) waitSameRing() {
	m.t.Helper()
	m.waitUntil("all nodes have the same ring", func() bool {
		for _, name := range m.names {
			if m.nodes[name].table.Ring() != m.nodes[m.names[0]].table.Ring() {
				return false
			}
		}
		return true
	})
}

// revoke revokes the token jti at the named node for the time life, and waits until all nodes have confirmed.
func (m *keyringMesh) revoke(name, jti string, life time.Duration) error {
	r := revocation.Request{Match: match(m.t, "iss=i,jti="+jti), ExpiresAt: time.Now().Add(life).UnixMilli()}
	_, _, err := m.nodes[name].Write(m.t.Context(), []revocation.Request{r}, WriteOptions{Ack: AckAll})
	return err
}

// A cluster rotates its fingerprint key twice, under writes and restarts. Every acknowledged revocation stays in force
// on all nodes until it expires, no node refuses to start, and the old keys are dropped in the end. The full sweep runs
// in real time, where more writes overlap each step.
func TestKeyRotationKeepsRevocationsInForce(t *testing.T) {
	t.Parallel()
	if sweep.Full(t) {
		rotateUnderWrites(t, time.Millisecond)
		return
	}
	inVirtualTime(t, func(t *testing.T) { rotateUnderWrites(t, 100*time.Millisecond) })
}

// rotateUnderWrites rotates the key twice while all nodes write. pause is the time between the writes of each node, and
// before each round of checks.
func rotateUnderWrites(t *testing.T, pause time.Duration) {
	m := newKeyringMesh(t, "a", "b", "c")
	type written struct {
		jti   string
		acked time.Time
		until time.Time // when the revocation expires
	}
	var mu sync.Mutex
	var acknowledged []written
	var counts [3]int // acknowledged writes, by node
	// A write or a restart takes its node out of the channel, so that they exclude each other. A mutex would stop
	// virtual time.
	var idleNode [3]chan *Node
	for w, name := range m.names {
		idleNode[w] = make(chan *Node, 1)
		idleNode[w] <- m.nodes[name]
	}

	// Each node writes revocations that live for three seconds.
	ctx, cancel := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	for w := range 3 {
		writers.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				n := <-idleNode[w]
				jti, life := fmt.Sprintf("w%d-%d", w, i), 3*time.Second
				until := time.Now().Add(life)
				r := revocation.Request{Match: match(t, "iss=i,jti="+jti), ExpiresAt: until.UnixMilli()}
				opts := WriteOptions{Ack: AckQuorum, AckTimeout: 5 * time.Second}
				_, _, err := n.Write(ctx, []revocation.Request{r}, opts)
				idleNode[w] <- n
				if err == nil {
					mu.Lock()
					acknowledged = append(acknowledged, written{jti, time.Now(), until})
					counts[w]++
					mu.Unlock()
				}
				time.Sleep(pause) // leaves CPU time for the rest of the test
			}
		})
	}
	stop := sync.OnceFunc(func() { cancel(); writers.Wait() })
	defer stop()

	restart := func() {
		w := rand.IntN(3)
		<-idleNode[w]
		defer func() { idleNode[w] <- m.nodes[m.names[w]] }()
		m.restart(m.names[w])
	}

	// No node may call a token active whose revocation is live and was acknowledged longer ago than MaxStaleness.
	checkRevocations := func() {
		t.Helper()
		time.Sleep(pause) // so that there are writes between any two steps
		mu.Lock()
		list := append([]written(nil), acknowledged...)
		mu.Unlock()
		// Check only the latest thousand, to keep each round short.
		for _, d := range list[max(0, len(list)-1000):] {
			for _, name := range m.names {
				before := time.Now()
				v := m.nodes[name].Check(claimsAt(t, d.until.Add(-time.Minute), d.jti))
				if before.Sub(d.acked) > time.Second && time.Now().Before(d.until) && v.Status == revocation.Active {
					t.Fatalf("Check(%s) at %s = %v, want anything but active", d.jti, name, v)
				}
			}
		}
	}

	// Add a key, use it, and drop the old one, with a restart of a random node after each step.
	current := revocation.Key{1}
	for round := range byte(2) {
		next := revocation.Key{2, round}
		m.changeKeys(m.names[rand.IntN(3)], KeyChange{Add: next})
		restart()
		checkRevocations()
		m.changeKeys(m.names[rand.IntN(3)], KeyChange{Use: next.ID()})
		restart()
		checkRevocations()
		m.waitUntil("the records of the older key have expired", func() bool {
			checkRevocations()
			err := m.nodes["a"].ChangeKeys(t.Context(), KeyChange{Drop: current.ID()}, time.Second)
			if err != nil && !errors.Is(err, ErrKeys) {
				t.Fatalf("ChangeKeys(drop the old key) = %v, want nil or ErrKeys", err)
			}
			// Even after an error the change may be in force on a, and reach the others a little later.
			return len(m.nodes["a"].Keys()) == 1
		})
		m.waitSameRing()
		restart()
		checkRevocations()
		current = next
	}

	stop()
	m.waitUntil("all nodes have the same number of records", func() bool {
		a := m.nodes["a"].Status().Table.Items
		return a == m.nodes["b"].Status().Table.Items && a == m.nodes["c"].Status().Table.Items
	})
	for w, n := range counts {
		if n == 0 {
			t.Errorf("%s had no write acknowledged, want at least one", m.names[w])
		}
	}
	for _, name := range m.names {
		if got := m.nodes[name].Keys(); len(got) != 1 || got[0].ID != current.ID() {
			t.Errorf("Keys() at %s = %+v, want only %s", name, got, current.ID())
		}
	}
}

// A node that cannot write its key file neither takes nor confirms records under a new key, and becomes stale instead
// of calling their tokens active. It catches up once it can write the file.
func TestNodeThatCannotStoreKeysBecomesStaleAndRecovers(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		m := newKeyringMesh(t, "a", "b", "c")
		// Without its directory, c cannot write its key file.
		if err := os.Remove(filepath.Dir(m.cfgs["c"].RingFile)); err != nil {
			t.Fatalf("os.Remove: %v", err)
		}

		// The new key does not reach c, so the cluster refuses to use it.
		next := revocation.Key{2}
		err := m.nodes["a"].ChangeKeys(t.Context(), KeyChange{Add: next}, time.Second)
		if why := new(KeysError); !errors.As(err, &why) || !strings.HasSuffix(why.Why, "not yet on c") {
			t.Fatalf("ChangeKeys(add) = %v, want a KeysError that ends in \"not yet on c\"", err)
		}
		err = m.nodes["a"].ChangeKeys(t.Context(), KeyChange{Use: next.ID()}, 100*time.Millisecond)
		if why := new(KeysError); !errors.As(err, &why) || !strings.HasSuffix(why.Why, ": c") {
			t.Fatalf("ChangeKeys(use) = %v, want a KeysError that names c", err)
		}

		// Force a and b to use the key anyway.
		for _, name := range []string{"a", "b"} {
			ring, err := m.nodes[name].table.Ring().Use(next.ID())
			if err == nil {
				err = m.nodes[name].adoptRing(ring)
			}
			if err != nil {
				t.Fatalf("use the new key at %s: %v", name, err)
			}
		}
		now := time.Now()
		r := revocation.Request{Match: match(t, "iss=i,jti=1"), ExpiresAt: now.Add(time.Hour).UnixMilli()}
		opts := WriteOptions{Ack: AckAll, AckTimeout: 2 * time.Second}
		_, receipt, err := m.nodes["a"].Write(t.Context(), []revocation.Request{r}, opts)
		if !errors.Is(err, ErrAck) || len(receipt.Unconfirmed) != 1 || receipt.Unconfirmed[0] != "c" {
			t.Fatalf("Write(under the new key) = %+v, %v; want ErrAck with only c unconfirmed", receipt, err)
		}
		c := m.nodes["c"]
		m.waitUntil("c is stale", func() bool { return c.Check(claimsAt(t, now, "1")).Cause == revocation.CauseStale })
		if !c.table.Ring().Single() {
			t.Fatalf("Ring() at c = %s, want only the first key", c.table.Ring())
		}
		if len(c.journal.Keys(metaKeyIDPrefix)) != 0 {
			t.Fatalf("the journal of c lists the keys %v, want none", c.journal.Keys(metaKeyIDPrefix))
		}

		// With its directory back, c stores the keys and gets the record for good.
		if err := os.Mkdir(filepath.Dir(m.cfgs["c"].RingFile), 0o700); err != nil {
			t.Fatalf("os.Mkdir: %v", err)
		}
		m.waitUntil("c has the record", func() bool {
			return c.Check(claimsAt(t, now, "1")).Status == revocation.Revoked
		})
		m.waitSameRing()
		m.restart("c")
		if v := m.nodes["c"].Check(claimsAt(t, now, "1")); v.Status != revocation.Revoked {
			t.Fatalf("Check at c after a restart = %v, want revoked", v)
		}
	})
}

// A new node has only the first key, which the cluster has dropped. It gets the current keys from its peers, and then
// their records.
func TestNewNodeJoinsAfterFirstKeyWasDropped(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		m := newKeyringMesh(t, "a", "b")
		next := revocation.Key{2}
		m.changeKeys("a", KeyChange{Add: next})
		m.changeKeys("b", KeyChange{Use: next.ID()})
		m.changeKeys("a", KeyChange{Drop: revocation.Key{1}.ID()})
		now := time.Now()
		for i := range 50 {
			if err := m.revoke("a", fmt.Sprint(i), time.Hour); err != nil {
				t.Fatalf("revoke: %v", err)
			}
		}

		// c joins.
		m.names = append(m.names, "c")
		m.cfgs["c"] = m.cfgs["a"]
		c := m.cfgs["c"]
		c.Name = "c"
		c.Dir = filepath.Join(t.TempDir(), "journal")
		c.RingFile = filepath.Join(t.TempDir(), "fingerprint.ring")
		m.cfgs["c"] = c
		m.start("c", c)
		m.link("a", "c")
		m.link("b", "c")
		m.waitCaughtUp()
		for i := range 50 {
			m.waitUntil("the token is revoked at c", func() bool {
				return m.nodes["c"].Check(claimsAt(t, now, fmt.Sprint(i))).Status == revocation.Revoked
			})
		}
		m.waitSameRing()
	})
}

// When two nodes add different keys at once, all nodes end up with the same one of them. Only the caller whose key won
// gets no error.
func TestOneOfTwoConcurrentKeyAdditionsWins(t *testing.T) {
	t.Parallel()
	m := newKeyringMesh(t, "a", "b", "c")
	for round := range byte(5) {
		var errs [2]error
		var both sync.WaitGroup
		for i, name := range []string{"a", "b"} {
			both.Go(func() {
				add := KeyChange{Add: revocation.Key{9, round, byte(i)}}
				errs[i] = m.nodes[name].ChangeKeys(t.Context(), add, 20*time.Second)
			})
		}
		both.Wait()
		m.waitSameRing()

		keys := m.nodes["c"].Keys()
		if len(keys) != 2 {
			t.Fatalf("Keys() = %+v, want 2", keys)
		}
		for i, err := range errs {
			if has := keys[1].ID == (revocation.Key{9, round, byte(i)}).ID(); has != (err == nil) {
				t.Fatalf("ChangeKeys %d = %v, and its key is in the ring: %t; want success exactly if it is",
					i, err, has)
			}
		}
		m.changeKeys("c", KeyChange{Drop: keys[1].ID}) // back to one key for the next round
	}
}

// A node that knows that its key was dropped, but cannot store the new ring, refuses writes. No peer would accept a
// record under the old key, and that record would keep the node from ever adopting the ring.
func TestNodeRefusesWritesUnderADroppedKey(t *testing.T) {
	t.Parallel()
	m := newKeyringMesh(t, "a", "b")
	next := revocation.Key{2}
	m.changeKeys("a", KeyChange{Add: next})
	m.changeKeys("b", KeyChange{Use: next.ID()})
	m.changeKeys("a", KeyChange{Drop: revocation.Key{1}.ID()})

	// c joins with only the first key. The directory of its key file does not exist yet.
	dir := filepath.Join(t.TempDir(), "later")
	m.names = append(m.names, "c")
	c := m.cfgs["a"]
	c.Name = "c"
	c.Dir = filepath.Join(t.TempDir(), "journal")
	c.RingFile = filepath.Join(dir, "fingerprint.ring")
	m.cfgs["c"] = c
	m.start("c", c)

	// While the lock keeps c from trying the peers' ring, c must not count as caught up.
	keys := &m.nodes["c"].ring
	r := m.nodes["c"].replicator
	keys.changeMu.Lock()
	m.link("a", "c")
	m.link("b", "c")
	m.waitUntil("c has the records of its peers", func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		return r.core != nil && r.core.Leveled()
	})
	r.refreshStaleness()
	early := m.nodes["c"].caughtUp.Load()
	keys.changeMu.Unlock()
	if early {
		t.Fatal("c counts as caught up before it has tried the peers' keys, want it to wait")
	}

	m.waitUntil("c has caught up and retired its key", func() bool {
		return m.nodes["c"].caughtUp.Load() && m.nodes["c"].table.Leaving() // Leaving: the key in use is retired
	})
	now := time.Now()
	request := revocation.Request{Match: match(t, "iss=i,jti=1"), ExpiresAt: now.Add(time.Hour).UnixMilli()}
	_, _, err := m.nodes["c"].Write(t.Context(), []revocation.Request{request}, WriteOptions{Ack: AckLocal})
	if !errors.Is(err, ErrNotReady) {
		t.Fatalf("Write(with only a dropped key) = %v, want ErrNotReady", err)
	}

	// Once c can store the ring, it takes writes.
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatalf("os.Mkdir: %v", err)
	}
	m.waitSameRing()
	if err := m.revoke("c", "1", time.Hour); err != nil {
		t.Fatalf("revoke: %v", err)
	}
	m.waitUntil("the token is revoked at a", func() bool {
		return m.nodes["a"].Check(claimsAt(t, now, "1")).Status == revocation.Revoked
	})
}

// If two nodes add different keys at once, only one of the two rings wins. A node that wrote records while it had the
// losing ring can still restart, and restore its backup, with the winning ring.
func TestNodeRestartsAfterItsAddedKeyLost(t *testing.T) {
	cfg := Config{
		Key: testKey, Clock: clock.System(), Dir: filepath.Join(t.TempDir(), "journal"),
		RingFile: filepath.Join(t.TempDir(), "fingerprint.ring"), Slack: time.Second,
	}

	// Make two rings that each add another key, and order them so that rings[0] loses against rings[1].
	var rings [2]revocation.Ring
	for i := range rings {
		var err error
		if rings[i], err = revocation.NewRing(cfg.Key).Add(revocation.Key{2, byte(i)}); err != nil {
			t.Fatalf("Add: %v", err)
		}
	}
	if rings[0].Compare(rings[1]) > 0 {
		rings[0], rings[1] = rings[1], rings[0]
	}

	// The node adopts the losing ring and then the winning one, and writes a record with each.
	now := time.Now()
	n, stop := runNode(t, cfg)
	for i, ring := range rings {
		if err := n.adoptRing(ring); err != nil {
			t.Fatalf("adoptRing: %v", err)
		}
		r := revocation.Request{
			Match: match(t, "iss=i,jti="+strconv.Itoa(i)), ExpiresAt: now.Add(time.Hour).UnixMilli(),
		}
		if _, _, err := n.Write(t.Context(), []revocation.Request{r}, WriteOptions{}); err != nil {
			t.Fatalf("Write: %v", err)
		}
	}
	var backup bytes.Buffer
	if _, err := n.Backup(t.Context(), &backup); err != nil {
		t.Fatalf("Backup: %v", err)
	}
	stop()

	// After a restart it has the winning ring and both records.
	n, stop = runNode(t, cfg)
	defer stop()
	for i := range rings {
		v := n.Check(claimsAt(t, now, strconv.Itoa(i)))
		if n.table.Ring() != rings[1] {
			t.Fatalf("Ring() after the restart = %s, want %s", n.table.Ring(), rings[1])
		}
		if v.Status != revocation.Revoked {
			t.Fatalf("Check(token %d) after the restart = %v, want revoked", i, v)
		}
	}
	if _, err := RestoreJournal(t.Context(), filepath.Join(t.TempDir(), "restored"), rings[1], &backup); err != nil {
		t.Fatalf("RestoreJournal: %v", err)
	}
}

// A change of the keys that could not be written to the key file is retried, even on a single node that no peer reminds
// of it.
func TestKeyChangeIsRetriedAfterDiskFailure(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "later")
		n, stop := runNode(t, Config{
			Key: testKey, Clock: newRuntimeClock(), Slack: time.Second,
			Dir: filepath.Join(t.TempDir(), "journal"), RingFile: filepath.Join(dir, "fingerprint.ring"),
		})
		defer stop()

		// The directory of the key file does not exist yet.
		next := revocation.Key{2}
		err := n.ChangeKeys(t.Context(), KeyChange{Add: next}, 0)
		if !errors.Is(err, ErrKeys) {
			t.Fatalf("ChangeKeys(without the directory) = %v, want ErrKeys", err)
		}
		if !n.table.Ring().Single() {
			t.Fatalf("Ring() = %s, want only the first key", n.table.Ring())
		}

		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatalf("os.Mkdir: %v", err)
		}
		for changed := n.ring.nextChange(); n.table.Ring().Single(); changed = n.ring.nextChange() {
			select {
			case <-changed:
			case <-time.After(20 * time.Second):
				t.Fatal("the ring has one key after 20 s, want the change to be retried")
			}
		}
		if err := n.ChangeKeys(t.Context(), KeyChange{Use: next.ID()}, 0); err != nil {
			t.Fatalf("ChangeKeys: %v", err)
		}
	})
}

// When one node starts using a key while another drops it, exactly one of the changes succeeds, and the ring shows that
// one.
func TestOneOfTwoConflictingKeyChangesWins(t *testing.T) {
	t.Parallel()
	m := newKeyringMesh(t, "a", "b", "c")
	for round := range byte(10) {
		old, next := m.nodes["c"].Keys()[0].ID, revocation.Key{8, round}
		m.changeKeys("c", KeyChange{Add: next})

		var use, drop error
		var both sync.WaitGroup
		both.Go(func() { use = m.nodes["a"].ChangeKeys(t.Context(), KeyChange{Use: next.ID()}, 20*time.Second) })
		both.Go(func() { drop = m.nodes["b"].ChangeKeys(t.Context(), KeyChange{Drop: next.ID()}, 20*time.Second) })
		both.Wait()
		m.waitSameRing()

		keys := m.nodes["c"].Keys()
		switch {
		case use == nil && drop == nil:
			t.Fatalf("both Use and Drop succeeded, want only one; Keys() = %+v", keys)
		case use == nil && keys[0].ID != next.ID(), drop == nil && len(keys) != 1, use != nil && drop != nil:
			t.Fatalf("Use = %v, Drop = %v, Keys() = %+v; want one success that the keys reflect", use, drop, keys)
		}
		if len(keys) == 2 { // Use has won: go back to one key for the next round
			m.changeKeys("c", KeyChange{Drop: old})
		}
	}
}

// wantKeysRefused fails the test unless the named node refuses the change with a reason that contains why.
func (m *keyringMesh) wantKeysRefused(name string, c KeyChange, why string) {
	m.t.Helper()
	err := m.nodes[name].ChangeKeys(m.t.Context(), c, 300*time.Millisecond)
	if reason := new(KeysError); !errors.As(err, &reason) || !strings.Contains(reason.Why, why) {
		m.t.Fatalf("ChangeKeys at %s = %v, want a KeysError with %q", name, err, why)
	}
}

// A node that is not a voter refuses to change the keys.
func TestOnlyAVoterChangesKeys(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		m := newKeyringMesh(t, "a", "b", "c")
		// Give c a later list of voters, which lacks it.
		m.nodes["c"].setVoters(replication.Voters{Number: 2, Hash: 8, Names: []string{"a", "b"}}, false)
		m.wantKeysRefused("c", KeyChange{Add: revocation.Key{2}}, "not a voter")
	})
}

// A key cannot be dropped while there are live records under it, because their tokens would become active again.
func TestKeyWithLiveRecordsCannotBeDropped(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		m := newKeyringMesh(t, "a", "b", "c")
		first, next := revocation.Key{1}, revocation.Key{2} // the mesh starts with first
		m.changeKeys("a", KeyChange{Add: next})
		if err := m.revoke("b", "1", time.Hour); err != nil { // under first, which is still in use
			t.Fatalf("revoke: %v", err)
		}
		m.changeKeys("a", KeyChange{Use: next.ID()})

		m.wantKeysRefused("a", KeyChange{Drop: first.ID()}, "may have live records under it for")
	})
}

// While a voter is down, a change of the keys is refused with the name of that voter.
func TestChangeKeysNeedsAllVoters(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		m := newKeyringMesh(t, "a", "b", "c")
		first, next := revocation.Key{1}, revocation.Key{2} // the mesh starts with first
		m.changeKeys("a", KeyChange{Add: next})
		m.changeKeys("a", KeyChange{Use: next.ID()})

		m.stops["c"]()
		m.waitUntil("a has lost its session with c", func() bool { return !m.nodes["a"].replicator.connected("c") })
		m.wantKeysRefused("a", KeyChange{Use: first.ID()}, ": c") // the reason ends with the missing nodes
	})
}

// A request to use the key that is in use already is invalid. The caller is told so even while a voter is down.
func TestUsingTheKeyInUseIsInvalid(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		m := newKeyringMesh(t, "a", "b", "c")
		next := revocation.Key{2}
		m.changeKeys("a", KeyChange{Add: next})
		m.changeKeys("a", KeyChange{Use: next.ID()})
		m.stops["c"]()
		m.waitUntil("a has lost its session with c", func() bool { return !m.nodes["a"].replicator.connected("c") })

		err := m.nodes["a"].ChangeKeys(t.Context(), KeyChange{Use: next.ID()}, time.Second)
		if !errors.Is(err, revocation.ErrInvalid) {
			t.Fatalf("ChangeKeys(use the key in use) = %v, want ErrInvalid", err)
		}
	})
}

// The key file is written before the journal uses a new key, so a crash can leave the file ahead of the journal, and
// the node then starts. A file that lacks a key of the journal cannot come from a crash, and stops a start or a
// restore. The subtests share one journal with records under two keys, and run in order.
func TestKeyFileMayBeNewerThanJournalButNotOlder(t *testing.T) {
	t.Parallel()
	cfg := Config{
		Key: testKey, Clock: clock.System(), Dir: filepath.Join(t.TempDir(), "journal"),
		RingFile: filepath.Join(t.TempDir(), "fingerprint.ring"), Slack: time.Second,
	}
	next := revocation.Key{2}
	ring, err := revocation.NewRing(cfg.Key).Add(next)
	if err != nil {
		t.Fatalf("Add: %v", err)
	}
	writeKeyFile := func(t *testing.T, r revocation.Ring) {
		t.Helper()
		b, _ := r.MarshalBinary()
		if err := os.WriteFile(cfg.RingFile, b, 0o600); err != nil {
			t.Fatalf("os.WriteFile: %v", err)
		}
	}
	now := time.Now()
	revoke := func(n *Node, jti string, life time.Duration) {
		t.Helper()
		r := revocation.Request{Match: match(t, "iss=i,jti="+jti), ExpiresAt: now.Add(life).UnixMilli()}
		if _, _, err := n.Write(t.Context(), []revocation.Request{r}, WriteOptions{}); err != nil {
			t.Fatalf("Write: %v", err)
		}
	}

	n, stop := runNode(t, cfg)
	revoke(n, "1", time.Hour)
	stop()

	// A crash right after the key file was written.
	writeKeyFile(t, ring)
	n, stop = runNode(t, cfg)
	if n.table.Ring() != ring {
		t.Fatalf("Ring() = %s, want that of the file, %s", n.table.Ring(), ring)
	}
	if n.Check(claimsAt(t, now, "1")).Status != revocation.Revoked {
		t.Fatal("token 1 is not revoked after a start with a newer key file, want revoked")
	}

	// The journal gets records under both keys.
	if err := n.ChangeKeys(t.Context(), KeyChange{Use: next.ID()}, 0); err != nil {
		t.Fatalf("ChangeKeys: %v", err)
	}
	revoke(n, "2", time.Hour)
	used := n.table.Ring()
	if info, err := os.Stat(cfg.RingFile); err != nil || !modetest.Has(info, 0o600) {
		t.Fatalf("Stat(the key file) = %v, %v; want mode 0600", info, err)
	}
	var backup bytes.Buffer
	if _, err := n.Backup(t.Context(), &backup); err != nil {
		t.Fatalf("Backup: %v", err)
	}
	stop()
	older := revocation.NewRing(cfg.Key) // lacks next

	t.Run("a restart finds the records under both keys", func(t *testing.T) {
		// The key file is the one that ChangeKeys has written.
		n, stop := runNode(t, cfg)
		for _, jti := range []string{"1", "2"} {
			v := n.Check(claimsAt(t, now, jti))
			if n.table.Ring() != used {
				t.Fatalf("Ring() after a restart = %s, want %s", n.table.Ring(), used)
			}
			if v.Status != revocation.Revoked {
				t.Fatalf("Check(token %s) after a restart = %v, want revoked", jti, v)
			}
		}
		stop()
	})

	t.Run("a start needs a key file with the keys of the journal", func(t *testing.T) {
		wantStartRefused := func(keyFile string) {
			t.Helper()
			cfg := cfg
			cfg.Name = "n"
			n, err := New(cfg)
			if err == nil {
				err = errors.Join(n.Run(t.Context()), n.Close())
			}
			if !errors.Is(err, revocation.ErrKey) || !strings.Contains(err.Error(), cfg.RingFile) {
				t.Fatalf("New and Run(%s) = %v, want ErrKey with the path of the key file", keyFile, err)
			}
		}
		writeKeyFile(t, older)
		wantStartRefused("an older key file")
		if err := os.Remove(cfg.RingFile); err != nil {
			t.Fatalf("os.Remove: %v", err)
		}
		wantStartRefused("no key file")
		writeKeyFile(t, revocation.NewRing(next))
		wantStartRefused("the key file of another cluster")
	})

	t.Run("a restore needs a ring with the keys of the backup", func(t *testing.T) {
		writeKeyFile(t, used)
		restored := cfg
		restored.Dir = filepath.Join(t.TempDir(), "journal")
		if _, err := RestoreJournal(t.Context(), restored.Dir, used, bytes.NewReader(backup.Bytes())); err != nil {
			t.Fatalf("RestoreJournal: %v", err)
		}
		n, stop := runNode(t, restored)
		if v := n.Check(claimsAt(t, now, "2")); v.Status != revocation.Revoked {
			t.Fatalf("Check(token 2) after the restore = %v, want revoked", v)
		}
		stop()
		dir := filepath.Join(t.TempDir(), "journal")
		_, err := RestoreJournal(t.Context(), dir, older, bytes.NewReader(backup.Bytes()))
		if !errors.Is(err, revocation.ErrKey) {
			t.Fatalf("RestoreJournal(an older ring) = %v, want ErrKey", err)
		}
	})

	t.Run("records under a dropped key are ignored", func(t *testing.T) {
		// A key is dropped only after its records have expired. So records under a dropped key are ignored with a
		// warning, even if they seem live.
		withoutFirstKey, err := used.Drop(cfg.Key.ID())
		if err != nil {
			t.Fatalf("Drop: %v", err)
		}
		writeKeyFile(t, withoutFirstKey)
		var log logtest.Buffer
		cfg := cfg
		cfg.Logger = hclog.New(&hclog.LoggerOptions{Output: &log})
		n, stop := runNode(t, cfg)
		defer stop()
		if !strings.Contains(log.String(), "live records are ignored") || !strings.Contains(log.String(), "records=1") {
			t.Fatalf("log = %q, want a warning that 1 live record is ignored", log.String())
		}
		a, b := n.Check(claimsAt(t, now, "1")), n.Check(claimsAt(t, now, "2"))
		if a.Status != revocation.Active {
			t.Fatalf("Check(token 1, under the dropped key) = %v, want active", a)
		}
		if b.Status != revocation.Revoked {
			t.Fatalf("Check(token 2, under the remaining key) = %v, want revoked", b)
		}
	})
}

// A node with a journal but no key file refuses to add a key. After a restart it could not look up the records under
// that key.
func TestChangeKeysNeedsAKeyFile(t *testing.T) {
	n, stop := runNode(t, Config{Dir: filepath.Join(t.TempDir(), "journal")})
	defer stop()
	err := n.ChangeKeys(t.Context(), KeyChange{Add: revocation.Key{9}}, time.Second)
	if !errors.Is(err, ErrKeys) {
		t.Fatalf("ChangeKeys(without a key file) = %v, want ErrKeys", err)
	}
	if !n.table.Ring().Single() {
		t.Fatalf("Ring() = %s, want only the first key", n.table.Ring())
	}
}

// Bans do not keep a key in use, but it is dropped only on request. They then end on all nodes, also after a restart
// or if a peer sends them again. One that was repeated under the new key stays.
func TestDroppedKeyEndsItsBansOnRequest(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		m := newKeyringMesh(t, "a", "b", "c")
		ban := func(user string) revocation.Request {
			return revocation.Request{Action: revocation.Block, Match: match(t, "iss=i,sub="+user)}
		}
		mustWrite(t, m.nodes["a"], ban("alice"))
		bob := mustWrite(t, m.nodes["a"], ban("bob"))
		old, _, _ := m.nodes["a"].table.Held(revocation.Record{Fingerprint: bob.Fingerprint}, m.nodes["a"].Now())

		first, next := revocation.Key{1}, revocation.Key{2}
		m.changeKeys("a", KeyChange{Add: next})
		m.changeKeys("a", KeyChange{Use: next.ID()})
		mustWrite(t, m.nodes["b"], ban("alice"))
		m.wantKeysRefused("a", KeyChange{Drop: first.ID()}, "rules without an end")
		m.changeKeys("a", KeyChange{Drop: first.ID(), EndRules: true})
		m.restart("c")
		m.changeKeys("a", KeyChange{Add: revocation.Key{3}}) // it takes the slot of the first key

		for name, n := range m.nodes {
			if _, err := n.table.Merge(old, 0, n.Now(), false); err != nil {
				t.Errorf("Merge(a ban under the dropped key) at %s = %v, want it ignored", name, err)
			}
			wantStatus(t, n, aliceToken(t, time.Now(), ""), revocation.Revoked)
			if _, kept := n.table.Get(bob.Fingerprint, n.Now()); kept {
				t.Errorf("%s has a record under the dropped key, want none", name)
			}
		}
	})
}
