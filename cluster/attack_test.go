package cluster

import (
	"bytes"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"net/netip"
	"testing"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/memberlist"

	"github.com/revokd/revokd/internal/testkit/sweep"
)

// encodeMessage makes a message of memberlist's protocol.
func encodeMessage(kind byte, parts ...any) []byte {
	b := bytes.NewBuffer([]byte{kind})
	enc := codec.NewEncoder(b, new(codec.MsgpackHandle))
	for _, part := range parts {
		if err := enc.Encode(part); err != nil {
			panic(err)
		}
	}
	return b.Bytes()
}

// protocolVersions is the version list that memberlist announces for a node: see supportedVersion.
var protocolVersions = []uint8{1, 5, 2, 0, 0, 0}

func metaBytes(t *testing.T, meta Meta) []byte {
	t.Helper()
	b, err := meta.encode()
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// forgedMessages returns messages that falsely declare victim suspect, dead, left or alive. Each of these four claims
// comes once as a UDP packet, and once as a state exchange for a TCP stream.
func forgedMessages(t *testing.T, victim string, addr netip.AddrPort, incarnation uint32) (packets, streams [][]byte) {
	meta := metaBytes(t, Meta{State: Ready, Version: "forged"})
	packets = [][]byte{
		encodeMessage(msgSuspect, accusation{Incarnation: incarnation, Node: victim, From: "n0"}),
		encodeMessage(msgDead, accusation{Incarnation: incarnation, Node: victim, From: "n0"}),
		encodeMessage(msgDead, accusation{Incarnation: incarnation, Node: victim, From: victim}),
		encodeMessage(msgAlive,
			aliveMessage{incarnation, victim, addr.Addr().AsSlice(), addr.Port(), meta, protocolVersions}),
	}
	for _, how := range []int{stateAlive, stateSuspect, stateDead, stateLeft} {
		streams = append(streams, encodeMessage(msgPushPull, pushPullHeader{Nodes: 1},
			nodeState{victim, addr.Addr().AsSlice(), addr.Port(), meta, incarnation, how, protocolVersions}))
	}
	return packets, streams
}

// A member refutes a false report by incrementing the report's 32-bit incarnation number, which can overflow
// (memberlist issue 358). A forged message with a very high number must still not remove the member. By default each of
// the eight forged messages is sent with one of the numbers; REVOKD_SWEEP=full tries all pairs.
func TestIncarnationOverflowRemovesNobody(t *testing.T) {
	t.Parallel()
	incarnations := []uint32{
		math.MaxUint32, math.MaxUint32 - 1, maxAliveIncarnation, maxAccusedIncarnation, maxAccusedIncarnation - 1,
	}
	for i, incarnation := range incarnations {
		for message := range 8 {
			if !sweep.Full(t) && message%len(incarnations) != i {
				continue
			}
			t.Run(fmt.Sprintf("message %d, incarnation %d", message, incarnation), func(t *testing.T) {
				simulate(t, func(t *testing.T, s *sim) {
					nodes := s.startCluster(4)
					victim := nodes[3]
					packets, streams := forgedMessages(t, "n3", netip.MustParseAddrPort(victim.addr), incarnation)
					// The forger has the gossip key, but is at an address that no member uses.
					cfg := &Config{Label: "test", maxStreams: 1}
					forger := newTransport(s.net.listen(simAddr(66)), cfg, victim.ring, victim.table, &refusalCounts{})
					defer forger.Shutdown()

					// Send the forged message to every node. The first four are packets, and the others streams.
					for _, n := range nodes {
						if message < 4 {
							sealed := victim.ring.seal(nil, packets[message], []byte("test"))
							labelled, err := memberlist.AddLabelHeaderToPacket(sealed, "test")
							if err != nil {
								t.Fatal(err)
							}
							if _, err := forger.Transport.WriteTo(labelled, n.addr); err != nil {
								t.Fatal(err)
							}
							continue
						}
						conn, err := forger.DialTimeout(n.addr, time.Second)
						if err != nil {
							t.Fatal(err)
						}
						if _, err := conn.Write(streams[message-4]); err != nil {
							t.Fatal(err)
						}
						io.Copy(io.Discard, conn)
						conn.Close()
					}

					// Everybody stays alive for five minutes, which is longer than any suspicion lasts.
					time.Sleep(10 * time.Second) // for the message to spread
					for range 60 {
						if problem := findNotAlive(nodes); problem != "" {
							t.Fatalf("after the forged message: %s", problem)
						}
						time.Sleep(5 * time.Second) // between checks
					}

					// The filter refuses these incarnations in every kind of message.
					if incarnation >= maxAliveIncarnation {
						for _, n := range nodes {
							if n.Stats().RefusedIncarnation == 0 {
								t.Errorf("%s: Stats().RefusedIncarnation = 0, want more", n.cfg.Name)
							}
						}
					}
				})
			})
		}
	}
}

// In plain memberlist, one suspect message with the highest incarnation removes a member for good. That is why the
// filter exists. If this test fails, memberlist has fixed the overflow.
func TestIncarnationOverflowRemovesAMemberOfStockMemberlist(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		var nodes []*memberlist.Memberlist
		for i := range 4 {
			c := memberlist.DefaultLANConfig()
			c.Name, c.Transport, c.LogOutput = fmt.Sprintf("n%d", i), s.net.listen(simAddr(i)), io.Discard
			m, err := memberlist.Create(c)
			if err != nil {
				t.Fatal(err)
			}
			defer m.Shutdown()
			if _, err := m.Join([]string{simAddr(0)}); err != nil {
				t.Fatal(err)
			}
			nodes = append(nodes, m)
		}
		time.Sleep(10 * time.Second) // for all to know each other

		forged := encodeMessage(msgSuspect, accusation{Incarnation: math.MaxUint32, Node: "n3", From: "n0"})
		for i := range nodes {
			if _, err := s.net.listen(simAddr(66)).WriteTo(forged, simAddr(i)); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(5 * time.Minute) // longer than any suspicion lasts
		if n := nodes[0].NumMembers(); n != 3 {
			t.Errorf("NumMembers() = %d, want 3: the victim should be gone", n)
		}
	})
}

