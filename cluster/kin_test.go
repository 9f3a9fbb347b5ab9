package cluster

import (
	"crypto/sha256"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
)

func incarnationOf(disk string) [16]byte {
	sum := sha256.Sum256([]byte(disk))
	return [16]byte(sum[:])
}

// metaOnDisk returns the metadata of a node with the data directory disk. voters lists the directories of its voters,
// separated by spaces.
func metaOnDisk(disk, voters string) Meta {
	meta := Meta{State: Ready, Incarnation: incarnationOf(disk), Unattached: voters == "" || voters == disk}
	for voter := range strings.FieldsSeq(voters) {
		meta.Kin += KinOf(incarnationOf(voter))
	}
	return meta
}

// startOnDisk starts a node with that metadata at simAddr(at). seeds are arguments of simAddr.
func (s *sim) startOnDisk(name, disk, voters string, at int, seeds ...int) *simNode {
	meta := metaOnDisk(disk, voters)
	var addrs []string
	for _, i := range seeds {
		addrs = append(addrs, simAddr(i))
	}
	return s.start(name, simAddr(at), addrs, func(c *Config) {
		c.Meta = func() Meta { return meta }
		c.IsVoter = func(name string) bool { return strings.Contains(voters, name[1:]) } // n2 has the disk p2 or s2
	})
}

// startThree starts the voters n1 to n3 at three addresses from first on. Their directories begin with prefix.
func (s *sim) startThree(prefix string, first int, seeds ...int) (nodes []*simNode) {
	for i, n := range []string{"1", "2", "3"} {
		voters := prefix + "1 " + prefix + "2 " + prefix + "3"
		nodes = append(nodes, s.startOnDisk("n"+n, prefix+n, voters, first+i, seeds...))
	}
	s.waitAllAlive(10*time.Second, nodes)
	time.Sleep(5 * time.Second) // for every node to remember its peers
	return nodes
}

// expectApart fails the test if, after two minutes, a node of one group admits a node of the other, or lists it
// as anything but left.
func (s *sim) expectApart(ours, theirs []*simNode) {
	s.t.Helper()
	time.Sleep(2 * time.Minute) // for many rounds of joining
	for _, a := range ours {
		for _, b := range theirs {
			for n, other := range map[*simNode]*simNode{a: b, b: a} {
				if n.Admits(other.Kin()) {
					s.t.Errorf("the node at %s admits the kin of %s, want that it refuses it", n.addr, other.addr)
				}
				for _, p := range n.Members.Members() {
					if p.Meta.Incarnation == other.Local().Meta.Incarnation && p.Status != Left {
						s.t.Errorf("the node at %s lists the one at %s as %v, want not", n.addr, other.addr, p.Status)
					}
				}
			}
		}
	}
	s.waitAllAlive(10*time.Second, ours)
	s.waitAllAlive(10*time.Second, theirs)
}

// A node that gets an address which another cluster still dials does not merge the two, although they have the same
// keys and node names.
func TestReusedAddressMergesNoClusters(t *testing.T) {
	t.Parallel()
	for name, seeds := range map[string][]int{"a seed": {1, 2, 3}, "a remembered peer": {1}} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *sim) {
				staging, production := s.startThree("s", 1, seeds...), s.startThree("p", 4, 4, 5, 6)
				s.kill(staging[2])
				production = append(production, s.startOnDisk("n7", "p7", "", 3, 4))
				s.expectApart(staging[:2], production)
			})
		})
	}
}

// A cluster of one, as for trying out a restore, is not drawn into the cluster that has had its address.
func TestReusedAddressLeavesSingleNodeAlone(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		production := s.startThree("p", 1, 1, 2, 3)
		s.kill(production[2])
		s.expectApart(production[:2], []*simNode{s.startOnDisk("drill", "d", "d", 3)})
	})
}

