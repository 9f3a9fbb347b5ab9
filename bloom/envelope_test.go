package bloom

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"hash/crc32"
	"io"
	"math"
	"testing"
	"testing/iotest"

	library "github.com/bits-and-blooms/bloom/v3"

	"github.com/revokd/revokd/internal/testkit/alloctest"
)

// ampleLimit is a size limit for ReadFrom, in bytes, that is far above the size of the filters read with it.
const ampleLimit = 1 << 20

// smallFilter returns a filter of 128 bits with three keys, and its envelope: the bytes that WriteTo writes.
func smallFilter(tb testing.TB) (*Filter, []byte) {
	tb.Helper()
	f := mustFromSize(tb, 128, 3)
	f.SetLabel(0x1122334455667788, 1_795_521_600_000)
	for i := range uint64(3) {
		f.Add(i, i+1)
	}
	return f, encode(tb, f)
}

func encode(tb testing.TB, f *Filter) []byte {
	tb.Helper()
	var b bytes.Buffer
	n, err := f.WriteTo(&b)
	if err != nil {
		tb.Fatal(err)
	}
	if n != int64(b.Len()) || n != f.encodedSize() {
		tb.Fatalf("WriteTo() = %d, encodedSize() = %d; want the %d bytes written", n, f.encodedSize(), b.Len())
	}
	return b.Bytes()
}

// withChecksum returns a copy of an envelope with the correct checksum for its content.
func withChecksum(b []byte) []byte {
	body := b[:len(b)-checksumSize]
	return binary.BigEndian.AppendUint32(bytes.Clone(body), crc32.Checksum(body, castagnoli))
}

// isRefusal reports whether err is one of the errors with which ReadFrom refuses data.
func isRefusal(err error) bool {
	return errors.Is(err, ErrFormat) || errors.Is(err, ErrNewerVersion) ||
		errors.Is(err, ErrTooLarge) || errors.Is(err, ErrChecksum)
}

// ReadFrom restores the keys and the Meta that WriteTo has written, and reads nothing after the envelope.
func TestFilterSurvivesARoundTrip(t *testing.T) {
	for _, n := range []uint64{1, 100, 20_000, 300_000} {
		f := mustNew(t, n, 0.01)
		f.SetLabel(42, -5) // an arbitrary key id, and a negative time to test the sign
		for i := range n {
			f.Add(n, i)
		}
		b := encode(t, f)

		// Other data follows the envelope. The small filters arrive one byte at a time.
		rest := bytes.NewReader(append(bytes.Clone(b), "rest"...))
		in := io.Reader(rest)
		if n <= 100 {
			in = iotest.OneByteReader(rest)
		}
		g, err := ReadFrom(in, int64(len(b)))
		if err != nil {
			t.Fatal(err)
		}
		if rest.Len() != len("rest") {
			t.Errorf("%d keys: ReadFrom left %d bytes unread, want 4", n, rest.Len())
		}

		// The copy has the same Meta and keys, and encodes to the same bytes.
		if want := (Meta{KeyID: 42, AsOf: -5, Count: n}); f.Meta() != want || g.Meta() != want {
			t.Errorf("Meta() = %+v before and %+v after the round trip, want %+v", f.Meta(), g.Meta(), want)
		}
		for i := range n {
			if !g.Has(n, i) {
				t.Fatalf("%d keys: Has(key %d) = false, want true", n, i)
			}
		}
		if !bytes.Equal(encode(t, g), b) {
			t.Errorf("%d keys: WriteTo gives other bytes after a round trip, want the same", n)
		}
	}
}

// A known filter is written as exactly these bytes, because programs in other languages parse them.
func TestEnvelopeHasTheDocumentedLayout(t *testing.T) {
	_, b := smallFilter(t)
	want := "72766b626c6f6f6d" + // magic
		"0000000000000001" + // version
		"1122334455667788" + // key id
		"0000000000000003" + // keys added
		"000001a20d6d5a00" + // as of
		"0000000000000028" + // length of the payload
		"0000000000000080" + // m, the number of bits
		"0000000000000003" + // k, the bits per key
		"0000000000000080" + // m again
		"0000001000010005" + "0044040100000200" + // the bits
		"a48d3ddb" // checksum
	if got := hex.EncodeToString(b); got != want {
		t.Errorf("WriteTo wrote\n%s, want\n%s", got, want)
	}
}

