// Package bloom implements Bloom filters for 128-bit keys. Keys are opaque to it and do not expire.
//
// A Bloom filter answers "certainly not" or "maybe". A key that was added always gives "maybe". Any other key gives it
// with a probability that depends on the size of the filter. Keys must be well mixed. If their owners are not trusted,
// make the keys with a keyed hash.
//
// The package has two kinds of filters. Segments are for the hot path of a table in the same process: a lookup reads
// one cache line. A [Filter] can be sent to other programs. It is built on github.com/bits-and-blooms/bloom/v3, whose
// layout is easy to read in other languages, and adds an envelope and safe concurrent use.
//
//	f, err := bloom.FromSize(16_000_000, 11) // for a million keys, one false "maybe" in two thousand
//	f.Add(hi, lo)
//	f.Has(hi, lo)                            // true
//
// # The envelope
//
// [Filter.WriteTo] writes the envelope and [ReadFrom] reads it. Integers are big-endian.
//
//	offset  bytes
//	     0      8  magic, the ASCII letters "rvkbloom"
//	     8      8  version, 1
//	    16      8  key id: the secret that the keys were made with; keys made with another secret do not match
//	    24      8  count: keys added
//	    32      8  as of: Unix time in milliseconds for which the filter is complete, signed
//	    40      8  length of the payload, 24 + m/8
//	    48      8  m, the number of bits, a multiple of 64   | the payload: exactly what WriteTo
//	    56      8  k, the number of bits per key, 1 to 64    | and ReadFrom of the library write
//	    64      8  m again                                   | and read; bit i is bit i mod 64
//	    72    m/8  the bits, as m/64 words                   | of word i/64
//	72+m/8      4  CRC-32C (Castagnoli) of everything before
//
// A key sets k bits. Let (h0, h1) be the MurmurHash3 x64-128 with seed 0 of the 16 bytes hi, lo, and (h2, h3) that of
// the same bytes followed by a byte 1. Then bit number i, modulo 2^64 and then modulo m, is
//
//	h[i mod 2] + i * h[2 + ((i + i mod 2) mod 4) / 2]
//
// The checksum detects accidents, not forgery. Accept filters only over a channel that you trust.
//
// # Concurrency
//
// All methods of [Filter] may be called concurrently. Has allocates nothing. A filter is meant to be filled first and
// queried afterwards: while keys are being added, Add and Has share a mutex. Has is wait-free after ReadFrom, WriteTo,
// or about M/64 lookups without an Add. The next Add then copies the bits once.
package bloom
