package node

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/revocation"
)

// policyMesh is a mesh of the nodes a, b and c, which poll each other's policies.
type policyMesh struct {
	*mesh
	t       *testing.T
	dirs    map[string]string // the data directory of each node
	running sync.Map          // the running nodes (*Node) by name; unlike mesh.nodes, safe for concurrent use
	muteA   atomic.Bool       // while set, node a does not send its policy
	frozenB atomic.Bool       // while set, a request for the policy of node b hangs
}

// newPolicyMesh returns a mesh in which no node runs yet. Its nodes are stopped when the test ends.
func newPolicyMesh(t *testing.T) *policyMesh {
	m := &policyMesh{t: t, dirs: map[string]string{"a": t.TempDir(), "b": t.TempDir(), "c": t.TempDir()}}
	m.mesh = &mesh{
		t: t, names: []string{"a", "b", "c"},
		nodes: map[string]*Node{}, stops: map[string]func(){}, cutLink: map[string]func(){},
	}
	t.Cleanup(func() {
		for _, stop := range m.stops {
			stop()
		}
		m.wg.Wait()
	})
	return m
}

// policy implements [ClusterConfig.Policy]: it returns the policy that the named node would send.
func (m *policyMesh) policy(ctx context.Context, name, _ string) (revocation.Policy, error) {
	if name == "b" && m.frozenB.Load() {
		<-ctx.Done()
		return revocation.Policy{}, ctx.Err()
	}
	n, ok := m.running.Load(name)
	if !ok || name == "a" && m.muteA.Load() {
		return revocation.Policy{}, errors.New("no answer")
	}
	b, _ := n.(*Node).PolicyJSON()
	return revocation.ParsePolicy(b)
}

// stop stops the named node if it is running.
func (m *policyMesh) stop(name string) {
	if _, ok := m.running.LoadAndDelete(name); ok {
		m.stops[name]()
	}
}

// run starts or restarts a node with a token lifetime, and links it to peers. A lifetime of 0 leaves the setting out,
// so that the default of 90 days applies.
func (m *policyMesh) run(name string, lifetime time.Duration, peers ...string) {
	m.stop(name)
	m.start(name, Config{
		Name: name, Key: testKey, Dir: m.dirs[name], Policy: withLifetime(lifetime),
		Cluster: &ClusterConfig{Policy: m.policy},
	})
	m.running.Store(name, m.nodes[name])
	for _, peer := range peers {
		m.link(name, peer)
	}
	time.Sleep(3 * time.Second) // in virtual time: the nodes copy records and ask each other
}

// runAll starts or restarts the three nodes with one token lifetime, and links them.
func (m *policyMesh) runAll(lifetime time.Duration) {
	m.run("b", lifetime)
	m.run("c", lifetime, "b")
	m.run("a", lifetime, "b", "c")
}

// seedNodeA fills the directory of node a with the data of a single node that has revoked a token under a lifetime of
// ten years.
func (m *policyMesh) seedNodeA() {
	m.start("a", Config{Name: "a", Key: testKey, Dir: m.dirs["a"], Policy: withLifetime(tenYears)})
	m.revoke("a")
	m.stops["a"]()
}

// revoke waits until the named node takes writes, and revokes a token there.
func (m *policyMesh) revoke(name string) {
	n := m.nodes[name]
	m.waitUntil(name+" takes writes", func() bool { return n.checkWritable() == nil })
	_, _, err := n.Write(m.t.Context(), []revocation.Request{deny(m.t, name)}, WriteOptions{Ack: AckLocal})
	if err != nil {
		m.t.Fatalf("Write: %v", err)
	}
}

