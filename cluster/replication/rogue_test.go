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

	rogueOrigin   = 1000 // id of an origin that the test invents
	forgedKey     = 1000 // key of the first forged record
	honestRecords = 2    // how many records a and b have each written at the start
	inflatedSeq   = 500  // a sequence number far beyond honestRecords
)

func newRogueTest(t testing.TB, change func(c *Config)) *rogueTest {
	x := &rogueTest{pair: newPair(t, func(side int, c *Config) {
		if change != nil && side == nodeA {
			change(c)
		}
	})}
	names := []string{"a", "b"}
	x.step(nodeA, SetVoters{Voters: Voters{Number: 1, Hash: testVotersHash, Names: names}, Self: true})
	x.step(nodeB, SetVoters{Voters: Voters{Number: 1, Hash: testVotersHash, Names: names}, Self: true})
	x.write(nodeA, testRecord(1, 1), testRecord(2, 1))
	x.write(nodeB, testRecord(3, 1), testRecord(4, 1))
	x.exchange(50 * time.Millisecond)
	x.connect()
	return x
}

func (x *rogueTest) connect() {
	x.rogueErr = nil
	x.stepNodeA(Connected{Peer: roguePeer, Name: "r"})
	x.rogueSends(func(w *writer) {
		w.hello(hello{version: 3, name: "r", incarnation: Incarnation{9}, boot: 1})
	})
}

// stepNodeA passes an event to node a, and records closed sessions and fences.
func (x *rogueTest) stepNodeA(e Event) {
	out := x.replicas[nodeA].Step(x.now, e)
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
		x.stepNodeA(Journaled{j.Token})
	}
}

// rogueSends sends a message from the rogue to node a.
func (x *rogueTest) rogueSends(fn func(w *writer)) {
	x.stepNodeA(Received{roguePeer, buildMessage(fn)})
}

// honestOrigin returns the id of the origin that b writes.
func (x *rogueTest) honestOrigin() OriginID { return x.replicas[nodeB].ownOrigins[Urgent].ID }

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

// poseAsVoter writes a frame that says that the sender votes under the configuration with this hash.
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
		w.uint(0) // number of records
		w.endFrame()
	}
}

// hasKey reports whether node a stores a record with the key of testRecord(key, ...).
func (x *rogueTest) hasKey(key uint64) bool {
	r := testRecord(key, 0)
	_, ok := x.store[nodeA].records[r.Key()]
	return ok
}

func endedWithProtocolError(x *rogueTest) bool { return errors.Is(x.rogueErr, ErrProtocol) }

var forgedRecord = testRecord(forgedKey, 9)

// rogueCase is one way in which an authenticated node can misbehave.
type rogueCase struct {
	name   string
	config func(*Config) // changes the configuration of node a; may be nil
	do     func(x *rogueTest)
	want   string                  // what ok checks, in words
	ok     func(x *rogueTest) bool // nil: it is enough that the honest nodes keep working
}

