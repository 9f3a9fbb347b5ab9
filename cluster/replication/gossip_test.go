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

// defining is a store whose records need the definition that their last byte names.
type defining struct {
	*table
	known map[uint64][]byte
	added int
}

func (s *defining) Definition(id uint64) []byte { return s.known[id] }

func (s *defining) Define(b []byte, _ Now) error {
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
	to *defining
}

func newGossipPair(t testing.TB, change ...func(side int, c *Config)) *gossipPair {
	p := &gossipPair{pair: newPair(t, func(side int, c *Config) {
		c.Signer = signingKey(c.Name).Public().(ed25519.PublicKey)
		c.DefinitionID = func(r *Record) uint64 { return uint64(r[RecordSize-1]) }
		for _, f := range change {
			f(side, c)
		}
	})}
	from := &defining{table: p.store[0], known: map[uint64][]byte{1: {1}, 2: bytes.Repeat([]byte{2}, 200)}}
	p.to = &defining{table: p.store[1], known: map[uint64][]byte{}}
	p.to.refuse = func(r *Record) error {
		if p.to.known[uint64(r[RecordSize-1])] == nil {
			return ErrDefinition
		}
		return nil
	}
	p.r[0].store, p.r[1].store = from, p.to
	for side := range 2 {
		p.step(side, SetVoters{Voters: Voters{Number: 1, Hash: 7, Names: []string{"a", "b"}}, Self: true})
	}
	p.exchange(50 * time.Millisecond)
	return p
}

// put writes n records at once.
func (p *gossipPair) put(n int) {
	records := make([]Record, n)
	for i := range records {
		number := p.next[0] + uint64(i)
		records[i] = testRecord(number, 1)
		records[i][RecordSize-1] = byte(1 + number%2)
	}
	p.write(0, records...)
}

// wait lets time pass, ticks the writer at its deadlines only, and returns its datagrams.
func (p *gossipPair) wait(d time.Duration) (signed [][]byte) {
	end := p.now.Mono + d
	for p.r[0].Deadline() <= end {
		p.now.Mono = max(p.now.Mono, p.r[0].Deadline())
		for _, d := range p.r[0].Step(p.now, Tick{}).Gossip {
			signed = append(signed, d.Sign(signingKey("a")))
		}
	}
	p.now.Mono = end
	return signed
}

func (p *gossipPair) gossip(n int) [][]byte {
	p.put(n)
	return p.wait(2 * busyDelay)
}

// deliver passes datagrams to the second replica, and returns how many it wants relayed.
func (p *gossipPair) deliver(signed ...[]byte) (relayed int) {
	for _, b := range signed {
		if d, err := ParseDatagram(b); err == nil {
			d.Verify(p.r[1].Signer(d))
			if p.r[1].Step(p.now, Gossiped{d}).Relay != nil {
				relayed++
			}
		}
	}
	return relayed
}

func (p *gossipPair) holds(what string, n int) {
	p.t.Helper()
	if got := p.to.Size(); got != n {
		p.t.Fatalf("%s: the receiver holds %d records, want %d", what, got, n)
	}
}

func TestGossipIsNeitherFreshnessNorAcknowledgement(t *testing.T) {
	p := newGossipPair(t)
	p.step(1, Disconnected{1})
	fresh, _ := p.r[1].FreshSince()
	if fresh == never {
		t.Fatal("the receiver was never fresh")
	}
	p.deliver(p.gossip(3)...)
	p.holds("the first write of a run", 3)
	if out := p.r[1].out; len(out.Origins) != 1 || len(out.Journal) != 1 || len(out.Journal[0].Records) != 3 {
		t.Errorf("the journal gets %v and %v", out.Origins, out.Journal)
	}
	if after, _ := p.r[1].FreshSince(); after != fresh {
		t.Errorf("fresh since %v, and %v before the datagram", after, fresh)
	}
	if names := p.r[0].Confirmed(p.own[0], 1); names != nil {
		t.Errorf("confirmed by %v", names)
	}
	if n := p.r[1].Stats().Gossiped; n != 3 {
		t.Errorf("%d records are counted", n)
	}
}

