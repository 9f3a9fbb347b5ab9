package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/testkit/logtest"
	"github.com/revokd/revokd/internal/testkit/sweep"
	"github.com/revokd/revokd/internal/testkit/wait"
)

// sim is a cluster on an in-memory network, in the virtual time of testing/synctest. Sleeps take no real time in it.
type sim struct {
	t     *testing.T
	net   *memNet
	clock virtualClock
	key   []byte
	nodes []*simNode
}

type simNode struct {
	*Members
	addr string
	stop context.CancelFunc
	done chan error // receives the result of Run; a test that takes it must put a value back for the cleanup
}

// simulate runs test in virtual time and in parallel, then stops its nodes and lets memberlist's timers run out.
func simulate(t *testing.T, test func(*testing.T, *sim)) {
	skipRace(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := &sim{t: t, net: newMemNet(time.Millisecond), clock: virtualClock{time.Now()}, key: make([]byte, 32)}
		defer func() {
			for _, n := range s.nodes {
				n.stop()
			}
			for _, n := range s.nodes {
				<-n.done
			}
			time.Sleep(3 * time.Minute) // for memberlist's suspicion timers, which outlive their node
			synctest.Wait()
		}()

		test(t, s)
		if n := s.net.overflowed.Load(); n != 0 {
			t.Errorf("the simulated network dropped %d packets or streams at a full queue, want 0", n)
		}
	})
}

func simAddr(i int) string { return fmt.Sprintf("10.0.%d.%d:7956", i/200, 1+i%200) }

// start runs a node and waits until it can be reached. The functions in change may alter its configuration.
func (s *sim) start(name, addr string, seeds []string, change ...func(*Config)) *simNode {
	s.t.Helper()
	cfg := Config{
		Name: name, Bind: addr, Transport: s.net.listen(addr), Seeds: seeds, Keys: [][]byte{s.key}, Label: "test",
		Clock: s.clock, Meta: func() Meta { return Meta{State: Ready} },
	}
	for _, f := range change {
		f(&cfg)
	}

	m, err := New(cfg)
	if err != nil {
		s.t.Fatal(err)
	}
	ctx, stop := context.WithCancel(s.t.Context())
	n := &simNode{Members: m, addr: addr, stop: stop, done: make(chan error, 1)}
	go func() { n.done <- m.Run(ctx) }()
	<-m.Started()
	s.nodes = append(s.nodes, n)
	return n
}

// kill stops a node as a crash would: its leave message reaches nobody.
func (s *sim) kill(n *simNode) {
	s.net.mu.Lock()
	s.net.nodes[n.addr].down.Store(true)
	delete(s.net.nodes, n.addr)
	s.net.mu.Unlock()
	n.stop()
	<-n.done
	n.done <- nil
}

// startCluster starts the nodes n0, n1 and so on, with the first three as seeds, and waits until all know each other.
func (s *sim) startCluster(n int) []*simNode {
	var seeds []string
	for i := range min(n, 3) {
		seeds = append(seeds, simAddr(i))
	}
	for i := range n {
		s.start(fmt.Sprintf("n%d", i), simAddr(i), seeds)
	}
	s.waitAllAlive(30*time.Second, s.nodes)
	return s.nodes
}

// waitUntil polls until problem returns "", and returns how long that took. After limit it fails the test.
func (s *sim) waitUntil(limit time.Duration, what string, problem func() string) time.Duration {
	s.t.Helper()
	began := time.Now()
	err := wait.Poll(limit, 50*time.Millisecond, func() error {
		if p := problem(); p != "" {
			return errors.New(p)
		}
		return nil
	})
	if err != nil {
		s.t.Fatalf("timed out after %v waiting until %s: %v", limit, what, err)
	}
	return time.Since(began)
}

// waitAllAlive waits until each of the nodes sees all of them as alive, and returns how long that took.
func (s *sim) waitAllAlive(limit time.Duration, nodes []*simNode) time.Duration {
	s.t.Helper()
	problem := func() string { return findNotAlive(nodes) }
	return s.waitUntil(limit, "all nodes see each other as alive", problem)
}

