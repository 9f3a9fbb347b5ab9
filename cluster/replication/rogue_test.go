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
	rogueErr error // why a has ended the session with r
	fences   int   // how often a has abandoned its origins
}

const (
	roguePeer = 9 // id of the session with the rogue
	rogueRef  = 5 // the index by which forged frames refer to an origin
)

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
	x.rogueErr = nil
	x.stepTarget(Connected{Peer: roguePeer, Name: "r"})
	x.rogueSends(func(w *writer) {
		w.hello(hello{version: 1, name: "r", incarnation: Incarnation{9}, boot: 1, supportsKeys: true})
	})
}

// stepTarget passes an event to node a, and records closed sessions and fences.
func (x *rogueTest) stepTarget(e Event) {
	out := x.replicas[0].Step(x.now, e)
	for _, c := range out.Close {
		if c.Peer == roguePeer {
			x.rogueErr = c.Err
		} else {
			x.sessionErr = c.Err
		}
	}
	if out.Fence {
		x.fences++
	}
	for _, j := range append([]JournalWrite(nil), out.Journal...) {
		x.stepTarget(Journaled{j.Token})
	}
}

// rogueSends sends a message from the rogue to node a.
func (x *rogueTest) rogueSends(fn func(w *writer)) {
	x.stepTarget(Received{roguePeer, buildMessage(fn)})
}

// honestOrigin returns the id of the origin that b writes.
func (x *rogueTest) honestOrigin() OriginID { return x.replicas[1].ownOrigins[Urgent].ID }

// vectorEntry writes a version vector with one entry, which is both applied and durable.
func (w *writer) vectorEntry(ref, number uint64) {
	w.beginFrame(frameVector)
	w.uint(1)
	w.uint(ref)
	w.uint(number)
	w.uint(number)
	w.endFrame()
}

// recordsFrame writes a frame of records numbered from first.
func (w *writer) recordsFrame(ref, first uint64, records ...Record) {
	w.beginFrame(frameRecords)
	w.uint(ref)
	w.uint(first)
	for i := range records {
		w.records(records[i][:])
	}
	w.endFrame()
}

// describeOrigin writes a frame that describes an origin. own says that the sender is still writing it.
func (w *writer) describeOrigin(ref uint64, id OriginID, node string, sealed uint64, expires uint32, own bool) {
	w.origin(&origin{
		Origin: Origin{Index: uint32(ref), ID: id, Node: node, Sealed: sealed, Expires: expires}, own: own,
		applied: sealed,
	})
}

// ownOrigin describes an unsealed origin that the sender claims to be writing.
func (w *writer) ownOrigin(ref uint64, id OriginID, node string) {
	w.describeOrigin(ref, id, node, 0, 0, true)
}

// relayedOrigin describes an unsealed origin that the sender has only heard of.
func (w *writer) relayedOrigin(ref uint64, id OriginID, node string) {
	w.describeOrigin(ref, id, node, 0, 0, false)
}

// poseAsVoter says that the sender votes under the configuration with this hash. The honest nodes have hash 7.
func (w *writer) poseAsVoter(hash uint64) {
	w.beginFrame(frameVoters)
	w.fixed64(hash)
	w.flag(true)
	w.uint(1) // configuration number
	w.uint(0) // number of names
	w.endFrame()
}

// claimFreshViews answers the first 20 probe ids, and says that the sender is current with both voters.
func (w *writer) claimFreshViews() {
	for id := range uint64(20) {
		w.beginFrame(frameAnswer)
		w.uint(id)
		w.uint(1) // wall clock
		w.uint(1) // expiry clock
		w.uint(2) // number of voters
		w.uint(1) // no staleness relative to a
		w.uint(1) // no staleness relative to b
		w.endFrame()
	}
}

// hasKey reports whether node a stores a record with the key of testRecord(key, ...).
func (x *rogueTest) hasKey(key uint64) bool {
	r := testRecord(key, 0)
	_, ok := x.store[0].records[r.Key()]
	return ok
}