// An eavesdropper can replay encrypted packets without the key. Members may flap, but all are soon alive again.
func TestMembersRecoverFromReplayedPackets(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		type sent struct {
			to     string
			packet []byte
		}

		// Record all packets while one node leaves and rejoins three times.
		var seen []sent
		s.net.tap = func(to string, packet []byte) { seen = append(seen, sent{to, bytes.Clone(packet)}) }
		nodes := s.startCluster(5)
		for range 3 {
			if err := nodes[4].Leave(t.Context()); err != nil {
				t.Fatal(err)
			}
			<-nodes[4].done         // wait for Run to return
			nodes[4].done <- nil    // the simulation's cleanup reads this channel too
			time.Sleep(time.Second) // for some rounds of gossip about the departure
			nodes = nodes[:4]
			s.nodes = nodes
			nodes = append(nodes, s.start("n4", simAddr(4), []string{simAddr(0)}))
			s.waitAllAlive(10*time.Second, nodes)
		}
		s.net.mu.Lock()
		s.net.tap = nil
		s.net.mu.Unlock()

		// Replay them three times. The leave messages among them must not keep the node out.
		attacker := s.net.listen(simAddr(66))
		for range 3 {
			for _, p := range seen {
				if _, err := attacker.WriteTo(p.packet, p.to); err != nil {
					t.Fatal(err)
				}
				time.Sleep(time.Millisecond) // for receivers to keep up, as their queues are short
			}
		}
		s.waitAllAlive(10*time.Second, nodes)
	})
}

