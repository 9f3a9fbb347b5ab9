package replication

import (
	"math"
	"testing"
	"time"
)

// newReplicaWithOrigins returns a replica that starts with the given numbers of own and foreign origins. If
// connected is set, it has a session with a node.
func newReplicaWithOrigins(t *testing.T, own, others int, connected bool) (*Replica, Now) {
	origins := make([]Origin, own+others)
	for i := range origins {
		origins[i] = Origin{Index: uint32(i + 1), ID: OriginID(1000 + 2*i), Node: "a"}
		if i >= own {
			origins[i].Node = string(rune('c' + i%4))
		}
	}

	r, err := New(testConfig("a"), newMapStore(), origins, nil)
	if err != nil {
		t.Fatal(err)
	}

	now := Now{Mono: time.Hour, Wall: 1_800_000_000_000, Guarded: 1_800_000_000_000}
	r.Step(now, Tick{})
	if connected {
		r.Step(now, Connected{Peer: 1, Name: "b"})
		h := hello{version: 3, name: "b", boot: 1}
		r.Step(now, Received{1, buildMessage(func(w *writer) { w.hello(h) })})
	}
	return r, now
}

// Each start of a node that writes adds an origin, and the number of origins is limited. To slow down a crash loop, a
// node that has used three quarters of the limit must wait a minute after its start before it writes (WritePause). This
// pause doubles with each further 64th of the limit, and never ends from 63/64 on.
func TestWritePauseGrowsNearOriginLimit(t *testing.T) {
	const forever = math.MaxInt64
	for _, c := range []struct {
		own, others int // how many origins of this node, and of other nodes, the replica starts with
		connected   bool
		want        time.Duration
	}{
		// A peer accepts 4096 origins of one node, so a 64th is 64 origins.
		{own: 4096*3/4 - 1, connected: true, want: 0},
		{own: 4096 * 3 / 4, connected: true, want: time.Minute},
		{own: 4096*3/4 + 3*64, connected: true, want: 8 * time.Minute},
		{own: 4096 * 63 / 64, connected: true, want: forever},
		// All nodes together may have 8192.
		{own: 8192*3/4 - 1, want: 0},
		{own: 8192 * 3 / 4, want: time.Minute},
		{own: 1, others: 8192*3/4 - 1, connected: true, want: time.Minute},
		{own: 1, others: 8192*63/64 - 1, connected: true, want: forever},
	} {
		r, now := newReplicaWithOrigins(t, c.own, c.others, c.connected)
		if got := r.WritePause(); got != c.want {
			t.Errorf("%+v: WritePause() = %s, want %s", c, got, c.want)
		}
		if c.want == 0 || c.want == forever {
			continue
		}

		// The pause ends exactly on time.
		now.Mono += c.want - 1
		r.Step(now, Tick{})
		before := r.WritePause()
		now.Mono++
		r.Step(now, Tick{})
		if after := r.WritePause(); before != c.want || after != 0 {
			t.Errorf("%+v: WritePause() = %s just before its end and %s at its end, want %s and 0",
				c, before, after, c.want)
		}
	}
}

// A node must wait before its first write (WritePause) if it has three quarters of maxNodeOrigins, or if all nodes
// together have three quarters of MaxOrigins. Once it has begun to write, neither threshold makes it wait.
func TestWritingNodeIsNotPaused(t *testing.T) {
	const (
		own    = maxNodeOrigins*3/4 - 1 // one origin below the threshold for one node
		others = 5000                   // brings the total close to MaxOrigins
	)
	r, now := newReplicaWithOrigins(t, own, others, true)

	// Cross the threshold by writing to a new origin in each lane. The shift only makes the origin ids unused ones.
	for lane := range Lane(lanes) {
		index, err := r.NewOrigin(MakeOrigin(uint64(lane+1)<<20, lane))
		if err != nil {
			t.Fatal(err)
		}
		r.Step(now, Written{Index: index, First: 1, Records: []Record{testRecord(uint64(lane), 1)}})
		if got := r.WritePause(); got != 0 {
			t.Errorf("after a write in lane %d, WritePause() = %s, want 0", lane, got)
		}
	}
}