func endedWithProtocolError(x *rogueTest) bool { return errors.Is(x.rogueErr, ErrProtocol) }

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
		{
			name: "records of another node, unasked",
			do: func(x *rogueTest) {
				x.rogueSends(func(w *writer) {
					w.relayedOrigin(rogueRef, x.honestOrigin(), "b")
					w.recordsFrame(rogueRef, 3, forgedRecord)
				})
			},
			want: "the record dropped and counted",
			ok: func(x *rogueTest) bool {
				return !x.hasKey(1000) && x.replicas[0].Stats().Unasked == 1
			},
		},
		{
			name: "records of another node, as its own",
			do: func(x *rogueTest) {
				x.rogueSends(func(w *writer) {
					w.ownOrigin(rogueRef, x.honestOrigin(), "r")
					w.recordsFrame(rogueRef, 3, forgedRecord)
				})
			},
			want: "ErrProtocol",
			ok:   endedWithProtocolError,
		},
		{
			name: "more of another node than it has written",
			do: func(x *rogueTest) {
				x.rogueSends(func(w *writer) {
					w.ownOrigin(rogueRef, x.honestOrigin(), "b")
					w.vectorEntry(rogueRef, 500)
				})
				x.exchange(100 * time.Millisecond)
				x.rogueSends(func(w *writer) { w.recordsFrame(rogueRef, 3, forgedRecord) })
			},
			want: "the record dropped and the claim refuted",
			ok: func(x *rogueTest) bool {
				return !x.hasKey(1000) && x.replicas[0].Stats().Impostors > 0
			},
		},
		{
			name: "a log that begins above what was written",
			do: func(x *rogueTest) {
				x.rogueSends(func(w *writer) {
					w.relayedOrigin(rogueRef, x.honestOrigin(), "b")
					w.beginFrame(frameLogFloor)
					w.fixed64(uint64(x.honestOrigin()))
					w.uint(400)
					w.endFrame()
				})
				x.exchange(100 * time.Millisecond)
			},
			want: "no scan",
			ok:   func(x *rogueTest) bool { return x.replicas[0].Stats().Scans == 0 },
		},
		{
			name: "claims a record, and ignores the pulls for it",
			do: func(x *rogueTest) {
				x.step(0, Disconnected{1})
				x.step(1, Disconnected{1})
				x.write(1, testRecord(60, 1))
				x.replicas[1].log.forget(x.replicas[1].ownOrigins[Urgent])
				x.rogueSends(func(w *writer) {
					w.relayedOrigin(rogueRef, x.honestOrigin(), "b")
					w.vectorEntry(rogueRef, 3)
				})
				x.step(0, Connected{Peer: 1, Name: "b"})
				x.step(1, Connected{Peer: 1, Name: "a"})
				x.exchange(10 * time.Second)
			},
			want: "the record fetched by one scan",
			ok: func(x *rogueTest) bool {
				return x.hasKey(60) && x.replicas[0].Stats().Scans == 1
			},
		},
		{
			name: "a scan that nobody asked for",
			do: func(x *rogueTest) {
				x.rogueSends(func(w *writer) {
					w.relayedOrigin(rogueRef, x.honestOrigin(), "b")
					for id := range uint64(20) {
						w.beginFrame(frameScanBegin)
						w.uint(id)
						w.flag(true)
						w.uint(1)
						w.uint(rogueRef)
						w.uint(400)
						w.endFrame()
						w.beginFrame(frameScanEnd)
						w.uint(id)
						w.endFrame()
					}
				})
			},
		},
		{
			name: "another node's origin is sealed and has expired",
			do: func(x *rogueTest) {
				x.rogueSends(func(w *writer) { w.describeOrigin(rogueRef, x.honestOrigin(), "b", 2, 1, false) })
				x.now.Guarded += 3 * forgetAfterSeconds * 1000
				x.now.Mono += 2 * originSweepInterval
				x.stepTarget(Tick{})
			},
			want: "the origin kept and unsealed",
			ok: func(x *rogueTest) bool {
				return x.replicas[0].origins.byID[x.honestOrigin()] != nil &&
					x.replicas[0].origins.byID[x.honestOrigin()].Sealed == 0
			},
		},
		{
			name: "one report of a clone of this node",
			do: func(x *rogueTest) {
				x.rogueSends(func(w *writer) {
					w.relayedOrigin(rogueRef, x.replicas[0].ownOrigins[Urgent].ID, "a")
					w.vectorEntry(rogueRef, 500)
				})
			},
			want: "one fence",
			ok:   func(x *rogueTest) bool { return x.fences == 1 },
		},
		{
			name: "an origin attributed to the wrong node",
			do: func(x *rogueTest) {
				x.rogueSends(func(w *writer) { w.ownOrigin(rogueRef, x.honestOrigin(), "c") })
			},
			want: "ErrProtocol",
			ok:   endedWithProtocolError,
		},
	})
}

