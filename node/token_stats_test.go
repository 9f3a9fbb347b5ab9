package node

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/revokd/revokd/revocation"
)

func isVoid(t *testing.T, n *Node) bool {
	t.Helper()
	place, err := n.Policy().Find(revocation.Who{User: revocation.String("7")})
	if err != nil {
		t.Fatalf("Find: %v", err)
	}
	notes := n.Doubts(place)
	return len(notes) > 0 && notes[0].Void()
}

// A node that has seen no check judges by those of the others: from its start, and as they learn more.
func TestNodesShareWhatTheySee(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		m := &mesh{
			t: t, names: []string{"a", "b"},
			nodes: map[string]*Node{}, stops: map[string]func(){}, links: map[string]func(){},
		}
		t.Cleanup(func() {
			for _, stop := range m.stops {
				stop()
			}
			m.wg.Wait()
		})
		var nodes sync.Map
		peer := func(name string) *Node { n, _ := nodes.Load(name); return n.(*Node) }
		begin := func(name string) *Node {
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
		a := begin("a")
		a.Check(parsed(t, `{"ID":7,"iat":%d}`, time.Now().Unix()))
		b := begin("b")
		m.link("a", "b")
		m.until("b is ready", func() bool { return b.caughtUp.Load() })
		if !isVoid(t, b) {
			t.Error("b is ready, and does not know that the tokens name no user")
		}
		a.Check(parsed(t, `{"sub":7,"iat":%d}`, time.Now().Unix()))
		time.Sleep(time.Second) // virtual time, in which a shares what it has seen
		if isVoid(t, b) {
			t.Error("b does not know that some tokens name a user")
		}
	})
}

// The sample of a busy node misses most checks, but not the first token with a user.
func TestRareTokenIsSeen(t *testing.T) {
	n := oneFlagNode(t, 0)
	machine := parsed(t, `{"scope":"x","iat":%d}`, start.Unix())
	for range 10 * sampledAtOnce {
		n.Check(machine)
	}
	n.Check(parsed(t, `{"scope":"x","sub":1,"iat":%d}`, start.Unix()))
	if isVoid(t, n) {
		t.Error("a logout counts as void")
	}
}

func TestReportersAreBounded(t *testing.T) {
	n := oneFlagNode(t, 0)
	for i := range 3 * maxReporters {
		n.Learn(Report{Seen: []byte(`{"":{}}`)}, fmt.Sprint(i))
	}
	if len(n.seen.reporters) != maxReporters || n.Report().Seen != nil {
		t.Errorf("%d reporters, trusted: %s", len(n.seen.reporters), n.Report().Seen)
	}
}
