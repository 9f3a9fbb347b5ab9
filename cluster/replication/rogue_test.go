package replication

import (
	"errors"
	"testing"
	"time"
)

// rogueTest is a pair of honest voters, a and b, with two records each. Node a also has a session with r, a node with a
// valid certificate whose messages the test forges.
type rogueTest struct {
	*pair
	closed error // why a has ended the session with r
	fences int   // how often a has abandoned its origins
}

const roguePeer = 9

func newRogueTest(t testing.TB, change func(c *Config)) *rogueTest {
	x := &rogueTest{pair: newPair(t, func(side int, c *Config) {
		if change != nil && side == 0 {
			change(c)
		}
	})}
	names := []string{"a", "b"}
	x.step(0, SetVoters{Voters: Voters{Number: 1, Hash: 7, Names: names}, Self: true})
	x.step(1, SetVoters{Voters: Voters{Number: 1, Hash: 7, Names: names}, Self: true})
	x.write(0, testRecord(1, 1), testRecord(2, 1))
	x.write(1, testRecord(3, 1), testRecord(4, 1))
	x.exchange(50 * time.Millisecond)
	x.connect()
	return x
}

func (x *rogueTest) connect() {
	x.closed = nil
	x.event(Connected{Peer: roguePeer, Name: "r"})
	x.say(func(w *writer) {
		w.hello(hello{version: 1, name: "r", incarnation: Incarnation{9}, boot: 1, keys: true})
	})
}

// event passes an event to node a, and records closed sessions and fences.
func (x *rogueTest) event(e Event) {
	out := x.r[0].Step(x.now, e)
	for _, c := range out.Close {
		if c.Peer == roguePeer {
			x.closed = c.Err
		} else {
			x.ended = c.Err
		}
	}
	if out.Fence {
		x.fences++
	}
	for _, j := range append([]JournalWrite(nil), out.Journal...) {
		x.event(Journaled{j.Token})
	}
}

// say sends a message from the rogue to node a.
func (x *rogueTest) say(fn func(w *writer)) { x.event(Received{roguePeer, frames(fn)}) }

// id returns the id of the origin that b writes.
func (x *rogueTest) id() OriginID { return x.r[1].own[Urgent].ID }

// claims writes a version vector with one entry, which is both applied and durable.
func (w *writer) claims(ref, number uint64) {
	w.frame(frameVector)
	w.uint(1)
	w.uint(ref)
	w.uint(number)
	w.uint(number)
	w.end()
}

// run writes a frame of records numbered from first.
func (w *writer) run(ref, first uint64, records ...Record) {
	w.frame(frameRecords)
	w.uint(ref)
	w.uint(first)
	for i := range records {
		w.records(records[i][:])
	}
	w.end()
}

// names writes a frame that describes an origin. own says that the sender is still writing it.
func (w *writer) names(ref uint64, id OriginID, node string, sealed uint64, expires uint32, own bool) {
	w.origin(&origin{
		Origin: Origin{Index: uint32(ref), ID: id, Node: node, Sealed: sealed, Expires: expires}, own: own,
		applied: sealed,
	})
}

// hasKey reports whether node a stores a record with the key of testRecord(key, ...).
func (x *rogueTest) hasKey(key uint64) bool {
	r := testRecord(key, 0)
	_, ok := x.store[0].records[r.Key()]
	return ok
}

func endedWithProtocolError(x *rogueTest) bool { return errors.Is(x.closed, ErrProtocol) }

var forgedRecord = testRecord(1000, 9)

// rogueCase is one way in which an authenticated node can misbehave.
type rogueCase struct {
	name   string
	config func(*Config) // changes the configuration of node a; may be nil
	do     func(x *rogueTest)
	want   string                  // what ok checks, in words
	ok     func(x *rogueTest) bool // nil: it is enough that the honest nodes keep working
}

