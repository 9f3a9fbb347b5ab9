package replication

import (
	"bytes"
	"math/rand/v2"
	"testing"
)

// Scanned records survive their delta compression unchanged, and a truncated frame is not mistaken for the whole.
func TestScannedRecordsSurviveCompression(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		// Each record shares a random half of its 8-byte words with the previous one.
		var entries []byte
		var last Record
		for range rng.IntN(20) {
			for i := 0; i < RecordSize; i += 8 {
				if rng.IntN(2) == 0 {
					for j := i; j < i+8; j++ {
						last[j] = byte(rng.Uint32() >> rng.IntN(9))
					}
				}
			}
			// The random shifts give indices (24 bits) and sequence numbers (40 bits) of all encoded lengths.
			d := MakeDot(rng.Uint32()>>(8+rng.IntN(24)), rng.Uint64()>>(24+rng.IntN(40)))
			entries = appendDot(append(entries, last[:]...), d)
		}

		// Encode them as a frame, and decode it.
		const scanID = 7
		var w writer
		w.scannedRecords(frameScanned, scanID, entries)
		in := reader{b: w.b}
		kind, f, ok := in.next()
		if id := f.uint(); !ok || kind != frameScanned || id != scanID {
			t.Fatalf("next() = type %d with scan id %d, %v; want %d with %d, true", kind, id, ok, frameScanned, scanID)
		}
		content := f.b
		if got := f.scannedRecords(nil); f.err != nil || !bytes.Equal(got, entries) {
			t.Fatalf("scannedRecords() = %x, %v; want %x", got, f.err, entries)
		}

		// Decode it again without its last byte.
		if n := len(content); n > 0 {
			cut := reader{b: content[:n-1]}
			if got := cut.scannedRecords(nil); cut.err == nil && bytes.Equal(got, entries) {
				t.Fatal("decoding without the last byte gave all records, want an error or other records")
			}
		}
	}
}
