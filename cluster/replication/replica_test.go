package replication

import (
	"encoding/binary"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"testing"
	"time"
)

// A peer counts for acknowledgements and for freshness only if it votes, and under the same voter configuration.
func TestVotesCountUnderOneConfiguration(t *testing.T) {
	for _, c := range []struct {
		name   string
		hash   uint64 // of the peer's voter configuration
		votes  bool   // the peer is a voter
		counts bool   // the peer should count
	}{
		{name: "the same voters", hash: testVotersHash, votes: true, counts: true},
		{name: "other voters", hash: otherVotersHash, votes: true},
		{name: "the peer does not vote", hash: testVotersHash, votes: false},
	} {
		confirms, views := peerCountsForQuorum(t, c.hash, c.votes)
		if confirms != c.counts || views != c.counts {
			t.Errorf("%s: the peer counts for Confirmed: %v, for FreshSince: %v; want %v for both",
				c.name, confirms, views, c.counts)
		}
	}
}

// peerCountsForQuorum reports whether node a, which uses testVotersHash, counts b for acknowledgements and for
// freshness. hash identifies the voter configuration of b, and votes says whether b is a voter.
func peerCountsForQuorum(t testing.TB, hash uint64, votes bool) (confirms, views bool) {
	names := []string{"a", "b"}
	p := newPair(t, nil)
	p.step(nodeA, SetVoters{Voters: Voters{Number: 1, Hash: testVotersHash, Names: names}, Self: true})
	p.step(nodeB, SetVoters{Voters: Voters{Number: 1, Hash: hash, Names: names}, Self: votes})
	p.write(nodeA, testRecord(1, 1))
	p.exchange(3 * time.Second)
	_, all := p.replicas[nodeA].FreshSince()
	return len(p.replicas[nodeA].Confirmed(p.originIndex[nodeA], 1)) == 1, all != never
}

// The version vector stops below a record that the store refuses, even if later records arrive. It catches up when the
// store accepts the record.
func TestRefusedRecordHoldsTheVector(t *testing.T) {
	// Node a has written five records, and the store of b has refused the third.
	p := newPairWithRefusal(t)
	if !p.vectorIsAt(2) {
		t.Errorf("with record 3 refused, Vector() = %v, want one entry at 2", p.replicas[nodeB].Vector())
	}
	if st := p.replicas[nodeB].Stats(); st.Refused == 0 || !errors.Is(st.LastRefused, errFull) {
		t.Errorf("Stats() has Refused = %d, LastRefused = %v; want above 0, %v", st.Refused, st.LastRefused, errFull)
	}

	// Let the store accept the record, and wait for b to pull it again.
	p.store[nodeB].refuse = nil
	p.exchange(3 * time.Second)
	if !p.vectorIsAt(5) {
		t.Errorf("with room in the store, Vector() = %v, want one entry at 5", p.replicas[nodeB].Vector())
	}
}

var errFull = errors.New("full")

// newPairWithRefusal returns a pair in which b has refused the third of a's five records.
func newPairWithRefusal(t testing.TB) *pair {
	p := newPair(t, nil)
	p.store[nodeB].refuse = func(r *Record) error {
		if *r == testRecord(3, 1) {
			return errFull
		}
		return nil
	}
	for k := range uint64(5) {
		p.write(nodeA, testRecord(k+1, 1))
		p.exchange(2 * time.Millisecond)
	}
	return p
}

// vectorIsAt reports whether the version vector of b has exactly one entry, with this number.
func (p *pair) vectorIsAt(number uint64) bool {
	v := p.replicas[nodeB].Vector()
	return len(v) == 1 && v[0].Number == number
}

// If the store lacks the definition (schema) that a received record needs, the session ends with ErrDefinition. That
// is how a replica recovers, because a new session sends all definitions again.
func TestMissingDefinitionEndsTheSession(t *testing.T) {
	p := newPair(t, nil)
	p.store[nodeB].refuse = func(*Record) error { return fmt.Errorf("%w: 7", ErrDefinition) }
	p.write(nodeA, testRecord(1, 1))
	p.exchange(10 * time.Millisecond)

	if !errors.Is(p.sessionErr, ErrDefinition) {
		t.Fatalf("the session ended with %v, want ErrDefinition", p.sessionErr)
	}
}