// A node that lies about the origins and records of others cannot make an honest node store or claim false records.
func TestRogueCannotSpeakForOthers(t *testing.T) {
	runRogueCases(t, []rogueCase{
		{name: "records of another node, unasked", do: func(x *rogueTest) {
			x.say(func(w *writer) { w.names(5, x.id(), "b", 0, 0, false); w.run(5, 3, forgedRecord) })
		}, want: "the record dropped and counted", ok: func(x *rogueTest) bool {
			return !x.hasKey(1000) && x.r[0].Stats().Unasked == 1
		}},
		{name: "records of another node, as its own", do: func(x *rogueTest) {
			x.say(func(w *writer) { w.names(5, x.id(), "r", 0, 0, true); w.run(5, 3, forgedRecord) })
		}, want: "ErrProtocol", ok: endedWithProtocolError},
		{name: "more of another node than it has written", do: func(x *rogueTest) {
			x.say(func(w *writer) { w.names(5, x.id(), "b", 0, 0, true); w.claims(5, 500) })
			x.exchange(100 * time.Millisecond)
			x.say(func(w *writer) { w.run(5, 3, forgedRecord) })
		}, want: "the record dropped and the claim refuted", ok: func(x *rogueTest) bool {
			return !x.hasKey(1000) && x.r[0].Stats().Impostors > 0
		}},
		{name: "a log that begins above what was written", do: func(x *rogueTest) {
			x.say(func(w *writer) {
				w.names(5, x.id(), "b", 0, 0, false)
				w.frame(frameBelow)
				w.fixed(uint64(x.id()))
				w.uint(400)
				w.end()
			})
			x.exchange(100 * time.Millisecond)
		}, want: "no scan", ok: func(x *rogueTest) bool { return x.r[0].Stats().Scans == 0 }},
		{name: "claims a record, and ignores the pulls for it", do: func(x *rogueTest) {
			x.step(0, Disconnected{1})
			x.step(1, Disconnected{1})
			x.write(1, testRecord(60, 1))
			x.r[1].log.forget(x.r[1].own[Urgent])
			x.say(func(w *writer) { w.names(5, x.id(), "b", 0, 0, false); w.claims(5, 3) })
			x.step(0, Connected{Peer: 1, Name: "b"})
			x.step(1, Connected{Peer: 1, Name: "a"})
			x.exchange(10 * time.Second)
		}, want: "the record fetched by one scan", ok: func(x *rogueTest) bool {
			return x.hasKey(60) && x.r[0].Stats().Scans == 1
		}},
		{name: "a scan that nobody asked for", do: func(x *rogueTest) {
			x.say(func(w *writer) {
				w.names(5, x.id(), "b", 0, 0, false)
				for id := range uint64(20) {
					w.frame(frameScanBegin)
					w.uint(id)
					w.flag(true)
					w.uint(1)
					w.uint(5)
					w.uint(400)
					w.end()
					w.frame(frameScanEnd)
					w.uint(id)
					w.end()
				}
			})
		}},
		{name: "another node's origin is sealed and has expired", do: func(x *rogueTest) {
			x.say(func(w *writer) { w.names(5, x.id(), "b", 2, 1, false) })
			x.now.Guarded += 3 * dropAfter * 1000
			x.now.Mono += 2 * originsEvery
			x.event(Tick{})
		}, want: "the origin kept and unsealed", ok: func(x *rogueTest) bool {
			return x.r[0].reg.byID[x.id()] != nil && x.r[0].reg.byID[x.id()].Sealed == 0
		}},
		{name: "one report of a clone of this node", do: func(x *rogueTest) {
			x.say(func(w *writer) { w.names(5, x.r[0].own[Urgent].ID, "a", 0, 0, false); w.claims(5, 500) })
		}, want: "one fence", ok: func(x *rogueTest) bool { return x.fences == 1 }},
		{name: "an origin attributed to the wrong node", do: func(x *rogueTest) {
			x.say(func(w *writer) { w.names(5, x.id(), "c", 0, 0, true) })
		}, want: "ErrProtocol", ok: endedWithProtocolError},
	})
}

