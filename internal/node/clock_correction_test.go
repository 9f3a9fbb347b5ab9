package node

import (
	"slices"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/revocation"
)

// A node follows the clocks of a majority that agrees, in either direction, and otherwise keeps its last correction.
func TestClockFollowsOnlyAgreeingMajority(t *testing.T) {
	t.Parallel()
	const s, down = time.Second, time.Hour
	type clocks []time.Duration // the error of each voter's clock, or down; the first is the node under test

	for _, c := range []struct {
		name   string
		phases []clocks
		want   time.Duration // the error of the corrected clock at the end
	}{
		{"beside one fast clock", []clocks{{0, 0, 20 * s}, {0, down, 20 * s}}, 0},
		{"beside one slightly fast clock", []clocks{{0, 0, s}, {0, down, s}}, 0},
		{"beside one slow clock", []clocks{{0, 0, -20 * s}, {0, down, -20 * s}}, 0},
		{"beside two that differ", []clocks{{0, 0, 0}, {0, 10 * s, 20 * s}}, 0},
		{"beside two fast of five", []clocks{{0, 0, 0, 20 * s, 20 * s}, {0, down, down, 20 * s, 20 * s}}, 0},
		{"fast", []clocks{{20 * s, 0, 0}}, 0},
		{"fast, and a peer stops", []clocks{{20 * s, 0, 0}, {20 * s, down, 0}}, 0},
		{"slightly slow, and a peer stops", []clocks{{-s, 0, 0}, {-s, down, 0}}, 0},
		{"slow, then set right", []clocks{{-20 * s, 0, 0}, {0, down, 0}}, 0},
		{"fast, then set right in a partition", []clocks{{20 * s, 0, 0}, {20 * s, down, down}, {0, down, down}}, 0},
		{"slow at its start, beside one peer", []clocks{{-20 * s, down, 0}}, 0},
		{"slow, in a cluster of two", []clocks{{-20 * s, 0}}, 0},
		{"set back beside one peer", []clocks{{0, 0, 0}, {0, down, 0}, {-20 * s, down, 0}}, 0},
		{"right at its start, beside a slow peer", []clocks{{0, down, -20 * s}}, 0},
		{"too fast to be corrected", []clocks{{40 * s, 0, 0}}, 40 * s},
	} {
		t.Run(c.name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				m := newMesh(t, Config{})
				m.names = []string{"a", "b", "c", "d", "e"}[:len(c.phases[0])]
				var all []*adjustableClock
				for i, name := range m.names {
					all = append(all, &adjustableClock{Clock: newRuntimeClock()})
					all[i].wallOffset.Store(int64(c.phases[0][i]))
					m.start(name, Config{
						Name: name, Durability: DurabilityMemory, Key: testKey, Clock: all[i],
						Cluster: &ClusterConfig{},
					})
					if i > 0 && c.phases[0][i] != down {
						m.link("a", name)
					}
				}

				for _, phase := range c.phases {
					for i, offset := range phase {
						if offset == down {
							m.stops[m.names[i]]()
						}
						all[i].wallOffset.Store(int64(offset))
					}
					time.Sleep(10 * s) // virtual time, for the nodes to compare their clocks
				}
				if got := wallError(m.nodes["a"]); (got - c.want).Abs() > 10*time.Millisecond {
					t.Errorf("Wall() is off by %s, want %s", got, c.want)
				}
			})
		})
	}
}

// While no majority decides between clocks that differ, a cutoff at the current time has a note.
func TestCutoffHasNoteWhileClocksAreDisputed(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		own := &adjustableClock{Clock: newRuntimeClock()}
		m := newMeshWithClock(t, own)
		a := m.nodes["a"]
		want := func(when string, issuedBefore int64, noted bool) {
			t.Helper()
			time.Sleep(10 * time.Second) // virtual time, for the nodes to compare their clocks
			r := revocation.Request{Match: match(t, "iss=i,sub=ann"), Cutoff: true, IssuedBefore: issuedBefore}
			plan, err := a.plan(r, nil, a.tick())
			got := slices.ContainsFunc(plan.Notes, func(n revocation.Note) bool {
				return n.Kind == "clock_wrong" && n.MayMiss()
			})
			if err != nil || got != noted {
				t.Errorf("%s: plan() has the notes %v and the error %v, want clock_wrong: %t",
					when, plan.Notes, err, noted)
			}
		}

		want("with equal clocks", 0, false)
		own.wallOffset.Store(int64(-5 * time.Second))
		want("outvoted by two", 0, false)
		m.stops["c"]()
		want("beside one peer", 0, true)
		want("with a stated time", time.Now().Add(-time.Minute).UnixMilli(), false)
		own.wallOffset.Store(0)
		time.Sleep(10 * time.Second)
		want("set right", 0, false)
	})
}

func wallError(n *Node) time.Duration {
	wall, _ := n.Wall()
	return time.Until(time.UnixMilli(wall))
}

// When a fast clock is set right, its correction ends at once. Cutoffs would otherwise be too early, and miss tokens.
func TestFastClockThatIsSetRightIsNeverBehind(t *testing.T) {
	t.Parallel()
	for phase := time.Duration(0); phase < time.Second; phase += 230 * time.Millisecond {
		inVirtualTime(t, func(t *testing.T) {
			fast := &adjustableClock{Clock: newRuntimeClock()}
			fast.wallOffset.Store(int64(20 * time.Second))
			a := newMeshWithClock(t, fast).nodes["a"]
			time.Sleep(10*time.Second + phase) // virtual time

			fast.wallOffset.Store(0)
			for range 200 {
				a.members.compareClocks()
				if got := wallError(a); got.Abs() > 10*time.Millisecond {
					t.Fatalf("Wall() is off by %s, want 0", got)
				}
				time.Sleep(50 * time.Millisecond) // virtual time
			}
		})
	}
}
