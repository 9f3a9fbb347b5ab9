package replication

import (
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/alloctest"
)

// sampleMessages returns sample messages with most frame types. See frameType for the fields of each.
func sampleMessages() [][]byte {
	p := newPair(new(testing.T), nil)
	p.write(nodeA, testRecord(1, 1), testRecord(2, 1))
	p.exchange(30 * time.Millisecond)
	id := uint64(p.replicas[nodeB].ownOrigins[Urgent].ID)

	one := func(t frameType, fn func(w *writer)) []byte {
		return buildMessage(func(w *writer) { w.beginFrame(t); fn(w); w.endFrame() })
	}
	r := testRecord(9, 9)
	return [][]byte{
		buildMessage(func(w *writer) {
			w.origin(&origin{Origin: Origin{Index: 1, ID: 99, Node: "b"}})
			w.beginFrame(frameVector)
			w.uint(1)
			w.uint(1)
			w.uint(5)
			w.uint(4)
			w.endFrame()
			w.beginFrame(frameRecords)
			w.uint(1)
			w.uint(1)
			w.records(r[:])
			w.endFrame()
		}),
		one(frameDefine, func(w *writer) { w.uint(7) }),
		one(framePull, func(w *writer) { w.uint(1); w.uint(1) }),
		one(frameLogFloor, func(w *writer) { w.fixed64(id); w.uint(3) }),
		one(frameScan, func(w *writer) { w.uint(1); w.key(Key{}); w.key(lastKey) }),
		one(frameScanBegin, func(w *writer) { w.uint(1); w.flag(true); w.uint(0) }),
		one(frameScanned, func(w *writer) { w.uint(1); w.records(r[:]); w.fixed64(1) }),
		one(frameScanEnd, func(w *writer) { w.uint(1) }),
		one(frameProbe, func(w *writer) { w.uint(1) }),
		one(frameAnswer, func(w *writer) {
			w.uint(1)
			w.uint(2)
			w.uint(3)
			w.uint(1)
			w.uint(4)
			w.uint(5)
		}),
		one(frameControl, func(w *writer) { w.uint(1) }),
		one(frameCompare, func(w *writer) { w.uint(1); w.uint(2); w.uint(1); w.fixed64(id); w.uint(1) }),
		one(frameHashes, func(w *writer) { w.uint(1); w.uint(0); w.records(make([]byte, 256*8)) }),
		one(frameLeaf, func(w *writer) { w.uint(1); w.uint(0); w.flag(true); w.records(r[:]); w.fixed64(1) }),
		one(frameCompareEnd, func(w *writer) { w.uint(1) }),
		one(frameWantRound, func(*writer) {}),
		one(frameRound, func(w *writer) { w.uint(1); w.uint(2); w.uint(1); w.fixed64(id); w.uint(1) }),
		one(frameBranch, func(w *writer) { w.uint(1); w.uint(0); w.records(make([]byte, 256*8)) }),
		one(frameRepair, func(w *writer) { w.uint(1); w.uint(1); w.records(r[:]); w.fixed64(1) }),
		one(frameWindow, func(w *writer) { w.uint(1) }),
		one(frameVoters, func(w *writer) { w.fixed64(1); w.flag(true); w.uint(1); w.uint(1); w.string("a") }),
		one(frameWantLease, func(w *writer) { w.uint(1); w.uint(7) }),
		one(frameLease, func(w *writer) { w.uint(1); w.uint(2500); w.uint(3) }),
		one(frameRecall, func(*writer) {}),
		one(frameRelease, func(w *writer) { w.uint(7) }),
		one(frameWantConfirm, func(w *writer) { w.uint(1); w.uint(2) }),
		one(frameConfirm, func(w *writer) { w.uint(1); w.uint(2) }),
		one(frameWantApproval, func(w *writer) { w.uint(1); w.uint(2) }),
		one(frameApprove, func(w *writer) { w.uint(1); w.uint(2) }),
		one(frameHolders, func(w *writer) { w.flag(false); w.uint(1); w.string("c"); w.fixed64(7) }),
		one(frameHeld, func(*writer) {}),
		one(frameRenewal, func(w *writer) { w.uint(200); w.uint(900); w.uint(3) }),
		one(frameTerm, func(w *writer) { w.uint(1); w.uint(1); w.uint(600); w.uint(2500) }),
		one(frameLapse, func(w *writer) { w.string("app"); w.flag(true); w.flag(true); w.string("sidecars") }),
		buildMessage(func(w *writer) { w.hello(hello{version: 3, name: "b", boot: 1}) }),
	}
}