// A rogue, which is an authenticated node that forges messages, lies about the origins and records of others. It cannot
// make an honest node store or claim false records. runRogueCases also checks that replication still works afterwards.
func TestRogueCannotSpeakForOthers(t *testing.T) {
	runRogueCases(t, []rogueCase{
		{
			name: "unrequested records of another node are dropped",
			do: func(x *rogueTest) {
				x.rogueSends(func(w *writer) {
					w.relayedOrigin(rogueRef, x.honestOrigin(), "b")
					w.recordsFrame(rogueRef, honestRecords+1, forgedRecord)
				})
			},
			want: "the record dropped and counted",
			ok: func(x *rogueTest) bool {
				return !x.hasKey(forgedKey) && x.replicas[nodeA].Stats().Unasked == 1
			},
		},
		{
			name: "claiming to write another node's origin ends the session",
			do: func(x *rogueTest) {
				x.rogueSends(func(w *writer) {
					w.ownOrigin(rogueRef, x.honestOrigin(), "r")
					w.recordsFrame(rogueRef, honestRecords+1, forgedRecord)
				})
			},
			want: "ErrProtocol",
			ok:   endedWithProtocolError,
		},
		{
			name: "a claim to hold more than the writer has written is refuted",
			do: func(x *rogueTest) {
				x.rogueSends(func(w *writer) {
					w.ownOrigin(rogueRef, x.honestOrigin(), "b")
					w.vectorEntry(rogueRef, inflatedSeq)
				})
				x.exchange(100 * time.Millisecond)
				x.rogueSends(func(w *writer) { w.recordsFrame(rogueRef, honestRecords+1, forgedRecord) })
			},
			want: "the record dropped and the claim refuted",
			ok: func(x *rogueTest) bool {
				return !x.hasKey(forgedKey) && x.replicas[nodeA].Stats().Impostors > 0
			},
		},
		{
			name: "a false claim that records have left the log causes no scan",
			do: func(x *rogueTest) {
				x.rogueSends(func(w *writer) {
					w.relayedOrigin(rogueRef, x.honestOrigin(), "b")
					w.beginFrame(frameLogFloor)
					w.fixed64(uint64(x.honestOrigin()))
					w.uint(400) // the last evicted record, far beyond what b has written
					w.endFrame()
				})
				x.exchange(100 * time.Millisecond)
			},
			want: "no scan",
			ok:   func(x *rogueTest) bool { return x.replicas[nodeA].Stats().Scans == 0 },
		},
		{
			name: "a record that the rogue claims but withholds is fetched from its writer",
			do: func(x *rogueTest) {
				// While disconnected, b writes a record and drops its log, so only a scan can fetch the record. The
				// rogue claims to have it too.
				x.step(nodeA, Disconnected{pairSession})
				x.step(nodeB, Disconnected{pairSession})
				x.write(nodeB, testRecord(60, 1))
				x.replicas[nodeB].log.forget(x.replicas[nodeB].ownOrigins[Urgent])
				x.rogueSends(func(w *writer) {
					w.relayedOrigin(rogueRef, x.honestOrigin(), "b")
					w.vectorEntry(rogueRef, honestRecords+1)
				})
				x.step(nodeA, Connected{Peer: pairSession, Name: "b"})
				x.step(nodeB, Connected{Peer: pairSession, Name: "a"})
				x.exchange(10 * time.Second)
			},
			want: "the record fetched by one scan",
			ok: func(x *rogueTest) bool {
				return x.hasKey(60) && x.replicas[nodeA].Stats().Scans == 1
			},
		},
		{
			name: "replies to guessed scan ids do not raise the vector",
			do: func(x *rogueTest) {
				x.rogueSends(func(w *writer) {
					w.relayedOrigin(rogueRef, x.honestOrigin(), "b")
					for id := range uint64(20) {
						w.beginFrame(frameScanBegin)
						w.uint(id)
						w.flag(true)
						w.uint(1) // one version vector entry, far beyond what b has written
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
			name: "a claim that another node's origin has ended and expired is ignored",
			do: func(x *rogueTest) {
				// The rogue says that the origin of b ended with record 2 and expired in 1970. Then enough time passes
				// for an expired origin to be forgotten.
				x.rogueSends(func(w *writer) { w.describeOrigin(rogueRef, x.honestOrigin(), "b", 2, 1, false) })
				x.now.Guarded += 3 * forgetAfterSeconds * 1000
				x.now.Mono += 2 * originSweepInterval
				x.stepNodeA(Tick{})
			},
			want: "the origin kept and unsealed",
			ok: func(x *rogueTest) bool {
				return x.replicas[nodeA].origins.byID[x.honestOrigin()] != nil &&
					x.replicas[nodeA].origins.byID[x.honestOrigin()].Sealed == 0
			},
		},
		{
			// Records that a never wrote suggest a clone of it, so a fences: it abandons its origins.
			name: "a claim to hold unwritten records of this node causes one fence",
			do: func(x *rogueTest) {
				x.rogueSends(func(w *writer) {
					w.relayedOrigin(rogueRef, x.replicas[nodeA].ownOrigins[Urgent].ID, "a")
					w.vectorEntry(rogueRef, inflatedSeq)
				})
			},
			want: "one fence",
			ok:   func(x *rogueTest) bool { return x.fences == 1 },
		},
		{
			name: "attributing an origin to the wrong node ends the session",
			do: func(x *rogueTest) {
				x.rogueSends(func(w *writer) { w.ownOrigin(rogueRef, x.honestOrigin(), "c") })
			},
			want: "ErrProtocol",
			ok:   endedWithProtocolError,
		},
	})
}

// A node that exceeds its quotas or misnumbers its own records is limited, and does not harm the honest nodes.
func TestRogueCannotExceedQuotasOrMisnumberRecords(t *testing.T) {
	runRogueCases(t, []rogueCase{
		{
			name: "origins beyond the quota are ignored",
			do: func(x *rogueTest) {
				for i := range uint64(maxNodeOrigins + 50) {
					// Each origin gets a new index and id. The ids are even, because their lowest bit is the lane.
					x.rogueSends(func(w *writer) { w.ownOrigin(1+i, OriginID(1000+2*i), "r") })
				}
			},
			want: "the extra origins ignored",
			ok: func(x *rogueTest) bool {
				// The honest nodes have two more origins.
				return len(x.replicas[nodeA].Origins()) <= maxNodeOrigins+2 && x.rogueErr == nil
			},
		},
		{
			name: "records beyond the quota are refused",
			config: func(c *Config) {
				c.NodeRecords = 10
			},
			do: func(x *rogueTest) {
				x.rogueSends(func(w *writer) {
					w.ownOrigin(rogueRef, rogueOrigin, "r")
					for i := range uint64(30) {
						w.recordsFrame(rogueRef, 1+i, testRecord(forgedKey+i, 1))
					}
				})
			},
			want: "10 records merged and then ErrQuota",
			ok: func(x *rogueTest) bool {
				v := x.replicas[nodeA].origins.byID[rogueOrigin].applied
				return v == 10 && x.hasKey(forgedKey+9) && !x.hasKey(forgedKey+10) &&
					errors.Is(x.replicas[nodeA].Stats().LastRefused, ErrQuota)
			},
		},
		{
			name:   "records beyond the rate limit are refused",
			config: func(c *Config) { c.NodeRate = 1 }, // records a second
			do: func(x *rogueTest) {
				x.rogueSends(func(w *writer) {
					w.ownOrigin(rogueRef, rogueOrigin, "r")
					for i := range uint64(30) {
						w.recordsFrame(rogueRef, 1+i, testRecord(forgedKey+i, 1))
					}
				})
			},
			want: "only the first burst merged",
			ok: func(x *rogueTest) bool {
				return x.replicas[nodeA].origins.byID[rogueOrigin].applied == 1*rateBurstSeconds
			},
		},
		{
			name: "a second record with the same sequence number is dropped",
			do: func(x *rogueTest) {
				x.rogueSends(func(w *writer) {
					w.ownOrigin(rogueRef, rogueOrigin, "r")
					w.recordsFrame(rogueRef, 1, testRecord(forgedKey, 1))
				})
				x.rogueSends(func(w *writer) { w.recordsFrame(rogueRef, 1, testRecord(forgedKey+1, 1)) })
			},
			want: "only the first record stored",
			ok: func(x *rogueTest) bool {
				return x.hasKey(forgedKey) && !x.hasKey(forgedKey+1)
			},
		},
		{
			name: "record 7 without records 1 to 6 does not raise the vector",
			do: func(x *rogueTest) {
				x.rogueSends(func(w *writer) {
					w.ownOrigin(rogueRef, rogueOrigin, "r")
					w.recordsFrame(rogueRef, 7, testRecord(forgedKey, 1))
				})
			},
			want: "the vector still at 0",
			ok: func(x *rogueTest) bool {
				return x.replicas[nodeA].origins.byID[rogueOrigin].applied == 0
			},
		},
	})
}

// A node that only claims to be a voter cannot make a replica look up to date with a real voter. If it claims to vote
// under another configuration, it cannot acknowledge writes either.
func TestRogueCannotPoseAsVoter(t *testing.T) {
	runRogueCases(t, []rogueCase{
		{
			name: "its claim to be current with voter b does not make node a current with b",
			do: func(x *rogueTest) {
				x.step(nodeA, Disconnected{pairSession})
				x.step(nodeB, Disconnected{pairSession})
				x.now.Mono += time.Hour

				// With b gone for an hour, the rogue answers all probes, and says that it is current with both voters.
				for range 3 {
					x.stepNodeA(Tick{})
					x.rogueSends(func(w *writer) {
						w.poseAsVoter(testVotersHash)
						w.vectorEntry(0, 0) // no origin has index 0, so this vector gives node a nothing to wait for
						w.claimFreshViews()
					})
					x.now.Mono += time.Second
				}

				// View(b) is the time as of which node a has all records of b. It must not have advanced.
				if x.replicas[nodeA].now.Mono-x.replicas[nodeA].View("b") < time.Hour {
					x.t.Errorf("View(b) is %v old, want at least an hour",
						x.replicas[nodeA].now.Mono-x.replicas[nodeA].View("b"))
				}

				// Reconnect a and b, because runRogueCases goes on to check that they replicate.
				x.step(nodeA, Connected{Peer: pairSession, Name: "b"})
				x.step(nodeB, Connected{Peer: pairSession, Name: "a"})
			},
		},
		{
			name: "its acknowledgement under another voter configuration does not count",
			do: func(x *rogueTest) {
				x.rogueSends(func(w *writer) {
					w.poseAsVoter(otherVotersHash)
					w.relayedOrigin(rogueRef, x.replicas[nodeA].ownOrigins[Urgent].ID, "a")
					w.vectorEntry(rogueRef, honestRecords)
				})
			},
			want: "an acknowledgement by b only",
			ok: func(x *rogueTest) bool {
				c := x.replicas[nodeA].Confirmed(x.originIndex[nodeA], honestRecords)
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
				// The type is followed by a length of 256 MiB as a varint, and no content.
				x.stepNodeA(Received{roguePeer, []byte{byte(frameRecords), 0xff, 0xff, 0xff, 0x7f}})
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
					w.uint(1)       // configuration number
					w.uint(1 << 40) // number of voter names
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
					w.ownOrigin(rogueRef, rogueOrigin, "r")
					w.beginFrame(frameRecords)
					w.uint(rogueRef)
					w.uint(1)        // first sequence number
					w.bytes(1, 2, 3) // fewer than RecordSize bytes
					w.endFrame()
				})
			},
			want: "ErrProtocol",
			ok:   endedWithProtocolError,
		},
		{
			name: "a sequence number above MaxNumber",
			do: func(x *rogueTest) {
				x.rogueSends(func(w *writer) {
					w.ownOrigin(rogueRef, rogueOrigin, "r")
					w.recordsFrame(rogueRef, MaxNumber, forgedRecord, forgedRecord)
				})
			},
			want: "ErrProtocol",
			ok:   endedWithProtocolError,
		},
		{
			name: "a message that is too long",
			do: func(x *rogueTest) {
				x.stepNodeA(Received{roguePeer, make([]byte, maxMessage+1)})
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
			name: "too many definitions end the session",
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
			name: "too many control messages end the session",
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
			name: "the reply to 20000 probes and pulls stays within the size limit",
			do: func(x *rogueTest) {
				x.rogueSends(func(w *writer) {
					for i := range uint64(20_000) {
						w.beginFrame(frameProbe)
						w.uint(i)
						w.endFrame()
						w.beginFrame(framePull)
						w.uint(1) // origin index
						w.uint(1) // first sequence number
						w.endFrame()
					}
				})
			},
			want: "a reply within MaxMessage",
			ok: func(x *rogueTest) bool {
				return len(x.replicas[nodeA].Fill(x.now, roguePeer, nil)) < MaxMessage
			},
		},
		{
			name: "anti-entropy comparisons that are never finished do no harm",
			do: func(x *rogueTest) {
				for i := range uint64(50) {
					x.rogueSends(func(w *writer) {
						w.beginFrame(frameCompare)
						w.uint(i) // comparison id
						w.uint(0) // expiry horizon
						w.uint(0) // number of origins
						w.endFrame()
						w.beginFrame(frameLeaf)
						w.uint(i)
						w.uint(1)    // leaf index
						w.flag(true) // reply wanted
						w.records(forgedRecord[:])
						w.fixed64(uint64(MakeDot(rogueRef, 1)))
						w.endFrame()
					})
				}
			},
		},
		{
			name: "a copy of b's message that arrives before the original does no harm",
			do: func(x *rogueTest) {
				x.write(nodeB, testRecord(50, 1))
				b := x.replicas[nodeB].Fill(x.now, pairSession, nil)
				x.stepNodeA(Received{roguePeer, b})
				x.step(nodeA, Received{pairSession, b})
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
					x.rogueErr, x.replicas[nodeA].Stats(), x.replicas[nodeA].Origins(), c.want)
			}
			if x.fences > 0 {
				return // fencing has closed the honest session too
			}

			// Each honest node writes a new key. Node a must get the record of b, and b must acknowledge that of a.
			x.write(nodeB, testRecord(70, 1))
			x.write(nodeA, testRecord(71, 1))
			x.exchange(3 * time.Second)
			o := x.replicas[nodeA].origins.byID[x.honestOrigin()]
			vectorMatchesWrites := o.applied == x.nextNumber[nodeB]-1 &&
				x.replicas[nodeA].ownOrigins[Urgent].applied == x.nextNumber[nodeA]-1
			if x.sessionErr != nil || !x.hasKey(70) || !vectorMatchesWrites {
				t.Errorf("honest session: error %v, origins %+v and %+v; want no error and exactly the written records",
					x.sessionErr, o, x.replicas[nodeA].ownOrigins[Urgent])
			}
			names := x.replicas[nodeA].Confirmed(x.originIndex[nodeA], x.nextNumber[nodeA]-1)
			if len(names) != 1 || names[0] != "b" {
				t.Errorf("Confirmed() = %v, want [b]", names)
			}
		})
	}
}

// A peer that keeps reporting a clone of this node can make the node abandon its origins only fenceBurst times in a
// row.
func TestFencingIsRateLimited(t *testing.T) {
	if n := countFences(t); n != fenceBurst {
		t.Errorf("20 reports of a clone caused %d fences, want %d", n, fenceBurst)
	}
}

// countFences returns how often node a abandons its origins when the rogue claims 20 times to hold more of a's records
// than a has written.
func countFences(t testing.TB) int {
	x := newRogueTest(t, nil)
	for i := range uint64(20) {
		id := x.replicas[nodeA].ownOrigins[Urgent]
		if id == nil {
			if _, err := x.replicas[nodeA].NewOrigin(MakeOrigin(5000+2*i, Urgent)); err != nil {
				t.Fatal(err)
			}
			id = x.replicas[nodeA].ownOrigins[Urgent]
		}

		x.stepNodeA(Disconnected{roguePeer})
		x.connect()
		x.rogueSends(func(w *writer) {
			w.relayedOrigin(rogueRef, id.ID, "a")
			w.vectorEntry(rogueRef, inflatedSeq)
		})
		x.now.Mono += 100 * time.Millisecond
	}
	return x.fences
}

// A rogue cannot raise a node's version vector by sending or claiming records of another node, nor make the node look
// up to date with an absent voter. TestMutants runs the same cases to show that each depends on one safety rule.
func TestRogueCannotAdvanceVectorOrFreshness(t *testing.T) {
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
			w.recordsFrame(rogueRef, honestRecords+1, testRecord(forgedKey, 9))
		})
		return x.replicas[nodeA].origins.byID[x.honestOrigin()].applied == honestRecords
	},
	"hearsay-views": func(x *rogueTest) bool {
		x.step(nodeA, Disconnected{pairSession})
		x.now.Mono += time.Hour
		x.stepNodeA(Tick{})
		x.rogueSends(func(w *writer) {
			w.poseAsVoter(testVotersHash)
			w.claimFreshViews()
		})
		return x.replicas[nodeA].now.Mono-x.replicas[nodeA].View("b") >= time.Hour
	},
	"hearsay": func(x *rogueTest) bool {
		x.rogueSends(func(w *writer) {
			w.relayedOrigin(rogueRef, x.honestOrigin(), "b")
			w.vectorEntry(rogueRef, inflatedSeq)
		})
		x.exchange(100 * time.Millisecond)
		x.rogueSends(func(w *writer) { w.recordsFrame(rogueRef, honestRecords+1, testRecord(forgedKey, 9)) })
		return x.replicas[nodeA].origins.byID[x.honestOrigin()].applied == honestRecords
	},
}

