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

// countingStore is a store whose scans skip expired records, and count the records that they read.
type countingStore struct {
	*mapStore
	sorted []Key
	read   int
}

func expiryOf(r *Record) uint32 { return binary.BigEndian.Uint32(r[32:]) }

func live(r *Record, now Now) bool { return int64(expiryOf(r)) >= now.Guarded/1000 }

func (s *countingStore) find(k Key) (int, bool) {
	return slices.BinarySearchFunc(s.sorted, k, func(a, b Key) int {
		return int(boolByte(b.less(a))) - int(boolByte(a.less(b)))
	})
}

func (s *countingStore) Merge(r *Record, d Dot, now Now, direct bool) (Merged, error) {
	if i, found := s.find(r.Key()); !found {
		s.sorted = slices.Insert(s.sorted, i, r.Key())
	}
	return s.mapStore.Merge(r, d, now, direct)
}

func (s *countingStore) Scan(from Key, _ int, now Now, keep func(Dot) bool, fn func(*Record, Dot) bool) (Key, bool) {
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

// scanCluster is a node and its clients, without a network.
type scanCluster struct {
	t        *testing.T
	node     *Replica
	store    *countingStore
	now      Now
	own      uint32
	id       OriginID
	written  []Record // by number - 1
	clients  []*scanClient
	sessions PeerID
}

// scanClient is a client of the node.
type scanClient struct {
	*Replica
	store        *mapStore
	id           PeerID
	tickInterval int    // the client exchanges messages every this many ticks; 0: it is stalled
	checked      uint64 // its version vector has been verified up to this number
}

const (
	testBatchSize = 20   // records in one message of a scan, and so per tick
	storeSize     = 1000 // records that the node starts with in most tests
)

// newScanCluster returns a node whose records are no longer in its log, so that a new client needs a scan.
func newScanCluster(t *testing.T, records, logBytes int) *scanCluster {
	c := &scanCluster{t: t, store: &countingStore{mapStore: newMapStore()}, id: MakeOrigin(1<<20, Urgent)}
	c.now = Now{Mono: time.Hour, Wall: 1_800_000_000_000, Guarded: 1_800_000_000_000}
	cfg := testConfig("node")
	cfg.LogBytes, cfg.ScanPiece = logBytes, testBatchSize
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
	c.node.log.forget(c.node.origins.get(c.own)) // as after a restart
	c.store.read = 0
	return c
}

// write adds or replaces a record. It sets the last byte for every seventh key, which a test can use for Store.Early.
func (c *scanCluster) write(key uint64, life time.Duration) {
	number := uint64(len(c.written) + 1)
	r := testRecord(key, number)
	end := uint32((c.now.Guarded + life.Milliseconds()) / 1000)
	old := c.store.records[r.Key()]
	binary.BigEndian.PutUint32(r[32:], max(end, expiryOf(&old)))
	r[earlyFlag] = boolByte(key%7 == 0)
	if _, err := c.store.Merge(&r, MakeDot(c.own, number), c.now, true); err != nil {
		c.t.Fatal(err)
	}
	c.written = append(c.written, r)
	c.node.Step(c.now, Written{Index: c.own, First: number, Records: []Record{r}})
}

// addEmptyClients starts n clients without any records, and returns them.
func (c *scanCluster) addEmptyClients(n int) []*scanClient { return c.addClientsAt(n, 0) }

// addClientsAt starts n clients whose version vectors are at the given number. Above 0, that simulates clients that
// have started from a Bloom filter.
func (c *scanCluster) addClientsAt(n int, vector uint64) []*scanClient {
	for range n {
		cfg := testConfig(fmt.Sprint("client", c.sessions))
		cfg.Client = true
		f := &scanClient{store: newMapStore(), tickInterval: 1, checked: vector}
		var err error
		f.Replica, err = New(cfg, f.store, []Origin{{Index: 1, ID: c.id, Node: "node"}}, []VectorEntry{{1, vector}})
		if err != nil {
			c.t.Fatal(err)
		}
		c.connect(f)
		c.clients = append(c.clients, f)
	}
	return slices.Clone(c.clients[len(c.clients)-n:])
}

func (c *scanCluster) connect(f *scanClient) {
	c.sessions++
	f.id = c.sessions
	c.node.Step(c.now, Connected{Peer: f.id, Name: f.cfg.Name, Client: true})
	f.Step(c.now, Connected{Peer: f.id, Name: "node"})
}

func (c *scanCluster) disconnect(f *scanClient) {
	c.node.Step(c.now, Disconnected{f.id})
	f.Step(c.now, Disconnected{f.id})
}

func (f *scanClient) applied() uint64 { return f.origins.get(1).applied }

// tick lets 10 ms pass, and moves at most one message in each direction of each session. Like a host, it fills only
// messages for which the node has woken the session.
func (c *scanCluster) tick() {
	c.advanceClock(10 * time.Millisecond)
	for _, f := range c.clients {
		if f.tickInterval == 0 || int(c.now.Mono/(10*time.Millisecond))%f.tickInterval != 0 {
			continue
		}
		f.Step(c.now, Tick{})
		if c.node.peers[f.id].fillPending {
			c.deliver(f.Replica, f.id, c.node.Fill(c.now, f.id, nil))
		}
		c.deliver(c.node, f.id, f.Fill(c.now, f.id, nil))
		c.checkVector(f)
	}

	for _, sh := range c.sharedScans() {
		if sh.bytes > c.node.cfg.LogBytes+testBatchSize*entrySize+16 {
			c.t.Fatalf("a shared scan caches %d bytes, want at most %d plus one batch", sh.bytes, c.node.cfg.LogBytes)
		}
	}
	if n, free := len(c.sharedScans()), c.node.freePermits(); n > c.node.cfg.Scans || free < 0 {
		c.t.Fatalf("%d shared scans and %d free permits, want at most %d and at least 0", n, free, c.node.cfg.Scans)
	}
}

func (c *scanCluster) advanceClock(d time.Duration) {
	c.now.Mono += d
	c.now.Guarded += d.Milliseconds()
	c.node.Step(c.now, Tick{})
}

func (c *scanCluster) deliver(to *Replica, id PeerID, message []byte) {
	if len(message) == 0 {
		return
	}
	if out := to.Step(c.now, Received{id, message}); len(out.Close) > 0 {
		c.t.Fatalf("Step(Received) closed the session with %v, want it kept open", out.Close[0].Err)
	}
}

// checkVector fails if the vector of a client claims a live record that it lacks.
func (c *scanCluster) checkVector(f *scanClient) {
	for ; f.checked < f.applied(); f.checked++ {
		r := &c.written[f.checked]
		if held := f.store.records[r.Key()]; live(r, c.now) && bytes.Compare(held[16:], r[16:]) < 0 {
			c.t.Fatalf("%s lacks record %d, want all %d that its vector claims", f.cfg.Name, f.checked+1, f.applied())
		}
	}
}

func (c *scanCluster) runTicks(n int) {
	for range n {
		c.tick()
	}
}

// runUntilCaughtUp runs until the listed clients hold everything, and returns the number of ticks that this took.
func (c *scanCluster) runUntilCaughtUp(list []*scanClient) (ticks int) {
	c.t.Helper()
	for slices.ContainsFunc(list, func(f *scanClient) bool { return f.applied() < uint64(len(c.written)) }) {
		c.tick()
		if ticks > 20_000 {
			c.t.Fatalf("a client still lacks records after %d ticks, want all caught up", ticks)
		}
		ticks++
	}
	return ticks
}

// sharedScans returns the shared scans that the node keeps in memory.
func (c *scanCluster) sharedScans() (list []*sharedScan) {
	for _, p := range c.node.clientPeers.list {
		if p.servedScan != nil && p.servedScan.shared != nil && !slices.Contains(list, p.servedScan.shared) {
			list = append(list, p.servedScan.shared)
		}
	}
	return list
}

// wantStoreReadsAtMost fails the test if the node has read its whole store more than most times.
func (c *scanCluster) wantStoreReadsAtMost(most int) {
	c.t.Helper()
	if scans := float64(c.store.read) / float64(len(c.store.sorted)); scans > float64(most) {
		c.t.Errorf("the store was scanned %.3f times, want at most %d", scans, most)
	}
}

// Values of Config.LogBytes, which also limits the cache of a shared scan.
const (
	largeCache = 1 << 20
	smallCache = 8 << 10 // a quarter of a scan of 1000 records
)

// A single client's scan starts without waiting for other clients, and is not cached.
func TestSingleClientScanIsNotCached(t *testing.T) {
	c := newScanCluster(t, storeSize, largeCache)
	c.addEmptyClients(1)
	c.runTicks(20) // the scan is under way, but needs 50 ticks to finish

	if c.store.read == 0 || len(c.sharedScans()) > 0 {
		t.Errorf("the node has read %d records and has %d shared scans, want some and 0",
			c.store.read, len(c.sharedScans()))
	}
}

// Fifty clients that start together share one scan of the store, and finish as fast as a single client.
func TestClientsShareScan(t *testing.T) {
	alone := newScanCluster(t, storeSize, largeCache)
	singleTicks := alone.runUntilCaughtUp(alone.addEmptyClients(1))

	for name, cache := range map[string]int{"scan fits the cache": largeCache, "scan exceeds the cache": smallCache} {
		t.Run(name, func(t *testing.T) {
			c := newScanCluster(t, storeSize, cache)
			if ticks := c.runUntilCaughtUp(c.addEmptyClients(50)); ticks > singleTicks {
				t.Errorf("50 clients took %d ticks, want at most the %d of a single client", ticks, singleTicks)
			}
			c.wantStoreReadsAtMost(2) // one for the first client, which began alone, and one shared by the others

			// The finished scans leave no state behind.
			if len(c.sharedScans()) > 0 || len(c.node.scanningPeers) != 0 {
				t.Errorf("%d shared and %d served scans remain, want none",
					len(c.sharedScans()), len(c.node.scanningPeers))
			}
		})
	}
}

// A client can join a shared scan late, and still gets the records that were written after the scan began.
func TestLateClientsJoinSharedScan(t *testing.T) {
	c := newScanCluster(t, storeSize, largeCache)
	c.addEmptyClients(2) // the second client starts the shared scan

	// Every five ticks, write two records and add a client.
	for key := range uint64(20) {
		c.runTicks(5)
		c.write(2000+key, time.Hour) // a new key
		c.write(1+key, time.Hour)    // an existing key, which the scan may have passed
		c.addEmptyClients(1)
	}

	c.runUntilCaughtUp(c.clients)
	c.wantStoreReadsAtMost(2) // one for the first client, and one shared by the others
}

// Clients that reconnect during a shared scan join it again, so the store is not read once more for each.
func TestReconnectedClientsRejoinSharedScan(t *testing.T) {
	c := newScanCluster(t, storeSize, largeCache)
	list := c.addEmptyClients(20)
	list[1].tickInterval = 2 // a slow client keeps the shared scan alive
	c.runTicks(30)           // long enough for about half of the scan

	for _, f := range list[2:] {
		c.disconnect(f)
		c.connect(f)
	}

	c.runUntilCaughtUp(list)
	c.wantStoreReadsAtMost(2) // one for the first client, and one shared by the others
}

// Slow or stalled clients neither delay the others in a shared scan, nor hold on to its cache or to scan permits.
func TestSlowClientsDoNotDelaySharedScan(t *testing.T) {
	for _, cache := range []int{largeCache, smallCache} {
		for _, every := range []int{0, 20} { // stalled, or 20 times slower
			c := newScanCluster(t, storeSize, cache)
			list := c.addEmptyClients(40)
			c.runTicks(6) // let the scans begin
			for _, f := range list[:10] {
				f.tickInterval = every
			}

			// The other 30 clients still get one batch per tick.
			if ticks := c.runUntilCaughtUp(list[10:]); ticks > storeSize/testBatchSize {
				t.Errorf("cache %d, interval %d: the fast clients took %d ticks, want at most %d",
					cache, every, ticks, storeSize/testBatchSize)
			}
			c.wantStoreReadsAtMost(2) // one for the first client, and one shared by the others

			// The ten slow clients time out of the shared scan. They may then get the four permits to read the store in
			// turn, and time out again.
			for range 4 {
				c.advanceClock(sharedStallTimeout)
			}
			if len(c.sharedScans()) > 0 || c.node.freePermits() != c.node.cfg.Scans {
				t.Errorf("cache %d, interval %d: %d shared scans and %d free permits, want 0 and %d",
					cache, every, len(c.sharedScans()), c.node.freePermits(), c.node.cfg.Scans)
			}

			// Once back at full speed, the slow clients still finish.
			for _, f := range list[:10] {
				f.tickInterval = 1
			}
			c.runUntilCaughtUp(list)
		}
	}
}

// A client that runs too far ahead of the others for the cache continues with its own scan, at full speed.
func TestFastClientLeavesSharedScan(t *testing.T) {
	c := newScanCluster(t, storeSize, smallCache)
	list := c.addEmptyClients(20)
	// Let the scans begin, and then slow down all clients but the last.
	c.runTicks(6)
	for _, f := range list[:19] {
		f.tickInterval = 5
	}

	if ticks := c.runUntilCaughtUp(list[19:]); ticks > storeSize/testBatchSize {
		t.Errorf("the fast client took %d ticks, want at most %d", ticks, storeSize/testBatchSize)
	}
	c.runUntilCaughtUp(list)
	c.wantStoreReadsAtMost(3) // the first client's, the shared one, and the fast client's
}

// A client whose version vector already covers some records joins no shared scan, and gets only those that it lacks.
func TestNonEmptyClientScansOnlyMissingRecords(t *testing.T) {
	// Five empty clients cause a shared scan. The vector of f covers all but 100 records, but its store starts empty,
	// so it ends up with exactly what f was sent.
	c := newScanCluster(t, storeSize, largeCache)
	c.addEmptyClients(5)
	f := c.addClientsAt(1, storeSize-100)[0]
	c.runUntilCaughtUp(c.clients)

	if n := len(f.store.records); n != 100 {
		t.Errorf("the client got %d records, want the 100 that it lacked", n)
	}
}

// A new client starts a new shared scan if the running one is too old, predates a change of keys, or can no longer be
// completed from the log.
func TestOutdatedSharedScanTakesNoNewClients(t *testing.T) {
	for name, change := range map[string]func(*scanCluster){
		"the scan is too old": func(c *scanCluster) {
			c.node.peers[c.clients[1].id].servedScan.shared.startedAt -= sharedJoinWindow
		},
		"the keys changed": func(c *scanCluster) { c.node.Step(c.now, SetKeys{Keys: []byte("other")}) },
		"the log has a gap": func(c *scanCluster) {
			c.write(5000, time.Hour)
			c.node.log.forget(c.node.origins.get(c.own))
		},
	} {
		c := newScanCluster(t, storeSize, largeCache)
		c.addEmptyClients(2) // the second client starts the shared scan
		c.runTicks(10)
		old := c.sharedScans()[0]

		change(c)
		f := c.addEmptyClients(1)[0]
		c.runTicks(10)
		if sh := c.node.peers[f.id].servedScan.shared; sh == nil || sh == old {
			t.Errorf("%s: the next client has shared scan %p, want a new one instead of %p", name, sh, old)
		}
		c.runUntilCaughtUp(c.clients)
	}
}

// A cached batch is not sent after one of its origins has been forgotten, because another origin may reuse the index.
func TestSharedScanOmitsForgottenOrigin(t *testing.T) {
	c := newScanCluster(t, storeSize, largeCache)
	// Attribute the first record to a second origin, and let a shared scan cache it.
	gone := c.node.origins.add(Origin{ID: MakeOrigin(2<<20, Urgent), Node: "gone"})
	first := c.store.sorted[0]
	c.store.dots[first] = MakeDot(gone.Index, 7) // the sequence number and the origin's id are arbitrary
	c.addEmptyClients(2)
	c.runTicks(10)

	// The node forgets that origin, and then a new client joins the scan.
	c.node.dropOrigin(gone)
	f := c.addEmptyClients(1)
	c.runUntilCaughtUp(f)

	// The client must know neither the origin nor the record's dot, which refers to it.
	if d := f[0].store.dots[first]; d != 0 || f[0].origins.byID[gone.ID] != nil {
		t.Errorf("the client has dot %x and origin %v, want 0 and nil", d, f[0].origins.byID[gone.ID])
	}
}

// Clients join, stall, reconnect and leave at random, while records are written, replaced and expire. No client ever
// claims a record that it lacks (tick checks that), and all catch up in the end.
func TestSharedScansLoseNoRecordUnderChurn(t *testing.T) {
	var read, sent int
	for seed := range sweep.Size[uint64](t, 6, 24) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(seed, 38))
			// The seed also selects the cache size, and whether some records are sent ahead of key order.
			c := newScanCluster(t, 300, []int{400, 4000, largeCache}[seed%3])
			if seed%2 == 0 {
				c.store.early = func(r *Record) bool { return r[earlyFlag] == 1 }
			}
			c.addEmptyClients(4)

			// Before each tick, take at most one random action. n is a percentage.
			for range 400 {
				i := rng.IntN(len(c.clients))
				switch f, n := c.clients[i], rng.IntN(100); {
				case n < 30: // write records that expire within 20 s
					for range rng.IntN(4) {
						c.write(1+rng.Uint64N(600), time.Duration(rng.IntN(20))*time.Second)
					}
				case n < 36:
					c.addEmptyClients(1 + rng.IntN(3))
				case n < 37: // add a client that already has some records
					c.addClientsAt(1, 1+rng.Uint64N(300))
				case n < 50: // change a client's speed, or stall it
					f.tickInterval = rng.IntN(5)
				case n < 56:
					c.disconnect(f)
					c.connect(f)
				case n < 64 && len(c.clients) > 1:
					c.disconnect(f)
					c.clients = slices.Delete(c.clients, i, i+1)
				case n == 99: // let time jump, so that scans time out and records expire
					c.advanceClock(time.Duration(rng.IntN(35)) * time.Second)
				}
				c.tick()
			}

			// Let all clients finish.
			for _, f := range c.clients {
				f.tickInterval = 1
			}
			c.runUntilCaughtUp(c.clients)
			c.runTicks(200)
			if len(c.node.scanningPeers) != 0 {
				t.Errorf("the node still serves %d scans, want 0", len(c.node.scanningPeers))
			}
			read, sent = read+c.store.read, sent+int(c.node.Stats().ScanSent)
		})
	}

	// Sharing must have saved reads of the store.
	if read > sent {
		t.Errorf("scans read %d records to send %d, want no more read than sent", read, sent)
	}
}