// A node that exceeds its quotas or misnumbers its own records is limited, and does not harm the honest nodes.
func TestRogue(t *testing.T) {
	runRogueCases(t, []rogueCase{
		{name: "more origins than one node may have", do: func(x *rogueTest) {
			for i := range uint64(nodeOrigins + 50) {
				x.say(func(w *writer) { w.names(1+i, OriginID(1000+2*i), "r", 0, 0, true) })
			}
		}, want: "the extra origins ignored", ok: func(x *rogueTest) bool {
			return len(x.r[0].Origins()) <= nodeOrigins+2 && x.closed == nil
		}},
		{name: "more records than one node may have", config: func(c *Config) {
			c.NodeRecords = 10
		}, do: func(x *rogueTest) {
			x.say(func(w *writer) {
				w.names(5, 1000, "r", 0, 0, true)
				for i := range uint64(30) {
					w.run(5, 1+i, testRecord(1000+i, 1))
				}
			})
		}, want: "10 records merged and then ErrQuota", ok: func(x *rogueTest) bool {
			v := x.r[0].reg.byID[1000].applied
			return v == 10 && x.hasKey(1009) && !x.hasKey(1010) && errors.Is(x.r[0].Stats().LastRefused, ErrQuota)
		}},
		{name: "faster than one node may write", config: func(c *Config) { c.NodeRate = 1 }, do: func(x *rogueTest) {
			x.say(func(w *writer) {
				w.names(5, 1000, "r", 0, 0, true)
				for i := range uint64(30) {
					w.run(5, 1+i, testRecord(1000+i, 1))
				}
			})
		}, want: "only the first burst merged", ok: func(x *rogueTest) bool {
			return x.r[0].reg.byID[1000].applied == 1*rateBurst
		}},
		{name: "the same number with other content", do: func(x *rogueTest) {
			x.say(func(w *writer) { w.names(5, 1000, "r", 0, 0, true); w.run(5, 1, testRecord(1000, 1)) })
			x.say(func(w *writer) { w.run(5, 1, testRecord(1001, 1)) })
		}, want: "only the first record stored", ok: func(x *rogueTest) bool {
			return x.hasKey(1000) && !x.hasKey(1001)
		}},
		{name: "a gap in the numbers", do: func(x *rogueTest) {
			x.say(func(w *writer) { w.names(5, 1000, "r", 0, 0, true); w.run(5, 7, testRecord(1000, 1)) })
		}, want: "the vector still at 0", ok: func(x *rogueTest) bool { return x.r[0].reg.byID[1000].applied == 0 }},
	})
}

// A node that poses as a voter can neither make a replica fresh nor acknowledge its writes.
func TestRogueCannotPoseAsVoter(t *testing.T) {
	runRogueCases(t, []rogueCase{
		{name: "views of the voters", do: func(x *rogueTest) {
			x.step(0, Disconnected{1})
			x.step(1, Disconnected{1})
			x.now.Mono += time.Hour

			// With b gone for an hour, the rogue answers all probes, and says that it is current with both voters.
			for range 3 {
				x.event(Tick{})
				x.say(func(w *writer) {
					w.frame(frameVoters)
					w.fixed(7)
					w.flag(true)
					w.uint(1)
					w.uint(0)
					w.end()
					w.claims(0, 0)
					for id := range uint64(20) {
						w.frame(frameAnswer)
						w.uint(id)
						w.uint(1)
						w.uint(1)
						w.uint(2)
						w.uint(1)
						w.uint(1)
						w.end()
					}
				})
				x.now.Mono += time.Second
			}

			if x.r[0].now.Mono-x.r[0].View("b") < time.Hour {
				x.t.Errorf("View(b) is %v old, want at least an hour", x.r[0].now.Mono-x.r[0].View("b"))
			}
			x.step(0, Connected{Peer: 1, Name: "b"})
			x.step(1, Connected{Peer: 1, Name: "a"})
		}},
		{name: "acknowledgements", do: func(x *rogueTest) {
			x.say(func(w *writer) {
				w.frame(frameVoters)
				w.fixed(8)
				w.flag(true)
				w.uint(1)
				w.uint(0)
				w.end()
				w.names(5, x.r[0].own[Urgent].ID, "a", 0, 0, false)
				w.claims(5, 2)
			})
		}, want: "an acknowledgement by b only", ok: func(x *rogueTest) bool {
			c := x.r[0].Confirmed(x.own[0], 2)
			return len(c) == 1 && c[0] == "b" // the rogue has another voter configuration
		}},
	})
}

