package client

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clientapi"
	"github.com/revokd/revokd/internal/shared/clock/clocktest"
	"github.com/revokd/revokd/internal/shared/view"
	"github.com/revokd/revokd/internal/testkit/rig"
)

// laterRing returns the fingerprint keys of another cluster that has changed its primary key twice. No replica can
// adopt that ring, but it compares as newer than those of the test nodes, so a client that was offered it ignores
// theirs.
func laterRing(t *testing.T) revocation.Ring {
	t.Helper()
	first, second := revocation.Key{8}, revocation.Key{9}
	ring, err := revocation.NewRing(first).Add(second)
	for _, k := range []revocation.Key{second, first} {
		if err == nil {
			ring, err = ring.Use(k.ID())
		}
	}
	if err != nil {
		t.Fatalf("building the ring: %v", err)
	}
	return ring
}

// After a rotation of the fingerprint key, clients of both modes find the records under the old and the new key. That
// holds for running and for new clients, for OnRevoked, and after a filter refresh.
func TestReplicasFollowKeyRotation(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		s.Revoke(t, rig.DenyOldTokens(t, 0, 10)...)

		modes := map[string]Mode{"full": Full, "filter": Filter}
		replicas := map[string]*Client{}
		called := make(chan string, 2)
		for name, mode := range modes {
			c := OpenReady(t, Config{Addrs: []string{s.Addr}, Mode: mode, AskTimeout: 10 * time.Second})
			replicas[name] = c
			c.OnRevoked(rig.AliceClaims(t, "old11"), func(revocation.Verdict) { called <- name })
		}

		// The tokens old0 to old9 are revoked under the old key, and old10 to old19 under the new one.
		next := revocation.Key{7}
		rig.ChangeKeys(t, s, node.KeyChange{Add: next})
		rig.ChangeKeys(t, s, node.KeyChange{Use: next.ID()})
		s.Revoke(t, rig.DenyOldTokens(t, 10, 10)...)
		for range modes {
			select {
			case <-called:
			case <-time.After(20 * time.Second):
				t.Fatal("OnRevoked has not called back within 20 s for a record under the new key")
			}
		}

		check := func() {
			t.Helper()
			for name, c := range replicas {
				WaitCaughtUp(t, c, s)
				for i := range 20 {
					if v := c.Check(rig.AliceClaims(t, fmt.Sprint("old", i))); v.Status != revocation.Revoked {
						t.Fatalf("%s: Check(old%d) = %s (%s), want Revoked", name, i, v.Status, v.Cause)
					}
				}
				WantStatus(t, c, "valid", revocation.Active)
			}
		}
		check()

		// Add clients that start after the rotation.
		for name, mode := range modes {
			cfg := Config{Addrs: []string{s.Addr}, Mode: mode, AskTimeout: 10 * time.Second}
			replicas["later "+name] = OpenReady(t, cfg)
		}
		check()

		// Replace the filters.
		for name, c := range replicas {
			if c.Status().Filter == nil {
				continue
			}
			f, err := c.fetchFilter(t.Context(), time.Millisecond)
			if err == nil {
				err = c.replaceFilter(f)
			}
			if err != nil {
				t.Fatalf("%s: fetching and replacing the filter: %v", name, err)
			}
		}
		check()
	})
}

