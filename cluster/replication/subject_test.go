package replication

import (
	"slices"
	"testing"
	"time"
)

// subject is the replica "a". The test plays its peers, its libraries and its disk.
type subject struct {
	*Replica
	t        *testing.T
	now      Now
	feed     uint64
	sessions PeerID
	probes   uint64
	players  uint64
	diskSlow bool // journal writes do not become durable
}

// The played peers know the subject's origin by the subject's index, and that of a node "z" by foreignRef.
const foreignRef = 9

// newSubject returns a replica without sessions. It votes if "a" is among the voters. change may be nil.
func newSubject(t *testing.T, change func(*Config), voters ...string) *subject {
	s := &subject{t: t, now: Now{Mono: time.Hour, Wall: 1_800_000_000_000, Guarded: 1_800_000_000_000}}
	cfg := testConfig("a")
	cfg.Boot, cfg.Feed = 1, func() uint64 { return s.feed }
	if change != nil {
		change(&cfg)
	}

	var err error
	if s.Replica, err = New(cfg, newMapStore(), nil, nil); err != nil {
		t.Fatal(err)
	}
	if !cfg.Client {
		if _, err := s.NewOrigin(MakeOrigin(1<<20, Urgent)); err != nil {
			t.Fatal(err)
		}
	}
	s.step(SetVoters{Voters{Number: 1, Hash: testVotersHash, Names: voters}, slices.Contains(voters, "a")})
	return s
}

// newGranter returns the only voter, whose own lease is endless.
func newGranter(t *testing.T) *subject { return newSubject(t, nil, "a") }

// newClient returns a client, and its session with the only voter. The client has caught up, but has no lease yet.
func newClient(t *testing.T) (*subject, PeerID) {
	s := newSubject(t, func(c *Config) { c.Client = true }, "b")
	return s, s.follow("b")
}

// step returns the outputs of an event.
func (s *subject) step(e Event) Outputs {
	s.t.Helper()
	out := *s.Step(s.now, e)
	out.Wake = slices.Clone(out.Wake)
	if len(out.Close) > 0 {
		s.t.Fatalf("Step(%T) closes a session: %v", e, out.Close[0].Err)
	}
	if len(out.Journal) > 0 && !s.diskSlow {
		s.step(Journaled{s.lastJournalSeq})
	}
	return out
}

// pass lets d pass, with a tick at each deadline.
func (s *subject) pass(d time.Duration) {
	for end := s.now.Mono + d; s.now.Mono < end; {
		s.now.Mono = min(s.Deadline(), end)
		s.step(Tick{})
	}
}

// timeUntil ticks at the deadlines only, as a host does, and returns the virtual time until done reports true.
func (s *subject) timeUntil(done func() bool) time.Duration {
	s.t.Helper()
	began := s.now.Mono
	for !done() {
		if s.now.Mono > began+time.Minute {
			s.t.Fatal("the replica is still waiting after a minute")
		}
		s.now.Mono = s.Deadline()
		s.step(Tick{})
	}
	return s.now.Mono - began
}

// join connects a peer.
func (s *subject) join(h hello) PeerID { return s.joinAs(h, "") }

// joinAs connects a peer with a credential.
func (s *subject) joinAs(h hello, credential string) PeerID {
	s.sessions++
	s.step(Connected{Peer: s.sessions, Name: h.name, Client: h.client, Credential: credential})
	h.version = protocolVersion
	s.step(Received{s.sessions, buildMessage(func(w *writer) {
		w.hello(h)
		if own := s.ownOrigins[Urgent]; own != nil {
			w.origin(&origin{Origin: own.Origin})
		}
		if !h.client {
			w.origin(&origin{Origin: Origin{Index: foreignRef, ID: MakeOrigin(2<<20, Urgent), Node: "z"}})
		}
	})})
	return s.sessions
}

func (s *subject) joinClient() PeerID { return s.join(hello{name: "client", client: true}) }

// nodeBoot is the Config.Boot of the played nodes, and so the id of their leases.
const nodeBoot = 2

// joinNode connects a node that has the subject's list of voters.
func (s *subject) joinNode(name string) PeerID {
	id := s.join(hello{name: name, boot: nodeBoot})
	s.hearVoters(id, s.voters.Hash, slices.Contains(s.voters.Names, name))
	return id
}

// follow connects a node, and lets the subject catch up with it.
func (s *subject) follow(name string) PeerID {
	id := s.joinNode(name)
	s.answer(s.nextProbe(id), 0)
	return id
}

func uintFrame(t frameType, numbers ...uint64) []byte {
	return buildMessage(func(w *writer) {
		w.beginFrame(t)
		for _, n := range numbers {
			w.uint(n)
		}
		w.endFrame()
	})
}

func (s *subject) hear(from PeerID, t frameType, numbers ...uint64) Outputs {
	s.t.Helper()
	return s.step(Received{from, uintFrame(t, numbers...)})
}

// hearAbout passes on a frame about a record of the subject.
func (s *subject) hearAbout(from PeerID, t frameType, d Dot) Outputs {
	s.t.Helper()
	return s.hear(from, t, uint64(d.Index()), d.Number())
}

func (s *subject) hearVoters(from PeerID, hash uint64, votes bool) {
	s.step(Received{from, buildMessage(func(w *writer) {
		w.beginFrame(frameVoters)
		w.fixed64(hash)
		w.flag(votes)
		w.uint(s.voters.Number)
		w.uint(uint64(len(s.voters.Names)))
		for _, name := range s.voters.Names {
			w.string(name)
		}
		w.endFrame()
	})})
}

