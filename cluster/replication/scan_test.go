package replication

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"testing"
	"time"
)

// A scan delivers the records that Store.Early selects before all others, and loses none, wherever it is interrupted.
func TestScanSendsEarlyRecordsFirst(t *testing.T) {
	const records, early = 600, 200
	isEarly := func(r *Record) bool { return r[earlyFlag] == 1 }
	// An uninterrupted scan takes records+early merges, because it sends the early records twice. Try every 49th as the
	// point of failure, which gives different positions in the batches of 50.
	for failAt := 0; failAt < records+early; failAt += 49 {
		// While disconnected, a writes more than its log holds. Every third record is early.
		p := newPair(t, func(_ int, c *Config) { c.LogBytes, c.ScanPiece = 400, 50 })
		p.step(nodeA, Disconnected{pairSession})
		p.step(nodeB, Disconnected{pairSession})
		for key := range uint64(records) {
			r := testRecord(key+1, 1)
			if key%3 == 0 {
				r[earlyFlag] = 1
			}
			p.write(nodeA, r)
		}
		p.store[nodeA].early = isEarly

		// The store of b checks the order, and interrupts the scan by refusing one merge.
		merges := 0
		p.store[nodeB].refuse = func(r *Record) error {
			merges++
			if merges == failAt {
				return errors.New("no room")
			}
			if n := len(p.store[nodeB].records); !isEarly(r) && n < early {
				t.Fatalf("interrupted at %d: an ordinary record came after %d early ones, want all %d first",
					failAt, n, early)
			}
			return nil
		}

		// Reconnect as session 2, and run for 1.5 s, which includes the refusalBackoff before the scan resumes.
		p.step(nodeA, Connected{Peer: 2, Name: "b"})
		p.step(nodeB, Connected{Peer: 2, Name: "a"})
		for range 1500 {
			p.now.Mono += time.Millisecond
			for side := range 2 {
				p.step(side, Tick{})
				if b := p.replicas[side].Fill(p.now, 2, nil); len(b) > 0 {
					p.step(1-side, Received{2, b})
				}
			}
		}

		// Node b has all records, and its vector covers them. The origin id is the one that newPair gives to node a.
		n, applied := len(p.store[nodeB].records), p.replicas[nodeB].origins.byID[MakeOrigin(1<<20, Urgent)].applied
		if n != records || applied != records || merges < records+early {
			t.Fatalf("interrupted at %d: %d records, vector at %d, %d merges; want %d, %d, at least %d",
				failAt, n, applied, merges, records, records, records+early)
		}
	}
}

// A scan of a key range first sends the records that Store.Early selects in a frameEarly, and then each record of the
// range in a frameScanned. No record outside the range is sent.
func TestRangeScanSendsExactlyTheRecordsOfItsRange(t *testing.T) {
	p := newPair(t, func(_ int, c *Config) { c.ScanPiece = 10 })
	p.store[nodeA].early = func(r *Record) bool { return r[earlyFlag] == 1 }

	// Every second record is early. The range is the middle half of the key space.
	from, to := Key{Hi: 1 << 62}, Key{Hi: 3 << 62}
	want := map[sentRecord]bool{}
	for key := range uint64(200) {
		r := testRecord(key+1, 1)
		r[earlyFlag] = byte(key % 2)
		p.write(nodeA, r)
		if k := r.Key(); !k.less(from) && !to.less(k) {
			want[sentRecord{frameScanned, k}] = true
			if r[earlyFlag] == 1 {
				want[sentRecord{frameEarly, k}] = true
			}
		}
	}

	// Request the range as an empty peer.
	p.replicas[nodeA].peers[pairSession].applied = nil
	p.step(nodeA, Received{pairSession, buildMessage(func(w *writer) {
		w.beginFrame(frameScan)
		w.uint(1 << 20) // scan id
		w.key(from)
		w.key(to)
		w.endFrame()
	})})

	// Collect the records of the reply.
	got := map[sentRecord]bool{}
	previous := frameEarly
	for ended := false; !ended; {
		b := p.replicas[nodeA].Fill(p.now, pairSession, nil)
		if len(b) == 0 {
			t.Fatal("Fill returned nothing, want more frames up to frameScanEnd")
		}
		in := reader{b: b}
		for {
			ft, f, ok := in.next()
			if !ok {
				break
			}
			ended = ended || ft == frameScanEnd
			if ft != frameScanned && ft != frameEarly {
				continue
			}
			if ft == frameEarly && previous == frameScanned {
				t.Fatal("the scan sent a frameEarly after a frameScanned, want all early records first")
			}
			previous = ft

			f.uint() // skip the scan id
			for list := f.scannedRecords(nil); len(list) > 0; list = list[entrySize:] {
				got[sentRecord{ft, (*Record)(list).Key()}] = true
			}
		}
	}

	if !maps.Equal(got, want) {
		t.Errorf("the scan sent %v, want %v", got, want)
	}
}