// A node with other voters that only one side names is refused, and says how to merge. Join on either side does that,
// but only with the cluster that answers first.
func TestJoinMergesClustersOnce(t *testing.T) {
	t.Parallel()
	for _, side := range []string{"the stranger", "the cluster"} {
		t.Run(side, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *sim) {
				nodes := s.startThree("p", 1, 1, 2, 3)
				late := s.startOnDisk("n4", "o4", "o1 o2 o3", 4, 1)
				s.expectApart(nodes, []*simNode{late})
				if got := strings.Join(late.Conditions().Lines(), "; "); !strings.Contains(got, "revokd join") {
					t.Errorf("Conditions() = %q, want the advice to run revokd join", got)
				}

				asked, addr := late, nodes[1].addr
				if side == "the cluster" {
					asked, addr = nodes[1], late.addr
				}
				if err := asked.Join([]string{addr}); err != nil {
					t.Fatal(err)
				}
				s.waitAllAlive(20*time.Second, append(nodes, late))

				s.kill(late)
				s.expectApart(nodes, []*simNode{s.startOnDisk("x", "x4", "x1 x2 x3", 4)})
			})
		})
	}
}

// Nodes that belong together find each other although they share no voter.
func TestOtherKinOfOneClusterIsAdmitted(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(*sim) *simNode{
		"an empty disk":                  func(s *sim) *simNode { return s.startOnDisk("n3", "new", "", 3, 1) },
		"an empty disk without seeds":    func(s *sim) *simNode { return s.startOnDisk("n3", "new", "", 3) },
		"its own cluster without seeds":  func(s *sim) *simNode { return s.startOnDisk("n3", "new", "new", 3) },
		"its own cluster with a seed":    func(s *sim) *simNode { return s.startOnDisk("n9", "new", "new", 9, 1) },
		"old voters, named by both ends": func(s *sim) *simNode { return s.startOnDisk("n3", "o3", "o1 o2 o3", 3, 1) },
		"a newer list":                   func(s *sim) *simNode { return s.startOnDisk("n9", "p9", "p2 p9", 9, 1) },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *sim) {
				nodes := s.startThree("p", 1, 1, 2, 3)
				s.kill(nodes[2])
				time.Sleep(time.Minute) // for the others to give it up
				nodes[2] = start(s)
				s.waitAllAlive(15*time.Second, nodes)
				if !nodes[2].Admits(nodes[1].Kin()) || !nodes[1].Admits(nodes[2].Kin()) {
					t.Error("Admits() = false between two members, want true")
				}
			})
		})
	}
}

// The former owner of the address has died before it could announce its voters, so its entry names no kin.
func TestReusedAddressOfNodeWithoutKinMergesNoClusters(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		production := s.startThree("p", 4, 4, 5, 6)
		staging := []*simNode{
			s.startOnDisk("s1", "s1", "s1 s2 s3", 1, 1, 2, 3), s.startOnDisk("s2", "s2", "s1 s2 s3", 2, 1, 2, 3),
			s.startOnDisk("s3", "s3", "", 3, 1, 2, 3),
		}
		s.waitAllAlive(10*time.Second, staging)
		s.kill(staging[2])
		production = append(production, s.startOnDisk("n7", "p7", "", 3, 4))
		s.waitAllAlive(10*time.Second, production)

		// Staging passes that entry on when it dials the address.
		former := staging[2].Local()
		meta, _ := former.Meta.encode()
		entry := &memberlist.Node{Name: "s3", Addr: former.Addr.Addr().AsSlice(), Port: former.Addr.Port(), Meta: meta}
		if production[3].table.NotifyAlive(entry) == nil {
			t.Error("NotifyAlive(the former owner of the node's address) = nil, want a refusal")
		}
		s.expectApart(staging[:2], production)
	})
}

