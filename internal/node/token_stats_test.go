package node

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/revocation"
)

// logoutMatchesNoToken reports whether n, going by the tokens that it knows of, says that a logout of user 7 would
// match no token.
func logoutMatchesNoToken(t *testing.T, n *Node) bool {
	t.Helper()
	place, err := n.Policy().Find(revocation.Who{User: revocation.String("7")})
	if err != nil {
		t.Fatalf("Find: %v", err)
	}
	notes := n.Doubts(place)
	return len(notes) > 0 && notes[0].Void()
}

// A node that has checked no token itself goes by the tokens that the other nodes have seen: as soon as it is ready,
// and as they see more. Any node may take the next logout, and has to warn if that matches no token.
func TestNodesShareTokenStatistics(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		// The mesh is built by hand, because b must start later than a.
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

		// Direct calls stand in for the requests by which nodes exchange their policies and their token statistics.
		var nodes sync.Map
		peer := func(name string) *Node { n, _ := nodes.Load(name); return n.(*Node) }
		startNode := func(name string) *Node {
			m.start(name, Config{
				Name: name, Key: testKey, Durability: DurabilityMemory, Policy: revocation.Policy{Together: true},
				Cluster: &ClusterConfig{
					StartAlone: name == "a",
					Policy: func(_ context.Context, name, _ string) (revocation.Policy, error) {
						return *peer(name).Policy(), nil
					},
					Share: func(_ context.Context, name, _ string, ours Report) (Report, error) {
						peer(name).Learn(ours, "")
						return peer(name).Report(), nil
					},
				},
			})
			nodes.Store(name, m.nodes[name])
			return m.nodes[name]
		}

		// Before b joins, a sees a token without a user: ID, in capitals, is not a claim that the node takes for one.
		a := startNode("a")
		a.Check(parseClaimsf(t, `{"ID":7,"iat":%d}`, time.Now().Unix()))
		b := startNode("b")
		m.link("a", "b")
		m.waitUntil("b is ready", func() bool { return b.caughtUp.Load() })
		if !logoutMatchesNoToken(t, b) {
			t.Error("b is ready and expects a logout to match, want it to know that the tokens name no user")
		}

		// a sees a token with a user later.
		a.Check(parseClaimsf(t, `{"sub":7,"iat":%d}`, time.Now().Unix()))
		time.Sleep(time.Second) // virtual time, in which a shares what it has seen
		if logoutMatchesNoToken(t, b) {
			t.Error("b says that a logout matches no token, want it to know that some tokens name a user")
		}
	})
}

// A busy node samples few of its checks, but still notices the first token of a new kind. Otherwise it would report
// that a valid logout matches no token.
func TestBusyNodeSeesRareKindOfToken(t *testing.T) {
	n := nodeWithStatedLifetime(t, 0)
	withoutUser := parseClaimsf(t, `{"scope":"x","iat":%d}`, start.Unix())

	// Use up the sampling budget with tokens that name no user. Then check a single token that does.
	for range 10 * maxSampleBurst {
		n.Check(withoutUser)
	}
	n.Check(parseClaimsf(t, `{"scope":"x","sub":1,"iat":%d}`, start.Unix()))
	if logoutMatchesNoToken(t, n) {
		t.Error("the node says that a logout matches no token, although it has checked a token with a user")
	}
}

// Credentials that may not revoke every user can report what their tokens look like. The node stores such reports for
// at most maxReporters credentials, which bounds its memory.
func TestLimitedReportersAreBounded(t *testing.T) {
	n := nodeWithStatedLifetime(t, 0)
	for i := range 3 * maxReporters {
		// The smallest report that is not empty, each time from another credential.
		n.Learn(Report{Seen: []byte(`{"":{}}`)}, fmt.Sprint(i))
	}

	if len(n.tokenStats.reporters) != maxReporters {
		t.Errorf("the node has %d reporters, want %d", len(n.tokenStats.reporters), maxReporters)
	}
}

// What credentials that may not revoke every user report about tokens is not passed on to other nodes as trusted, which
// is what Report.Seen is.
func TestReportsOfLimitedCredentialsAreNotTrusted(t *testing.T) {
	n := nodeWithStatedLifetime(t, 0)
	for i := range 3 * maxReporters { // so many credentials that most of them are evicted again
		n.Learn(Report{Seen: []byte(`{"":{}}`)}, fmt.Sprint(i)) // the smallest report that is not empty
	}

	if n.Report().Seen != nil {
		t.Errorf("Report().Seen = %s, want nil", n.Report().Seen)
	}
}