// A new session sends only the records that the peer lacks, not the whole log.
func TestReconnectSendsOnlyWhatIsMissing(t *testing.T) {
	p := newPair(t, nil)
	for k := range uint64(1000) {
		p.write(nodeA, testRecord(k, 1))
	}
	p.exchange(20 * time.Millisecond)

	// Node a writes two more records while disconnected.
	p.step(nodeA, Disconnected{pairSession})
	p.step(nodeB, Disconnected{pairSession})
	p.write(nodeA, testRecord(5000, 1), testRecord(5001, 1))
	sent := p.replicas[nodeA].Stats().Sent
	p.step(nodeA, Connected{Peer: pairSession, Name: "b"})
	p.step(nodeB, Connected{Peer: pairSession, Name: "a"})
	p.exchange(50 * time.Millisecond)

	if n := p.replicas[nodeA].Stats().Sent - sent; n != 2 || p.replicas[nodeB].Stats().Duplicates != 0 {
		t.Errorf("the new session sent %d records with %d duplicates, want 2 and 0",
			n, p.replicas[nodeB].Stats().Duplicates)
	}
}

// newPairWithLyingClient returns a node with one record, and its client. The client has declared the node's origin
// sealed, has invented another origin, and has claimed 2^30 durable records of both.
func newPairWithLyingClient(t *testing.T) *pair {
	p := newPair(t, func(side int, c *Config) { c.Client = side == nodeB })
	p.write(nodeA, testRecord(1, 1))
	p.exchange(20 * time.Millisecond)

	p.step(nodeA, Received{pairSession, buildMessage(func(w *writer) {
		w.origin(&origin{Origin: Origin{
			Index: 1, ID: p.replicas[nodeA].ownOrigins[Urgent].ID, Node: "a",
			Sealed: 1, Expires: 1,
		}})
		w.origin(&origin{Origin: Origin{Index: 2, ID: 12345, Node: "x"}})
		w.beginFrame(frameVector)
		w.uint(2)
		for ref := range uint64(2) {
			w.uint(ref + 1)
			w.uint(1 << 30)
			w.uint(1 << 30)
		}
		w.endFrame()
	})})
	return p
}

// A client falsely claims that the node's origin has ended (is Sealed), that another origin exists, and that it holds
// far more records of both than were written. The node believes none of it.
func TestNodeIgnoresClaimsOfClient(t *testing.T) {
	p := newPairWithLyingClient(t)
	node := p.replicas[nodeA]

	// The node does not take the extra records for those of a clone of itself (Fence), and its origins are unchanged.
	if out := node.Step(p.now, Tick{}); p.sessionErr != nil || out.Fence {
		t.Errorf("session error = %v, Fence = %v; want nil, false", p.sessionErr, out.Fence)
	}
	if got := node.Origins(); len(got) != 1 || got[0].Sealed != 0 {
		t.Errorf("Origins() = %+v, want one unsealed origin", got)
	}

	// The client's claim acknowledges no write, and the node waits for none of the claimed records.
	if got := node.Confirmed(p.originIndex[nodeA], 1); len(got) != 0 {
		t.Errorf("Confirmed() = %v, want none", got)
	}
	if got := node.Barrier([]string{"b"}); len(got) != 0 {
		t.Errorf("Barrier(client) = %v, want none", got)
	}
	if got := node.Stats().Behind; got != 0 {
		t.Errorf("Stats().Behind = %d, want 0", got)
	}
}

// A client that sends a definition (a record schema), which only nodes may do, loses its session.
func TestDefinitionFromClientEndsSession(t *testing.T) {
	// The client's false claims so far have been ignored, so its session is still open.
	p := newPairWithLyingClient(t)
	p.step(nodeA, Tick{})

	p.step(nodeA, Received{pairSession, buildMessage(func(w *writer) {
		w.beginFrame(frameDefine)
		w.uint(1) // the content does not matter
		w.endFrame()
	})})
	if !errors.Is(p.sessionErr, ErrProtocol) {
		t.Errorf("the session ended with %v, want ErrProtocol", p.sessionErr)
	}
}