// Every cluster admits a node without voters. Once the node has chosen one, the others let go of it: its old entry
// would carry gossip between the clusters, and keep its address among the remembered peers.
func TestNodeThatChoosesOtherVotersLeaves(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		staging := s.startThree("s", 1, 1, 2, 3, 7)
		var voters atomic.Value
		voters.Store("")
		late := s.start("n7", simAddr(7), nil, func(c *Config) {
			c.Meta = func() Meta { return metaOnDisk("p7", voters.Load().(string)) }
		})
		s.waitUntil(30*time.Second, "the node without voters is admitted", func() string {
			if got := statusOf(staging[1].Members, "n7"); got != Alive {
				return "its status is " + got.String()
			}
			return ""
		})
		time.Sleep(time.Minute) // in which it must not come to pass for a known peer with a new disk

		voters.Store("p1 p2 p7")
		late.UpdateMeta()
		s.expectApart(staging, []*simNode{late})
		for _, n := range staging {
			if got := n.memberlist.NumMembers(); got != len(staging) {
				t.Errorf("the node at %s gossips among %d nodes, want %d", n.addr, got, len(staging))
			}
		}

		if err := staging[0].Join([]string{late.addr}); err != nil {
			t.Fatal(err)
		}
		s.waitAllAlive(30*time.Second, append(staging, late))
	})
}

// The node that the others name as their seed gets a new disk. It has no other seed itself, so they must take it in.
func TestSeedWithNewDiskIsAdmitted(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name, voters string
		at           int
		restart      bool // of the others, which then no longer list it
	}{
		{"empty", "", 1, false},
		{"its own cluster", "new", 1, false},
		{"at another seed", "", 5, false},
		{"after a restart of the others", "new", 1, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *sim) {
				nodes := s.startThree("p", 1, 1, 5)
				if err := nodes[0].Leave(t.Context()); err != nil {
					t.Fatal(err)
				}
				s.kill(nodes[0])
				if tt.restart {
					s.kill(nodes[1])
					s.kill(nodes[2])
					nodes[1] = s.startOnDisk("n2", "p2", "p1 p2 p3", 2, 1, 3)
					nodes[2] = s.startOnDisk("n3", "p3", "p1 p2 p3", 3, 1, 2)
				}
				time.Sleep(time.Minute) // for the others to give it up
				nodes[0] = s.startOnDisk("n1", "new", tt.voters, tt.at)
				s.waitAllAlive(15*time.Second, nodes)
			})
		})
	}
}

// The same holds for a seed that is no voter.
func TestSeedWithoutVoteWithNewDiskIsAdmitted(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		nodes := append(s.startThree("p", 1, 1, 4), s.startOnDisk("n4", "p4", "p1 p2 p3", 4))
		s.waitAllAlive(15*time.Second, nodes)
		if err := nodes[3].Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		s.kill(nodes[3])
		time.Sleep(time.Minute) // for the others to give it up
		nodes[3] = s.startOnDisk("n4", "new", "new", 4)
		s.waitAllAlive(15*time.Second, nodes)
	})
}

// A new node of another cluster at a seed's address is not taken for the member that runs under its name elsewhere.
func TestReusedSeedWithLiveNameMergesNoClusters(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		staging := s.startThree("s", 1, 1, 2, 3)
		s.kill(staging[2])
		time.Sleep(time.Minute) // for the others to give it up
		s.expectApart(staging[:2], []*simNode{s.startOnDisk("n2", "p2", "p2", 3)})
	})
}

// All voters are restored, and have formed their cluster before a surviving node dials them. It has the revocations
// that the backup lacks.
func TestSurvivorJoinsRestoredVoters(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		lost := s.startThree("p", 1, 1, 2, 3)
		survivor := s.startOnDisk("n4", "p4", "p1 p2 p3", 4, 1, 2, 3)
		s.waitAllAlive(10*time.Second, append(lost, survivor))
		for _, n := range lost {
			s.kill(n)
		}
		time.Sleep(time.Minute) // for the survivor to give them up
		s.waitAllAlive(15*time.Second, append(s.startThree("r", 1, 1, 2, 3), survivor))
	})
}

