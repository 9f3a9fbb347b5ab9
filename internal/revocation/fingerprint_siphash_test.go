package revocation

import (
	"crypto/sha256"
	"encoding/binary"
	"strings"
	"testing"

	"github.com/dchest/siphash"
	"pgregory.net/rapid"
)

// Hashing values one by one from a saved state gives the same result as a reference SipHash library gives for the whole
// message as bytes.
func TestSipHashAgreesWithReferenceLibrary(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		key := Key(rapid.SliceOfN(rapid.Byte(), 16, 16).Draw(t, "key"))
		names := [16]byte(rapid.SliceOfN(rapid.Byte(), 16, 16).Draw(t, "names"))

		// Draw values, and encode them in input as Fingerprint documents it.
		input := names[:]
		var values []*Value
		for range rapid.IntRange(0, maxShapeNames).Draw(t, "values") {
			v := String(strings.Repeat("a", rapid.IntRange(0, MaxValueBytes).Draw(t, "long")))
			switch rapid.IntRange(0, 4).Draw(t, "kind") {
			case 0:
				v = Int(rapid.Int64().Draw(t, "integer"))
			case 1:
				v = Bool(rapid.Bool().Draw(t, "boolean"))
			case 2, 3:
				v = String(rapid.StringN(0, 40, MaxValueBytes).Draw(t, "text"))
			}
			values = append(values, &v)
			if v.kind == KindString {
				input = append(input, byte(v.kind), byte(len(v.s)>>8), byte(len(v.s)))
				input = append(input, v.s...)
			} else {
				input = append(input, byte(v.kind), 0, 8)
				input = binary.BigEndian.AppendUint64(input, uint64(v.n))
			}
		}

		hi, lo := siphash.Hash128(binary.LittleEndian.Uint64(key[:8]), binary.LittleEndian.Uint64(key[8:]), input)
		if got := newSip(key).afterAbsorbing(names).hash(values); got != (Fingerprint{hi, lo}) {
			t.Fatalf("hash of %d bytes = %x, want the library's %x %x", len(input), got, hi, lo)
		}
	})
}

// highOf, the shortcut for strings, hashes like the general code for every length of the string and every offset within
// a word.
func TestFusedStringHashAgreesWithGeneralHash(t *testing.T) {
	text := strings.Repeat("0123456789abcdefghi", 30)
	for before := range 8 {
		// A first value of 0 to 7 bytes puts the string at each offset within an 8-byte word.
		first := String(text[:before])
		start := newSip(testKey).asPrefix()
		p := start.with(&first)
		for n := 8; n <= MaxValueBytes; n++ {
			v := String(text[:n])
			var tail sip
			hi := p.highOf(v.s, &tail)
			if got, want := (Fingerprint{hi, tail.low()}), p.endWith(&v).fingerprint(); got != want {
				t.Fatalf("highOf(%d bytes after a value of %d) = %x, want %x", n, before, got, want)
			}
		}
	}
}

// The digest of a record is the SipHash of its bytes, under a key that is derived from the fingerprint key.
func TestDigestAgreesWithReferenceLibrary(t *testing.T) {
	key := sha256.Sum256(append([]byte("revokd digest\x00"), testKey[:]...))
	record := [RecordSize]byte{0: 1, 9: 2, RecordSize - 1: 3}
	_, lo := siphash.Hash128(binary.LittleEndian.Uint64(key[:8]), binary.LittleEndian.Uint64(key[8:16]), record[:])
	if got := testKey.Digest()(&record); got != lo {
		t.Errorf("Digest = %x, want the library's %x", got, lo)
	}
}

// BenchmarkSipHash compares this package's hash of an issuer and a user with that of the reference library.
func BenchmarkSipHash(b *testing.B) {
	iss, sub := String("https://id.example"), String("user-00000000000000000000000000000001")
	b.Run("own", func(b *testing.B) {
		s := newSip(Key{1}).afterAbsorbing([16]byte{})
		values := []*Value{&iss, &sub}
		for b.Loop() {
			benchSink += int(s.hash(values).Lo)
		}
	})
	b.Run("library", func(b *testing.B) { // the library gets the message as ready-made bytes
		buf := make([]byte, 16+6+len(iss.s)+len(sub.s))
		for b.Loop() {
			_, lo := siphash.Hash128(1, 2, buf)
			buf[20] = byte(lo)
		}
	})
}