// When many nodes join through one seed and keep changing their metadata, their packets are well filled, fit the MTU,
// and are accepted by their peers.
func TestBusyClusterSendsValidPacketsWithinTheMTU(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		for i := range sweep.Size(t, 20, 50) {
			s.start(fmt.Sprintf("n%d", i), simAddr(i), []string{simAddr(0)}, func(c *Config) {
				c.Meta = func() Meta { return Meta{State: Ready, Epoch: uint64(time.Since(s.clock.began))} }
			})
		}
		s.waitAllAlive(30*time.Second, s.nodes)

		// Packets stay within the MTU, so a ping never reaches the limit of 255 piggybacked messages, and peers
		// can decode all of them.
		for range 20 {
			for _, n := range s.nodes {
				n.UpdateMeta()
			}
			time.Sleep(100 * time.Millisecond) // half a gossip round, so that announcements pile up
		}

		// No node has refused a packet, and the largest one has filled more than half of the MTU.
		for _, n := range s.nodes {
			if st := n.Stats(); st.RefusedKind != 0 || st.RefusedKey != 0 {
				t.Errorf("%s: RefusedKind = %d, RefusedKey = %d; want 0, 0", n.cfg.Name, st.RefusedKind, st.RefusedKey)
			}
		}
		if n := s.net.largest.Load(); n > 1280-48 || n < 700 { // the IPv6 and UDP headers take 48 bytes
			t.Errorf("largest packet %d bytes, want it to be well used and to fit an MTU of 1280", n)
		}
	})
}

// After two minutes in which a fifth of all packets and dials are lost, all members are alive again within ten seconds.
func TestMembersRecoverFromPacketLoss(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		nodes := s.startCluster(7)
		s.net.dropTrafficIf(func(string, string) bool { return rand.IntN(5) == 0 })
		time.Sleep(2 * time.Minute) // as long as packets are lost, enough for many suspicions
		s.net.heal()
		s.waitAllAlive(10*time.Second, nodes)
	})
}

// An OnChange callback that blocks delays only its own next call, never gossip.
func TestOnChangeThatHangsDelaysNobody(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		hang, calls := make(chan struct{}), make(chan int, 100)
		stuck := s.start("a", simAddr(0), nil, func(c *Config) {
			c.OnChange = func(members []Member) { calls <- len(members); <-hang }
		})
		for i := 1; i < 6; i++ {
			s.start(fmt.Sprintf("n%d", i), simAddr(i), []string{simAddr(0)})
		}
		s.waitAllAlive(10*time.Second, s.nodes)

		// When the callback returns, the next call catches up with all changes.
		close(hang)
		last := 0
		s.waitUntil(time.Second, "OnChange is called with all members", func() string {
			for len(calls) > 0 {
				last = <-calls
			}
			if last != 6 {
				return fmt.Sprintf("the last call had %d members, want 6", last)
			}
			return ""
		})
		if got := stuck.Stats().Alive; got != 6 {
			t.Errorf("Stats().Alive = %d, want 6", got)
		}
	})
}

