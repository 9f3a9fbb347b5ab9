package client

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/view"
	"github.com/revokd/revokd/internal/testkit/rig"
	"github.com/revokd/revokd/ttlstore"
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

// A policy with a longer lifetime would accept tokens whose revocations are evicted. So the policy in force gives way
// only to a readable one from the same cluster that was asked for later. It also reaches the next filter's table.
func TestOnlyNewerPolicyOfOwnClusterApplies(t *testing.T) {
	c := unopenedClient(t, Config{})
	next, err := revocation.NewTable(revocation.TableConfig{
		Ring: revocation.NewRing(rig.Key), Store: ttlstore.Config{Heap: true, Shards: 1},
	})
	if err := errors.Join(err, c.initPlaceholder()); err != nil {
		t.Fatalf("making the tables: %v", err)
	}
	c.store.next = &view.Store{Table: next}
	policy := func(lifetime time.Duration) []byte {
		text, err := json.Marshal(rig.OneIssuerConfig(lifetime).Policy)
		if err != nil {
			t.Fatalf("json.Marshal: %v", err)
		}
		return text
	}

	early := c.nextPolicyRequest()
	for _, step := range []struct {
		name    string
		request uint64
		ring    revocation.KeyID
		text    []byte
		want    time.Duration
	}{
		{"the first answer", c.nextPolicyRequest(), c.ringID, policy(time.Hour), time.Hour},
		{"a late answer", early, c.ringID, policy(2 * time.Hour), time.Hour},
		{"another cluster's", c.nextPolicyRequest(), c.ringID + 1, policy(2 * time.Hour), time.Hour},
		{"an unreadable one", c.nextPolicyRequest(), c.ringID, []byte("{"), time.Hour},
		{"a newer one", c.nextPolicyRequest(), c.ringID, policy(time.Minute), time.Minute},
	} {
		c.applyPolicy(step.request, step.ring, step.text)
		for name, table := range map[string]*revocation.Table{"current": c.data.Load().table, "next": next} {
			if got := table.Policy().Default.MaxTokenLifetime; got != step.want {
				t.Errorf("applyPolicy(%s) leaves the %s table the lifetime %s, want %s",
					step.name, name, got, step.want)
			}
		}
	}
}

// A check may miss the cache just before another check's answer arrives. It must then use that answer too.
func TestLateCheckUsesCachedLookup(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		s.Revoke(t, rig.DenyOldTokens(t, 0, 10)...)
		c := OpenReady(t, Config{Addrs: []string{s.Addr}, Mode: Filter, AskTimeout: 10 * time.Second})
		WantStatus(t, c, "old1", revocation.Revoked)

		late := &filterQuery{filtered: c.data.Load().filtered, known: map[revocation.Fingerprint]answer{}}
		late.missing = slices.Collect(maps.Keys(late.filtered.answers))
		if ok := c.lookUpMissing(late); !ok || len(late.known) != 1 || c.Status().Filter.Asks != 1 {
			t.Errorf("lookUpMissing = %t with %d answers, want true with 1 and no further lookup", ok, len(late.known))
		}
	})
}

// A policy that arrives while a new filter is being prepared stays in force after the switch.
func TestFilterRefreshKeepsNewPolicy(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		c := OpenReady(t, Config{Addrs: []string{s.Addr}, Mode: Filter})
		WaitCaughtUp(t, c, s)
		f, err := c.fetchFilter(t.Context(), 0)
		if err != nil {
			t.Fatalf("fetchFilter: %v", err)
		}

		// Set the policy on the table only, as if it had arrived after the next table's configuration was read.
		policy := revocation.Policy{Default: revocation.Settings{MaxTokenLifetime: time.Minute}}
		if err := policy.Validate(); err != nil {
			t.Fatalf("Validate: %v", err)
		}
		c.data.Load().table.SetPolicy(&policy)

		if err := c.replaceFilter(f); err != nil {
			t.Fatalf("replaceFilter: %v", err)
		}
		if got := c.data.Load().table.Policy().Default.MaxTokenLifetime; got != time.Minute {
			t.Errorf("MaxTokenLifetime after replaceFilter = %s, want %s", got, time.Minute)
		}
	})
}

// A revocation reaches its registrations even if the index has no room for its claim names.
func TestOnRevokedWorksWithFullIndex(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		s.Revoke(t, rig.DenyOldTokens(t, 0, 1)...)
		c := OpenReady(t, Config{Addrs: []string{s.Addr}})
		var called atomic.Int32
		for i := range watchBatch + 1 {
			c.OnRevoked(rig.AliceClaims(t, fmt.Sprint(i)), func(revocation.Verdict) { called.Add(1) })
		}

		c.watch.mu.Lock()
		c.watch.lists = slices.Repeat(c.watch.lists, maxLists)
		c.watch.mu.Unlock()
		s.Revoke(t, revocation.Request{Match: rig.ParseMatch(t, "iss=i,sub=alice")})
		WaitFor(t, c, "all callbacks", func() bool { return called.Load() == watchBatch+1 })
	})
}

// A registration leaves nothing in the index, whether it is stopped, is called back, or has nil claims.
func TestOnRevokedLeavesNothingBehind(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		s.Revoke(t, rig.DenyOldTokens(t, 0, 1)...)
		c := OpenReady(t, Config{Addrs: []string{s.Addr}, Logger: hclog.NewNullLogger()})
		ignore := func(revocation.Verdict) {}
		c.OnRevoked(nil, ignore)
		for _, id := range []string{"old0", "a", "b"} {
			c.OnRevoked(rig.AliceClaims(t, id), ignore)
		}
		c.OnRevoked(rig.UserClaims(t, "bob", "stopped"), ignore)()

		s.Revoke(t, revocation.Request{Match: rig.ParseMatch(t, "iss=i,sub=alice")})
		WaitFor(t, c, "an empty index", func() bool {
			c.watch.mu.Lock()
			defer c.watch.mu.Unlock()
			return c.watch.count.Load() == 0 && len(c.watch.buckets) == 0 && len(c.watch.all) == 0
		})
	})
}