// A session ends unless it begins with a hello that has the right fingerprint key, the authenticated name and a valid
// version.
func TestIncompatiblePeerIsRejected(t *testing.T) {
	// The replica is named a and has the key id 0. The transport has authenticated the peer as b.
	for name, message := range map[string][]byte{
		"another key": buildMessage(func(w *writer) {
			w.hello(hello{version: 3, keyID: 99, name: "b", boot: 1})
		}),
		"another name": buildMessage(func(w *writer) {
			w.hello(hello{version: 3, name: "c", boot: 1})
		}),
		"this name": buildMessage(func(w *writer) {
			w.hello(hello{version: 3, name: "a", boot: 1})
		}),
		"version 0": buildMessage(func(w *writer) { w.hello(hello{version: 0, name: "b", boot: 1}) }),
		"version 1": buildMessage(func(w *writer) { w.hello(hello{version: 1, name: "b", boot: 1}) }),
		"version 2": buildMessage(func(w *writer) { w.hello(hello{version: 2, name: "b", boot: 1}) }),
		"no hello":  buildMessage(func(w *writer) { w.beginFrame(frameProbe); w.uint(1); w.endFrame() }),
	} {
		if !newReplica(t).rejectsPeer(message) {
			t.Errorf("%s: the peer was not rejected, want ErrIncompatible or ErrProtocol", name)
		}
	}
}