// After UpdateMeta, every member has the node's new metadata. An update with invalid metadata leaves all members alive.
func TestMetadataReachesEverybody(t *testing.T) {
	simulate(t, func(t *testing.T, s *sim) {
		// Node a reports the latest value that was sent to this channel as its metadata.
		meta := make(chan Meta, 1)
		current := Meta{State: Starting}
		a := s.start("a", simAddr(0), nil, func(c *Config) {
			c.Meta = func() Meta {
				select {
				case current = <-meta:
				default:
				}
				return current
			}
		})
		for i := 1; i < 5; i++ {
			s.start(fmt.Sprintf("n%d", i), simAddr(i), []string{simAddr(0)})
		}
		s.waitAllAlive(10*time.Second, s.nodes)

		// Announce new metadata, whose values are arbitrary.
		want := Meta{
			State: Ready, APIAddr: "10.0.0.1:7950", Version: "1.2.3", Epoch: 7, Voters: 3,
			Incarnation: [16]byte{1}, Certificate: [32]byte{2},
		}
		meta <- want
		a.UpdateMeta()
		s.waitUntil(5*time.Second, "all nodes have the new metadata", func() string {
			for _, n := range s.nodes {
				for _, m := range n.Members.Members() {
					if m.Name == "a" && m.Meta != want {
						return fmt.Sprintf("%s has %+v", n.cfg.Name, m.Meta)
					}
				}
			}
			return ""
		})

		// The node's own entry has it too.
		if got := a.Local(); got.Meta != want || got.Addr.String() != simAddr(0) {
			t.Errorf("Local() = %+v, want address %s and metadata %+v", got, simAddr(0), want)
		}

		// After an update that cannot be encoded, because of the line break, all nodes stay alive.
		meta <- Meta{State: Ready, APIAddr: "\n"}
		a.UpdateMeta()
		time.Sleep(5 * time.Second) // many gossip rounds, in which an announcement would spread
		if problem := findNotAlive(s.nodes); problem != "" {
			t.Errorf("after UpdateMeta with invalid metadata: %s", problem)
		}
	})
}

// A node finds its seed even if the name first fails to resolve, and then resolves to a wrong address. That holds for
// each form of seed.
func TestSeedsAreResolvedInEachRound(t *testing.T) {
	t.Parallel()
	for _, seed := range []string{"peers.example:7956", "dns+peers.example:7956", "dnssrv+_gossip._udp.example"} {
		t.Run(seed, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *sim) {
				names := &fakeResolver{}
				s.start("a", simAddr(0), nil)
				b := s.start("b", simAddr(1), []string{seed}, func(c *Config) { c.Resolver = names })
				time.Sleep(10 * time.Second) // some rounds of joining in which the name does not resolve
				if st := b.Stats(); st.Unresolved < 3 {
					t.Errorf("Stats().Unresolved = %d, want at least 3", st.Unresolved)
				}

				names.set("10.0.0.99")
				time.Sleep(10 * time.Second) // some rounds of joining at an address where nobody is
				names.set("10.0.0.1")        // the address of node a
				s.waitAllAlive(10*time.Second, s.nodes)
			})
		})
	}
}

// Nodes with different keys, labels or cluster ids do not admit each other. A node without a cluster id is admitted.
func TestClustersDoNotMix(t *testing.T) {
	t.Parallel()
	for name, other := range map[string]func(*Config){
		"another key":     func(c *Config) { c.Keys = [][]byte{bytes.Repeat([]byte{7}, 32)} },
		"another label":   func(c *Config) { c.Label = "other" },
		"another cluster": func(c *Config) { c.Meta = func() Meta { return Meta{State: Ready, Cluster: [16]byte{2}} } },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, s *sim) {
				a := s.start("a", simAddr(0), []string{simAddr(1)}, func(c *Config) {
					c.Meta = func() Meta { return Meta{State: Ready, Cluster: [16]byte{1}} }
				})
				b := s.start("b", simAddr(1), []string{simAddr(0)}, other)
				fresh := s.start("c", simAddr(2), []string{simAddr(0)}) // does not know its cluster yet
				time.Sleep(time.Minute)                                 // many rounds of joining

				if ab, ba := statusOf(a.Members, "b"), statusOf(b.Members, "a"); ab != 0 || ba != 0 {
					t.Errorf("a sees b as %v, and b sees a as %v; want neither to list the other", ab, ba)
				}
				if ac, ca := statusOf(a.Members, "c"), statusOf(fresh.Members, "a"); ac != Alive || ca != Alive {
					t.Errorf("a sees c as %v, and c sees a as %v; want both alive", ac, ca)
				}
				if st := a.Stats(); st.RefusedKey+st.RefusedMembers == 0 {
					t.Error("RefusedKey + RefusedMembers = 0, want b to be counted")
				}
			})
		})
	}
}