// hearOfRecord has a node say that it holds the first record of "z". The subject then pulls it.
func (s *subject) hearOfRecord(from PeerID) { s.hear(from, frameVector, 1, foreignRef, 1, 1) }

// hearRecord has a node send that record.
func (s *subject) hearRecord(from PeerID) Outputs {
	record := testRecord(1000, 1)
	return s.step(Received{from, buildMessage(func(w *writer) {
		w.beginFrame(frameRecords)
		w.uint(foreignRef)
		w.uint(1)
		w.records(record[:])
		w.endFrame()
	})})
}

// sent returns the frames of one type among those that a peer is sent now. As for a host, that is nothing unless the
// replica has asked for it.
func (s *subject) sent(to PeerID, kind frameType) []reader { return s.sentByType(to)[kind] }

func (s *subject) sentByType(to PeerID) map[frameType][]reader {
	frames := make(map[frameType][]reader)
	for s.peers[to].fillPending {
		in := reader{b: s.Fill(s.now, to, nil)}
		for t, f, ok := in.next(); ok; t, f, ok = in.next() {
			frames[t] = append(frames[t], f)
		}
	}
	return frames
}

// wantSent compares the last number of each frame that sent returns.
func (s *subject) wantSent(when string, to PeerID, kind frameType, want ...uint64) {
	s.t.Helper()
	var got []uint64
	for _, f := range s.sent(to, kind) {
		last := uint64(0)
		for len(f.b) > 0 {
			last = f.uint()
		}
		got = append(got, last)
	}
	if !slices.Equal(got, want) {
		s.t.Errorf("%s, the frames of type %d to peer %d end in %v, want %v", when, kind, to, got, want)
	}
}

// question is a probe that the subject has sent.
type question struct {
	probe
	to PeerID
}

// lastProbe returns the latest probe to a node, or a zero question if that has been dealt with.
func (s *subject) lastProbe(to PeerID) question {
	if list := s.peers[to].probes; len(list) > 0 {
		return question{list[len(list)-1], to}
	}
	return question{}
}

// nextProbe lets time pass until the subject sends a node a new probe.
func (s *subject) nextProbe(to PeerID) question {
	s.t.Helper()
	before := s.lastProbe(to).id
	s.timeUntil(func() bool { return s.lastProbe(to).id > before })
	return s.lastProbe(to)
}

// answer answers a probe, and grants a lease unless that is 0.
func (s *subject) answer(q question, lease time.Duration) Outputs {
	return s.step(Received{q.to, s.answerFrames(q, lease)})
}

func (s *subject) answerFrames(q question, lease time.Duration) []byte {
	n := len(s.voters.Names)
	fields := append([]uint64{q.id, uint64(s.now.Wall), uint64(s.now.Guarded), uint64(n)}, make([]uint64, n+1)...)
	message := uintFrame(frameAnswer, fields...)
	if lease > 0 {
		message = append(message, uintFrame(frameLease, q.id, uint64(lease.Milliseconds()), 0)...)
	}
	return message
}

// renew has a node grant a full lease with the answer to the next probe, and returns that probe.
func (s *subject) renew(from PeerID) question {
	q := s.nextProbe(from)
	s.answer(q, LeaseTime)
	return q
}

func (s *subject) wantLease(when string, want time.Duration) {
	s.t.Helper()
	if got, _ := s.Lease(); got != want {
		s.t.Errorf("%s, Lease() lasts until %v, want %v", when, got, want)
	}
}

func (s *subject) wantProvedAt(when string, want time.Duration) {
	s.t.Helper()
	if _, got := s.Lease(); got != want {
		s.t.Errorf("%s, Lease() has a quorum at %v, want %v", when, got, want)
	}
}

// ask has a peer ask for a lease, and reports whether it gets one.
func (s *subject) ask(from PeerID, id uint64) bool {
	s.probes++
	s.hear(from, frameWantLease, s.probes, id)
	s.hear(from, frameProbe, s.probes)
	return slices.ContainsFunc(s.sent(from, frameLease), func(f reader) bool {
		return f.uint() == s.probes && f.uint() > 0
	})
}

// poll has a library confirm the whole feed, and reports whether it gets a lease. No next poll is expected.
func (s *subject) poll(l Library) bool {
	s.step(Polled{l, s.feed})
	return s.Grant(l).Lease > 0
}

// write makes a write that waits for nothing.
func (s *subject) write() Dot {
	s.feed++
	d, record := MakeDot(s.ownOrigins[Urgent].Index, s.feed), testRecord(s.feed, 1)
	if _, err := s.store.Merge(&record, d, s.now, true); err != nil {
		s.t.Fatal(err)
	}
	s.step(Written{Index: d.Index(), First: d.Number(), Records: []Record{record}})
	return d
}

// revoke makes a write that waits for leases.
func (s *subject) revoke() Dot {
	d := s.write()
	s.step(Await{Dot: d, For: WaitSelf, Approval: true})
	return d
}

func (s *subject) wantApproved(when string, d Dot, want bool) {
	s.t.Helper()
	if got := s.Approved(d); got != want {
		s.t.Errorf("%s, Approved() = %v, want %v", when, got, want)
	}
}

// wantApprovedAfter lets time pass until a write is approved, and compares how long that takes.
func (s *subject) wantApprovedAfter(when string, d Dot, want time.Duration) {
	s.t.Helper()
	if got := s.timeUntil(func() bool { return s.Approved(d) }); got != want {
		s.t.Errorf("%s, Approved() = true after %v, want after %v", when, got, want)
	}
}