// newReplica returns a replica without sessions.
func newReplica(t testing.TB) *Replica {
	r, err := New(testConfig("a"), newMapStore(), nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// rejectsPeer reports whether a session with b ends at its first message.
func (r *Replica) rejectsPeer(message []byte) bool {
	r.Step(Now{}, Connected{Peer: 1, Name: "b"})
	out := r.Step(Now{}, Received{1, message})
	return len(out.Close) == 1 &&
		(errors.Is(out.Close[0].Err, ErrIncompatible) || errors.Is(out.Close[0].Err, ErrProtocol))
}

// When the fingerprint keys change, the next message to a connected peer begins with the new ones.
func TestNewKeysAreSentFirst(t *testing.T) {
	r := newReplica(t)
	r.Step(Now{}, SetKeys{Keys: []byte("one")})
	if r.rejectsPeer(buildMessage(func(w *writer) { w.hello(hello{version: 3, name: "b", boot: 1}) })) {
		t.Fatal("the peer was rejected, want a session")
	}
	for len(r.Fill(Now{}, 1, nil)) > 0 {
		continue
	}
	if closed := r.Step(Now{}, SetKeys{Keys: []byte("two")}).Close; len(closed) != 0 {
		t.Errorf("SetKeys closed %v, want no session", closed)
	}

	in := reader{b: r.Fill(Now{}, 1, nil)}
	frame, f, ok := in.next()
	if keys := f.string(maxKeysBytes); !ok || frame != frameKeys || keys != "two" {
		t.Errorf("Fill began with frame %d and %q, want frameKeys and \"two\"", frame, keys)
	}
}

// The host gets a peer's description of its fingerprint keys, without any unknown fields that follow it in the frame. A
// description that is too long ends the session.
func TestPeerKeysReachHostUnlessTooLong(t *testing.T) {
	p := newPair(t, nil)
	p.step(nodeA, SetKeys{Keys: []byte("x")}) // a's own keys; the replica treats descriptions as opaque bytes

	// The peer describes its keys as "y".
	message := buildMessage(func(w *writer) {
		w.beginFrame(frameKeys)
		w.string("y")
		w.bytes('m', 'o', 'r', 'e') // a field of a later version
		w.endFrame()
	})
	out := p.replicas[nodeA].Step(p.now, Received{pairSession, message})
	if len(out.Keys) != 1 || string(out.Keys[0].Keys) != "y" || len(out.Close) != 0 {
		t.Errorf("Step gave Keys = %v, Close = %v; want the keys \"y\" and no closing", out.Keys, out.Close)
	}

	// The peer sends a description that is one byte too long.
	long := buildMessage(func(w *writer) {
		w.beginFrame(frameKeys)
		w.string(string(make([]byte, maxKeysBytes+1)))
		w.endFrame()
	})
	if out := p.replicas[nodeA].Step(p.now, Received{pairSession, long}); len(out.Close) != 1 ||
		!errors.Is(out.Close[0].Err, ErrProtocol) {
		t.Errorf("Step with oversized keys gave Close = %v, want ErrProtocol", out.Close)
	}
}

// Replicas regularly ask each other for their state with a probe. The answer says how many records the peer holds.
func TestProbeAnswerReportsRecordCount(t *testing.T) {
	p := newPair(t, nil)
	p.write(nodeB, testRecord(1, 1), testRecord(2, 1), testRecord(3, 1))
	p.exchange(3 * time.Second) // long enough for a to get the records, and for both to probe afterwards

	for side := range 2 {
		if s := p.replicas[side].Peers()[0]; s.Records != 3 || !s.Timed {
			t.Errorf("side %d: Peers() has Records = %d, Timed = %v; want 3, true", side, s.Records, s.Timed)
		}
	}
}

// The record count in a probe's answer may be followed by unknown fields. A malformed one ends the session.
func TestRecordCountInAnswer(t *testing.T) {
	for _, c := range []struct {
		name    string
		rest    []byte // the answer's bytes from the record count on
		records uint64
		ended   error
	}{
		{name: "no count", ended: ErrProtocol},
		{name: "a count of zero", rest: []byte{0}},
		{name: "a later version", rest: []byte{7, 'm', 'o', 'r', 'e'}, records: 7},
		{name: "more than there can be", rest: binary.AppendUvarint(nil, 1<<62+1), ended: ErrProtocol},
		{name: "cut short", rest: []byte{0x80}, ended: ErrProtocol},
	} {
		p := newPair(t, nil)
		p.now.Mono += time.Second
		p.step(nodeA, Tick{}) // sends a probe
		p.step(nodeA, Received{pairSession, buildMessage(func(w *writer) {
			w.beginFrame(frameAnswer)
			w.uint(p.replicas[nodeA].peers[pairSession].lastRequestID)
			w.uint(uint64(p.now.Wall))
			w.uint(uint64(p.now.Guarded))
			w.uint(0) // number of voters
			w.bytes(c.rest...)
			w.endFrame()
		})})

		if c.ended != nil {
			if !errors.Is(p.sessionErr, c.ended) {
				t.Errorf("%s: the session ended with %v, want %v", c.name, p.sessionErr, c.ended)
			}
			continue
		}

		// GuardedAt is when the peer last reported its clock, so it shows that the answer was accepted.
		s := p.replicas[nodeA].Peers()[0]
		if p.sessionErr != nil || s.Records != c.records || s.GuardedAt != p.now.Mono {
			t.Errorf("%s: session error %v, Records = %d, GuardedAt = %v; want nil, %d, %v",
				c.name, p.sessionErr, s.Records, s.GuardedAt, c.records, p.now.Mono)
		}
	}
}

// A frame type of a later version is skipped, and the session keeps working.
func TestUnknownFrameIsSkipped(t *testing.T) {
	p := newPair(t, nil)
	const unknownType = 200
	p.step(nodeA,
		Received{pairSession, buildMessage(func(w *writer) { w.beginFrame(unknownType); w.uint(5); w.endFrame() })})
	p.write(nodeB, testRecord(1, 1))
	p.exchange(10 * time.Millisecond)

	if p.sessionErr != nil || len(p.store[nodeA].records) != 1 {
		t.Errorf("session error %v, %d records replicated; want nil, 1", p.sessionErr, len(p.store[nodeA].records))
	}
}

// Origins are forgotten after their records have expired, so a node that loses its disk every hour does not make them
// pile up.
func TestOriginsAreBounded(t *testing.T) {
	// In this test, a record holds its expiry time at byte 32, in Unix seconds.
	p := newPair(t, func(_ int, c *Config) {
		c.Deadline = func(r *Record) uint32 { return binary.BigEndian.Uint32(r[32:]) }
	})
	record := func(k uint64) Record {
		r := testRecord(k, 1)
		binary.BigEndian.PutUint32(r[32:], uint32(p.now.Guarded/1000)+60)
		return r
	}

	for run := range uint64(20) {
		// Node a restarts with an empty disk, so only b knows what it wrote.
		r, err := New(p.replicas[nodeA].cfg, newMapStore(), nil, nil)
		if err != nil {
			t.Fatal(err)
		}
		p.step(nodeB, Disconnected{pairSession})
		p.replicas[nodeA], p.store[nodeA], p.nextNumber[nodeA] = r, r.store.(*mapStore), 1
		p.step(nodeA, Connected{Peer: pairSession, Name: "b"})
		p.step(nodeB, Connected{Peer: pairSession, Name: "a"})
		if p.originIndex[nodeA], err = r.NewOrigin(MakeOrigin(1000+2*run, Urgent)); err != nil {
			t.Fatal(err)
		}
		p.exchange(1500 * time.Millisecond)

		// It writes records that expire in a minute.
		p.write(nodeA, record(run), record(run+100))
		p.exchange(20 * time.Millisecond)
		for range 4 { // an hour passes
			p.now.Mono += 15 * time.Minute
			p.now.Guarded += (15 * time.Minute).Milliseconds()
			p.exchange(100 * time.Millisecond)
		}

		// An origin is kept for ForgetAfter (two hours), so only those of the last few runs may remain.
		for side := range 2 {
			if n := len(p.replicas[side].Origins()); n > 6 {
				t.Fatalf("run %d, side %d: Origins() = %+v, want at most 6 (session error: %v)",
					run, side, p.replicas[side].Origins(), p.sessionErr)
			}
		}
	}
}

// When a node detects a clone of itself, it fences (abandons) its urgent and its bulk origin, even one without records
// so far. Later writes count as its own only under a new origin.
func TestFenceCoversBothLanes(t *testing.T) {
	r, err := New(testConfig("a"), newMapStore(), nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	now := Now{Mono: time.Second}
	var index [lanes]uint32
	for lane := range Lane(lanes) {
		if index[lane], err = r.NewOrigin(MakeOrigin(uint64(100+lane), lane)); err != nil {
			t.Fatal(err)
		}
	}

	// Only the urgent origin has a record when peer b reveals the clone.
	r.Step(now, Written{Index: index[Urgent], First: 1, Records: []Record{testRecord(1, 1)}})
	_ = r.fence(&peer{name: "b"})
	next, err := r.NewOrigin(MakeOrigin(200, Bulk))
	if err != nil || next == index[Bulk] {
		t.Fatalf("NewOrigin() = %d, %v; want a new index", next, err)
	}

	// A write that was already under way in the old bulk origin is queued to be written again under a new origin.
	r.Step(now, Written{Index: index[Bulk], First: 1, Records: []Record{testRecord(2, 2)}})
	if len(r.reissueQueue) == 0 || len(r.Own()) != 0 {
		t.Errorf("%d records await a reissue, Own() = %v; want at least 1, none", len(r.reissueQueue), r.Own())
	}

	// The new origin takes writes as usual.
	r.Step(now, Written{Index: next, First: 1, Records: []Record{testRecord(3, 3)}})
	if own := r.Own(); len(own) != 1 || own[0] != MakeDot(next, 1) {
		t.Errorf("Own() = %v, want [%v]", own, MakeDot(next, 1))
	}
}

// While the disk stalls, the queue of version vectors that wait for an fsync stays bounded. Writes beyond the bound are
// merged into one entry, which becomes durable only with the last of them.
func TestStalledDiskUsesBoundedMemory(t *testing.T) {
	r, err := New(testConfig("a"), newMapStore(), nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	o := r.origins.add(Origin{ID: 101, Node: "b"})
	// Make n journal writes of one record each, as n steps would, and complete none.
	const n = 3 * maxPendingVectors
	for i := range uint64(n) {
		r.out.reset()
		o.applied = i + 1
		r.journal([]Record{testRecord(i, i)}, []Dot{MakeDot(o.Index, i+1)}, VectorEntry{o.Index, i + 1})
		r.queuePendingVectors()
	}

	if len(r.pendingVectors) > maxPendingVectors {
		t.Errorf("%d vectors wait for an fsync, want at most %d", len(r.pendingVectors), maxPendingVectors)
	}

	// Complete all writes but the last, and then the last.
	r.handleJournaled(n - 1)
	if o.durable >= n-1 {
		t.Errorf("with all but the last write on disk, durable = %d, want below %d", o.durable, n-1)
	}

	r.handleJournaled(n)
	if o.durable != n {
		t.Errorf("with all writes on disk, durable = %d, want %d", o.durable, n)
	}
}

// fencedNode is a node that has written one record, and has detected a clone of itself before the fsync.
type fencedNode struct {
	replica *Replica
	store   *mapStore
	now     Now
	index   uint32 // index of the fenced origin
	record  Record
}

func newFencedNode(t *testing.T) *fencedNode {
	t.Helper()
	r := newReplica(t)
	index, err := r.NewOrigin(MakeOrigin(100, Urgent))
	if err != nil {
		t.Fatal(err)
	}
	n := &fencedNode{r, r.store.(*mapStore), Now{Mono: time.Second}, index, testRecord(1, 1)}
	_, _ = n.store.Merge(&n.record, MakeDot(index, 1), n.now, true)
	r.Step(n.now, Written{Index: index, First: 1, Records: []Record{n.record}})

	r.out.reset()
	if err := r.fence(&peer{name: "b"}); err != nil {
		t.Fatal(err)
	}
	return n
}

// countReissues lets d pass in steps of 100 ms, and returns how many records the replica asks the host to reissue.
func (n *fencedNode) countReissues(d time.Duration) (count int) {
	for range d / (100 * time.Millisecond) {
		n.now.Mono += 100 * time.Millisecond
		count += len(n.replica.Step(n.now, Tick{}).Reissue)
	}
	return count
}

// When a node detects a clone of itself, it asks the host to store its origin as Fenced. An fsync that was under way no
// longer makes the origin's dots durable, because they may now stand for the clone's records.
func TestFenceInvalidatesOrigin(t *testing.T) {
	n := newFencedNode(t)
	r := n.replica
	if len(r.out.Origins) != 1 || !r.out.Origins[0].Fenced {
		t.Errorf("after fence, Outputs.Origins = %+v, want one fenced origin", r.out.Origins)
	}

	r.Step(n.now, Journaled{r.lastJournalSeq})
	if r.Durable(MakeDot(n.index, 1)) {
		t.Error("Durable(fenced dot) = true after the fsync, want false")
	}
}

// A node that detects a clone of itself fences (abandons) its origin. It then keeps asking the host to reissue each
// record, that is, to write it again under a new origin, until the host has done so.
func TestFencedRecordIsReissuedUntilWritten(t *testing.T) {
	n := newFencedNode(t)
	r := n.replica
	r.Step(n.now, Journaled{r.lastJournalSeq}) // completes the fsync of the original write

	// The host ignores the requests, so they are repeated every reissueRetry (2 s).
	if got := n.countReissues(5 * time.Second); got < 2 || got > 4 {
		t.Errorf("Step asked for %d reissues in 5 s, want 2 to 4", got)
	}

	// The host writes the record under a new origin.
	other, err := r.NewOrigin(MakeOrigin(200, Urgent))
	if err != nil {
		t.Fatal(err)
	}
	n.store.dots[n.record.Key()] = MakeDot(other, 1)
	r.Step(n.now, Written{Index: other, First: 1, Records: []Record{n.record}})

	// The requests stop at once, and the queue is empty within four seconds.
	deadline := n.now.Mono + 4*time.Second
	for range 50 {
		got := n.countReissues(100 * time.Millisecond)
		queuedTooLong := len(r.reissueQueue) > 0 && n.now.Mono > deadline
		if got > 0 || queuedTooLong {
			t.Fatalf("after the write, Step asked for %d reissues with %d queued, want none", got, len(r.reissueQueue))
		}
	}
}

// A node that restarts with a fenced origin, one that it abandoned because a clone used it too, asks the host to write
// that origin's records again. It reports them neither as held nor as acknowledged under their old sequence numbers.
func TestFencedRecordIsReissuedAfterRestart(t *testing.T) {
	n := newFencedNode(t)

	// Restart with the same store, which holds one record of the fenced origin.
	origins := []Origin{{Index: n.index, ID: MakeOrigin(100, Urgent), Node: "a", Fenced: true}}
	r, err := New(testConfig("a"), n.store, origins, nil)
	if err != nil {
		t.Fatal(err)
	}
	n.replica = r

	if got := n.countReissues(500 * time.Millisecond); got != 1 {
		t.Errorf("Step asked for %d reissues, want 1", got)
	}
	if confirmed := r.Confirmed(n.index, 1); len(confirmed) != 0 || len(r.Vector()) != 0 {
		t.Errorf("Confirmed() = %v, Vector() = %v; want both empty", confirmed, r.Vector())
	}
}

// A node forgets an expired origin of its own although records of it are missing, but only once it has caught up with a
// peer. It keeps such an origin of another node.
func TestOwnIncompleteOriginExpires(t *testing.T) {
	second := uint32(1_800_000_000) // when the last records expire, in Unix seconds
	for _, caughtUp := range []bool{false, true} {
		// Both origins ended with record 9, but the empty version vector says that their records are missing.
		r, err := New(testConfig("a"), newMapStore(),
			[]Origin{
				{Index: 1, ID: 101, Node: "a", Sealed: 9, Partial: true},
				{Index: 2, ID: 103, Node: "b", Sealed: 9, Partial: true},
			}, nil)
		if err != nil {
			t.Fatal(err)
		}

		// Tell the replica when the last record of each origin expires.
		r.Seen(1, second)
		r.Seen(2, second)
		r.caughtUp = caughtUp

		// The last millisecond before the origins may be forgotten.
		now := Now{Mono: time.Second, Guarded: int64(second+forgetAfterSeconds)*1000 + 999}
		if out := r.Step(now, Tick{}); len(out.Dropped) != 0 {
			t.Errorf("before the expiry, Dropped = %v, want none", out.Dropped)
		}

		// A second later they may be forgotten. Advance the monotonic clock too, so that the replica looks for them.
		now.Mono += 2 * originSweepInterval
		now.Guarded += 1000
		out := r.Step(now, Tick{})
		droppedOnlyOwn := len(out.Dropped) == 1 && out.Dropped[0] == 1
		if droppedOnlyOwn != caughtUp {
			t.Errorf("caught up: %v; Dropped = %v, want [1] if and only if caught up", caughtUp, out.Dropped)
		}
	}
}

// Step needs at most 32 KiB of stack. That matters because each of thousands of sessions calls it on its own goroutine.
func TestStepUsesLittleStack(t *testing.T) {
	const goroutines, limit = 64, 32 << 10
	p := newPair(t, nil)
	used := func() uint64 {
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return m.StackInuse
	}

	// Each goroutine stays alive after its step, so that its stack is still counted.
	before := used()
	stepped, over := make(chan struct{}), make(chan struct{})
	var running sync.WaitGroup
	for range goroutines {
		running.Go(func() {
			p.replicas[nodeA].Step(p.now, Tick{})
			stepped <- struct{}{}
			<-over
		})
		<-stepped // one after another
	}

	if after := used(); after > before+goroutines*limit {
		t.Errorf("Step used %d bytes of stack, want at most %d", (after-before)/goroutines, limit)
	}
	close(over)
	running.Wait()
}
