package replication

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/sweep"
)

// shelf is a store whose scans skip expired records, and count the records that they read.
type shelf struct {
	*table
	sorted []Key
	read   int
}

func endOf(r *Record) uint32 { return binary.BigEndian.Uint32(r[32:]) }

func live(r *Record, now Now) bool { return int64(endOf(r)) >= now.Guarded/1000 }

func (s *shelf) find(k Key) (int, bool) {
	return slices.BinarySearchFunc(s.sorted, k, func(a, b Key) int { return int(bit(b.less(a))) - int(bit(a.less(b))) })
}

func (s *shelf) Merge(r *Record, d Dot, now Now, direct bool) (Merged, error) {
	if i, found := s.find(r.Key()); !found {
		s.sorted = slices.Insert(s.sorted, i, r.Key())
	}
	return s.table.Merge(r, d, now, direct)
}

func (s *shelf) Scan(from Key, _ int, now Now, keep func(Dot) bool, fn func(*Record, Dot) bool) (Key, bool) {
	first, _ := s.find(from)
	for i := first; i < len(s.sorted); i++ {
		s.read++
		r, d := s.records[s.sorted[i]], s.dots[s.sorted[i]]
		if live(&r, now) && keep(d) && !fn(&r, d) && i+1 < len(s.sorted) {
			return s.sorted[i+1], true
		}
	}
	return Key{}, false
}

// crowd is a node and its clients, without a network.
type crowd struct {
	t         *testing.T
	node      *Replica
	store     *shelf
	now       Now
	own       uint32
	id        OriginID
	written   []Record // by number - 1
	followers []*follower
	sessions  PeerID
}

// follower is a client of the node.
type follower struct {
	*Replica
	store   *table
	id      PeerID
	every   int    // the client exchanges messages every this many ticks; 0: it is stalled
	checked uint64 // its version vector has been verified up to this number
}

const crowdPiece = 20

// newCrowd returns a node whose records are no longer in its log, so that a new client needs a scan.
func newCrowd(t *testing.T, records, logBytes int) *crowd {
	c := &crowd{t: t, store: &shelf{table: newTable()}, id: MakeOrigin(1<<20, Urgent)}
	c.now = Now{Mono: time.Hour, Wall: 1_800_000_000_000, Guarded: 1_800_000_000_000}
	cfg := testConfig("node")
	cfg.LogBytes, cfg.ScanPiece = logBytes, crowdPiece
	var err error
	if c.node, err = New(cfg, c.store, nil, nil); err != nil {
		t.Fatal(err)
	}
	if c.own, err = c.node.NewOrigin(c.id); err != nil {
		t.Fatal(err)
	}

	for key := range uint64(records) {
		c.write(key+1, time.Hour)
	}
	c.node.log.forget(c.node.reg.get(c.own)) // as after a restart
	c.store.read = 0
	return c
}

// write adds or replaces a record. It sets the last byte for every seventh key, which a test can use for Store.Early.
func (c *crowd) write(key uint64, life time.Duration) {
	number := uint64(len(c.written) + 1)
	r := testRecord(key, number)
	end := uint32((c.now.Guarded + life.Milliseconds()) / 1000)
	old := c.store.records[r.Key()]
	binary.BigEndian.PutUint32(r[32:], max(end, endOf(&old)))
	r[39] = bit(key%7 == 0)
	if _, err := c.store.Merge(&r, MakeDot(c.own, number), c.now, true); err != nil {
		c.t.Fatal(err)
	}
	c.written = append(c.written, r)
	c.node.Step(c.now, Written{Index: c.own, First: number, Records: []Record{r}})
}

// join starts n clients whose version vectors are at the given number. Above 0, that simulates clients that have
// started from a Bloom filter.
func (c *crowd) join(n int, vector uint64) []*follower {
	for range n {
		cfg := testConfig(fmt.Sprint("client", c.sessions))
		cfg.Client = true
		f := &follower{store: newTable(), every: 1, checked: vector}
		var err error
		f.Replica, err = New(cfg, f.store, []Origin{{Index: 1, ID: c.id, Node: "node"}}, []VectorEntry{{1, vector}})
		if err != nil {
			c.t.Fatal(err)
		}
		c.connect(f)
		c.followers = append(c.followers, f)
	}
	return slices.Clone(c.followers[len(c.followers)-n:])
}