// sentRecord is a record in a frame.
type sentRecord struct {
	frame frameType
	key   Key
}

// The largest possible version vector is split over messages within the size limit, and the receiver does not count as
// fresh before all of it has arrived.
func TestLargestVectorSpansMessages(t *testing.T) {
	const origins = MaxOrigins - 2
	p := newPair(t, nil)
	p.step(nodeA, Disconnected{pairSession})
	p.step(nodeB, Disconnected{pairSession})

	// Restart a, the only voter, with nearly MaxOrigins origins whose fields are as long as possible.
	var list []Origin
	var vector []VectorEntry
	for i := range uint32(origins) {
		name := fmt.Sprintf("%0*d", maxNameBytes, i)
		list = append(list, Origin{
			Index: i + 1, ID: MakeOrigin(1<<40+uint64(i)<<8, Bulk), Node: name,
			Sealed: MaxNumber, Expires: math.MaxUint32,
		})
		vector = append(vector, VectorEntry{i + 1, MaxNumber})
	}
	full, err := New(testConfig("a"), p.store[nodeA], list, vector)
	if err != nil {
		t.Fatal(err)
	}
	p.replicas[nodeA] = full
	voters := SetVoters{Voters: Voters{Hash: testVotersHash, Names: []string{"a"}}, Self: true}
	p.step(nodeA, voters)
	voters.Self = false
	p.step(nodeB, voters)

	// Reconnect as session 2, and check the size of each message for four seconds.
	p.step(nodeA, Connected{Peer: 2, Name: "b"})
	p.step(nodeB, Connected{Peer: 2, Name: "a"})
	largest, messages := 0, 0
	for range 4000 {
		for side := range 2 {
			p.step(side, Tick{})
			b := p.replicas[side].Fill(p.now, 2, nil)
			largest = max(largest, len(b))
			if len(b) > MaxMessage {
				t.Fatalf("Fill returned %d bytes, want at most %d", len(b), MaxMessage)
			}
			if len(b) > 0 {
				messages++
				p.step(1-side, Received{2, b})
			}
			if p.sessionErr != nil {
				t.Fatalf("the session ended with %v, want it kept open", p.sessionErr)
			}
		}

		// View(a) is the time as of which b has all records of a.
		peer := p.replicas[nodeB].nodePeers[0]
		if p.replicas[nodeB].View("a") != never && len(peer.applied) <= origins {
			t.Fatalf("View(a) is set after %d vector entries, want all %d first", len(peer.applied), origins)
		}
		p.now.Mono += time.Millisecond
	}

	// Every entry has arrived.
	peer := p.replicas[nodeB].nodePeers[0]
	for i := range origins {
		if o := p.replicas[nodeB].origins.byID[list[i].ID]; o == nil || entryAt(peer.applied, o.Index) != MaxNumber {
			t.Fatalf("b lacks a's vector entry for origin %d, want it at MaxNumber", i)
		}
	}

	// The log and the store of a are empty, so b adopts the vector at the end of an empty scan.
	if n := len(p.replicas[nodeB].Vector()); n != origins || !p.replicas[nodeB].Leveled() ||
		p.replicas[nodeB].View("a") == never {
		t.Errorf("len(Vector()) = %d, Leveled() = %v, View(a) = %v; want %d, true, a time",
			n, p.replicas[nodeB].Leveled(), p.replicas[nodeB].View("a"), origins)
	}
	t.Logf("%d messages, the largest of %d bytes", messages, largest)
}