// The bits-and-blooms library can read the payload of an envelope, and then gives the same answers.
func TestLibraryReadsThePayload(t *testing.T) {
	f := mustNew(t, 5000, 0.01)
	for i := range uint64(5000) {
		f.Add(i, ^i)
	}
	b := encode(t, f)
	var lib library.BloomFilter
	if _, err := lib.ReadFrom(bytes.NewReader(b[headerSize : len(b)-checksumSize])); err != nil {
		t.Fatal(err)
	}

	// The first 5000 of these keys were added, and the rest were not.
	for i := range uint64(20_000) {
		if got, want := lib.Test(key(i, ^i)), f.Has(i, ^i); got != want {
			t.Fatalf("library: Test(key %d) = %t, want %t like Has", i, got, want)
		}
		if i < 5000 && !lib.Test(key(i, ^i)) {
			t.Fatalf("library: Test(added key %d) = false, want true", i)
		}
	}
	if lib.Cap() != uint(f.M()) || lib.K() != uint(f.k) {
		t.Errorf("library: Cap() = %d, K() = %d; want %d, %d", lib.Cap(), lib.K(), f.M(), f.k)
	}
}

// A payload that the bits-and-blooms library has written gives the same answers here, and is written back unchanged.
func TestReadsWhatTheLibraryWrites(t *testing.T) {
	lib := library.From(make([]uint64, 1000), 7)
	for i := range uint64(5000) {
		lib.Add(key(i, ^i))
	}
	var payload bytes.Buffer
	if _, err := lib.WriteTo(&payload); err != nil {
		t.Fatal(err)
	}

	// Wrap the payload in the header of an empty filter of the same size, and a checksum.
	f := mustFromSize(t, 64000, 7) // the same 1000 words of 64 bits
	b := append(encode(t, f)[:headerSize], payload.Bytes()...)
	f, err := ReadFrom(bytes.NewReader(withChecksum(append(b, 0, 0, 0, 0))), math.MaxInt64)
	if err != nil {
		t.Fatal(err)
	}

	for i := range uint64(20_000) {
		if got, want := f.Has(i, ^i), lib.Test(key(i, ^i)); got != want {
			t.Fatalf("Has(key %d) = %t, want %t like the library", i, got, want)
		}
	}
	if again := encode(t, f); !bytes.Equal(again[headerSize:len(again)-checksumSize], payload.Bytes()) {
		t.Error("WriteTo wrote another payload than the library, want the same bytes")
	}
}

// ReadFrom refuses every proper prefix of an encoded filter (an envelope) as incomplete.
func TestTruncatedEnvelopeIsRefused(t *testing.T) {
	_, b := smallFilter(t)
	for n := range b {
		_, err := ReadFrom(bytes.NewReader(b[:n]), ampleLimit)
		if !errors.Is(err, ErrFormat) || !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("ReadFrom(%d of %d bytes) = %v, want ErrFormat and io.ErrUnexpectedEOF", n, len(b), err)
		}
	}
}

// An envelope with any one bit flipped is refused. After the headers, it is the checksum that detects it.
func TestFlippedBitIsDetected(t *testing.T) {
	_, b := smallFilter(t)
	for i := range 8 * len(b) {
		c := bytes.Clone(b)
		c[i/8] ^= 1 << (i % 8)
		f, err := ReadFrom(bytes.NewReader(c), ampleLimit)
		if f != nil || !isRefusal(err) {
			t.Errorf("ReadFrom with bit %d of byte %d flipped = %v, want a refusal and no filter", i%8, i/8, err)
		}
		if i/8 >= headerSize+payloadHeaderSize && !errors.Is(err, ErrChecksum) {
			t.Errorf("ReadFrom with bit %d of byte %d flipped = %v, want ErrChecksum", i%8, i/8, err)
		}
	}
}