// A node that exceeds its quotas or misnumbers its own records is limited, and does not harm the honest nodes.
func TestRogue(t *testing.T) {
	runRogueCases(t, []rogueCase{
		{
			name: "more origins than one node may have",
			do: func(x *rogueTest) {
				for i := range uint64(maxNodeOrigins + 50) {
					x.rogueSends(func(w *writer) { w.ownOrigin(1+i, OriginID(1000+2*i), "r") })
				}
			},
			want: "the extra origins ignored",
			ok: func(x *rogueTest) bool {
				return len(x.replicas[0].Origins()) <= maxNodeOrigins+2 && x.rogueErr == nil
			},
		},
		{
			name: "more records than one node may have",
			config: func(c *Config) {
				c.NodeRecords = 10
			},
			do: func(x *rogueTest) {
				x.rogueSends(func(w *writer) {
					w.ownOrigin(rogueRef, 1000, "r")
					for i := range uint64(30) {
						w.recordsFrame(rogueRef, 1+i, testRecord(1000+i, 1))
					}
				})
			},
			want: "10 records merged and then ErrQuota",
			ok: func(x *rogueTest) bool {
				v := x.replicas[0].origins.byID[1000].applied
				return v == 10 && x.hasKey(1009) && !x.hasKey(1010) &&
					errors.Is(x.replicas[0].Stats().LastRefused, ErrQuota)
			},
		},
		{
			name:   "faster than one node may write",
			config: func(c *Config) { c.NodeRate = 1 },
			do: func(x *rogueTest) {
				x.rogueSends(func(w *writer) {
					w.ownOrigin(rogueRef, 1000, "r")
					for i := range uint64(30) {
						w.recordsFrame(rogueRef, 1+i, testRecord(1000+i, 1))
					}
				})
			},
			want: "only the first burst merged",
			ok: func(x *rogueTest) bool {
				return x.replicas[0].origins.byID[1000].applied == 1*rateBurstSeconds
			},
		},
		{
			name: "the same number with other content",
			do: func(x *rogueTest) {
				x.rogueSends(func(w *writer) {
					w.ownOrigin(rogueRef, 1000, "r")
					w.recordsFrame(rogueRef, 1, testRecord(1000, 1))
				})
				x.rogueSends(func(w *writer) { w.recordsFrame(rogueRef, 1, testRecord(1001, 1)) })
			},
			want: "only the first record stored",
			ok: func(x *rogueTest) bool {
				return x.hasKey(1000) && !x.hasKey(1001)
			},
		},
		{
			name: "a gap in the numbers",
			do: func(x *rogueTest) {
				x.rogueSends(func(w *writer) {
					w.ownOrigin(rogueRef, 1000, "r")
					w.recordsFrame(rogueRef, 7, testRecord(1000, 1))
				})
			},
			want: "the vector still at 0",
			ok: func(x *rogueTest) bool {
				return x.replicas[0].origins.byID[1000].applied == 0
			},
		},
	})
}

// A node that poses as a voter can neither make a replica fresh nor acknowledge its writes.
func TestRogueCannotPoseAsVoter(t *testing.T) {
	runRogueCases(t, []rogueCase{
		{
			name: "views of the voters",
			do: func(x *rogueTest) {
				x.step(0, Disconnected{1})
				x.step(1, Disconnected{1})
				x.now.Mono += time.Hour

				// With b gone for an hour, the rogue answers all probes, and says that it is current with both voters.
				for range 3 {
					x.stepTarget(Tick{})
					x.rogueSends(func(w *writer) {
						w.poseAsVoter(7)
						w.vectorEntry(0, 0)
						w.claimFreshViews()
					})
					x.now.Mono += time.Second
				}

				if x.replicas[0].now.Mono-x.replicas[0].View("b") < time.Hour {
					x.t.Errorf("View(b) is %v old, want at least an hour",
						x.replicas[0].now.Mono-x.replicas[0].View("b"))
				}
				x.step(0, Connected{Peer: 1, Name: "b"})
				x.step(1, Connected{Peer: 1, Name: "a"})
			},
		},
		{
			name: "acknowledgements",
			do: func(x *rogueTest) {
				x.rogueSends(func(w *writer) {
					w.poseAsVoter(8)
					w.relayedOrigin(rogueRef, x.replicas[0].ownOrigins[Urgent].ID, "a")
					w.vectorEntry(rogueRef, 2)
				})
			},
			want: "an acknowledgement by b only",
			ok: func(x *rogueTest) bool {
				c := x.replicas[0].Confirmed(x.originIndex[0], 2)
				return len(c) == 1 && c[0] == "b" // the rogue has another voter configuration
			},
		},
	})
}