// A client that loses its session resumes its scan in the next one, whether or not the scan is shared. Under overload
// it might otherwise never finish.
func TestBrokenSessionResumesScan(t *testing.T) {
	for _, clients := range []int{1, 20} {
		for _, cache := range []int{largeCache, smallCache} {
			c := newScanCluster(t, storeSize, cache)
			list := c.addEmptyClients(clients)
			// Break all sessions twice in the middle of the scan.
			for range 2 {
				c.runTicks(20)
				for _, f := range list {
					c.disconnect(f)
					f.Step(c.now, Tick{})
					c.connect(f)
				}
			}

			// Each of the two breaks may repeat one batch, but not the whole scan.
			c.runUntilCaughtUp(list)
			for _, f := range list {
				if got := f.Stats().Scanned; got > storeSize+2*testBatchSize {
					t.Errorf("%d clients, cache %d: Stats().Scanned = %d, want at most %d",
						clients, cache, got, storeSize+2*testBatchSize)
				}
			}
		}
	}
}

// A client whose scan lasts long goes on probing. Otherwise neither side would send anything while the scan waits for
// its turn, and both would close the session as silent.
func TestClientProbesThroughoutLongScan(t *testing.T) {
	c := newScanCluster(t, storeSize, largeCache)
	f := c.addEmptyClients(1)[0]
	c.runTicks(6) // let the scan begin

	for range 2 * maxProbes {
		c.advanceClock(f.cfg.ProbeEvery)
		c.tick()
		if at := f.peers[f.id].probeSentAt; at != c.now.Mono || f.scan == nil {
			t.Fatalf("the last probe is %s old, and the scan is %v, want a new probe in a scan", c.now.Mono-at, f.scan)
		}
	}
	c.runUntilCaughtUp(c.clients)
}