// A restored voter continues the numbers of its lists, so it is not unattached. It still takes its former place.
func TestRestoredSeedIsAdmitted(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		nodes := s.startThree("p", 1, 1)
		s.kill(nodes[0])
		time.Sleep(time.Minute) // for the others to give it up
		meta := metaOnDisk("new", "new")
		meta.Unattached = false
		nodes[0] = s.start("n1", simAddr(1), nil, func(c *Config) { c.Meta = func() Meta { return meta } })
		s.waitAllAlive(15*time.Second, nodes)
		expectStrangers(t, false, false, nodes...)
	})
}

// expectStrangers fails the test unless each node has exactly these of the results of [Members.Strangers].
func expectStrangers(t *testing.T, wantSenior, wantJunior bool, nodes ...*simNode) {
	t.Helper()
	for _, n := range nodes {
		if senior, junior := n.Strangers(); senior.IsValid() != wantSenior || junior.IsValid() != wantJunior {
			t.Errorf("Strangers() = %v, %v at %s; want valid: %t, %t", senior, junior, n.addr, wantSenior, wantJunior)
		}
	}
}

// A seed's address goes to a node with other voters and another name. Both sides report that, until they have merged
// or one is gone.
func TestStrangerIsReported(t *testing.T) {
	t.Parallel()
	for _, end := range []string{"join", "stop"} {
		t.Run(end, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *sim) {
				nodes := s.startThree("p", 1, 1)
				expectStrangers(t, false, false, nodes...)
				s.kill(nodes[0])
				other := s.startOnDisk("n4", "new", "new", 1)
				s.expectApart(nodes[1:], []*simNode{other})
				expectStrangers(t, true, false, other)
				expectStrangers(t, false, true, nodes[1:]...)

				if end == "stop" {
					s.kill(nodes[1])
					s.kill(nodes[2])
					time.Sleep(strangerMemory) // for the last meeting to be forgotten
					expectStrangers(t, false, false, other)
					return
				}
				addr, _ := other.Strangers()
				if err := other.Join([]string{addr.String()}); err != nil {
					t.Fatal(err)
				}
				time.Sleep(15 * time.Second) // for the merge, and less than strangerMemory
				expectStrangers(t, false, false, other, nodes[1], nodes[2])
			})
		})
	}
}

// Of the other cluster's members, the one that is reported is the seed, whose address the operator must correct.
func TestReportedStrangerIsTheSeed(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		ours := s.startThree("p", 1, 1)
		s.kill(ours[0])
		seed := s.startOnDisk("n4", "new", "new", 1)
		s.startOnDisk("n5", "next", "new", 5, 1)
		s.startOnDisk("n6", "last", "new", 6, 1)
		time.Sleep(time.Minute) // for the clusters to meet
		for range 30 {
			time.Sleep(10 * time.Second) // for another round of joining, with the members in another order
			if _, got := ours[1].Strangers(); got.String() != seed.addr {
				t.Fatalf("Strangers() = _, %v; want the seed %s", got, seed.addr)
			}
		}
	})
}

// An address that is only remembered is no reason to doubt its new owner.
func TestRememberedAddressHasNoStranger(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		nodes := s.startThree("p", 1, 1)
		s.kill(nodes[2])
		other := s.startOnDisk("drill", "d", "d", 3)
		s.expectApart(nodes[:2], []*simNode{other})
		expectStrangers(t, false, false, other, nodes[0], nodes[1])
	})
}

// The address of the only seed may also go to a node that has a cluster of its own to join.
func TestReusedOnlySeedMergesNoClusters(t *testing.T) {
	t.Parallel()
	for name, voters := range map[string]string{"a new node": "", "a single node": "p7", "a voter": "p1 p2 p7"} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *sim) {
				staging, production := s.startThree("s", 1, 1), s.startThree("p", 4, 4, 5, 6)
				s.kill(staging[0])
				production = append(production, s.startOnDisk("n7", "p7", voters, 1, 4))
				s.expectApart(staging[1:], production)
			})
		})
	}
}

