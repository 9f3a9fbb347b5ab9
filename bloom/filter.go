package bloom

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"sync/atomic"

	library "github.com/bits-and-blooms/bloom/v3"
)

// Limits of a [Filter].
const (
	// MaxBits is the largest size of a filter, 8 GiB.
	MaxBits = 1 << 36
	// MaxBitsPerKey is the largest number of bits that a key sets.
	MaxBitsPerKey = 64
)

// maxPlatformBits is the largest size of a filter on this platform. It is below MaxBits on 32-bit platforms, because
// the bits-and-blooms library, which stores the bits, counts them in a uint.
const maxPlatformBits uint64 = min(MaxBits, math.MaxUint&^63)

// ErrSize means that a size is out of range.
var ErrSize = errors.New("bloom: size out of range")

// Filter is a Bloom filter that can be sent to other programs. Create it with [FromSize] or [ReadFrom]. The zero
// Filter excludes nothing: Has always returns true, Add does nothing, and WriteTo fails.
type Filter struct {
	bits  syncFilter
	m     uint64                // number of bits, a multiple of 64; 0 only in the zero Filter
	k     uint64                // number of bits that a key sets
	count atomic.Uint64         // calls of Add; incremented after the key's bits are set
	label atomic.Pointer[label] // nil until SetLabel is called
}

// label holds the fields of [Meta] that SetLabel replaces together.
type label struct {
	keyID uint64
	asOf  int64
}

// Meta describes a filter.
type Meta struct {
	KeyID uint64 // id of the secret that the keys were hashed with
	AsOf  int64  // the filter has every key that existed at this time, in Unix milliseconds
	Count uint64 // keys added; a key that was added twice counts twice
}

// FromSize returns an empty filter of m bits. Each key sets k of them. m must be a multiple of 64 up to [MaxBits] and k
// 1 to [MaxBitsPerKey]; otherwise the error matches [ErrSize].
func FromSize(m, k uint64) (*Filter, error) {
	if err := checkSize(m, k); err != nil {
		return nil, err
	}
	return &Filter{bits: syncFilter{filter: library.From(make([]uint64, m/64), uint(k))}, m: m, k: k}, nil
}

func checkSize(m, k uint64) error {
	if m == 0 || m%64 != 0 || m > maxPlatformBits {
		return fmt.Errorf("%w: %d bits, limit a multiple of 64 up to %d", ErrSize, m, maxPlatformBits)
	}
	if k == 0 || k > MaxBitsPerKey {
		return fmt.Errorf("%w: %d bits per key, limit 1 to %d", ErrSize, k, uint64(MaxBitsPerKey))
	}
	return nil
}

// Add adds a key. Has returns true for the key as soon as Add has returned.
func (f *Filter) Add(hi, lo uint64) {
	if f.m != 0 {
		f.bits.add(keyBytes(hi, lo))
	}
	f.count.Add(1)
}

// Has returns false if the key was certainly not added, and true if it may have been.
func (f *Filter) Has(hi, lo uint64) bool { return f.m == 0 || f.bits.test(keyBytes(hi, lo)) }

// keyBytes encodes a key as the 16 bytes that the library hashes. It is inlined, so it does not allocate.
func keyBytes(hi, lo uint64) []byte {
	var b [16]byte
	binary.BigEndian.PutUint64(b[:8], hi)
	binary.BigEndian.PutUint64(b[8:], lo)
	return b[:]
}

// M returns the number of bits.
func (f *Filter) M() uint64 { return f.m }

// SetLabel sets the id of the secret that the keys were hashed with, and the time in Unix milliseconds up to which the
// filter is complete. If the filter is filled by scanning a live table, asOf must be a time from before the scan.
func (f *Filter) SetLabel(keyID uint64, asOf int64) { f.label.Store(&label{keyID, asOf}) }

// Meta returns the description of the filter.
func (f *Filter) Meta() Meta {
	m := Meta{Count: f.count.Load()}
	if l := f.label.Load(); l != nil {
		m.KeyID = l.keyID
		m.AsOf = l.asOf
	}
	return m
}
