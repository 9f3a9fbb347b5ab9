package replication

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"testing"
	"time"
)

// What must not come behind the others comes before all of them in a scan, and a scan that breaks off in the middle of it goes on without a gap.
func TestEarlyRecordsOfAScan(t *testing.T) {
	const records, early = 600, 200
	isEarly := func(r *Record) bool { return r[39] == 1 }
	for broken := 0; broken < records+early; broken += 49 {
		p := newPair(t, func(_ int, c *Config) { c.LogBytes, c.ScanPiece = 400, 50 })
		p.step(0, Disconnected{1})
		p.step(1, Disconnected{1})
		for key := range uint64(records) {
			r := testRecord(key+1, 1)
			if key%3 == 0 {
				r[39] = 1
			}
			p.write(0, r)
		}
		p.store[0].early = isEarly
		merges := 0
		p.store[1].refuse = func(r *Record) error {
			merges++
			if merges == broken {
				return errors.New("no room")
			}
			if n := len(p.store[1].records); !isEarly(r) && n < early {
				t.Fatalf("broken at %d: others came behind %d that are early", broken, n)
			}
			return nil
		}
		p.step(0, Connected{Peer: 2, Name: "b"})
		p.step(1, Connected{Peer: 2, Name: "a"})
		for range 1500 {
			p.now.Mono += time.Millisecond
			for side := range 2 {
				p.step(side, Tick{})
				if b := p.r[side].Fill(p.now, 2, nil); len(b) > 0 {
					p.step(1-side, Received{2, b})
				}
			}
		}
		if n := len(p.store[1].records); n != records || p.r[1].reg.byID[MakeOrigin(1<<20, Urgent)].applied != records || merges < records+early {
			t.Fatalf("broken at %d: %d records in %d merges, %+v", broken, n, merges, p.r[1].Stats())
		}
	}
}

// A part of the key space is served from its own beginning after what goes first has been sent.
func TestEarlyRecordsOfAPart(t *testing.T) {
	p := newPair(t, func(_ int, c *Config) { c.ScanPiece = 10 })
	p.store[0].early = func(r *Record) bool { return r[39] == 1 }
	from, to := Key{Hi: 1 << 62}, Key{Hi: 3 << 62}
	want := map[sentRecord]bool{}
	for key := range uint64(200) {
		r := testRecord(key+1, 1)
		r[39] = byte(key % 2)
		p.write(0, r)
		if k := r.Key(); !k.less(from) && !to.less(k) {
			want[sentRecord{frameScanned, k}] = true
			if r[39] == 1 {
				want[sentRecord{frameEarly, k}] = true
			}
		}
	}
	p.r[0].peers[1].applied = nil
	p.step(0, Received{1, frames(func(w *writer) {
		w.frame(frameScan)
		w.uint(1 << 20)
		w.key(from)
		w.key(to)
		w.end()
	})})
	got := map[sentRecord]bool{}
	for ended := false; !ended; {
		b := p.r[0].Fill(p.now, 1, nil)
		if len(b) == 0 {
			t.Fatal("it never ends")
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
			f.uint()
			for list := f.scanned(nil); len(list) > 0; list = list[entrySize:] {
				got[sentRecord{ft, (*Record)(list).Key()}] = true
			}
		}
	}
	if !maps.Equal(got, want) {
		t.Errorf("%d records came, %d should", len(got), len(want))
	}
}

// sentRecord is a record in a frame.
type sentRecord struct {
	frame frameType
	key   Key
}

// As many origins as there can be, with names as long as they can be, fit into messages, whatever is asked for at once; and no answer to a probe counts before all of the vector
// that it names has come.
func TestFullVector(t *testing.T) {
	const origins = MaxOrigins - 2
	p := newPair(t, nil)
	p.step(0, Disconnected{1})
	p.step(1, Disconnected{1})
	var list []Origin
	var vector []VectorEntry
	for i := range uint32(origins) {
		name := fmt.Sprintf("%0*d", maxName, i)
		list = append(list, Origin{Index: i + 1, ID: MakeOrigin(1<<40+uint64(i)<<8, Bulk), Node: name, Sealed: MaxNumber, Expires: math.MaxUint32})
		vector = append(vector, VectorEntry{i + 1, MaxNumber})
	}
	full, err := New(testConfig("a"), p.store[0], list, vector)
	if err != nil {
		t.Fatal(err)
	}
	p.r[0] = full
	voters := SetVoters{Voters: Voters{Hash: 7, Names: []string{"a"}}, Self: true}
	p.step(0, voters)
	voters.Self = false
	p.step(1, voters)
	p.step(0, Connected{Peer: 2, Name: "b"})
	p.step(1, Connected{Peer: 2, Name: "a"})
	largest, messages := 0, 0
	for range 4000 {
		for side := range 2 {
			p.step(side, Tick{})
			b := p.r[side].Fill(p.now, 2, nil)
			largest = max(largest, len(b))
			if len(b) > MaxMessage {
				t.Fatalf("a message of %d bytes", len(b))
			}
			if len(b) > 0 {
				messages++
				p.step(1-side, Received{2, b})
			}
			if p.ended != nil {
				t.Fatal(p.ended)
			}
		}
		peer := p.r[1].order[0]
		if p.r[1].View("a") != never && len(peer.applied) <= origins {
			t.Fatalf("a view of %d origins of %d", len(peer.applied), origins)
		}
		p.now.Mono += time.Millisecond
	}
	peer := p.r[1].order[0]
	for i := range origins {
		if o := p.r[1].reg.byID[list[i].ID]; o == nil || at(peer.applied, o.Index) != MaxNumber {
			t.Fatalf("origin %d is not known", i)
		}
	}
	// Nothing of it can be had from a log, and the scan has no records: its end brings the vector.
	if n := len(p.r[1].Vector()); n != origins || !p.r[1].Leveled() || p.r[1].View("a") == never {
		t.Errorf("%d origins of %d are held, leveled %v; %+v", n, origins, p.r[1].Leveled(), p.r[1].Stats())
	}
	t.Logf("%d messages, the largest of %d bytes", messages, largest)
}
