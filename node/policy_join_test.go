package node

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/revokd/revokd/revocation"
)

// joining is a mesh of a, b and c whose nodes poll each other's policies.
type joining struct {
	*mesh
	t       *testing.T
	dirs    map[string]string
	running sync.Map    // of *Node by name, for the nodes' goroutines
	mute    atomic.Bool // a does not send its policy
}

func newJoining(t *testing.T) *joining {
	j := &joining{t: t, dirs: map[string]string{"a": t.TempDir(), "b": t.TempDir(), "c": t.TempDir()}}
	j.mesh = &mesh{
		t: t, names: []string{"a", "b", "c"},
		nodes: map[string]*Node{}, stops: map[string]func(){}, links: map[string]func(){},
	}
	t.Cleanup(func() {
		for _, stop := range j.stops {
			stop()
		}
		j.wg.Wait()
	})
	return j
}

func (j *joining) policy(_ context.Context, name, _ string) (revocation.Policy, error) {
	n, ok := j.running.Load(name)
	if !ok || name == "a" && j.mute.Load() {
		return revocation.Policy{}, errors.New("no answer")
	}
	b, _ := n.(*Node).PolicyJSON()
	return revocation.ParsePolicy(b)
}

func (j *joining) stop(name string) {
	if _, ok := j.running.LoadAndDelete(name); ok {
		j.stops[name]()
	}
}

// run starts or restarts a node and links it to peers. A lifetime of 0 is omitted.
func (j *joining) run(name string, lifetime time.Duration, peers ...string) {
	j.stop(name)
	j.start(name, Config{
		Name: name, Key: testKey, Dir: j.dirs[name], Policy: withLifetime(lifetime),
		Cluster: &ClusterConfig{Policy: j.policy},
	})
	j.running.Store(name, j.nodes[name])
	for _, peer := range peers {
		j.link(name, peer)
	}
	time.Sleep(3 * time.Second) // in virtual time: the nodes copy records and ask each other
}

// seed gives a the data of a single node with a lifetime of ten years.
func (j *joining) seed() {
	j.start("a", Config{Name: "a", Key: testKey, Dir: j.dirs["a"], Policy: withLifetime(tenYears)})
	j.revoke("a")
	j.stops["a"]()
}

func (j *joining) revoke(name string) {
	n := j.nodes[name]
	j.until(name+" takes writes", func() bool { return n.writable() == nil })
	_, _, err := n.Write(j.t.Context(), []revocation.Request{deny(j.t, name)}, WriteOptions{Ack: AckLocal})
	if err != nil {
		j.t.Fatalf("Write: %v", err)
	}
}

// A default is a limit only if a write may have been planned under it.
func TestDefaultOfEmptyNode(t *testing.T) {
	t.Parallel()
	unanswered := func(lifetime time.Duration) func(*joining) {
		return func(j *joining) {
			j.seed()
			j.mute.Store(true)
			j.run("a", tenYears)
			j.run("b", 0, "a")
			j.until("b has the record", func() bool { return !j.nodes["b"].Unused() })
			time.Sleep(2 * policyWait) // in virtual time: b gives up waiting
			j.run("b", lifetime, "a")
			j.run("c", 0, "a", "b")
			j.mute.Store(false)
		}
	}
	for _, c := range []struct {
		name    string
		history func(*joining)
		want    revocation.Status
	}{
		{"the empty nodes start first", func(j *joining) {
			j.seed()
			j.run("b", 0)
			j.run("c", 0, "b")
			j.run("a", 0, "b", "c")
		}, revocation.Active},
		{"the records come through another empty node", func(j *joining) {
			j.seed()
			j.run("b", 0)
			j.run("c", 0, "b")
			j.run("a", 0, "b")
		}, revocation.Active},
		{"all are empty, and the last states the lifetime", func(j *joining) {
			j.run("b", 0)
			j.run("c", 0, "b")
			j.run("a", tenYears, "b", "c")
			j.revoke("b")
		}, revocation.Active},
		{"a restart between the records and the answer", unanswered(0), revocation.Active},
		{"the same with the lifetime stated", unanswered(tenYears), revocation.Active},
		{"an empty node has taken a write", func(j *joining) {
			j.seed()
			j.run("b", 0)
			j.run("c", 0, "b")
			j.revoke("b")
			j.run("b", 0)
			j.run("a", tenYears, "b", "c")
		}, revocation.Unknown},
		{"the only writer is lost before it is asked again", func(j *joining) {
			j.run("a", 0)
			j.run("b", 0, "a")
			j.run("c", 0, "a", "b")
			j.mute.Store(true)
			j.revoke("a")
			j.until("b has the record", func() bool { return !j.nodes["b"].Unused() })
			j.stop("a")
			j.run("b", tenYears, "c")
			j.dirs["a"] = j.t.TempDir()
			j.mute.Store(false)
			j.run("a", tenYears, "b", "c")
		}, revocation.Unknown},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			inVirtualTime(t, func(t *testing.T) {
				j := newJoining(t)
				c.history(j)
				time.Sleep(policyEvery + time.Second) // in virtual time: each node polls its peers again
				for _, n := range j.nodes {
					wantKey(t, n, c.want)
				}

				j.run("b", 0)
				wantKey(t, j.nodes["b"], c.want)
			})
		})
	}
}