// A replica that has not learned a new fingerprint key cannot take the records under it. It must become stale instead
// of answering Active beyond MaxStaleness, and it recovers once it gets the key.
func TestReplicaWithoutNewKeyBecomesStale(t *testing.T) {
	t.Parallel()
	for name, mode := range map[string]Mode{"full": Full, "filter": Filter} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			rig.InVirtualTime(t, func(t *testing.T) {
				s := rig.NewServer(t, rig.AnyPort)
				s.Revoke(t, rig.DenyOldTokens(t, 0, 10)...)
				c := OpenReady(t, Config{
					Addrs: []string{s.Addr}, Mode: mode, MaxStaleness: time.Second, AskTimeout: 10 * time.Second,
				})

				// Make the client ignore the rings that the node sends, and then rotate the key.
				c.mu.Lock()
				c.offeredRing = laterRing(t)
				c.mu.Unlock()
				next := revocation.Key{7}
				rig.ChangeKeys(t, s, node.KeyChange{Add: next})
				rig.ChangeKeys(t, s, node.KeyChange{Use: next.ID()})
				s.Revoke(t, rig.DenyOldTokens(t, 10, 10)...)
				acknowledged := time.Now()

				// Poll until the replica is stale. It may answer Active only for the MaxStaleness of 1 s.
				WaitWithin(t, c, 20*time.Second, "a verdict with CauseStale", func() bool {
					elapsed := time.Since(acknowledged)
					v := c.Check(rig.AliceClaims(t, "old11"))
					if v.Status == revocation.Active && elapsed > time.Second {
						t.Fatalf("Check = Active %s after the revocation, want no Active after 1 s", elapsed)
					}
					return v.Cause == revocation.CauseStale
				})
				WantStatus(t, c, "valid", revocation.Unknown)

				// Accept rings again, and end the session. The next one announces the new key.
				c.mu.Lock()
				c.offeredRing = revocation.Ring{}
				session := c.stream
				c.mu.Unlock()
				session.cancel()
				WaitWithin(t, c, 20*time.Second, "a Revoked verdict", func() bool {
					return c.Check(rig.AliceClaims(t, "old11")).Status == revocation.Revoked
				})
			})
		})
	}
}

// A message that violates the protocol ends the session.
func TestMalformedMessageEndsTheSession(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		c := OpenReady(t, Config{Addrs: []string{rig.NewServer(t, rig.AnyPort).Addr}})
		c.mu.Lock()
		session := c.stream
		c.mu.Unlock()

		if err := c.receive(session, []byte{0xff}); err == nil {
			t.Error("receive(a truncated frame) = nil, want an error")
		}
	})
}

// A replica that has all records is not ready until it knows the node's time. It would accept tokens that are older
// than any revocation that the node has kept.
func TestReplicaIsNotReadyWithoutNodesTime(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		c := OpenReady(t, Config{Addrs: []string{rig.NewServer(t, rig.AnyPort).Addr}})
		c.mu.Lock()
		defer c.mu.Unlock()

		c.nodeTimeSeenAt = math.MaxInt64 // ignores the times that the node has sent
		c.nodeTimeOffset.Store(0)
		for now, want := range map[int64]bool{0: false, time.Now().UnixMilli(): true} {
			c.ready.Store(false)
			c.now.Store(now)
			c.publishFreshness()
			if got := c.ready.Load(); got != want {
				t.Errorf("publishFreshness at the time %d sets ready to %t, want %t", now, got, want)
			}
		}
	})
}

// Operators find a stale replica by what it reports to its node.
func TestReplicaReportsItsStaleness(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		if got := *unopenedClient(t, Config{}).stalenessMillis(); got != -1 {
			t.Errorf("stalenessMillis() before the first sync = %d, want -1", got)
		}

		fake := clocktest.New(time.Now()) // so the growth is exact also under the race detector
		c := OpenReadyWith(t, Config{Addrs: []string{rig.NewServer(t, rig.AnyPort).Addr}}, clientapi.Hooks{Clock: fake})
		c.Close()
		before := *c.stalenessMillis()
		fake.Advance(time.Minute)
		if got := *c.stalenessMillis(); before < 0 || got-before != time.Minute.Milliseconds() {
			t.Errorf("stalenessMillis() = %d, then %d after a minute alone; want it to grow by that", before, got)
		}
	})
}

// A fingerprint key that arrives while the filter is being replaced reaches the next table too, and all later ones.
func TestNewKeyReachesNextTable(t *testing.T) {
	c := unopenedClient(t, Config{})
	if err := c.initPlaceholder(); err != nil {
		t.Fatalf("initPlaceholder: %v", err)
	}
	next, err := c.emptyTable()
	if err != nil {
		t.Fatalf("emptyTable: %v", err)
	}
	c.store.next = &view.Store{Table: next}
	ring, err := c.tableConfig.Ring.Add(revocation.Key{7})
	if err != nil {
		t.Fatalf("Add: %v", err)
	}

	c.offerRing(ring)
	for name, got := range map[string]revocation.Ring{
		"the current table": c.data.Load().table.Ring(), "the next one": next.Ring(), "later ones": c.tableConfig.Ring,
	} {
		if got != ring {
			t.Errorf("offerRing leaves %s with %d keys, want the new ring of 2", name, len(got.Keys()))
		}
	}
}
