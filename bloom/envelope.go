package bloom

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	library "github.com/bits-and-blooms/bloom/v3"
)

// The errors of [ReadFrom]. Other errors come from the reader.
var (
	// ErrFormat means that the data is not a filter, or is incomplete.
	ErrFormat = errors.New("bloom: not a filter")
	// ErrNewerVersion means that a later release has written the filter.
	ErrNewerVersion = errors.New("bloom: written by a newer version")
	// ErrTooLarge means that the filter exceeds the limit of the caller, or of the format.
	ErrTooLarge = errors.New("bloom: filter too large")
	// ErrChecksum means that the filter was damaged.
	ErrChecksum = errors.New("bloom: checksum mismatch")
)

const (
	magic   = "rvkbloom"
	version = 1

	headerSize        = 48 // bytes before the payload
	payloadHeaderSize = 24 // bytes of the payload before its bits: three 8-byte fields with the filter's dimensions
	checksumSize      = 4
	envelopeOverhead  = headerSize + payloadHeaderSize + checksumSize

	bufferSize = 16 << 10 // bytes read or written at once
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// encodedSize returns the number of bytes that WriteTo writes.
func (f *Filter) encodedSize() int64 { return envelopeOverhead + int64(f.m/8) }

// WriteTo writes the filter in its envelope, which the package comment describes. Keys added meanwhile may be missing.
func (f *Filter) WriteTo(w io.Writer) (int64, error) {
	if f.m == 0 {
		return 0, fmt.Errorf("%w: the zero Filter cannot be written", ErrSize)
	}

	meta := f.Meta() // Add sets the bits before it counts the key, so the bits read below include every counted key
	b := make([]byte, 0, bufferSize)
	b = append(b, magic...)
	for _, v := range [...]uint64{
		version, meta.KeyID, meta.Count, uint64(meta.AsOf), payloadHeaderSize + f.m/8, f.m, f.k, f.m,
	} {
		b = binary.BigEndian.AppendUint64(b, v)
	}

	// Write a snapshot of the bits through the buffer. No lock is held, so a slow writer blocks no other call.
	var written int64
	var sum uint32
	flush := func() error {
		sum = crc32.Update(sum, castagnoli, b)
		n, err := w.Write(b)
		written += int64(n)
		b = b[:0]
		return err
	}
	for _, word := range f.bits.freeze().BitSet().Words() {
		if len(b)+8 > bufferSize {
			if err := flush(); err != nil {
				return written, fmt.Errorf("write filter: %w", err)
			}
		}
		b = binary.BigEndian.AppendUint64(b, word)
	}
	if err := flush(); err != nil {
		return written, fmt.Errorf("write filter: %w", err)
	}

	n, err := w.Write(binary.BigEndian.AppendUint32(b, sum))
	written += int64(n)
	if err != nil {
		return written, fmt.Errorf("write filter: %w", err)
	}
	return written, nil
}

// ReadFrom reads a filter of at most limit bytes, including the envelope, and nothing after it. It checks all sizes
// before it reads the bits, and allocates in proportion to the data read, not to the size in the header. Errors match
// [ErrFormat], [ErrNewerVersion], [ErrTooLarge] or [ErrChecksum], or are those of r.
func ReadFrom(r io.Reader, limit int64) (*Filter, error) {
	in := checksumReader{r: r}
	f, size, err := in.readHeader()
	if err != nil {
		return nil, err
	}
	if size > limit {
		return nil, fmt.Errorf("%w: %d bytes, limit %d", ErrTooLarge, size, limit)
	}

	if err := in.readBits(f); err != nil {
		return nil, err
	}

	// Save the computed checksum first, because reading the envelope's checksum field also updates in.sum.
	want := in.sum
	var sum [checksumSize]byte
	if err := in.read(sum[:]); err != nil {
		return nil, err
	}
	if binary.BigEndian.Uint32(sum[:]) != want {
		return nil, ErrChecksum
	}
	return f, nil
}

// checksumReader computes the checksum of the data it reads.
type checksumReader struct {
	r   io.Reader
	sum uint32
}

func (in *checksumReader) read(b []byte) error {
	n, err := io.ReadFull(in.r, b)
	in.sum = crc32.Update(in.sum, castagnoli, b[:n])
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%w: %w", ErrFormat, io.ErrUnexpectedEOF)
	}
	if err != nil {
		return fmt.Errorf("read filter: %w", err)
	}
	return nil
}

// readHeader returns a filter without its bits, and the size of the whole envelope.
func (in *checksumReader) readHeader() (f *Filter, size int64, err error) {
	var b [headerSize + payloadHeaderSize]byte
	field := func(i int) uint64 { return binary.BigEndian.Uint64(b[8*i:]) }

	// Check the version before reading the rest, because a later version may have a shorter header.
	if err := in.read(b[:16]); err != nil {
		return nil, 0, err
	}
	if string(b[:8]) != magic || field(1) == 0 {
		return nil, 0, ErrFormat
	}
	if field(1) > version {
		return nil, 0, fmt.Errorf("%w: %d, known is %d", ErrNewerVersion, field(1), version)
	}

	if err := in.read(b[16:]); err != nil {
		return nil, 0, err
	}
	length := field(5)
	m := field(6)
	k := field(7)
	if m > maxPlatformBits {
		return nil, 0, fmt.Errorf("%w: %d bits, limit %d", ErrTooLarge, m, maxPlatformBits)
	}
	if err := checkSize(m, k); err != nil {
		return nil, 0, fmt.Errorf("%w: %w", ErrFormat, err)
	}
	if field(8) != m || length != payloadHeaderSize+m/8 {
		return nil, 0, fmt.Errorf("%w: %d bits in a set of %d and a payload of %d bytes",
			ErrFormat, m, field(8), length)
	}

	f = &Filter{m: m, k: k}
	f.SetLabel(field(2), int64(field(4)))
	f.count.Store(field(3))
	return f, f.encodedSize(), nil
}

// readBits reads the bits of f, and allocates memory only as data arrives. It avoids the library's ReadFrom, which
// would allocate whatever size the header claims.
func (in *checksumReader) readBits(f *Filter) error {
	total := int(f.m / 64)
	words := make([]uint64, 0, min(total, bufferSize/8))
	b := make([]byte, min(total*8, bufferSize))
	for len(words) < total {
		b = b[:min(len(b), 8*(total-len(words)))]
		if err := in.read(b); err != nil {
			return err
		}

		// Double the capacity as data arrives. This is done by hand, because append could exceed the final size.
		if len(words)+len(b)/8 > cap(words) {
			words = append(make([]uint64, 0, min(total, 2*cap(words))), words...)
		}
		for i := 0; i < len(b); i += 8 {
			words = append(words, binary.BigEndian.Uint64(b[i:]))
		}
	}

	f.bits.filter = library.From(words, uint(f.k))
	f.bits.freeze()
	return nil
}