// A cutoff and its exemptions are one write.
func TestGossipMergesWholeWritesInOrder(t *testing.T) {
	for seed := range uint64(20) {
		rng := rand.New(rand.NewPCG(seed, 0))
		p := newGossipPair(t, func(_ int, c *Config) { c.Name = strings.Repeat(c.Name, 1+rng.IntN(maxName)) })
		var signed [][]byte
		ends := []int{0}
		for range 8 {
			signed = append(signed, p.gossip(1+rng.IntN(60))...)
			ends = append(ends, int(p.next[0]-1))
		}
		signed = append(signed, signed[:len(signed)/2]...)
		for _, i := range rng.Perm(len(signed)) {
			p.deliver(signed[i])
			if n := p.to.Size(); !slices.Contains(ends, n) || p.r[1].Stats().Gossiped != uint64(n) {
				t.Fatalf("seed %d: %d records, and the writes end at %v", seed, n, ends)
			}
		}
		p.holds("all datagrams", ends[8])
		if p.to.added > 3 || len(p.r[1].signers[0].waiting) > 0 {
			t.Fatalf("seed %d: %d definitions were charged, or datagrams still wait", seed, p.to.added)
		}
	}
}

func TestDatagramMakesUpForLostOnes(t *testing.T) {
	p := newGossipPair(t)
	for range 10 {
		p.gossip(1)
	}
	p.deliver(p.gossip(1)...)
	p.holds("after ten lost datagrams", 11)

	p.gossip(50)
	for range 2 * maxWaiting {
		p.put(1)
		p.deliver(p.wait(20 * time.Millisecond)...)
	}
	p.holds("beyond a gap", 11)
	if n := len(p.r[1].signers[0].waiting); n != maxWaiting {
		t.Errorf("%d datagrams wait", n)
	}
	behind := p.r[1].Stats().Behind
	p.exchange(time.Second)
	if after := p.r[1].Stats().Behind; behind != 1 || after != 0 {
		t.Errorf("behind in %d origins at the gap, and in %d afterwards", behind, after)
	}
	p.deliver(p.gossip(1)...)
	p.holds("after the session has closed the gap", int(p.next[0]-1))
}

func TestNewestDatagramIsRelayedOnce(t *testing.T) {
	p := newGossipPair(t)
	older, newer := p.gossip(1)[0], p.gossip(1)[0]
	p.exchange(time.Second) // the session is faster
	if a, b := p.deliver(newer), p.deliver(newer, older); a != 1 || b != 0 || p.r[1].Stats().Gossiped != 0 {
		t.Errorf("relayed %d, then %d; %+v", a, b, p.r[1].Stats())
	}
	if d, _ := ParseDatagram(newer); p.r[1].Signer(d) != nil {
		t.Error("a repeat is verified again")
	}
}

func TestForgedDatagramsChangeNothing(t *testing.T) {
	p := newGossipPair(t)
	good := p.gossip(1)[0]
	d, _ := ParseDatagram(good)
	forged := [][]byte{d.Sign(signingKey("b")), append(slices.Clone(good), 0)}
	for i := range good {
		flipped := slices.Clone(good)
		flipped[i] ^= 1
		forged = append(forged, flipped, good[:i])
	}
	before := p.r[1].Stats()
	if p.deliver(forged...) > 0 || p.r[1].Stats() != before || p.to.added > 0 {
		t.Fatalf("a forgery had an effect: %+v", p.r[1].Stats())
	}
	p.deliver(good)
	p.holds("the original", 1)

	third, _ := p.r[1].admitOrigin(Origin{ID: 98, Node: "c"})
	for _, o := range []*origin{third, p.r[1].own[Urgent]} {
		d.serial, d.origin = d.serial+1, o.ID
		p.deliver(d.Sign(signingKey("a")))
		if o.applied != 0 || o.Fenced {
			t.Errorf("a has written to an origin of %s", o.Node)
		}
	}
}

func TestSignerEnds(t *testing.T) {
	reconnect := func(p *gossipPair, key ed25519.PublicKey) {
		p.r[0], _ = New(testConfig("a"), newTable(), nil, nil)
		p.r[0].cfg.Signer = key
		p.step(0, Connected{Peer: 1, Name: "b"})
		p.step(1, Connected{Peer: 1, Name: "a"})
		p.exchange(10 * time.Millisecond)
	}
	for name, c := range map[string]struct {
		happen           func(*gossipPair)
		records, signers int
	}{
		"29 s without a session": {func(p *gossipPair) { p.now.Mono += 29 * time.Second }, 1, 1},
		"30 s without a session": {func(p *gossipPair) { p.now.Mono += 30 * time.Second }, 0, 0},
		"locked out":             {func(p *gossipPair) { p.step(1, ForgetSigners{}) }, 0, 0},
		"restarted":              {func(p *gossipPair) { reconnect(p, []byte(signingKey("z")[32:])) }, 0, 1},
		"downgraded":             {func(p *gossipPair) { reconnect(p, nil) }, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			p := newGossipPair(t)
			p.now.Mono += time.Minute // each message of the session renews the key
			p.exchange(10 * time.Millisecond)
			p.step(1, Disconnected{1})
			d, _ := ParseDatagram(p.gossip(1)[0])
			d.Verify(p.r[1].Signer(d)) // the host verifies without the lock, so anything can come in between
			c.happen(p)
			p.step(1, Gossiped{d})
			p.holds(name, c.records)
			if names := p.r[1].Signers(); len(names) != c.signers {
				t.Errorf("signers: %v", names)
			}
		})
	}
}