// A malformed message ends the session of its sender, and no other.
func TestMalformedMessageEndsOnlyItsSession(t *testing.T) {
	runRogueCases(t, []rogueCase{
		{
			name: "a frame longer than its message",
			do: func(x *rogueTest) {
				x.stepTarget(Received{roguePeer, []byte{byte(frameRecords), 0xff, 0xff, 0xff, 0x7f}})
			},
			want: "ErrProtocol",
			ok:   endedWithProtocolError,
		},
		{
			name: "a count larger than its frame",
			do: func(x *rogueTest) {
				x.rogueSends(func(w *writer) {
					w.beginFrame(frameVoters)
					w.fixed64(1)
					w.flag(true)
					w.uint(1)
					w.uint(1 << 40)
					w.endFrame()
				})
			},
			want: "ErrProtocol",
			ok:   endedWithProtocolError,
		},
		{
			name: "half a record",
			do: func(x *rogueTest) {
				x.rogueSends(func(w *writer) {
					w.ownOrigin(rogueRef, 1000, "r")
					w.beginFrame(frameRecords)
					w.uint(rogueRef)
					w.uint(1)
					w.bytes(1, 2, 3)
					w.endFrame()
				})
			},
			want: "ErrProtocol",
			ok:   endedWithProtocolError,
		},
		{
			name: "numbers beyond the last",
			do: func(x *rogueTest) {
				x.rogueSends(func(w *writer) {
					w.ownOrigin(rogueRef, 1000, "r")
					w.recordsFrame(rogueRef, MaxNumber, forgedRecord, forgedRecord)
				})
			},
			want: "ErrProtocol",
			ok:   endedWithProtocolError,
		},
		{
			name: "a message that is too long",
			do: func(x *rogueTest) {
				x.stepTarget(Received{roguePeer, make([]byte, maxMessage+1)})
			},
			want: "ErrProtocol",
			ok:   endedWithProtocolError,
		},
	})
}

// The honest nodes keep replicating while a rogue floods one of them with frames, or replays their messages.
func TestRogueFloodIsContained(t *testing.T) {
	runRogueCases(t, []rogueCase{
		{
			name: "definitions without end",
			do: func(x *rogueTest) {
				x.rogueSends(func(w *writer) {
					for i := range uint64(definitionBurst + 10) {
						w.beginFrame(frameDefine)
						w.uint(i)
						w.endFrame()
					}
				})
			},
			want: "ErrQuota",
			ok:   func(x *rogueTest) bool { return errors.Is(x.rogueErr, ErrQuota) },
		},
		{
			name: "control messages without end",
			do: func(x *rogueTest) {
				x.rogueSends(func(w *writer) {
					for range maxControls + 1 {
						w.beginFrame(frameControl)
						w.uint(1)
						w.endFrame()
					}
				})
			},
			want: "ErrProtocol",
			ok:   endedWithProtocolError,
		},
		{
			name: "probes and pulls without end",
			do: func(x *rogueTest) {
				x.rogueSends(func(w *writer) {
					for i := range uint64(20_000) {
						w.beginFrame(frameProbe)
						w.uint(i)
						w.endFrame()
						w.beginFrame(framePull)
						w.uint(1)
						w.uint(1)
						w.endFrame()
					}
				})
			},
			want: "a reply within MaxMessage",
			ok: func(x *rogueTest) bool {
				return len(x.replicas[0].Fill(x.now, roguePeer, nil)) < MaxMessage
			},
		},
		{
			name: "abandoned comparisons",
			do: func(x *rogueTest) {
				for i := range uint64(50) {
					x.rogueSends(func(w *writer) {
						w.beginFrame(frameCompare)
						w.uint(i)
						w.uint(0)
						w.uint(0)
						w.endFrame()
						w.beginFrame(frameLeaf)
						w.uint(i)
						w.uint(1)
						w.flag(true)
						w.records(forgedRecord[:])
						w.fixed64(uint64(MakeDot(rogueRef, 1)))
						w.endFrame()
					})
				}
			},
		},
		{
			name: "a replay of another session's message",
			do: func(x *rogueTest) {
				x.write(1, testRecord(50, 1))
				b := x.replicas[1].Fill(x.now, 1, nil)
				x.stepTarget(Received{roguePeer, b})
				x.step(0, Received{1, b})
			},
		},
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
					x.rogueErr, x.replicas[0].Stats(), x.replicas[0].Origins(), c.want)
			}
			if x.fences > 0 {
				return // fencing has closed the honest session too
			}

			x.write(1, testRecord(70, 1))
			x.write(0, testRecord(71, 1))
			x.exchange(3 * time.Second)
			o := x.replicas[0].origins.byID[x.honestOrigin()]
			if x.sessionErr != nil || !x.hasKey(70) || o.applied != x.nextNumber[1]-1 ||
				x.replicas[0].ownOrigins[Urgent].applied != x.nextNumber[0]-1 {
				t.Errorf("honest session: error %v, origins %+v and %+v; want no error and exactly the written records",
					x.sessionErr, o, x.replicas[0].ownOrigins[Urgent])
			}
			if c := x.replicas[0].Confirmed(x.originIndex[0], x.nextNumber[0]-1); len(c) != 1 || c[0] != "b" {
				t.Errorf("Confirmed() = %v, want [b]", c)
			}
		})
	}
}