// A node that has detected a clone does not vote until it has reissued its records. Its version vector omits them
// meanwhile, so a peer that caught up with it would look fresh while lacking acknowledged writes.
func TestFencedNodeDoesNotVote(t *testing.T) {
	if votesWhileFenced(t) {
		t.Error("the fenced node told its peer votes = true, want false")
	}
}

// votesWhileFenced reports whether node a tells b that it votes just after a fence. It also checks that a votes once
// its records have new dots.
func votesWhileFenced(t testing.TB) bool {
	x := newRogueTest(t, nil)
	id := x.replicas[nodeA].ownOrigins[Urgent].ID
	x.rogueSends(func(w *writer) {
		w.relayedOrigin(rogueRef, id, "a")
		w.vectorEntry(rogueRef, inflatedSeq)
	})
	index, err := x.replicas[nodeA].NewOrigin(MakeOrigin(5000, Urgent))
	if err != nil || x.fences != 1 {
		t.Fatalf("NewOrigin() = %v after %d fences, want nil after 1", err, x.fences)
	}

	x.originIndex[nodeA], x.nextNumber[nodeA] = index, 1
	x.step(nodeB, Disconnected{pairSession})
	x.step(nodeA, Connected{Peer: pairSession, Name: "b"})
	x.step(nodeB, Connected{Peer: pairSession, Name: "a"})
	x.exchange(50 * time.Millisecond)
	votes := x.replicas[nodeB].peers[pairSession].isVoter

	x.write(nodeA, testRecord(1, 2), testRecord(2, 2)) // supersede both fenced records
	x.exchange(3 * time.Second)
	if !x.replicas[nodeB].peers[pairSession].isVoter {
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
			w.hello(hello{version: 3, name: names[peer], incarnation: Incarnation{byte(peer)}, boot: 1})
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
					w.flag(true) // the request is accepted
					if peer == 1 {
						w.uint(0) // no version vector entries
					} else {
						w.uint(1) // one version vector entry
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
			w.hello(hello{version: 3, name: name, incarnation: Incarnation{byte(peer)}, boot: 1})
			fn(w)
		})})
	}

	// Node c writes a record and leaves. The rogue says that c's origin expired in 1970.
	connectAndSend(1, "c", func(w *writer) {
		w.ownOrigin(rogueRef, rogueOrigin, "c")
		w.recordsFrame(rogueRef, 1, record)
	})
	a.Step(now, Disconnected{1})
	const lastSeq, expires = 1, 1 // expires is in Unix seconds
	connectAndSend(2, "r", func(w *writer) { w.describeOrigin(rogueRef, rogueOrigin, "c", lastSeq, expires, false) })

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