// A header with invalid or contradictory fields is refused, even if the checksum is correct.
func TestInconsistentHeaderIsRefused(t *testing.T) {
	// These are offsets of fields in the envelope. length is that of the payload, 24 + m/8. m is the number of bits,
	// again is its second copy, and k is the bits per key. The intact filter has m = 128 and length = 40.
	const length, m, k, again = 40, 48, 56, 64

	for name, test := range map[string]struct {
		set  map[int]uint64 // the fields to overwrite, by offset
		want error
	}{
		"wrong magic":         {map[int]uint64{0: 1}, ErrFormat},
		"version 0":           {map[int]uint64{8: 0}, ErrFormat},
		"version 2":           {map[int]uint64{8: 2}, ErrNewerVersion},
		"m 0":                 {map[int]uint64{m: 0, again: 0, length: 24}, ErrFormat},
		"m no multiple of 64": {map[int]uint64{m: 127, again: 127}, ErrFormat},
		"k 0":                 {map[int]uint64{k: 0}, ErrFormat},
		"k 65":                {map[int]uint64{k: 65}, ErrFormat},
		"m beyond the bits":   {map[int]uint64{m: 1 << 20}, ErrFormat},
		"m larger, same bits": {map[int]uint64{m: 192, length: 48}, ErrFormat},
		"bits beyond m":       {map[int]uint64{again: 1 << 20}, ErrFormat},
		"payload too short":   {map[int]uint64{length: 39}, ErrFormat},
		"payload too long":    {map[int]uint64{length: 41}, ErrFormat},
		"far too many bits":   {map[int]uint64{m: 1 << 63, again: 1 << 63, length: 24 + 1<<60}, ErrTooLarge},
		"m wraps":             {map[int]uint64{m: math.MaxUint64, again: math.MaxUint64}, ErrTooLarge},
		"beyond the limit":    {map[int]uint64{m: 1 << 30, again: 1 << 30, length: 24 + 1<<27}, ErrTooLarge},
	} {
		_, b := smallFilter(t)
		for offset, value := range test.set {
			binary.BigEndian.PutUint64(b[offset:], value)
		}
		if f, err := ReadFrom(bytes.NewReader(withChecksum(b)), ampleLimit); f != nil || !errors.Is(err, test.want) {
			t.Errorf("%s: ReadFrom() = %v, want %v and no filter", name, err, test.want)
		}
	}
}

// ReadFrom accepts an envelope of exactly the limit, and refuses a larger one.
func TestReadFromEnforcesItsLimit(t *testing.T) {
	_, b := smallFilter(t)
	if _, err := ReadFrom(bytes.NewReader(b), int64(len(b))); err != nil {
		t.Errorf("ReadFrom with the exact size as the limit = %v, want nil", err)
	}
	for _, limit := range []int64{int64(len(b)) - 1, 0, -1} {
		if _, err := ReadFrom(bytes.NewReader(b), limit); !errors.Is(err, ErrTooLarge) {
			t.Errorf("ReadFrom(%d bytes, limit %d) = %v, want ErrTooLarge", len(b), limit, err)
		}
	}
}

// ReadFrom accepts the header of the largest filter, and goes on to read its bits. It refuses one word more at once.
func TestReadFromAcceptsTheLargestSize(t *testing.T) {
	const payloadLength, bits, bitsAgain = 40, 48, 64 // the offsets of fields

	for m, want := range map[uint64]error{maxPlatformBits: io.ErrUnexpectedEOF, maxPlatformBits + 64: ErrTooLarge} {
		_, b := smallFilter(t)
		for offset, value := range map[int]uint64{payloadLength: 24 + m/8, bits: m, bitsAgain: m} {
			binary.BigEndian.PutUint64(b[offset:], value)
		}
		if _, err := ReadFrom(bytes.NewReader(b), math.MaxInt64); !errors.Is(err, want) {
			t.Errorf("ReadFrom(the start of a filter of %d bits) = %v, want %v", m, err, want)
		}
	}
}

// ReadFrom returns an error of its reader, and does not report it as an invalid filter.
func TestReadFromReturnsTheReadersError(t *testing.T) {
	_, b := smallFilter(t)
	broken := errors.New("broken")
	for n := range b {
		_, err := ReadFrom(io.MultiReader(bytes.NewReader(b[:n]), iotest.ErrReader(broken)), ampleLimit)
		if !errors.Is(err, broken) || isRefusal(err) {
			t.Errorf("ReadFrom(a reader that fails after %d bytes) = %v, want only the reader's error", n, err)
		}
	}
}