func (c *crowd) connect(f *follower) {
	c.sessions++
	f.id = c.sessions
	c.node.Step(c.now, Connected{Peer: f.id, Name: f.cfg.Name, Client: true})
	f.Step(c.now, Connected{Peer: f.id, Name: "node"})
}

func (c *crowd) disconnect(f *follower) {
	c.node.Step(c.now, Disconnected{f.id})
	f.Step(c.now, Disconnected{f.id})
}

func (f *follower) holds() uint64 { return f.reg.get(1).applied }

// tick lets 10 ms pass, and moves at most one message in each direction of each session. Like a host, it fills only
// messages for which the node has woken the session.
func (c *crowd) tick() {
	c.pass(10 * time.Millisecond)
	for _, f := range c.followers {
		if f.every == 0 || int(c.now.Mono/(10*time.Millisecond))%f.every != 0 {
			continue
		}
		f.Step(c.now, Tick{})
		if c.node.peers[f.id].woken {
			c.deliver(f.Replica, f.id, c.node.Fill(c.now, f.id, nil))
		}
		c.deliver(c.node, f.id, f.Fill(c.now, f.id, nil))
		c.check(f)
	}

	for _, sh := range c.shared() {
		if sh.bytes > c.node.cfg.LogBytes+crowdPiece*entrySize+16 {
			c.t.Fatalf("a shared scan caches %d bytes, want at most %d plus one batch", sh.bytes, c.node.cfg.LogBytes)
		}
	}
	if n, free := len(c.shared()), c.node.freeTurns(); n > c.node.cfg.Scans || free < 0 {
		c.t.Fatalf("%d shared scans and %d free permits, want at most %d and at least 0", n, free, c.node.cfg.Scans)
	}
}

func (c *crowd) pass(d time.Duration) {
	c.now.Mono += d
	c.now.Guarded += d.Milliseconds()
	c.node.Step(c.now, Tick{})
}

func (c *crowd) deliver(to *Replica, id PeerID, message []byte) {
	if len(message) == 0 {
		return
	}
	if out := to.Step(c.now, Received{id, message}); len(out.Close) > 0 {
		c.t.Fatalf("Step(Received) closed the session with %v, want it kept open", out.Close[0].Err)
	}
}

// check fails if the vector of a client claims a live record that it lacks.
func (c *crowd) check(f *follower) {
	for ; f.checked < f.holds(); f.checked++ {
		r := &c.written[f.checked]
		if held := f.store.records[r.Key()]; live(r, c.now) && bytes.Compare(held[16:], r[16:]) < 0 {
			c.t.Fatalf("%s lacks record %d, want all %d that its vector claims", f.cfg.Name, f.checked+1, f.holds())
		}
	}
}

func (c *crowd) ticks(n int) {
	for range n {
		c.tick()
	}
}

// finish runs until the listed clients hold everything, and returns the number of ticks that this took.
func (c *crowd) finish(list []*follower) (ticks int) {
	c.t.Helper()
	for slices.ContainsFunc(list, func(f *follower) bool { return f.holds() < uint64(len(c.written)) }) {
		c.tick()
		if ticks > 20_000 {
			c.t.Fatalf("a client still lacks records after %d ticks, want all caught up", ticks)
		}
		ticks++
	}
	return ticks
}

// shared returns the shared scans that the node keeps in memory.
func (c *crowd) shared() (list []*shared) {
	for _, p := range c.node.order {
		if p.scan != nil && p.scan.shared != nil && !slices.Contains(list, p.scan.shared) {
			list = append(list, p.scan.shared)
		}
	}
	return list
}

func (c *crowd) wantScans(most int) {
	c.t.Helper()
	if scans := float64(c.store.read) / float64(len(c.store.sorted)); scans > float64(most) {
		c.t.Errorf("the store was scanned %.3f times, want at most %d", scans, most)
	}
}

// Values of Config.LogBytes, which also limits the cache of a shared scan.
const (
	roomy = 1 << 20
	tight = 8 << 10 // a quarter of a scan of 1000 records
)

// A single client's scan starts without waiting for other clients, and is not cached.
func TestSingleClientScanIsNotCached(t *testing.T) {
	c := newCrowd(t, 1000, roomy)
	c.join(1, 0)
	c.ticks(20)

	if c.store.read == 0 || len(c.shared()) > 0 {
		t.Errorf("the node has read %d records and has %d shared scans, want some and 0", c.store.read, len(c.shared()))
	}
}