// findNotAlive describes a node that another does not see as alive. It returns "" if there is none.
func findNotAlive(nodes []*simNode) string {
	for _, n := range nodes {
		for _, other := range nodes {
			if got := statusOf(n.Members, other.cfg.Name); got != Alive {
				return fmt.Sprintf("%s sees %s as %v, want alive", n.cfg.Name, other.cfg.Name, got)
			}
		}
	}
	return ""
}

// statusOf returns the status of the named member as m sees it, or 0 if m does not list it.
func statusOf(m *Members, name string) Status {
	for _, member := range m.Members() {
		if member.Name == name {
			return member.Status
		}
	}
	return 0
}

// A cluster that was split in half, for seconds or minutes, is whole again ten seconds after the network heals. That
// takes the rejoin loop: memberlist alone never heals a partition that lasts longer than it remembers dead members.
func TestPartitionOfHalvesHealsWithinTenSeconds(t *testing.T) {
	t.Parallel()
	for _, cut := range []time.Duration{5 * time.Second, 20 * time.Second, 60 * time.Second, 5 * time.Minute} {
		for _, size := range sweep.Size(t, []int{4}, []int{4, 9}) {
			t.Run(fmt.Sprintf("%d nodes, %v", size, cut), func(t *testing.T) {
				simulate(t, func(t *testing.T, s *sim) {
					nodes := s.startCluster(size)
					left := map[string]bool{}
					for _, n := range nodes[:size/2] {
						left[n.addr] = true
					}
					time.Sleep(3 * time.Second) // for every node to remember its peers

					s.net.dropTrafficIf(func(from, to string) bool { return left[from] != left[to] })
					time.Sleep(cut)            // the duration of the partition
					if cut >= 20*time.Second { // long enough for the other half to be declared dead
						if got := statusOf(nodes[0].Members, nodes[size-1].cfg.Name); got != Dead {
							t.Errorf("beyond the partition a node is %v, want dead", got)
						}
					}

					s.net.heal()
					took := s.waitAllAlive(10*time.Second, nodes)
					t.Logf("healed after %v", took)
				})
			})
		}
	}
}

// Without the rejoin loop a long partition never heals. This shows that the tests of healing depend on that loop.
func TestPartitionStaysWithoutRejoin(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		for i := range 6 {
			s.start(fmt.Sprintf("n%d", i), simAddr(i), []string{simAddr(0), simAddr(1)}, func(c *Config) {
				c.joinOnce = true
			})
		}
		time.Sleep(time.Minute) // for all to know each other
		if problem := findNotAlive(s.nodes); problem != "" {
			t.Fatalf("before the partition: %s", problem)
		}

		left := map[string]bool{simAddr(0): true, simAddr(1): true, simAddr(2): true}
		s.net.dropTrafficIf(func(from, to string) bool { return left[from] != left[to] })
		time.Sleep(3 * time.Minute) // for each half to declare the other dead, and forget it
		s.net.heal()
		time.Sleep(10 * time.Minute) // sixty times what healing may take with rejoining
		if findNotAlive(s.nodes) == "" {
			t.Error("the partition has healed without the rejoin loop, want it to last")
		}
	})
}

// An idle cluster of five costs at most 1 KB/s for each peer.
func TestIdleClusterSendsLittle(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		nodes := s.startCluster(5)
		time.Sleep(time.Minute) // for the gossip about the joins to end
		var start []Stats
		for _, n := range nodes {
			start = append(start, n.Stats())
		}

		time.Sleep(10 * time.Minute) // the 600 s over which the rate is measured
		for i, n := range nodes {
			before, after := start[i], n.Stats()
			const seconds, peers = 600, 4
			rate := float64(after.BytesOut-before.BytesOut+after.BytesIn-before.BytesIn) / seconds / peers
			if rate > 1000 || rate == 0 {
				t.Errorf("%s: traffic = %.0f B/s per peer, want above 0 and at most 1000", n.cfg.Name, rate)
			}
			t.Logf("%.0f bytes a second for each peer", rate)
		}
	})
}

