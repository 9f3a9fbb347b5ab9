package replication

import (
	"testing"
	"time"
)

// describedOrigins is the set of origin indices that a session has described so far.
type describedOrigins map[uint64]bool

// unknown adds the origins that message describes to s, and returns those that it uses without a prior description.
func (s describedOrigins) unknown(t *testing.T, message []byte) (list []uint64) {
	in := reader{b: message}
	name := func(ref uint64) {
		if !s[ref] {
			list = append(list, ref)
		}
	}

	for {
		kind, f, ok := in.next()
		if !ok {
			break
		}
		switch kind {
		case frameOrigin:
			s[f.uint()] = true
		case frameVector:
			for range f.count(3) {
				name(f.uint())
				f.uint()
				f.uint()
			}
		case framePull, frameRecords:
			name(f.uint())
		case frameScanBegin:
			f.uint()
			f.flag()
			for range f.count(2) {
				name(f.uint())
				f.uint()
			}
		}
		if f.err != nil {
			t.Fatal(f.err)
		}
	}
	return list
}

// A replica describes an origin before any frame refers to it, even if a queued pull or reply needs the same origin as
// the version vector. The peer would ignore a vector entry of an unknown origin, and the entry is not sent again.
func TestOriginIsDescribedBeforeUse(t *testing.T) {
	for _, c := range []struct {
		name string
		then func(w *writer) // writes the frames that follow the peer's vector
	}{
		{"the replica pulls from the peer", func(*writer) {}},
		{"the peer requests a scan", func(w *writer) {
			w.beginFrame(frameProbe)
			w.uint(1) // probe id
			w.endFrame()
			w.beginFrame(frameScan)
			w.uint(2) // scan id
			w.key(Key{})
			w.key(lastKey)
			w.endFrame()
		}},
		{"the peer pulls records that have left the log", func(w *writer) {
			w.beginFrame(framePull)
			w.uint(7) // the peer's index of the second origin
			w.uint(1) // first sequence number
			w.endFrame()
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			// Two origins, with arbitrary ids, have ended (are Sealed) after 24 records each. The replica holds 23 of
			// the first, and all of the second.
			list := []Origin{
				{Index: 1, ID: MakeOrigin(1<<40, Bulk), Node: "c", Sealed: 24},
				{Index: 2, ID: MakeOrigin(2<<40, Bulk), Node: "c", Sealed: 24},
			}
			r, err := New(testConfig("a"), newMapStore(), list, []VectorEntry{{1, 23}, {2, 24}})
			if err != nil {
				t.Fatal(err)
			}

			// The peer is ahead in the first origin (24 records) and behind in the second (7). Its indices for them are
			// 6 and 7.
			now := Now{Mono: time.Hour, Wall: 1_800_000_000_000, Guarded: 1_800_000_000_000}
			r.Step(now, Connected{Peer: 1, Name: "b"})
			r.Step(now, Received{1, buildMessage(func(w *writer) {
				w.hello(hello{version: 3, name: "b", incarnation: Incarnation{9}, boot: 1})
				for i, n := range []uint64{24, 7} {
					w.describeOrigin(uint64(6+i), list[i].ID, "c", 24, 0, false)
					w.vectorEntry(uint64(6+i), n)
				}
				c.then(w)
			})})

			// Check the replica's next ten messages, which is more than it has to send.
			described, describedBoth := describedOrigins{}, false
			for range 10 {
				b := r.Fill(now, 1, nil)
				if unknown := described.unknown(t, b); len(unknown) > 0 {
					t.Fatalf("Fill referred to the origins %v before describing them, want none", unknown)
				}
				describedBoth = describedBoth || len(described) == 2
			}
			if !describedBoth {
				t.Errorf("Fill described %d origins, want 2", len(described))
			}
		})
	}
}