// Fifty clients that start together share one scan of the store, and finish as fast as a single client.
func TestClientsShareScan(t *testing.T) {
	alone := newCrowd(t, 1000, roomy)
	pace := alone.finish(alone.join(1, 0))

	for name, room := range map[string]int{"the scan fits into memory": roomy, "it does not": tight} {
		t.Run(name, func(t *testing.T) {
			c := newCrowd(t, 1000, room)
			if ticks := c.finish(c.join(50, 0)); ticks > pace {
				t.Errorf("50 clients took %d ticks, want at most the %d of a single client", ticks, pace)
			}
			c.wantScans(2) // for the first client, which was alone, and for all others
			if len(c.shared()) > 0 || c.node.serving != 0 {
				t.Errorf("%d shared and %d served scans remain, want none", len(c.shared()), c.node.serving)
			}
		})
	}
}

// A client can join a shared scan late, and still gets the records that were written after the scan began.
func TestLateClientsJoinSharedScan(t *testing.T) {
	c := newCrowd(t, 1000, roomy)
	c.join(2, 0)
	for key := range uint64(20) {
		c.ticks(5)
		c.write(2000+key, time.Hour)
		c.write(1+key, time.Hour)
		c.join(1, 0)
	}

	c.finish(c.followers)
	c.wantScans(2) // one for the first client, and one shared by the others
}

// Clients that reconnect during a shared scan join it again, so the store is not read once more for each.
func TestReconnectedClientsRejoinSharedScan(t *testing.T) {
	c := newCrowd(t, 1000, roomy)
	list := c.join(20, 0)
	list[1].every = 2 // a slow client keeps the shared scan alive
	c.ticks(30)

	for _, f := range list[2:] {
		c.disconnect(f)
		c.connect(f)
	}

	c.finish(list)
	c.wantScans(2) // one for the first client, and one shared by the others
}

// Slow or stalled clients neither delay the others in a shared scan, nor hold on to its cache or to scan permits.
func TestSlowClientsDoNotDelaySharedScan(t *testing.T) {
	for _, room := range []int{roomy, tight} {
		for _, every := range []int{0, 20} { // stalled, or 20 times slower
			c := newCrowd(t, 1000, room)
			list := c.join(40, 0)
			c.ticks(6)
			for _, f := range list[:10] {
				f.every = every
			}

			if ticks := c.finish(list[10:]); ticks > 1000/crowdPiece {
				t.Errorf("cache %d, interval %d: the fast clients took %d ticks, want at most %d",
					room, every, ticks, 1000/crowdPiece)
			}
			c.wantScans(2)

			// The ten slow clients get the permits in turn, and each times out.
			for range 4 {
				c.pass(sharedStall)
			}
			if len(c.shared()) > 0 || c.node.freeTurns() != c.node.cfg.Scans {
				t.Errorf("cache %d, interval %d: %d shared scans and %d free permits, want 0 and %d",
					room, every, len(c.shared()), c.node.freeTurns(), c.node.cfg.Scans)
			}

			// They can still finish.
			for _, f := range list[:10] {
				f.every = 1
			}
			c.finish(list)
		}
	}
}

// A client that runs too far ahead of the others for the cache continues with its own scan, at full speed.
func TestFastClientLeavesSharedScan(t *testing.T) {
	c := newCrowd(t, 1000, tight)
	list := c.join(20, 0)
	c.ticks(6)
	for _, f := range list[:19] {
		f.every = 5
	}

	if ticks := c.finish(list[19:]); ticks > 1000/crowdPiece {
		t.Errorf("the fast client took %d ticks, want at most %d", ticks, 1000/crowdPiece)
	}
	c.finish(list)
	c.wantScans(3) // the first client's, the shared one, and the fast client's
}

// A client whose version vector already covers some records joins no shared scan, and gets only those that it lacks.
func TestClientWithRecordsSharesNothing(t *testing.T) {
	c := newCrowd(t, 1000, roomy)
	c.join(5, 0)
	f := c.join(1, 900)[0]
	c.finish(c.followers)

	if n := len(f.store.records); n != 100 {
		t.Errorf("the client got %d records, want the 100 that it lacked", n)
	}
}