// A node that was cut off for a minute, in one direction or both, is alive again ten seconds after the network heals.
func TestIsolatedNodeRejoins(t *testing.T) {
	t.Parallel()
	for name, cut := range map[string]func(from, to string) bool{
		"isolated":     func(from, to string) bool { return from == simAddr(4) || to == simAddr(4) },
		"hears nobody": func(_, to string) bool { return to == simAddr(4) },
		"is not heard": func(from, _ string) bool { return from == simAddr(4) },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *sim) {
				nodes := s.startCluster(5)
				s.net.dropTrafficIf(cut)
				time.Sleep(time.Minute) // longer than any suspicion lasts
				s.net.heal()
				s.waitAllAlive(10*time.Second, nodes)
			})
		})
	}
}

// A node keeps trying its seed, and joins it when it starts two hours later.
func TestRejoinNeverGivesUp(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		first := s.start("a", simAddr(0), []string{simAddr(1)})
		time.Sleep(2 * time.Hour) // its seed is away that long
		s.start("b", simAddr(1), nil)
		s.waitAllAlive(10*time.Second, s.nodes)
		if st := first.Stats(); st.Rounds < 1000 || st.JoinsFailed == 0 { // a join round and its pause take at most 6 s
			t.Errorf("Rounds = %d, JoinsFailed = %d; want at least 1000 and 1", st.Rounds, st.JoinsFailed)
		}
	})
}

// A node that restarts without seeds finds the cluster through its peers file.
func TestRememberedPeersServeAsSeedsAfterARestart(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		file := filepath.Join(t.TempDir(), "peers")
		keep := func(c *Config) { c.PeersFile = file }
		s.start("a", simAddr(0), nil)
		b := s.start("b", simAddr(1), []string{simAddr(0)}, keep)
		s.waitAllAlive(10*time.Second, s.nodes)
		time.Sleep(5 * time.Second) // two rounds of joining, in which it writes its peers down

		s.kill(b)
		time.Sleep(5 * time.Minute) // for node a to declare b dead
		s.nodes = s.nodes[:1]       // drop the killed node from the simulation
		s.start("b", simAddr(1), nil, keep)
		s.waitAllAlive(10*time.Second, s.nodes)
	})
}

// After a partition a node quickly rejoins a recent peer, even if its peers file lists 250 others that no longer exist.
func TestStalePeersDoNotDelayRejoining(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		var stale bytes.Buffer
		for i := range 250 {
			fmt.Fprintln(&stale, simAddr(1000+i))
		}
		file := filepath.Join(t.TempDir(), "peers")
		if err := os.WriteFile(file, stale.Bytes(), 0o600); err != nil {
			t.Fatal(err)
		}

		s.start("a", simAddr(0), nil, func(c *Config) { c.PeersFile = file })
		// Node b joins only once, so node a must heal each of the following partitions.
		s.start("b", simAddr(1), []string{simAddr(0)}, func(c *Config) { c.joinOnce = true })
		for range 4 {
			s.waitAllAlive(10*time.Second, s.nodes)
			time.Sleep(5 * time.Second) // for node a to remember b
			s.net.dropTrafficIf(func(string, string) bool { return true })
			time.Sleep(2 * time.Minute) // for each to declare the other dead
			s.net.heal()
		}
		s.waitAllAlive(10*time.Second, s.nodes)
	})
}