// A new node meets another cluster just as that one chooses its voters. It follows its seeds, and links no clusters.
func TestNewNodeBetweenClustersMergesNone(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		var voters atomic.Value
		voters.Store("")
		var staging []*simNode
		for i, name := range []string{"s1", "s2"} {
			staging = append(staging, s.start(name, simAddr(i+1), []string{simAddr(1), simAddr(3)}, func(c *Config) {
				c.Meta = func() Meta { return metaOnDisk(name, voters.Load().(string)) }
			}))
		}
		late := s.startOnDisk("n7", "p7", "", 3, 4)
		s.waitAllAlive(10*time.Second, append(staging, late))
		time.Sleep(5 * time.Second) // for every node to remember its peers

		voters.Store("s1 s2")
		for _, n := range staging {
			n.UpdateMeta()
		}
		time.Sleep(5 * time.Second) // for the new voters to be announced
		if late.Admits(staging[0].Kin()) {
			t.Error("Admits(a cluster that no seed leads to) = true, want false")
		}
		s.expectApart(staging, append(s.startThree("p", 4, 4, 5, 6), late))
	})
}

// A node that dies before it has announced voters may have been of another cluster, so nobody misses it. A voter with a
// new disk is missed.
func TestNodeThatDiesWithoutVoters(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]Status{"n7": Left, "n3": Dead} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *sim) {
				nodes := s.startThree("p", 1, 1, 2, 3)
				s.kill(nodes[2])
				time.Sleep(time.Minute) // for the others to give it up
				nodes[2] = s.startOnDisk(name, "new", "", 3)
				time.Sleep(15 * time.Second) // for the others to dial it
				if got := statusOf(nodes[0].Members, name); got != Alive {
					t.Fatalf("its status is %v before it dies, want %v", got, Alive)
				}
				s.kill(nodes[2])
				time.Sleep(time.Minute) // for the others to give it up
				if got := statusOf(nodes[0].Members, name); got != want {
					t.Errorf("its status is %v, want %v", got, want)
				}
			})
		})
	}
}

// The same holds before its seeds have been resolved.
func TestNewNodeWithUnresolvedSeedFollowsNobody(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		other := s.startOnDisk("s1", "s1", "", 1, 3)
		late := s.start("n7", simAddr(3), []string{"unknown.example:7956"}, func(c *Config) {
			c.Meta = func() Meta { return metaOnDisk("p7", "") }
			c.Resolver = &fakeResolver{}
		})
		s.waitAllAlive(10*time.Second, []*simNode{other, late})
		if late.Admits(metaOnDisk("s1", "s1 s2").Kin) {
			t.Error("Admits(a cluster that no seed leads to) = true, want false")
		}
	})
}

// Nodes that "revokd join" has connected find each other after a restart, also before they have voters.
func TestNodesWithoutSeedsOrVotersRememberEachOther(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		dir := t.TempDir()
		start := func(name string, at int) *simNode {
			return s.start(name, simAddr(at), nil, func(c *Config) {
				c.Meta = func() Meta { return metaOnDisk(name, "") }
				c.PeersFile = filepath.Join(dir, name)
			})
		}
		a, b := start("n1", 1), start("n2", 2)
		if err := a.Join([]string{b.addr}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second) // for both to remember their peer
		s.kill(a)
		s.kill(b)
		s.waitAllAlive(15*time.Second, []*simNode{start("n1", 1), start("n2", 2)})
	})
}

// A restored only voter is not unattached, so it does not merge with the cluster that it names. It must yield to one
// with several voters. Another only voter yields instead, so that a test of a restore does not stop both.
func TestOnlyVoterThatNamesStranger(t *testing.T) {
	t.Parallel()
	for voters, wantSenior := range map[string]bool{"p1 p2 p3": true, "p1": false} {
		t.Run(voters, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *sim) {
				s.startOnDisk("n1", "p1", voters, 1)
				meta := metaOnDisk("x", "x")
				meta.Unattached = false
				x := s.start("x", simAddr(7), []string{simAddr(1)}, func(c *Config) {
					c.Meta = func() Meta { return meta }
				})
				time.Sleep(time.Minute) // for x to dial its seed
				expectStrangers(t, wantSenior, !wantSenior, x)
			})
		})
	}
}