// A lockout leaves the nodes with a session alone. But a session that ends just afterwards takes its key along.
func TestSignerAfterLockout(t *testing.T) {
	p := newGossipPair(t)
	p.step(1, ForgetSigners{})
	p.deliver(p.gossip(1)[0])
	p.holds("with a session", 1)

	p.step(1, Disconnected{1})
	p.deliver(p.gossip(1)[0])
	p.holds("without one", 1)
}

func TestWhatIsNotGossiped(t *testing.T) {
	older := newGossipPair(t, func(side int, c *Config) {
		if side == 1 {
			c.Signer = nil
		}
	})
	bulk := newGossipPair(t)
	bulk.own[0], _ = bulk.r[0].NewOrigin(MakeOrigin(77, Bulk))
	short := newGossipPair(t, func(_ int, c *Config) { c.LogBytes = 600 })
	for name, signed := range map[string][][]byte{
		"to an older release": older.gossip(1), "bulk": bulk.gossip(1),
		"a huge write": newGossipPair(t).gossip(5000), "a write that has left the log": short.gossip(600),
	} {
		if len(signed) > 0 {
			t.Errorf("%s: %d datagrams", name, len(signed))
		}
	}
}

func TestBusyNodeGossipsOnlyWhatIsOverdue(t *testing.T) {
	p := newGossipPair(t)
	healthy := func() (datagrams uint64) {
		before := p.r[0].gossiping.serial
		for range 1000 {
			p.put(2)
			p.exchange(time.Millisecond)
		}
		return p.r[0].gossiping.serial - before
	}
	if first, second := healthy(), healthy(); first > busyBurst || second > 0 {
		t.Fatalf("%d datagrams in the first second, and %d in the next", first, second)
	}
	for range 3000 {
		p.deliver(p.wait(time.Millisecond)...)
		p.put(2)
		if behind := int(p.next[0]) - p.to.Size(); behind > 1000 {
			t.Fatalf("with a stalled session the receiver is %d records behind, more than half a second", behind)
		}
	}
	p.deliver(p.wait(2 * busyDelay)...)
	p.holds("after the last write", int(p.next[0]-1))
	p.wait(time.Second)
	p.put(1)
	if len(p.wait(gossipDelay)) != 1 {
		t.Error("a node that is no longer busy still waits")
	}
}

// The rate up to which each write is gossiped at once depends on whether the session delivers.
func TestGossipRates(t *testing.T) {
	for name, c := range map[string]struct {
		perSecond, records int
		stalled            bool
		least, most        uint64 // datagrams in three seconds
	}{
		"ordinary":          {20, 1, false, 60, 60},
		"ordinary, stalled": {20, 1, true, 60, 60},
		"large writes":      {2, 60, false, 6, 24},
		"many large writes": {25, 60, false, 0, 3*busyRate + busyBurst},
		"busy":              {50, 1, false, 0, 0},
		"busy, stalled":     {50, 1, true, 150, 150},
		"very busy":         {500, 1, false, 0, 0},
	} {
		t.Run(name, func(t *testing.T) {
			p := newGossipPair(t)
			run := func(seconds int) (datagrams uint64) {
				before, pause := p.r[0].gossiping.serial, time.Second/time.Duration(c.perSecond)
				for range seconds * c.perSecond {
					p.put(c.records)
					p.wait(gossipDelay)
					if c.stalled {
						p.wait(pause - gossipDelay)
					} else {
						p.exchange(pause - gossipDelay)
					}
				}
				return p.r[0].gossiping.serial - before
			}
			run(2)
			if n := run(3); n < c.least || n > c.most {
				t.Errorf("%d datagrams, want %d to %d", n, c.least, c.most)
			}
		})
	}
}

// FuzzDatagram signs its input, so that it reaches the replica as well as the decoder.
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
			t.Fatalf("%+v is decoded as %+v", d, again)
		}
		p := newGossipPair(t)
		p.deliver(signed, signed)
		if d.node != "a" || d.first != 1 || !d.final {
			p.holds("not a whole first write of the signer", 0)
		}
	})
}