// WriteTo returns the writer's error, and the number of bytes that the writer has accepted.
func TestWriteToReturnsTheWritersError(t *testing.T) {
	f, _ := smallFilter(t)
	broken := errors.New("broken")
	for _, after := range []int{0, 1} {
		w := &failingWriter{after: after, err: broken}
		if n, err := f.WriteTo(w); !errors.Is(err, broken) || n != w.taken {
			t.Errorf("WriteTo(a writer that fails in call %d) = %d, %v; want %d, %v", after+1, n, err, w.taken, broken)
		}
	}
}

// failingWriter lets the given number of writes succeed. Later ones accept half of their data and return err.
type failingWriter struct {
	after int
	err   error
	taken int64
}

func (w *failingWriter) Write(b []byte) (int, error) {
	if w.after == 0 {
		w.taken += int64(len(b) / 2)
		return len(b) / 2, w.err
	}
	w.after--
	w.taken += int64(len(b))
	return len(b), nil
}

// If a header announces a gigabyte, ReadFrom allocates only in proportion to the data that arrives.
func TestReadFromAllocatesOnlyForReceivedData(t *testing.T) {
	huge := mustFromSize(t, 64, 7)
	head := encode(t, huge)[:headerSize+payloadHeaderSize]

	// Make the header announce 2^33 bits, which is 1 GiB. The constants are the offsets of its fields.
	const payloadLength, bits, bitsAgain = 40, 48, 64
	for offset, value := range map[int]uint64{payloadLength: 24 + 1<<30, bits: 1 << 33, bitsAgain: 1 << 33} {
		binary.BigEndian.PutUint64(head[offset:], value)
	}

	for _, sent := range []int{0, 1000, 100_000, 10_000_000} {
		b := append(bytes.Clone(head), make([]byte, sent)...)
		var err error
		got := alloctest.Bytes(func() { _, err = ReadFrom(bytes.NewReader(b), math.MaxInt64) })
		if !errors.Is(err, ErrFormat) {
			t.Errorf("ReadFrom(%d bytes of a gigabyte) = %v, want ErrFormat", sent, err)
		}
		// Allow four times the input for a slice that doubles as it grows, and 64 KiB for fixed buffers.
		if limit := uint64(4*len(b) + 64<<10); got > limit {
			t.Errorf("ReadFrom(%d bytes) allocates %d bytes, want at most %d", len(b), got, limit)
		}
	}
}

// ReadFrom allocates a bounded amount for any input. It either refuses it, or returns a usable filter that encodes to
// the same bytes.
func FuzzReadFrom(f *testing.F) {
	_, b := smallFilter(f)
	f.Add(b)
	f.Add(b[:len(b)-1])
	f.Add(append(bytes.Clone(b), 1))
	f.Add([]byte(magic))
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, b []byte) {
		checkReadFrom(t, b)
		if len(b) > checksumSize {
			checkReadFrom(t, withChecksum(b)) // random data would almost never have the correct checksum
		}
	})
}

func checkReadFrom(t *testing.T, b []byte) {
	t.Helper()
	const limit = 1 << 16
	var filter *Filter
	var err error
	r := bytes.NewReader(b)
	got := alloctest.Bytes(func() { filter, err = ReadFrom(r, limit) })
	if allowed := uint64(4*len(b) + 256<<10); got > allowed { // the fuzzer itself allocates too
		t.Fatalf("ReadFrom(%d bytes) allocates %d bytes, want at most %d", len(b), got, allowed)
	}

	if err != nil {
		if filter != nil || !isRefusal(err) {
			t.Fatalf("ReadFrom() = %v, want one of its documented errors and no filter", err)
		}
		return
	}

	read := len(b) - r.Len()
	if read > limit {
		t.Fatalf("ReadFrom read %d bytes, want at most %d", read, limit)
	}
	if again := encode(t, filter); !bytes.Equal(again, b[:read]) {
		t.Fatalf("WriteTo after ReadFrom(%x) wrote %x, want the same bytes", b[:read], again)
	}
	filter.Add(1, 2)
	if !filter.Has(1, 2) {
		t.Fatal("Has after Add = false, want true")
	}
}
