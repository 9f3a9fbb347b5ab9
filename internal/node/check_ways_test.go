package node

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/revocation"
)

var adminWriter = &Writer{Remote: true, Admin: true}

// logoutIsUnseen reports whether n would fail an admin's logout of a user because no check can see it.
func logoutIsUnseen(t *testing.T, n *Node) bool {
	r := revocation.Request{Action: revocation.Revoke, Match: match(t, "iss=a,sub=alice")}
	if n.Unseen(&r, false, adminWriter) {
		n.AskPeers(t.Context())
	}
	return n.Unseen(&r, false, adminWriter)
}

// The lookups and checks at one node decide the writes at another. A node that does not report them may have any.
func TestNodesShareWaysOfChecking(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		m := &mesh{
			t: t, names: []string{"a", "b"},
			nodes: map[string]*Node{}, stops: map[string]func(){}, cutLink: map[string]func(){},
		}
		t.Cleanup(func() {
			for _, stop := range m.stops {
				stop()
			}
			m.wg.Wait()
		})

		var nodes sync.Map
		var isOld atomic.Bool // a is of a release whose reports lack Checks
		peer := func(name string) *Node { n, _ := nodes.Load(name); return n.(*Node) }
		for _, self := range m.names {
			m.start(self, Config{
				Name: self, Key: testKey, Durability: DurabilityMemory, Policy: revocation.Policy{Together: true},
				Cluster: &ClusterConfig{
					StartAlone: self == "a",
					Share: func(_ context.Context, name, _ string, ours Report) (Report, error) {
						if isOld.Load() {
							return Report{}, nil
						}
						peer(name).Learn(ours, "")
						return peer(name).Report(), nil
					},
				},
			})
			nodes.Store(self, m.nodes[self])
		}
		m.link("a", "b")
		a, b := peer("a"), peer("b")
		m.waitUntil("b is ready", func() bool { return b.caughtUp.Load() })
		want := func(when string, unseen bool) {
			t.Helper()
			if got := logoutIsUnseen(t, b); got != unseen {
				t.Errorf("Unseen at b %s = %v, want %v", when, got, unseen)
			}
		}

		want("without any check", false)
		a.SawLookup(true, adminWriter)
		time.Sleep(time.Second)
		want("after a lookup at a", true)

		isOld.Store(true)
		want("while a cannot tell", false)
		isOld.Store(false)
		time.Sleep(silentWayTTL + time.Second)
		want("an hour after the upgrade of a", true)

		a.SawCheck()
		want("at once after a check at a", false)
	})
}

// A restart forgets neither the lookups nor the checks.
func TestWaysOfCheckingOutlastRestart(t *testing.T) {
	cfg := Config{Durability: DurabilityDisk, Dir: t.TempDir(), Policy: revocation.Policy{Together: true}}
	for run, test := range []struct {
		unseen bool
		then   func(*Node)
	}{
		{false, func(n *Node) { n.SawLookup(true, adminWriter); n.Saw(aliceToken(t, start, ""), 0, "") }},
		{true, (*Node).SawCheck},
		{false, func(*Node) {}},
	} {
		n, stop := runNode(t, cfg)
		if got := logoutIsUnseen(t, n); got != test.unseen {
			t.Errorf("Unseen in run %d = %v, want %v", run, got, test.unseen)
		}
		test.then(n)
		if err := n.runHousekeeping(t.Context()); err != nil {
			t.Fatal(err)
		}
		stop()
	}
}

// A journal of an earlier release shows only that the node has seen tokens. They may have come from checks.
func TestTokensInOldJournalCountAsChecks(t *testing.T) {
	cfg := Config{Durability: DurabilityDisk, Dir: t.TempDir(), Policy: revocation.Policy{Together: true}}
	n, stop := runNode(t, cfg)
	n.Saw(aliceToken(t, start, ""), 0, "")
	if err := n.runHousekeeping(t.Context()); err != nil {
		t.Fatal(err)
	}
	old := new(journal.Batch)
	old.Put(metaCheckWays, nil)
	if err := n.journal.Append(t.Context(), old); err != nil {
		t.Fatal(err)
	}
	stop()

	n = testNode(t, cfg)
	n.SawLookup(true, adminWriter)
	if logoutIsUnseen(t, n) {
		t.Error("Unseen after an upgrade = true, want false")
	}
}

// Many limited credentials neither use up the memory nor displace the note of a check. Nor can they report a lookup.
func TestLimitedCallersCannotSkewWaysOfChecking(t *testing.T) {
	n, other := nodeWithStatedLifetime(t, 0), nodeWithStatedLifetime(t, 0)
	other.SawLookup(true, adminWriter)
	n.Learn(other.Report(), "subscriber")
	for i := range 2 * maxCheckWays {
		n.SawLookup(true, &Writer{ID: fmt.Sprint(i), Grants: []revocation.Match{match(t, "tenant=acme")}})
	}
	if unseen, ways := logoutIsUnseen(t, n), len(n.checkWays.until); unseen || ways > maxCheckWays {
		t.Errorf("Unseen = %v with %d ways, want false with at most %d", unseen, ways, maxCheckWays)
	}

	n.SawLookup(true, adminWriter)
	n.SawCheck()
	if logoutIsUnseen(t, n) {
		t.Error("Unseen after a check = true, want false")
	}
}