// The default token lifetime of a node that starts empty becomes a limit for the cluster only if a write may have been
// planned under it. Otherwise adding a node without --token-lifetime would reject the old tokens of a cluster with a
// longer lifetime.
func TestDefaultLifetimeLimitsClusterOnlyAfterWrite(t *testing.T) {
	t.Parallel()

	// restartBeforeAnswer returns a history in which b copies a's record, gets no policy from a, and restarts with the
	// given lifetime.
	restartBeforeAnswer := func(lifetime time.Duration) func(*policyMesh) {
		return func(m *policyMesh) {
			m.seedNodeA()
			m.muteA.Store(true)
			m.run("a", tenYears)
			m.run("b", 0, "a")
			m.waitUntil("b has the record", func() bool { return !m.nodes["b"].isUnused() })
			time.Sleep(2 * peerPolicyTimeout) // in virtual time: longer than b waits for a's policy
			m.run("b", lifetime, "a")
			m.run("c", 0, "a", "b")
			m.muteA.Store(false)
		}
	}

	// In the histories, m.run(name, lifetime, peers...) starts or restarts a node; lifetime 0 means the default of 90
	// days. m.seedNodeA gives node a a record that was written under a lifetime of ten years. All other nodes begin
	// empty. While m.muteA is set, a replicates its records but does not send its policy.
	for _, c := range []struct {
		name    string
		history func(*policyMesh)
		want    revocation.Status // of a 200-day-old token on all nodes: Unknown if the default is a limit
	}{
		{"the empty nodes start before the one with data: no limit", func(m *policyMesh) {
			m.seedNodeA()
			m.run("b", 0)
			m.run("c", 0, "b")
			m.run("a", 0, "b", "c")
		}, revocation.Active},
		{"the records come through another empty node: no limit", func(m *policyMesh) {
			m.seedNodeA()
			m.run("b", 0)
			m.run("c", 0, "b")
			m.run("a", 0, "b")
		}, revocation.Active},
		{"all are empty, and the last states ten years before any write: no limit", func(m *policyMesh) {
			m.run("b", 0)
			m.run("c", 0, "b")
			m.run("a", tenYears, "b", "c")
			m.revoke("b")
		}, revocation.Active},
		{"b restarts with a's records but not its policy: no limit", restartBeforeAnswer(0), revocation.Active},
		{"b restarts likewise, and states ten years: no limit", restartBeforeAnswer(tenYears), revocation.Active},
		{"an empty node has taken a write: the default is a limit", func(m *policyMesh) {
			m.seedNodeA()
			m.run("b", 0)
			m.run("c", 0, "b")
			m.revoke("b")
			m.run("b", 0)
			m.run("a", tenYears, "b", "c")
		}, revocation.Unknown},
		{"the only writer is lost before its peers learn of its policy: the default is a limit", func(m *policyMesh) {
			m.run("a", 0)
			m.run("b", 0, "a")
			m.run("c", 0, "a", "b")
			// Node a writes under the default, and goes away without having answered another poll.
			m.muteA.Store(true)
			m.revoke("a")
			// A record that is only in b's memory would be lost with a's disk, and then needs no limit.
			m.waitUntil("b journals the record", func() bool { return !m.nodes["b"].neverUsed.Load() })
			m.stop("a")
			// The lifetime is raised, and a comes back with an empty disk.
			m.run("b", tenYears, "c")
			m.dirs["a"] = m.t.TempDir()
			m.muteA.Store(false)
			m.run("a", tenYears, "b", "c")
		}, revocation.Unknown},
		{"the only writer is lost as soon as a quorum has confirmed: the default is a limit", func(m *policyMesh) {
			m.runAll(0)
			if _, err := m.mesh.revoke("a", "first", AckQuorum, 0); err != nil {
				m.t.Fatalf("Write(at quorum) = %v, want nil", err)
			}
			m.stop("a")
			m.dirs["a"] = m.t.TempDir()
			m.run("a", tenYears, "b", "c")
			m.revoke("a")
		}, revocation.Unknown},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			inVirtualTime(t, func(t *testing.T) {
				m := newPolicyMesh(t)
				c.history(m)
				time.Sleep(policyPollInterval + time.Second) // in virtual time: each node polls its peers again
				for _, n := range m.nodes {
					wantOldTokenStatus(t, n, c.want)
				}

				// The outcome survives a restart.
				m.run("b", 0)
				wantOldTokenStatus(t, m.nodes["b"], c.want)
			})
		})
	}
}

// A node that started empty enforces the cluster's first record at once, but confirms it only with the writer's policy.
func TestFirstRecordIsConfirmedOnlyWithWritersPolicy(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		m := newPolicyMesh(t)
		m.runAll(0)

		m.muteA.Store(true)
		receipt, err := m.mesh.revoke("a", "first", AckQuorum, 0)
		if !errors.Is(err, ErrAck) {
			t.Errorf("Write(while a withholds its policy) = %v, want ErrAck", err)
		}
		for jti, want := range map[string]revocation.Status{"first": revocation.Revoked, "good": revocation.Active} {
			if v := m.nodes["b"].Check(claimsAt(t, time.Now(), jti)); v.Status != want {
				t.Errorf("Check(%s) at b = %s, want %s", jti, v.Status, want)
			}
		}

		m.muteA.Store(false)
		if _, err := m.nodes["a"].Confirm(t.Context(), receipt.Positions, AckAll, 0); err != nil {
			t.Errorf("Confirm(once a sends its policy) = %v, want nil", err)
		}
	})
}

// The cluster's first write waits neither for the next poll nor for the policy of a third node that hangs.
func TestFirstWriteDoesNotWaitForPoll(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		m := newPolicyMesh(t)
		m.runAll(0)
		m.frozenB.Store(true)
		if _, err := m.mesh.revoke("a", "first", AckAll, sessionCheckInterval/10); err != nil {
			t.Errorf("Write(within a tenth of the interval of polls) = %v, want nil", err)
		}
	})
}
