package replica

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/nodepool"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/view"
	"github.com/revokd/revokd/internal/testkit/rig"
	"github.com/revokd/revokd/internal/testkit/wait"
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

// A replica that has not learned a new fingerprint key cannot take the records under it. It has no outage, so it
// accepts no token, and it recovers once it gets the key.
func TestReplicaWithoutNewKeyAcceptsNoToken(t *testing.T) {
	t.Parallel()
	for name, mode := range map[string]Mode{"full": Full, "filter": Filter} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			rig.InVirtualTime(t, func(t *testing.T) {
				s := rig.NewServer(t, rig.AnyPort)
				s.Revoke(t, rig.DenyOldTokens(t, 0, 10)...)
				r := openReady(t, s, Config{Mode: mode, MaxStaleness: time.Second})

				// Make the client ignore the rings that the node sends, and then rotate the key.
				r.mu.Lock()
				r.offeredRing = laterRing(t)
				r.mu.Unlock()
				next := revocation.Key{7}
				rig.ChangeKeys(t, s, node.KeyChange{Add: next})
				rig.ChangeKeys(t, s, node.KeyChange{Use: next.ID()})
				s.Revoke(t, rig.DenyOldTokens(t, 10, 10)...)

				for range 10 {
					for _, jti := range []string{"old11", "valid"} {
						// In real time a busy node can fall silent, which is an outage. The replica is stale then.
						v := verdictOn(t, r, jti)
						silent := !rig.InBubble() && v.Cause == revocation.CauseStale
						if v.Cause != revocation.CauseUnanswered && !silent {
							t.Fatalf("Check of %s = %+v, want it unanswered", jti, v)
						}
					}
					time.Sleep(time.Second) // the rate of the checks
				}

				// Accept rings again, and end the session. The next one announces the new key.
				r.mu.Lock()
				r.offeredRing = revocation.Ring{}
				session := r.session
				r.mu.Unlock()
				session.cancel()
				wait.For(t, 20*time.Second, "a Revoked verdict", func() bool {
					return verdictOn(t, r, "old11").Status == revocation.Revoked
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
		r := openReady(t, rig.NewServer(t, rig.AnyPort), Config{})
		r.mu.Lock()
		defer r.mu.Unlock()

		r.nodeTimeSeenAt = math.MaxInt64 // ignores the times that the node has sent
		r.nodeTimeOffset.Store(0)
		for now, want := range map[int64]bool{0: false, time.Now().UnixMilli(): true} {
			r.publishLocked(func(s *snapshot) { s.caughtUp = false })
			r.now.Store(now)
			r.publishFreshnessLocked()
			if got := r.snap.Load().caughtUp; got != want {
				t.Errorf("publishFreshnessLocked at the time %d sets caughtUp to %t, want %t", now, got, want)
			}
		}
	})
}

// A fingerprint key that arrives while the filter is being replaced reaches the next table too, and all later ones.
func TestNewKeyReachesNextTable(t *testing.T) {
	r := unopened(t, Config{})
	next, err := r.emptyTable()
	if err != nil {
		t.Fatalf("emptyTable: %v", err)
	}
	r.store.next = &view.Store{Table: next}
	ring, err := r.tableConfig.Ring.Add(revocation.Key{7})
	if err != nil {
		t.Fatalf("Add: %v", err)
	}

	r.offeredRing = ring
	r.adoptRingLocked()
	for name, got := range map[string]revocation.Ring{
		"the current table": r.snap.Load().table.Ring(), "the next one": next.Ring(), "later ones": r.tableConfig.Ring,
	} {
		if got != ring {
			t.Errorf("adoptRingLocked leaves %s with %d keys, want the new ring of 2", name, len(got.Keys()))
		}
	}
}

// A policy with a longer lifetime would accept tokens whose revocations are evicted. So the policy in force gives way
// only to a readable one from the same cluster that was asked for later. It also reaches the next filter's table.
func TestOnlyNewerPolicyOfOwnClusterApplies(t *testing.T) {
	r := unopened(t, Config{})
	next, err := revocation.NewTable(revocation.TableConfig{
		Ring: revocation.NewRing(rig.Key), Store: ttlstore.Config{Heap: true, Shards: 1},
	})
	if err != nil {
		t.Fatalf("making the tables: %v", err)
	}
	r.store.next = &view.Store{Table: next}
	policy := func(lifetime time.Duration) []byte {
		text, err := json.Marshal(rig.OneIssuerConfig(lifetime).Policy)
		if err != nil {
			t.Fatalf("json.Marshal: %v", err)
		}
		return text
	}

	ring, early := r.snap.Load().cluster.ringID, r.nextPolicyRequestLocked()
	for _, step := range []struct {
		name    string
		request uint64
		ring    revocation.KeyID
		text    []byte
		want    time.Duration
	}{
		{"the first answer", r.nextPolicyRequestLocked(), ring, policy(time.Hour), time.Hour},
		{"a late answer", early, ring, policy(2 * time.Hour), time.Hour},
		{"another cluster's", r.nextPolicyRequestLocked(), ring + 1, policy(2 * time.Hour), time.Hour},
		{"an unreadable one", r.nextPolicyRequestLocked(), ring, []byte("{"), time.Hour},
		{"a newer one", r.nextPolicyRequestLocked(), ring, policy(time.Minute), time.Minute},
	} {
		r.applyPolicy(step.request, step.ring, step.text)
		for name, table := range map[string]*revocation.Table{"current": r.snap.Load().table, "next": next} {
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
		r := openReady(t, s, Config{Mode: Filter})
		if v := verdictOn(t, r, "old1"); v.Status != revocation.Revoked {
			t.Fatalf("Check = %+v, want Revoked", v)
		}

		late := &filterQuery{filter: r.snap.Load().filter, known: map[revocation.Fingerprint]answer{}}
		late.missing = slices.Collect(maps.Keys(late.filter.answers))
		if ok := r.lookUpMissing(late); !ok || len(late.known) != 1 || r.Status().Filter.Asks != 1 {
			t.Errorf("lookUpMissing = %t with %d answers, want true with 1 and no further lookup", ok, len(late.known))
		}
	})
}

// A policy that arrives while a new filter is being prepared stays in force after the switch.
func TestFilterRefreshKeepsNewPolicy(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		r := openReady(t, s, Config{Mode: Filter})
		f, err := r.fetchFilter(t.Context(), rig.Key.ID(), 0)
		if err != nil {
			t.Fatalf("fetchFilter: %v", err)
		}

		// Set the policy on the table only, as if it had arrived after the next table's configuration was read.
		policy := revocation.Policy{Default: revocation.Settings{MaxTokenLifetime: time.Minute}}
		if err := policy.Validate(); err != nil {
			t.Fatalf("Validate: %v", err)
		}
		r.snap.Load().table.SetPolicy(&policy)

		if err := r.replaceFilter(f); err != nil {
			t.Fatalf("replaceFilter: %v", err)
		}
		if got := r.snap.Load().table.Policy().Default.MaxTokenLifetime; got != time.Minute {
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
		r := openReady(t, s, Config{})
		var called atomic.Int32
		for i := range watchBatch + 1 {
			r.OnRevoked(rig.AliceClaims(t, fmt.Sprint(i)), func(revocation.Verdict) { called.Add(1) })
		}

		r.watch.mu.Lock()
		r.watch.lists = slices.Repeat(r.watch.lists, maxLists)
		r.watch.mu.Unlock()
		s.Revoke(t, revocation.Request{Match: rig.ParseMatch(t, "iss=i,sub=alice")})
		wait.For(t, 30*time.Second, "all callbacks", func() bool { return called.Load() == watchBatch+1 })
	})
}

// A registration leaves nothing in the index, whether it is stopped, is called back, or has nil claims.
func TestOnRevokedLeavesNothingBehind(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		s.Revoke(t, rig.DenyOldTokens(t, 0, 1)...)
		r := openReady(t, s, Config{})
		ignore := func(revocation.Verdict) {}
		r.OnRevoked(nil, ignore)
		for _, id := range []string{"old0", "a", "b"} {
			r.OnRevoked(rig.AliceClaims(t, id), ignore)
		}
		r.OnRevoked(rig.UserClaims(t, "bob", "stopped"), ignore)()

		s.Revoke(t, revocation.Request{Match: rig.ParseMatch(t, "iss=i,sub=alice")})
		wait.For(t, 30*time.Second, "an empty index", func() bool {
			r.watch.mu.Lock()
			defer r.watch.mu.Unlock()
			return r.watch.count.Load() == 0 && len(r.watch.buckets) == 0 && len(r.watch.all) == 0
		})
	})
}

// If a logout is slow, a second attempt (a hedge) begins and waits for its turn. It is not sent once the first has
// succeeded, because it would move the cutoff past the login that follows.
func TestWaitingHedgeIsNotSentAfterLogout(t *testing.T) {
	for _, addrs := range [][]string{{"127.0.0.1:1"}, {"127.0.0.1:1", "127.0.0.1:2"}} {
		synctest.Test(t, func(t *testing.T) {
			var sent atomic.Int32
			r := unopened(t, Config{}, addrs...)
			o := r.Logout(t.Context(), func(context.Context, nodepool.Node, func()) (any, error) {
				sent.Add(1)
				// Take just long enough, in virtual time, for a hedged attempt to begin waiting.
				time.Sleep(nodepool.Write.HedgeDelay + time.Millisecond)
				return nil, nil
			})
			if o.Err != nil || sent.Load() != 1 {
				t.Errorf("%d addresses: %d logouts were sent, want 1; error: %v", len(addrs), sent.Load(), o.Err)
			}
		})
	}
}