// When a member keeps returning at new addresses, the peers file has only its latest one, also across restarts.
func TestPeersFileKeepsOnlyTheLatestAddress(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		file := filepath.Join(t.TempDir(), "peers")
		keep := func(c *Config) { c.PeersFile = file }
		a := s.start("a", simAddr(0), nil, keep)

		for i := range 6 {
			b := s.start("b", simAddr(10+i), []string{simAddr(0)})
			s.waitUntil(time.Minute, "b is known at "+b.addr, func() string {
				for _, m := range a.Members.Members() {
					if m.Name == "b" && m.Status == Alive && m.Addr.String() == b.addr {
						return ""
					}
				}
				return fmt.Sprintf("Members() = %+v", a.Members.Members())
			})
			time.Sleep(10 * time.Second) // for two join rounds, one of which times out at b's old address
			if text, err := peersIn(file); err != nil || text != b.addr+" b\n" {
				t.Errorf("peers file = %q, %v; want only b at %s", text, err, b.addr)
			}

			// Node b crashes each time, and node a restarts every second time.
			s.kill(b)
			s.nodes = s.nodes[:1] // drop the killed node from the simulation
			if i%2 == 1 {
				s.kill(a)
				s.nodes = nil
				a = s.start("a", simAddr(0), nil, keep)
			}
		}
	})
}

// A node may return under its name at a new address, both after a crash and after a graceful leave.
func TestNodeMayReturnAtANewAddress(t *testing.T) {
	t.Parallel()
	for name, leave := range map[string]bool{"crashed": false, "left": true} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *sim) {
				nodes := s.startCluster(4)
				old := nodes[3]
				if leave {
					if err := old.Leave(t.Context()); err != nil {
						t.Fatal(err)
					}
				} else {
					s.kill(old)
				}

				// Replace n3 by a node of the same name at another address.
				s.nodes = append(s.nodes[:3:3], s.start("n3", simAddr(77), []string{simAddr(0)}))
				s.waitUntil(30*time.Second, "all know n3 at its new address", func() string {
					for _, n := range s.nodes {
						for _, m := range n.Members.Members() {
							if m.Name == "n3" && m.Addr != netip.MustParseAddrPort(simAddr(77)) {
								return fmt.Sprintf("%s has it at %v", n.cfg.Name, m.Addr)
							}
						}
					}
					return findNotAlive(s.nodes)
				})
			})
		})
	}
}

// A node that joins under the name of a running member stops with ErrName. That member is not disturbed.
func TestSecondNodeWithTheSameNameStops(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		nodes := slices.Clone(s.startCluster(3))
		s.waitUntil(10*time.Second, "all have their names", func() string {
			for _, n := range nodes {
				if !n.Named() {
					return n.cfg.Name + ": Named() = false, want true"
				}
			}
			return ""
		})

		// Start a second n2 at another address. Its error names the address of the first.
		twin := s.start("n2", simAddr(50), []string{simAddr(0)})
		err := <-twin.done
		twin.done <- nil // the simulation's cleanup reads this channel too
		if !errors.Is(err, ErrName) || !strings.Contains(err.Error(), simAddr(2)) || twin.Named() {
			t.Errorf("second n2: Run() = %v, Named() = %t; want ErrName with %s, false", err, twin.Named(), simAddr(2))
		}

		// For the next 30 s all members stay alive, and the name stays with the first n2.
		for range 300 {
			if problem := findNotAlive(nodes); problem != "" {
				t.Fatalf("after the second n2 has stopped: %s", problem)
			}
			time.Sleep(100 * time.Millisecond) // between checks
		}
		for _, m := range nodes[0].Members.Members() {
			if m.Name == "n2" && m.Addr.String() != simAddr(2) {
				t.Errorf("n0 lists n2 at %v, want %s", m.Addr, simAddr(2))
			}
		}

		// Both the seed and the second n2 have counted the conflict.
		if seed, own := nodes[0].Stats().Conflicts, twin.Stats().Conflicts; seed == 0 || own == 0 {
			t.Errorf("Conflicts = %d on the seed and %d on the second n2, want both above 0", seed, own)
		}
	})
}