// A new client starts a new shared scan if the running one is too old, predates a change of keys, or can no longer be
// completed from the log.
func TestOutdatedSharedScanTakesNoNewClients(t *testing.T) {
	for name, change := range map[string]func(*crowd){
		"it is old":        func(c *crowd) { c.node.peers[2].scan.shared.began -= sharedOpen },
		"the keys changed": func(c *crowd) { c.node.Step(c.now, SetKeys{Keys: []byte("other")}) },
		"the log has a gap": func(c *crowd) {
			c.write(5000, time.Hour)
			c.node.log.forget(c.node.reg.get(c.own))
		},
	} {
		c := newCrowd(t, 1000, roomy)
		c.join(2, 0)
		c.ticks(10)
		old := c.shared()[0]

		change(c)
		f := c.join(1, 0)[0]
		c.ticks(10)
		if sh := c.node.peers[f.id].scan.shared; sh == nil || sh == old {
			t.Errorf("%s: the next client has shared scan %p, want a new one instead of %p", name, sh, old)
		}
		c.finish(c.followers)
	}
}

// A cached batch is not sent after one of its origins has been forgotten, because another origin may reuse the index.
func TestSharedScanOmitsForgottenOrigin(t *testing.T) {
	c := newCrowd(t, 1000, roomy)
	gone := c.node.reg.add(Origin{ID: MakeOrigin(2<<20, Urgent), Node: "gone"})
	first := c.store.sorted[0]
	c.store.dots[first] = MakeDot(gone.Index, 7)
	c.join(2, 0)
	c.ticks(10)

	c.node.drop(gone)
	f := c.join(1, 0)
	c.finish(f)

	if d := f[0].store.dots[first]; d != 0 || f[0].reg.byID[gone.ID] != nil {
		t.Errorf("the client has dot %x and origin %v, want 0 and nil", d, f[0].reg.byID[gone.ID])
	}
}

// Clients join, stall, reconnect and leave at random, while records are written, replaced and expire. No client ever
// claims a record that it lacks (tick checks that), and all catch up in the end.
func TestSharedScansUnderRandomChurn(t *testing.T) {
	var read, sent int
	for seed := range sweep.Size[uint64](t, 6, 24) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 38))
			c := newCrowd(t, 300, []int{400, 4000, roomy}[seed%3])
			if seed%2 == 0 {
				c.store.early = func(r *Record) bool { return r[39] == 1 }
			}
			c.join(4, 0)

			for range 400 {
				i := rng.IntN(len(c.followers))
				switch f, n := c.followers[i], rng.IntN(100); {
				case n < 30:
					for range rng.IntN(4) {
						c.write(1+rng.Uint64N(600), time.Duration(rng.IntN(20))*time.Second)
					}
				case n < 36:
					c.join(1+rng.IntN(3), 0)
				case n < 37:
					c.join(1, 1+rng.Uint64N(300))
				case n < 50:
					f.every = rng.IntN(5)
				case n < 56:
					c.disconnect(f)
					c.connect(f)
				case n < 64 && len(c.followers) > 1:
					c.disconnect(f)
					c.followers = slices.Delete(c.followers, i, i+1)
				case n == 99:
					c.pass(time.Duration(rng.IntN(35)) * time.Second)
				}
				c.tick()
			}

			// Let all clients finish.
			for _, f := range c.followers {
				f.every = 1
			}
			c.finish(c.followers)
			c.ticks(200)
			if c.node.serving != 0 {
				t.Errorf("the node still serves %d scans, want 0", c.node.serving)
			}
			read, sent = read+c.store.read, sent+int(c.node.Stats().ScanSent)
		})
	}

	if read > sent {
		t.Errorf("scans read %d records to send %d, want no more read than sent", read, sent)
	}
}

// A client that loses its session resumes its scan in the next one, whether or not the scan is shared. Under overload
// it might otherwise never finish.
func TestBrokenSessionResumesScan(t *testing.T) {
	for _, clients := range []int{1, 20} {
		for _, room := range []int{roomy, tight} {
			c := newCrowd(t, 1000, room)
			list := c.join(clients, 0)
			for range 2 {
				c.ticks(20)
				for _, f := range list {
					c.disconnect(f)
					f.Step(c.now, Tick{})
					c.connect(f)
				}
			}

			c.finish(list)
			for _, f := range list {
				if got := f.Stats().Scanned; got > 1000+2*crowdPiece {
					t.Errorf("%d clients, cache %d: Stats().Scanned = %d, want at most %d",
						clients, room, got, 1000+2*crowdPiece)
				}
			}
		}
	}
}