// A peer that keeps reporting a clone of this node can make the node abandon its origins only fenceBurst times in a
// row.
func TestFencingIsRateLimited(t *testing.T) {
	if n := countFences(t, ""); n != fenceBurst {
		t.Errorf("20 reports of a clone caused %d fences, want %d", n, fenceBurst)
	}
}

// countFences returns how often node a abandons its origins when the rogue claims 20 times to hold more of a's records
// than a has written.
func countFences(t testing.TB, mutant string) int {
	x := newRogueTest(t, func(c *Config) { c.Mutant = disableRule(mutant) })
	for i := range uint64(20) {
		id := x.replicas[0].ownOrigins[Urgent]
		if id == nil {
			if _, err := x.replicas[0].NewOrigin(MakeOrigin(5000+2*i, Urgent)); err != nil {
				t.Fatal(err)
			}
			id = x.replicas[0].ownOrigins[Urgent]
		}

		x.stepTarget(Disconnected{roguePeer})
		x.connect()
		x.rogueSends(func(w *writer) { w.relayedOrigin(rogueRef, id.ID, "a"); w.vectorEntry(rogueRef, 500) })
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
		x.rogueSends(func(w *writer) {
			w.relayedOrigin(rogueRef, x.honestOrigin(), "b")
			w.recordsFrame(rogueRef, 3, testRecord(1000, 9))
		})
		return x.replicas[0].origins.byID[x.honestOrigin()].applied == 2
	},
	"hearsay-views": func(x *rogueTest) bool {
		x.step(0, Disconnected{1})
		x.now.Mono += time.Hour
		x.stepTarget(Tick{})
		x.rogueSends(func(w *writer) {
			w.poseAsVoter(7)
			w.claimFreshViews()
		})
		return x.replicas[0].now.Mono-x.replicas[0].View("b") >= time.Hour
	},
	"hearsay": func(x *rogueTest) bool {
		x.rogueSends(func(w *writer) { w.relayedOrigin(rogueRef, x.honestOrigin(), "b"); w.vectorEntry(rogueRef, 500) })
		x.exchange(100 * time.Millisecond)
		x.rogueSends(func(w *writer) { w.recordsFrame(rogueRef, 3, testRecord(1000, 9)) })
		return x.replicas[0].origins.byID[x.honestOrigin()].applied == 2
	},
}

// A node that has detected a clone does not vote until it has reissued its records. Its version vector omits them
// meanwhile, so a peer that caught up with it would look fresh while lacking acknowledged writes.
func TestFencedNodeDoesNotVote(t *testing.T) {
	if votesWhileFenced(t, "") {
		t.Error("the fenced node told its peer votes = true, want false")
	}
}

// votesWhileFenced reports whether node a tells b that it votes just after a fence. It also checks that a votes once
// its records have new dots.
func votesWhileFenced(t testing.TB, mutant string) bool {
	x := newRogueTest(t, func(c *Config) { c.Mutant = disableRule(mutant) })
	id := x.replicas[0].ownOrigins[Urgent].ID
	x.rogueSends(func(w *writer) { w.relayedOrigin(rogueRef, id, "a"); w.vectorEntry(rogueRef, 500) })
	index, err := x.replicas[0].NewOrigin(MakeOrigin(5000, Urgent))
	if err != nil || x.fences != 1 {
		t.Fatalf("NewOrigin() = %v after %d fences, want nil after 1", err, x.fences)
	}

	x.originIndex[0], x.nextNumber[0] = index, 1
	x.step(1, Disconnected{1})
	x.step(0, Connected{Peer: 1, Name: "b"})
	x.step(1, Connected{Peer: 1, Name: "a"})
	x.exchange(50 * time.Millisecond)
	votes := x.replicas[1].peers[1].isVoter

	x.write(0, testRecord(1, 2), testRecord(2, 2)) // supersede both fenced records
	x.exchange(3 * time.Second)
	if !x.replicas[1].peers[1].isVoter {
		t.Error("after rewriting its records, the node told its peer votes = false, want true")
	}
	return votes
}