// A crashed node that returns at another address first waits, and logs why: the members still list its name at the old
// address (Rival). Within a minute they list it at the new one, and it owns its name (Named).
func TestMovedNodeWaitsForItsName(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		nodes := s.startCluster(3)
		s.kill(nodes[2])
		var logs logtest.Buffer
		moved := s.start("n2", simAddr(50), []string{simAddr(0)}, func(c *Config) {
			c.Logger = hclog.New(&hclog.LoggerOptions{Output: &logs})
		})

		s.waitUntil(10*time.Second, "the new n2 knows of the old address", func() string {
			if at, waits := moved.Rival(); !waits || at.String() != simAddr(2) {
				return fmt.Sprintf("Rival() = %v, %t; want %s, true", at, waits, simAddr(2))
			}
			return ""
		})

		s.waitUntil(time.Minute, "the new n2 owns its name", func() string {
			if !moved.Named() {
				return "Named() = false"
			}
			for _, n := range nodes[:2] {
				for _, m := range n.Members.Members() {
					if m.Name == "n2" && (m.Status != Alive || m.Addr.String() != simAddr(50)) {
						return fmt.Sprintf("%s: %+v", n.cfg.Name, m)
					}
				}
			}
			return ""
		})
		if want := "the members know this node at another address"; !strings.Contains(logs.String(), want) {
			t.Errorf("log = %q, want it to contain %q", logs.String(), want)
		}
	})
}

// Nodes that a seed refuses because too many join at once get in on a later round.
func TestRefusedJoinsAreRetried(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		seed := s.start("seed", simAddr(0), nil, func(c *Config) { c.maxStreams = 1 })
		for i := 1; i < sweep.Size(t, 15, 40); i++ {
			s.start(fmt.Sprintf("n%d", i), simAddr(i), []string{simAddr(0)})
		}
		s.waitAllAlive(time.Minute, s.nodes)
		if seed.Stats().RefusedStreams == 0 {
			t.Error("seed: Stats().RefusedStreams = 0, want the joins to exceed its limit")
		}
	})
}

// An unreachable member is listed as Suspect, and as Alive once it can be reached again.
func TestSuspectIsReportedAndClears(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		nodes := s.startCluster(5)
		s.net.dropTrafficIf(func(from, to string) bool { return from == simAddr(4) || to == simAddr(4) })
		s.waitUntil(10*time.Second, "n0 suspects n4", func() string {
			if got := statusOf(nodes[0].Members, "n4"); got != Suspect {
				return fmt.Sprintf("n4 is %v", got)
			}
			return ""
		})

		s.net.heal()
		s.waitAllAlive(10*time.Second, nodes)
	})
}

// A member that calls Leave is listed as Left, and one that crashes as Dead.
func TestLeftAndDeadAreToldApart(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		nodes := s.startCluster(4)
		if err := nodes[2].Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		s.kill(nodes[3])

		s.waitUntil(30*time.Second, "the others notice both", func() string {
			for _, n := range nodes[:2] {
				if a, b := statusOf(n.Members, "n2"), statusOf(n.Members, "n3"); a != Left || b != Dead {
					return fmt.Sprintf("%s sees n2 as %v and n3 as %v, want left and dead", n.cfg.Name, a, b)
				}
			}
			return ""
		})
	})
}

// The members learn a node's state Leaving before it leaves, and that announcement delays Leave only briefly.
func TestStateLeavingIsAnnouncedBeforeLeaving(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		nodes := s.startCluster(4)
		// seenLeaving returns a check that n0 and n1 list the named node with the state Leaving and the status want.
		seenLeaving := func(name string, want Status) func() string {
			return func() string {
				for _, n := range nodes[:2] {
					list := n.Members.Members()
					i := slices.IndexFunc(list, func(m Member) bool { return m.Name == name })
					if i < 0 || list[i].Status != want || list[i].Meta.State != Leaving {
						return fmt.Sprintf("%s is not known as %v to %s: %+v", name, want, n.cfg.Name, list)
					}
				}
				return ""
			}
		}

		// After AnnounceLeaving the node is still alive.
		nodes[2].AnnounceLeaving()
		s.waitUntil(time.Second, "n2 is leaving", seenLeaving("n2", Alive))

		// n3 has not called AnnounceLeaving, so Leave must announce the state itself.
		for _, n := range nodes[2:] {
			began := time.Now()
			if err := n.Leave(t.Context()); err != nil {
				t.Fatal(err)
			}
			// The leave message is gossiped four times, which takes less than a second.
			if took, limit := time.Since(began), leavingMetaTimeout+time.Second; took > limit {
				t.Errorf("%s: Leave took %v, want at most %v", n.cfg.Name, took, limit)
			}
			s.waitUntil(5*time.Second, n.cfg.Name+" has left", seenLeaving(n.cfg.Name, Left))
		}
	})
}