// A malformed message ends the session of its sender, and no other.
func TestMalformedMessageEndsOnlyItsSession(t *testing.T) {
	runRogueCases(t, []rogueCase{
		{name: "a frame longer than its message", do: func(x *rogueTest) {
			x.event(Received{roguePeer, []byte{byte(frameRecords), 0xff, 0xff, 0xff, 0x7f}})
		}, want: "ErrProtocol", ok: endedWithProtocolError},
		{name: "a count larger than its frame", do: func(x *rogueTest) {
			x.say(func(w *writer) {
				w.frame(frameVoters)
				w.fixed(1)
				w.flag(true)
				w.uint(1)
				w.uint(1 << 40)
				w.end()
			})
		}, want: "ErrProtocol", ok: endedWithProtocolError},
		{name: "half a record", do: func(x *rogueTest) {
			x.say(func(w *writer) {
				w.names(5, 1000, "r", 0, 0, true)
				w.frame(frameRecords)
				w.uint(5)
				w.uint(1)
				w.bytes(1, 2, 3)
				w.end()
			})
		}, want: "ErrProtocol", ok: endedWithProtocolError},
		{name: "numbers beyond the last", do: func(x *rogueTest) {
			x.say(func(w *writer) {
				w.names(5, 1000, "r", 0, 0, true)
				w.run(5, MaxNumber, forgedRecord, forgedRecord)
			})
		}, want: "ErrProtocol", ok: endedWithProtocolError},
		{name: "a message that is too long", do: func(x *rogueTest) {
			x.event(Received{roguePeer, make([]byte, maxMessage+1)})
		}, want: "ErrProtocol", ok: endedWithProtocolError},
	})
}

// The honest nodes keep replicating while a rogue floods one of them with frames, or replays their messages.
func TestRogueFloodIsContained(t *testing.T) {
	runRogueCases(t, []rogueCase{
		{name: "definitions without end", do: func(x *rogueTest) {
			x.say(func(w *writer) {
				for i := range uint64(definitionBurst + 10) {
					w.frame(frameDefine)
					w.uint(i)
					w.end()
				}
			})
		}, want: "ErrQuota", ok: func(x *rogueTest) bool { return errors.Is(x.closed, ErrQuota) }},
		{name: "control messages without end", do: func(x *rogueTest) {
			x.say(func(w *writer) {
				for range maxControls + 1 {
					w.frame(frameControl)
					w.uint(1)
					w.end()
				}
			})
		}, want: "ErrProtocol", ok: endedWithProtocolError},
		{name: "probes and pulls without end", do: func(x *rogueTest) {
			x.say(func(w *writer) {
				for i := range uint64(20_000) {
					w.frame(frameProbe)
					w.uint(i)
					w.end()
					w.frame(framePull)
					w.uint(1)
					w.uint(1)
					w.end()
				}
			})
		}, want: "a reply within MaxMessage", ok: func(x *rogueTest) bool {
			return len(x.r[0].Fill(x.now, roguePeer, nil)) < MaxMessage
		}},
		{name: "abandoned comparisons", do: func(x *rogueTest) {
			for i := range uint64(50) {
				x.say(func(w *writer) {
					w.frame(frameCompare)
					w.uint(i)
					w.uint(0)
					w.uint(0)
					w.end()
					w.frame(frameLeaf)
					w.uint(i)
					w.uint(1)
					w.flag(true)
					w.records(forgedRecord[:])
					w.fixed(uint64(MakeDot(5, 1)))
					w.end()
				})
			}
		}},
		{name: "a replay of another session's message", do: func(x *rogueTest) {
			x.write(1, testRecord(50, 1))
			b := x.r[1].Fill(x.now, 1, nil)
			x.event(Received{roguePeer, b})
			x.step(0, Received{1, b})
		}},
	})
}

// runRogueCases runs each case in a new cluster, and then checks that the honest nodes still replicate and acknowledge.
func runRogueCases(t *testing.T, cases []rogueCase) {
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			x := newRogueTest(t, c.config)
			c.do(x)
			if c.ok != nil && !c.ok(x) {
				t.Errorf("session error %v, Stats() = %+v, Origins() = %+v; want %s",
					x.closed, x.r[0].Stats(), x.r[0].Origins(), c.want)
			}
			if x.fences > 0 {
				return // fencing has closed the honest session too
			}

			x.write(1, testRecord(70, 1))
			x.write(0, testRecord(71, 1))
			x.exchange(3 * time.Second)
			o := x.r[0].reg.byID[x.id()]
			if x.ended != nil || !x.hasKey(70) || o.applied != x.next[1]-1 ||
				x.r[0].own[Urgent].applied != x.next[0]-1 {
				t.Errorf("honest session: error %v, origins %+v and %+v; want no error and exactly the written records",
					x.ended, o, x.r[0].own[Urgent])
			}
			if c := x.r[0].Confirmed(x.own[0], x.next[0]-1); len(c) != 1 || c[0] != "b" {
				t.Errorf("Confirmed() = %v, want [b]", c)
			}
		})
	}
}