// A rogue that claims records but serves empty scans cannot keep a replica from catching up through an honest peer.
func TestEmptyScansOfRogueDoNotBlockCatchUp(t *testing.T) {
	r, err := New(testConfig("a"), newMapStore(), nil, nil)
	if err != nil {
		t.Fatal(err)
	}

	// The rogue (peer 1) and b (peer 2) both claim 50 records that have left their logs.
	now := Now{Mono: time.Hour, Wall: 1_800_000_000_000, Guarded: 1_800_000_000_000}
	const id, holds = OriginID(1000), 50
	names := map[PeerID]string{1: "r", 2: "b"}
	for peer := PeerID(1); peer <= 2; peer++ {
		r.Step(now, Connected{Peer: peer, Name: names[peer]})
		r.Step(now, Received{peer, buildMessage(func(w *writer) {
			w.hello(hello{
				version: 1, name: names[peer], incarnation: Incarnation{byte(peer)}, boot: 1,
				supportsKeys: true,
			})
			w.relayedOrigin(rogueRef, id, "c")
			w.vectorEntry(rogueRef, holds)
			w.logFloor(&origin{Origin: Origin{ID: id}, logFloor: holds})
		})})
	}

	// Both accept every scan request, but only the vector in b's reply covers the records.
	for end := now.Mono + 5*time.Second; now.Mono < end &&
		r.origins.byID[id].applied < holds; now.Mono += 10 * time.Millisecond {
		r.Step(now, Tick{})
		for peer := PeerID(1); peer <= 2; peer++ {
			in := reader{b: r.Fill(now, peer, nil)}
			for kind, f, ok := in.next(); ok; kind, f, ok = in.next() {
				if kind != frameScan {
					continue
				}
				scan := f.uint()
				r.Step(now, Received{peer, buildMessage(func(w *writer) {
					w.beginFrame(frameScanBegin)
					w.uint(scan)
					w.flag(true)
					if peer == 1 {
						w.uint(0)
					} else {
						w.uint(1)
						w.uint(rogueRef)
						w.uint(holds)
					}
					w.endFrame()
					w.beginFrame(frameScanEnd)
					w.uint(scan)
					w.endFrame()
				})})
			}
		}
	}

	if n := r.origins.byID[id].applied; n != holds {
		t.Errorf("after %d scans the vector is at %d, want %d", r.Stats().Scans, n, holds)
	}
}

// If a rogue declares the origin of an absent node expired, a node that holds live records of it still passes them on
// to a new client.
func TestFalseExpiryDoesNotHideRecords(t *testing.T) {
	a, err := New(testConfig("a"), newMapStore(), nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	cfg, clientStore := testConfig("client"), newMapStore()
	cfg.Client = true
	client, err := New(cfg, clientStore, nil, nil)
	if err != nil {
		t.Fatal(err)
	}

	now := Now{Mono: time.Hour, Wall: 1_800_000_000_000, Guarded: 1_800_000_000_000}
	record := testRecord(7, 1)
	connectAndSend := func(peer PeerID, name string, fn func(w *writer)) {
		a.Step(now, Connected{Peer: peer, Name: name})
		a.Step(now, Received{peer, buildMessage(func(w *writer) {
			w.hello(hello{version: 1, name: name, incarnation: Incarnation{byte(peer)}, boot: 1, supportsKeys: true})
			fn(w)
		})})
	}

	// Node c writes a record and leaves. The rogue says that c's origin expired in 1970.
	connectAndSend(1, "c", func(w *writer) { w.ownOrigin(rogueRef, 1000, "c"); w.recordsFrame(rogueRef, 1, record) })
	a.Step(now, Disconnected{1})
	connectAndSend(2, "r", func(w *writer) { w.describeOrigin(rogueRef, 1000, "c", 1, 1, false) })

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

	if _, ok := clientStore.records[record.Key()]; !ok {
		t.Errorf("the client lacks the record, want it replicated; the node's Origins() = %+v", a.Origins())
	}
}