// A node without other members has nobody to tell, so Leave does not wait.
func TestLoneNodeLeavesAtOnce(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		lone := s.start("lone", simAddr(9), nil)
		began := time.Now()
		if err := lone.Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(began); took >= leavingMetaTimeout {
			t.Errorf("Leave took %v, want less than %v", took, leavingMetaTimeout)
		}
	})
}

// A node that was cut off until long after it was declared dead is alive again ten seconds after the network heals.
func TestNodeRejoinsAfterTenMinutes(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		nodes := s.startCluster(6)
		away := func(from, to string) bool { return from == simAddr(1) || to == simAddr(1) }
		for range sweep.Size(t, 1, 3) {
			s.net.dropTrafficIf(away)
			time.Sleep(10 * time.Minute) // far longer than it takes to be declared dead
			s.net.heal()
			s.waitAllAlive(10*time.Second, nodes)
		}
	})
}

// Forget marks a dead member as Left, and the node stops trying to rejoin it.
func TestForgetStopsRejoiningADeadMember(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		file := filepath.Join(t.TempDir(), "peers")
		a := s.start("a", simAddr(0), nil, func(c *Config) { c.PeersFile = file })
		b := s.start("b", simAddr(1), []string{simAddr(0)})
		c := s.start("c", simAddr(2), []string{simAddr(0)})
		s.waitAllAlive(10*time.Second, s.nodes)
		forget := func(name string, want error) {
			t.Helper()
			if err := a.Forget(name); !errors.Is(err, want) {
				t.Errorf("Forget(%q) = %v, want %v", name, err, want)
			}
		}
		waitUntilSeesC := func(n *simNode, want Status) {
			t.Helper()
			s.waitUntil(time.Minute, fmt.Sprint("c is ", want, " for ", n.cfg.Name), func() string {
				if got := statusOf(n.Members, "c"); got != want {
					return fmt.Sprint("it is ", got)
				}
				return ""
			})
		}

		// A member that is alive or only suspected cannot be forgotten.
		forget("a", ErrPresent)
		forget("c", ErrPresent)
		forget("nobody", nil)
		s.kill(c)
		waitUntilSeesC(a, Suspect)
		forget("c", ErrPresent)

		// A dead one can, even twice. That changes only the view of node a.
		waitUntilSeesC(a, Dead)
		waitUntilSeesC(b, Dead)
		forget("c", nil)
		forget("c", nil)
		waitUntilSeesC(a, Left)
		waitUntilSeesC(b, Dead)

		// Node a no longer remembers c, or tries to join it.
		time.Sleep(fullSyncPeriod + 10*time.Second) // for the extra joins after a change of members to end
		tried := a.Stats().Joins
		time.Sleep(10 * time.Minute) // many join rounds
		waitUntilSeesC(a, Left)
		if text, err := peersIn(file); err != nil || text != b.addr+" b\n" {
			t.Errorf("peers file = %q, %v; want only b", text, err)
		}
		if got := a.Stats().Joins; got != tried {
			t.Errorf("Stats().Joins = %d, want %d as before", got, tried)
		}

		// If c returns all the same, it is admitted.
		s.nodes = s.nodes[:2] // drop the killed node from the simulation
		s.start("c", simAddr(3), []string{simAddr(1)})
		s.waitAllAlive(10*time.Second, s.nodes)
	})
}

// peersIn returns the content of a peers file, without the message counters at its end.
func peersIn(file string) (string, error) {
	text, err := os.ReadFile(file)
	peers, _, _ := strings.Cut(string(text), "sealed ")
	return peers, err
}