// FuzzReceived checks that no message makes a replica panic, allocate out of proportion, or claim writes that it has
// not made. A message of N bytes may allocate 4N bytes plus 64 KiB, and another 64 KiB are allowed for runtime noise.
//
//fuzz:executions 400
func FuzzReceived(f *testing.F) {
	for _, m := range sampleMessages() {
		f.Add(m, false)
		f.Add(m, true)
	}
	f.Fuzz(func(t *testing.T, message []byte, client bool) {
		if len(message) > maxMessage {
			return
		}

		p := newPair(t, func(side int, c *Config) { c.Client, c.AuditEvery = client && side == nodeB, time.Hour })
		p.write(nodeA, testRecord(1, 1), testRecord(2, 2))
		p.exchange(20 * time.Millisecond)
		if !client {
			// Have the Merkle tree allocated before measuring. That happens only once in a replica's life.
			p.step(nodeA, Received{pairSession, buildMessage(func(w *writer) {
				w.beginFrame(frameCompare)
				w.uint(1) // comparison id
				w.uint(2) // expiry horizon
				w.uint(0) // number of origins
				w.endFrame()
			})})
		}

		n := alloctest.Bytes(func() { p.replicas[nodeA].Step(p.now, Received{pairSession, message}) })
		if limit := uint64(4*len(message) + 128<<10); n > limit {
			t.Errorf("Step with a message of %d bytes allocated %d bytes, want at most %d", len(message), n, limit)
		}

		// The replica must keep working.
		for range 3 {
			p.now.Mono += time.Second
			p.replicas[nodeA].Step(p.now, Tick{})
			if b := p.replicas[nodeA].Fill(p.now, pairSession, nil); len(b) > MaxMessage {
				t.Fatalf("Fill returned %d bytes, want at most %d", len(b), MaxMessage)
			}
		}
		for _, v := range p.replicas[nodeA].Vector() {
			if v.Index == p.originIndex[nodeA] && v.Number > 2 {
				t.Errorf("Vector() claims %d own records, want at most 2", v.Number)
			}
		}
	})
}

// FuzzFrames checks that any message splits into frames or gives an error, with bounded allocation, and that the frames
// survive a round trip through the writer.
func FuzzFrames(f *testing.F) {
	for _, m := range sampleMessages() {
		f.Add(m)
	}
	f.Fuzz(func(t *testing.T, message []byte) {
		var in reader
		var again writer
		alloctest.AtMost(t, 8*len(message)+64<<10, func() { // growing by append allocates about 5 times the final size
			in, again = reader{b: message}, writer{}
			for total := 0; ; {
				typ, content, ok := in.next()
				if !ok {
					break
				}
				total += 2 + len(content.b) // the type and the length take at least a byte each
				if total > len(message) {
					t.Fatalf("next returned frames of %d bytes in all, want at most %d", total, len(message))
				}
				again.beginFrame(typ)
				again.records(content.b)
				again.endFrame()
			}
		})

		if in.err == nil && len(in.b) != 0 {
			t.Fatalf("next left %d bytes without an error, want 0", len(in.b))
		}

		// The rewritten message must have the same frames as the original.
		back, second := reader{b: again.b}, reader{b: message}
		for {
			t1, c1, ok1 := back.next()
			t2, c2, ok2 := second.next()
			if !ok1 || !ok2 {
				break
			}
			if t1 != t2 || string(c1.b) != string(c2.b) {
				t.Fatalf("after a round trip, next() = %d, %x; want %d, %x", t1, c1.b, t2, c2.b)
			}
		}
	})
}

// A large message that repeats one frame allocates at most four times its size, plus 64 KiB.
func TestRepeatedFramesAllocateBoundedMemory(t *testing.T) {
	for i, m := range sampleMessages() {
		if frameType(m[0]) == frameHello {
			continue // a second hello would just end the session
		}
		p := newPair(t, func(_ int, c *Config) { c.AuditEvery = time.Hour })
		p.write(nodeA, testRecord(1, 1))
		p.exchange(20 * time.Millisecond)
		// Start anti-entropy first, so that the one-time allocation of the Merkle tree is not measured.
		p.step(nodeA, Received{pairSession, buildMessage(func(w *writer) {
			w.beginFrame(frameCompare)
			w.uint(1) // comparison id
			w.uint(2) // expiry horizon
			w.uint(0) // number of origins
			w.endFrame()
		})})

		var b []byte
		for len(b)+len(m) < 256<<10 {
			b = append(b, m...)
		}

		began := time.Now()
		n := alloctest.Bytes(func() { p.replicas[nodeA].Step(p.now, Received{pairSession, b}) })
		t.Logf("frame %d: %d bytes allocate %d, %v", frameType(m[0]), len(b), n, time.Since(began))
		if limit := uint64(4*len(b) + 64<<10); n > limit {
			t.Errorf("Step with message %d (frame type %d, %d bytes) allocated %d bytes, want at most %d",
				i, frameType(m[0]), len(b), n, limit)
		}
	}
}