// A peer that keeps reporting a clone of this node can make the node abandon its origins only fenceBurst times in a
// row.
func TestFencingIsRateLimited(t *testing.T) {
	if n := fencesOf(t, ""); n != fenceBurst {
		t.Errorf("20 reports of a clone caused %d fences, want %d", n, fenceBurst)
	}
}

// fencesOf returns how often node a abandons its origins when the rogue claims 20 times to hold more of a's records
// than a has written.
func fencesOf(t testing.TB, mutant string) int {
	x := newRogueTest(t, func(c *Config) { c.Mutant = leaveOut(mutant) })
	for i := range uint64(20) {
		id := x.r[0].own[Urgent]
		if id == nil {
			if _, err := x.r[0].NewOrigin(MakeOrigin(5000+2*i, Urgent)); err != nil {
				t.Fatal(err)
			}
			id = x.r[0].own[Urgent]
		}

		x.event(Disconnected{roguePeer})
		x.connect()
		x.say(func(w *writer) { w.names(5, id.ID, "a", 0, 0, false); w.claims(5, 500) })
		x.now.Mono += 100 * time.Millisecond
	}
	return x.fences
}

// Unrequested records, false views and inflated claims of a rogue have no effect. TestMutants runs the same cases to
// show that each depends on one safety rule.
func TestRogueDefences(t *testing.T) {
	for name, holds := range defences {
		if !holds(newRogueTest(t, nil)) {
			t.Errorf("rule %q: the rogue changed the node's vector or view, want both unchanged", name)
		}
	}
}

// defences maps a safety rule to the misbehaviour that it stops. Each function reports whether node a was unaffected.
var defences = map[string]func(x *rogueTest) bool{
	"unasked": func(x *rogueTest) bool {
		x.say(func(w *writer) { w.names(5, x.id(), "b", 0, 0, false); w.run(5, 3, testRecord(1000, 9)) })
		return x.r[0].reg.byID[x.id()].applied == 2
	},
	"hearsay-views": func(x *rogueTest) bool {
		x.step(0, Disconnected{1})
		x.now.Mono += time.Hour
		x.event(Tick{})
		x.say(func(w *writer) {
			w.frame(frameVoters)
			w.fixed(7)
			w.flag(true)
			w.uint(1)
			w.uint(0)
			w.end()
			for id := range uint64(20) {
				w.frame(frameAnswer)
				w.uint(id)
				w.uint(1)
				w.uint(1)
				w.uint(2)
				w.uint(1)
				w.uint(1)
				w.end()
			}
		})
		return x.r[0].now.Mono-x.r[0].View("b") >= time.Hour
	},
	"hearsay": func(x *rogueTest) bool {
		x.say(func(w *writer) { w.names(5, x.id(), "b", 0, 0, false); w.claims(5, 500) })
		x.exchange(100 * time.Millisecond)
		x.say(func(w *writer) { w.run(5, 3, testRecord(1000, 9)) })
		return x.r[0].reg.byID[x.id()].applied == 2
	},
}

// A node that has detected a clone does not vote until it has reissued its records. Its version vector omits them
// meanwhile, so a peer that caught up with it would look fresh while lacking acknowledged writes.
func TestFencedNodeDoesNotVote(t *testing.T) {
	if fencedVotes(t, "") {
		t.Error("the fenced node told its peer votes = true, want false")
	}
}

// fencedVotes reports whether node a tells b that it votes just after a fence. It also checks that a votes once its
// records have new dots.
func fencedVotes(t testing.TB, mutant string) bool {
	x := newRogueTest(t, func(c *Config) { c.Mutant = leaveOut(mutant) })
	id := x.r[0].own[Urgent].ID
	x.say(func(w *writer) { w.names(5, id, "a", 0, 0, false); w.claims(5, 500) })
	index, err := x.r[0].NewOrigin(MakeOrigin(5000, Urgent))
	if err != nil || x.fences != 1 {
		t.Fatalf("NewOrigin() = %v after %d fences, want nil after 1", err, x.fences)
	}

	x.own[0], x.next[0] = index, 1
	x.step(1, Disconnected{1})
	x.step(0, Connected{Peer: 1, Name: "b"})
	x.step(1, Connected{Peer: 1, Name: "a"})
	x.exchange(50 * time.Millisecond)
	votes := x.r[1].peers[1].votes

	x.write(0, testRecord(1, 2), testRecord(2, 2)) // supersede both fenced records
	x.exchange(3 * time.Second)
	if !x.r[1].peers[1].votes {
		t.Error("after rewriting its records, the node told its peer votes = false, want true")
	}
	return votes
}

