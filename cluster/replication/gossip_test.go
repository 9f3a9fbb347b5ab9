package replication

import (
	"bytes"
	"crypto/ed25519"
	"encoding/binary"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

func signingKey(name string) ed25519.PrivateKey {
	return ed25519.NewKeyFromSeed(bytes.Repeat([]byte(name[:1]), ed25519.SeedSize))
}

// definitionStore is a store whose records need the definition that their last byte names.
type definitionStore struct {
	*mapStore
	known map[uint64][]byte
	added int // number of successful calls of Define
}

func (s *definitionStore) Definition(id uint64) []byte { return s.known[id] }

func (s *definitionStore) Define(b []byte, _ Now) error {
	if len(b) == 0 {
		return ErrProtocol
	}
	s.known[uint64(b[0])] = slices.Clone(b)
	s.added++
	return nil
}

// gossipPair is a pair in which the first replica writes. Their session stalls unless the test calls exchange.
type gossipPair struct {
	*pair
	receiverStore *definitionStore
}

func newGossipPair(t testing.TB, change ...func(side int, c *Config)) *gossipPair {
	p := &gossipPair{pair: newPair(t, func(side int, c *Config) {
		c.Signer = signingKey(c.Name).Public().(ed25519.PublicKey)
		c.DefinitionID = func(r *Record) uint64 { return uint64(r[RecordSize-1]) }
		for _, f := range change {
			f(side, c)
		}
	})}

	from := &definitionStore{
		mapStore: p.store[nodeA], known: map[uint64][]byte{1: {1}, 2: bytes.Repeat([]byte{2}, 200)},
	}
	p.receiverStore = &definitionStore{mapStore: p.store[nodeB], known: map[uint64][]byte{}}
	p.receiverStore.refuse = func(r *Record) error {
		if p.receiverStore.known[uint64(r[RecordSize-1])] == nil {
			return ErrDefinition
		}
		return nil
	}
	p.replicas[nodeA].store, p.replicas[nodeB].store = from, p.receiverStore

	for side := range 2 {
		p.step(side, SetVoters{Voters: Voters{Number: 1, Hash: testVotersHash, Names: []string{"a", "b"}}, Self: true})
	}
	p.exchange(50 * time.Millisecond)
	return p
}

// writeRecords writes n records at once.
func (p *gossipPair) writeRecords(n int) {
	records := make([]Record, n)
	for i := range records {
		number := p.nextNumber[nodeA] + uint64(i)
		records[i] = testRecord(number, 1)
		records[i][RecordSize-1] = byte(1 + number%2)
	}
	p.write(nodeA, records...)
}

// runWriter lets time pass, ticks the writer at its deadlines only, and returns its datagrams.
func (p *gossipPair) runWriter(d time.Duration) (signed [][]byte) {
	end := p.now.Mono + d
	for p.replicas[nodeA].Deadline() <= end {
		p.now.Mono = max(p.now.Mono, p.replicas[nodeA].Deadline())
		for _, d := range p.replicas[nodeA].Step(p.now, Tick{}).Gossip {
			signed = append(signed, d.Sign(signingKey("a")))
		}
	}
	p.now.Mono = end
	return signed
}

// gossip writes n records at once, and returns the resulting datagrams without delivering them.
func (p *gossipPair) gossip(n int) [][]byte {
	p.writeRecords(n)
	return p.runWriter(2 * busyDelay)
}

// deliver passes datagrams to the second replica, and returns how many it wants relayed.
func (p *gossipPair) deliver(signed ...[]byte) (relayed int) {
	for _, b := range signed {
		if d, err := ParseDatagram(b); err == nil {
			d.Verify(p.replicas[nodeB].Signer(d))
			if p.replicas[nodeB].Step(p.now, Gossiped{d}).Relay != nil {
				relayed++
			}
		}
	}
	return relayed
}

// wantRecords fails the test unless the receiver has exactly n records.
func (p *gossipPair) wantRecords(what string, n int) {
	p.t.Helper()
	if got := p.receiverStore.Size(); got != n {
		p.t.Fatalf("%s: the receiver holds %d records, want %d", what, got, n)
	}
}

// Gossiped records are stored and journaled, but neither make the receiver fresher nor acknowledge the write.
func TestGossipIsNeitherFreshnessNorAcknowledgement(t *testing.T) {
	p := newGossipPair(t)
	// End the session, so that only gossip can deliver records.
	p.step(nodeB, Disconnected{pairSession})
	fresh, _ := p.replicas[nodeB].FreshSince()
	if fresh == never {
		t.Fatal("before the datagram, FreshSince() = never, want a time")
	}

	// The receiver stores a write of three records, and asks its host to journal them and their origin.
	p.deliver(p.gossip(3)...)
	p.wantRecords("the first write of a run", 3)
	if out := p.replicas[nodeB].out; len(out.Origins) != 1 || len(out.Journal) != 1 ||
		len(out.Journal[0].Records) != 3 {
		t.Errorf("Step(Gossiped) gave Origins %v and Journal %v, want 1 origin and 1 write of 3 records",
			out.Origins, out.Journal)
	}

	// It is no fresher, the writer has no acknowledgement, and the records are counted as gossiped.
	if after, _ := p.replicas[nodeB].FreshSince(); after != fresh {
		t.Errorf("after the datagram, FreshSince() = %v, want still %v", after, fresh)
	}
	if names := p.replicas[nodeA].Confirmed(p.originIndex[nodeA], 1); names != nil {
		t.Errorf("Confirmed() = %v, want none", names)
	}
	if n := p.replicas[nodeB].Stats().Gossiped; n != 3 {
		t.Errorf("Stats().Gossiped = %d, want 3", n)
	}
}

// However datagrams are reordered and repeated, the receiver merges only whole writes, in order. Half of a write could
// revoke too much, because its exemptions may be in the other half.
func TestGossipMergesWholeWritesInOrder(t *testing.T) {
	for seed := range uint64(20) {
		rng := rand.New(rand.NewPCG(seed, 0))
		// The length of the node name varies how many records fit into a datagram.
		p := newGossipPair(t, func(_ int, c *Config) { c.Name = strings.Repeat(c.Name, 1+rng.IntN(maxNameBytes)) })

		// Make eight writes of random sizes. ends has the total number of records after each.
		var signed [][]byte
		ends := []int{0}
		for range 8 {
			signed = append(signed, p.gossip(1+rng.IntN(60))...)
			ends = append(ends, int(p.nextNumber[nodeA]-1))
		}

		// Deliver the datagrams in random order, half of them twice.
		signed = append(signed, signed[:len(signed)/2]...)
		for _, i := range rng.Perm(len(signed)) {
			p.deliver(signed[i])
			if n := p.receiverStore.Size(); !slices.Contains(ends, n) ||
				p.replicas[nodeB].Stats().Gossiped != uint64(n) {
				t.Fatalf("seed %d: the receiver has %d records and Gossiped = %d, want both to be the same one of %v",
					seed, n, p.replicas[nodeB].Stats().Gossiped, ends)
			}
		}

		p.wantRecords("all datagrams", ends[8])
		// There are two definitions. One may be stored twice, if it first arrives without the other.
		if p.receiverStore.added > 3 || len(p.replicas[nodeB].gossipPeers[0].buffered) > 0 {
			t.Fatalf("seed %d: %d calls of Define and %d buffered datagrams, want at most 3 and 0",
				seed, p.receiverStore.added, len(p.replicas[nodeB].gossipPeers[0].buffered))
		}
	}
}

// A datagram repeats earlier unconfirmed records, so it makes up for lost datagrams.
func TestDatagramMakesUpForLostOnes(t *testing.T) {
	p := newGossipPair(t)
	p.deliverAfterLosses(10)
	p.wantRecords("after ten lost datagrams", 11)
}

// deliverAfterLosses gossips lost+1 single records, and delivers only the datagram of the last.
func (p *gossipPair) deliverAfterLosses(lost int) {
	for range lost {
		p.gossip(1)
	}
	p.deliver(p.gossip(1)...)
}

// After a loss that is too large to make up for, datagrams wait in a bounded buffer, and the receiver counts as behind
// until the session has closed the gap.
func TestDatagramsAfterGapWaitForSession(t *testing.T) {
	p := newGossipPair(t)
	p.deliverAfterLosses(10) // the receiver now has 11 records

	// Lose more records than one datagram can repeat, and then deliver twice as many datagrams as the buffer holds.
	p.gossip(50)
	for range 2 * maxBufferedDatagrams {
		p.writeRecords(1)
		p.deliver(p.runWriter(20 * time.Millisecond)...)
	}
	p.wantRecords("beyond a gap", 11)
	if n := len(p.replicas[nodeB].gossipPeers[0].buffered); n != maxBufferedDatagrams {
		t.Errorf("%d datagrams are buffered, want %d", n, maxBufferedDatagrams)
	}

	// The session closes the gap, and gossip works again.
	behind := p.replicas[nodeB].Stats().Behind
	p.exchange(time.Second)
	if after := p.replicas[nodeB].Stats().Behind; behind != 1 || after != 0 {
		t.Errorf("Stats().Behind = %d at the gap and %d afterwards, want 1 and 0", behind, after)
	}
	p.deliver(p.gossip(1)...)
	p.wantRecords("after the session has closed the gap", int(p.nextNumber[nodeA]-1))
}

// A node relays a writer's newest datagram even if it already has the records, but no repeat and no older datagram.
func TestNewestDatagramIsRelayedOnce(t *testing.T) {
	p := newGossipPair(t)
	older, newer := p.gossip(1)[0], p.gossip(1)[0]
	p.exchange(time.Second) // the session delivers both records first

	if n := p.deliver(newer); n != 1 {
		t.Errorf("the newest datagram was relayed %d times, want 1", n)
	}
	if n := p.deliver(newer, older); n != 0 {
		t.Errorf("a repeat and an older datagram were relayed %d times, want 0", n)
	}

	// The datagrams brought no new record, and a repeat is not even verified.
	if n := p.replicas[nodeB].Stats().Gossiped; n != 0 {
		t.Errorf("Stats().Gossiped = %d, want 0", n)
	}
	if d, _ := ParseDatagram(newer); p.replicas[nodeB].Signer(d) != nil {
		t.Error("Signer(repeat) returned a key, want nil so that it is not verified again")
	}
}

// A datagram with a wrong signature has no effect, and does not keep the genuine one from being merged.
func TestForgedDatagramsChangeNothing(t *testing.T) {
	p := newGossipPair(t)
	good := p.gossip(1)[0]

	before := p.replicas[nodeB].Stats()
	relayed := p.deliver(forgeries(good)...)
	if after := p.replicas[nodeB].Stats(); relayed > 0 || after != before || p.receiverStore.added > 0 {
		t.Fatalf("forgeries caused %d relays, %d definitions and Stats() = %+v; want 0, 0, %+v",
			relayed, p.receiverStore.added, after, before)
	}

	p.deliver(good)
	p.wantRecords("the original", 1)
}

// forgeries returns variants of a datagram: signed by another node, extended, with one bit flipped, and truncated.
func forgeries(good []byte) [][]byte {
	d, _ := ParseDatagram(good)
	forged := [][]byte{d.Sign(signingKey("b")), append(slices.Clone(good), 0)}
	for i := range good {
		flipped := slices.Clone(good)
		flipped[i] ^= 1
		forged = append(forged, flipped, good[:i])
	}
	return forged
}

// A correctly signed datagram cannot add records to the origin of a third node, or of the receiver.
func TestDatagramCannotWriteToForeignOrigin(t *testing.T) {
	p := newGossipPair(t)
	// The receiver starts with one genuine record of node a. The forgeries of its datagram have no effect.
	good := p.gossip(1)[0]
	p.deliver(forgeries(good)...)
	p.deliver(good)

	// Node a signs the same record again under each foreign origin, with a new serial number so that it is no repeat.
	// The origin must stay empty, and must not be Fenced, that is, abandoned as if a clone had written to it.
	d, _ := ParseDatagram(good)
	third, _ := p.replicas[nodeB].admitOrigin(Origin{ID: 98, Node: "c"})
	for _, o := range []*origin{third, p.replicas[nodeB].ownOrigins[Urgent]} {
		d.serial, d.origin = d.serial+1, o.ID
		p.deliver(d.Sign(signingKey("a")))
		if o.applied != 0 || o.Fenced {
			t.Errorf("the origin of %s has applied = %d, Fenced = %v; want 0, false", o.Node, o.applied, o.Fenced)
		}
	}
}

// A node's signing key is accepted for 30 seconds after its session has ended. It is dropped sooner after
// ForgetSigners, or if the node reconnects with another key or with none.
func TestSigningKeyExpires(t *testing.T) {
	reconnect := func(p *gossipPair, key ed25519.PublicKey) {
		p.replicas[nodeA], _ = New(testConfig("a"), newMapStore(), nil, nil)
		p.replicas[nodeA].cfg.Signer = key
		p.step(nodeA, Connected{Peer: pairSession, Name: "b"})
		p.step(nodeB, Connected{Peer: pairSession, Name: "a"})
		p.exchange(10 * time.Millisecond)
	}

	for name, c := range map[string]struct {
		beforeDelivery   func(*gossipPair) // runs between the verification of a datagram and its delivery
		records, signers int               // how many of each the receiver should have in the end
	}{
		"29 s without a session": {
			beforeDelivery: func(p *gossipPair) { p.now.Mono += 29 * time.Second },
			records:        1, signers: 1,
		},
		"30 s without a session": {beforeDelivery: func(p *gossipPair) { p.now.Mono += 30 * time.Second }},
		"after ForgetSigners":    {beforeDelivery: func(p *gossipPair) { p.step(nodeB, ForgetSigners{}) }},
		"restarted with another key": {
			beforeDelivery: func(p *gossipPair) { reconnect(p, signingKey("z").Public().(ed25519.PublicKey)) },
			records:        0, signers: 1,
		},
		"restarted without gossip": {beforeDelivery: func(p *gossipPair) { reconnect(p, nil) }},
	} {
		t.Run(name, func(t *testing.T) {
			p := newGossipPair(t)
			// Age the session first, to show that the 30 seconds count from its last message and not from its start.
			p.now.Mono += time.Minute
			p.exchange(10 * time.Millisecond)
			p.step(nodeB, Disconnected{pairSession})

			d, _ := ParseDatagram(p.gossip(1)[0])
			// A real host verifies outside its lock, so other events can come before Gossiped.
			d.Verify(p.replicas[nodeB].Signer(d))
			c.beforeDelivery(p)
			p.step(nodeB, Gossiped{d})

			p.wantRecords(name, c.records)
			if names := p.replicas[nodeB].Signers(); len(names) != c.signers {
				t.Errorf("Signers() = %v, want %d names", names, c.signers)
			}
		})
	}
}

// ForgetSigners tells a replica that some node may have lost its access to the cluster. After that event, a node's
// datagrams are accepted while it has a session, and refused as soon as that ends.
func TestForgetSignersDropsKeyOnDisconnect(t *testing.T) {
	p := newGossipPair(t)
	p.step(nodeB, ForgetSigners{})
	p.deliver(p.gossip(1)[0])
	p.wantRecords("with a session", 1)

	p.step(nodeB, Disconnected{pairSession})
	p.deliver(p.gossip(1)[0])
	p.wantRecords("after a second datagram, without a session", 1)
}

// No datagrams are sent to a node without a signing key, for bulk records, or for a write too large for a round or
// the log.
func TestGossipSkipsOldPeersAndBulkOrHugeWrites(t *testing.T) {
	keyless := newGossipPair(t, func(side int, c *Config) {
		if side == nodeB {
			c.Signer = nil
		}
	})
	bulk := newGossipPair(t)
	bulk.originIndex[nodeA], _ = bulk.replicas[nodeA].NewOrigin(MakeOrigin(77, Bulk))
	short := newGossipPair(t, func(_ int, c *Config) { c.LogBytes = 600 }) // far too small for 600 records

	for name, signed := range map[string][][]byte{
		"without a key": keyless.gossip(1), "bulk": bulk.gossip(1),
		"a huge write": newGossipPair(t).gossip(5000), "a write that has left the log": short.gossip(600),
	} {
		if len(signed) > 0 {
			t.Errorf("%s: the writer sent %d datagrams, want 0", name, len(signed))
		}
	}
}

// A node that writes 1000 times a second gossips only while its session fails to deliver.
func TestBusyNodeGossipsOnlyWhatIsOverdue(t *testing.T) {
	p := newGossipPair(t)
	// healthy writes for one second over a working session, and returns the number of datagrams sent.
	healthy := func() (datagrams uint64) {
		before := p.replicas[nodeA].gossip.serial
		for range 1000 {
			p.writeRecords(2)
			p.exchange(time.Millisecond)
		}
		return p.replicas[nodeA].gossip.serial - before
	}

	// With a working session, only the first burst is gossiped.
	if first, second := healthy(), healthy(); first > busyBurst || second > 0 {
		t.Fatalf("sent %d datagrams in the first second and %d in the next, want at most %d and 0",
			first, second, busyBurst)
	}

	// With a stalled session, gossip keeps the receiver within half a second (1000 records) of the writer.
	for range 3000 {
		p.deliver(p.runWriter(time.Millisecond)...)
		p.writeRecords(2)
		if behind := int(p.nextNumber[nodeA]) - p.receiverStore.Size(); behind > 1000 {
			t.Fatalf("with a stalled session the receiver is %d records behind, want at most 1000", behind)
		}
	}
	p.deliver(p.runWriter(2 * busyDelay)...)
	p.wantRecords("after the last write", int(p.nextNumber[nodeA]-1))

	// After an idle second, a write is gossiped at once again.
	p.runWriter(time.Second)
	p.writeRecords(1)
	if n := len(p.runWriter(gossipDelay)); n != 1 {
		t.Errorf("a node that is no longer busy sent %d datagrams within %v, want 1", n, gossipDelay)
	}
}

// A node gossips every write up to busyRate (30) writes a second, and none above that. While its session is stalled,
// the limit is stalledRate (100).
func TestWritesAreGossipedUpToRateLimit(t *testing.T) {
	for name, c := range map[string]struct {
		perSecond, records int // writes per second, and records per write
		stalled            bool
		least, most        uint64 // datagrams in three seconds
	}{
		"ordinary":          {perSecond: 20, records: 1, least: 3 * 20, most: 3 * 20},
		"ordinary, stalled": {perSecond: 20, records: 1, stalled: true, least: 3 * 20, most: 3 * 20},
		"large writes":      {perSecond: 2, records: 60, least: 3 * 2, most: 3 * 2 * 4}, // up to 4 datagrams each
		"many large writes": {perSecond: 25, records: 60, most: 3*busyRate + busyBurst},
		"busy":              {perSecond: 50, records: 1, most: 0},
		"busy, stalled":     {perSecond: 50, records: 1, stalled: true, least: 3 * 50, most: 3 * 50},
		"very busy":         {perSecond: 500, records: 1, most: 0},
	} {
		t.Run(name, func(t *testing.T) {
			p := newGossipPair(t)
			run := func(seconds int) (datagrams uint64) {
				before, pause := p.replicas[nodeA].gossip.serial, time.Second/time.Duration(c.perSecond)
				for range seconds * c.perSecond {
					p.writeRecords(c.records)
					p.runWriter(gossipDelay)
					if c.stalled {
						p.runWriter(pause - gossipDelay)
					} else {
						p.exchange(pause - gossipDelay)
					}
				}
				return p.replicas[nodeA].gossip.serial - before
			}

			run(2) // use up the initial burst
			if n := run(3); n < c.least || n > c.most {
				t.Errorf("the writer sent %d datagrams in 3 s, want %d to %d", n, c.least, c.most)
			}
		})
	}
}

// FuzzDatagram checks that a datagram survives a round trip through Sign and ParseDatagram. It also checks that an
// empty replica merges the datagram only if it names its signer, starts at sequence number 1, and ends a write. The
// fuzz input is given a valid signature, so that it gets past verification.
//
//fuzz:executions 10000
func FuzzDatagram(f *testing.F) {
	for _, b := range append(newGossipPair(f).gossip(1), newGossipPair(f).gossip(30)...) {
		f.Add(b[ed25519.SignatureSize:])
	}
	f.Add(binary.AppendUvarint(nil, 1<<60))
	key := signingKey("a")
	f.Fuzz(func(t *testing.T, body []byte) {
		signed := append(ed25519.Sign(key, body), body...)
		d, err := ParseDatagram(signed)
		if err != nil {
			return
		}

		again, err := ParseDatagram(d.Sign(key))
		if err != nil {
			t.Fatal(err)
		}
		again.signed = d.signed
		if !reflect.DeepEqual(d, again) {
			t.Fatalf("ParseDatagram(d.Sign()) = %+v, want %+v", again, d)
		}

		p := newGossipPair(t)
		p.deliver(signed, signed)
		if d.node != "a" || d.firstSeq != 1 || !d.endsWrite {
			p.wantRecords("not a whole first write of the signer", 0)
		}
	})
}