// A rogue that claims records but serves empty scans cannot keep a replica from catching up through an honest peer.
func TestEmptyScansOfRogueDoNotBlockCatchUp(t *testing.T) {
	r, err := New(testConfig("a"), newTable(), nil, nil)
	if err != nil {
		t.Fatal(err)
	}

	// The rogue (peer 1) and b (peer 2) both claim 50 records that have left their logs.
	now := Now{Mono: time.Hour, Wall: 1_800_000_000_000, Guarded: 1_800_000_000_000}
	const id, holds = OriginID(1000), 50
	names := map[PeerID]string{1: "r", 2: "b"}
	for peer := PeerID(1); peer <= 2; peer++ {
		r.Step(now, Connected{Peer: peer, Name: names[peer]})
		r.Step(now, Received{peer, frames(func(w *writer) {
			w.hello(hello{version: 1, name: names[peer], incarnation: Incarnation{byte(peer)}, boot: 1, keys: true})
			w.names(5, id, "c", 0, 0, false)
			w.claims(5, holds)
			w.below(&origin{Origin: Origin{ID: id}, floor: holds})
		})})
	}

	// Both accept every scan request, but only the vector in b's reply covers the records.
	for end := now.Mono + 5*time.Second; now.Mono < end &&
		r.reg.byID[id].applied < holds; now.Mono += 10 * time.Millisecond {
		r.Step(now, Tick{})
		for peer := PeerID(1); peer <= 2; peer++ {
			in := reader{b: r.Fill(now, peer, nil)}
			for kind, f, ok := in.next(); ok; kind, f, ok = in.next() {
				if kind != frameScan {
					continue
				}
				scan := f.uint()
				r.Step(now, Received{peer, frames(func(w *writer) {
					w.frame(frameScanBegin)
					w.uint(scan)
					w.flag(true)
					if peer == 1 {
						w.uint(0)
					} else {
						w.uint(1)
						w.uint(5)
						w.uint(holds)
					}
					w.end()
					w.frame(frameScanEnd)
					w.uint(scan)
					w.end()
				})})
			}
		}
	}

	if n := r.reg.byID[id].applied; n != holds {
		t.Errorf("after %d scans the vector is at %d, want %d", r.Stats().Scans, n, holds)
	}
}

// If a rogue declares the origin of an absent node expired, a node that holds live records of it still passes them on
// to a new client.
func TestFalseExpiryDoesNotHideRecords(t *testing.T) {
	a, err := New(testConfig("a"), newTable(), nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	cfg, held := testConfig("client"), newTable()
	cfg.Client = true
	client, err := New(cfg, held, nil, nil)
	if err != nil {
		t.Fatal(err)
	}

	now := Now{Mono: time.Hour, Wall: 1_800_000_000_000, Guarded: 1_800_000_000_000}
	record := testRecord(7, 1)
	hears := func(peer PeerID, name string, fn func(w *writer)) {
		a.Step(now, Connected{Peer: peer, Name: name})
		a.Step(now, Received{peer, frames(func(w *writer) {
			w.hello(hello{version: 1, name: name, incarnation: Incarnation{byte(peer)}, boot: 1, keys: true})
			fn(w)
		})})
	}

	// Node c writes a record and leaves. The rogue says that c's origin expired in 1970.
	hears(1, "c", func(w *writer) { w.names(5, 1000, "c", 0, 0, true); w.run(5, 1, record) })
	a.Step(now, Disconnected{1})
	hears(2, "r", func(w *writer) { w.names(5, 1000, "c", 1, 1, false) })

	// A new client follows node a for a second.
	a.Step(now, Connected{Peer: 3, Client: true})
	client.Step(now, Connected{Peer: 3, Name: "a"})
	for range 100 {
		now.Mono += 10 * time.Millisecond
		a.Step(now, Tick{})
		client.Step(now, Tick{})
		if b := a.Fill(now, 3, nil); len(b) > 0 {
			client.Step(now, Received{3, b})
		}
		if b := client.Fill(now, 3, nil); len(b) > 0 {
			a.Step(now, Received{3, b})
		}
	}

	if _, ok := held.records[record.Key()]; !ok {
		t.Errorf("the client lacks the record, want it replicated; the node's Origins() = %+v", a.Origins())
	}
}
