package revocation

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
)

// maxKeyNumber limits the number of keys in the life of a cluster. A record has one byte for the number, and numbers
// are never reused.
const maxKeyNumber = 255

// Ring is the key ring of a cluster, which allows its fingerprint key to be rotated. New records are made under the
// primary key. There can be one more key, whose records are still found. A Ring is immutable, and the zero Ring has no
// keys.
//
// Each key has a number, which records carry in one byte. The first key has the number 0. A number is never given to
// another key, so a record cannot be mistaken for one of a removed key. The two numbers of a ring differ in their
// lowest bit, which is the index at which the ring holds the key: its key slot.
//
// Nodes may change the ring concurrently. They converge by adopting the ring that is larger by [Ring.Compare]. That
// order looks first at how often a key became primary, so a concurrent change never drops a key that has records.
type Ring struct {
	name           KeyID      // id of the first key; it never changes
	primaryChanges uint32     // how often a key has become the primary one
	changes        uint32     // how often a key was added, made primary or dropped
	lastNumber     uint8      // the largest key number assigned so far
	primary        uint8      // number of the primary key
	keys           [2]ringKey // indexed by the lowest bit of the key number
}

// ringKey is a secret key with its number, as a [Ring] holds it.
type ringKey struct {
	key    Key // zero: the slot is empty
	number uint8
}

// RingKey describes a key of a [Ring].
type RingKey struct {
	ID      KeyID // identifies the key without revealing it
	Number  uint8 // what records carry to say that they are under this key
	Primary bool  // new records are made under it
}

// NewRing returns the ring of a cluster that has had no other key.
func NewRing(first Key) Ring { return Ring{name: first.ID(), keys: [2]ringKey{{key: first}}} }

// Name returns the id of the cluster's first key. It identifies the cluster, and stays the same after that key is
// dropped.
func (r Ring) Name() KeyID { return r.name }

// Single reports whether the cluster has had one key only.
func (r Ring) Single() bool { return r.changes == 0 }

// Keys returns the keys, the primary one first.
func (r Ring) Keys() []RingKey {
	var list []RingKey
	for _, slot := range [2]uint8{r.primary & 1, 1 - r.primary&1} {
		if k := &r.keys[slot]; k.key != (Key{}) {
			list = append(list, RingKey{k.key.ID(), k.number, k.number == r.primary})
		}
	}
	return list
}

// hasKeyNumber reports whether the ring has a key with this number.
func (r *Ring) hasKeyNumber(number uint8) bool {
	k := &r.keys[number&1]
	return k.number == number && k.key != (Key{})
}

// Had reports whether a key number is used up: its key was dropped, or the number was skipped. No live record has such
// a number, because a key is dropped only after all its records have expired.
func (r Ring) Had(number uint8) bool { return number <= r.lastNumber && !r.hasKeyNumber(number) }

// Has reports whether the ring has the key with this number and id.
func (r Ring) Has(number uint8, id KeyID) bool {
	return r.hasKeyNumber(number) && r.keys[number&1].key.ID() == id
}

// Add returns the ring with another key, which is not primary yet. Errors are *FieldError.
func (r Ring) Add(k Key) (Ring, error) {
	// The new key goes into the slot that the primary key does not use, and gets the next number that fits this slot.
	other := 1 - r.primary&1
	next := int(r.lastNumber) + 1
	if next&1 != int(other) {
		next++
	}

	switch {
	case k == Key{}:
		return r, &FieldError{Field: "key", Kind: "out_of_range", ValueKind: "bytes", Limit: "16 random bytes"}
	case r.keys[other].key != Key{}:
		return r, &FieldError{Field: "key", Kind: "conflict", Limit: "at most 2 keys: drop one first"}
	case r.keys[1-other].key == k || r.name == k.ID():
		return r, &FieldError{Field: "key", Kind: "conflict", Limit: "must be new to the cluster"}
	case next > maxKeyNumber:
		return r, &FieldError{Field: "key", Kind: "out_of_range", Limit: "at most 255 keys in the life of a cluster"}
	}

	r.keys[other] = ringKey{k, uint8(next)}
	r.lastNumber = uint8(next)
	r.changes++
	return r, nil
}

// Use returns the ring in which the non-primary key, which must have this id, has become primary. Errors are
// *FieldError.
func (r Ring) Use(id KeyID) (Ring, error) {
	k, err := r.nonPrimaryKey(id)
	if err != nil {
		return r, err
	}
	r.primary = k.number
	r.primaryChanges++
	r.changes++
	return r, nil
}

// Drop returns the ring without the non-primary key, which must have this id. No record under it may be live. Errors
// are *FieldError.
func (r Ring) Drop(id KeyID) (Ring, error) {
	k, err := r.nonPrimaryKey(id)
	if err != nil {
		return r, err
	}
	r.keys[k.number&1] = ringKey{}
	r.changes++
	return r, nil
}

// nonPrimaryKey returns the key that is not primary, or a *FieldError if the ring has no such key with this id.
func (r *Ring) nonPrimaryKey(id KeyID) (ringKey, error) {
	k := r.keys[1-r.primary&1]
	switch {
	case r.keys[r.primary&1].key.ID() == id:
		return k, &FieldError{Field: "key", Kind: "conflict", Limit: "must be the other key: this one is in use"}
	case k.key == Key{} || k.key.ID() != id:
		return k, &FieldError{Field: "key", Kind: "missing", Limit: "must be the id of a key in the ring"}
	}
	return k, nil
}

// Compare orders the rings of a cluster. Of two rings, nodes adopt the larger.
func (r Ring) Compare(o Ring) int {
	return cmp.Or(
		cmp.Compare(r.primaryChanges, o.primaryChanges),
		cmp.Compare(r.changes, o.changes),
		bytes.Compare(r.appendBinary(nil), o.appendBinary(nil)),
	)
}

// statesAfterNames returns [Key.stateAfterNames] for each key, indexed like r.keys. An empty slot gets the zero state.
func (r *Ring) statesAfterNames(names []string) (s [2]sip) {
	for slot := range r.keys {
		if k := r.keys[slot].key; k != (Key{}) {
			s[slot] = k.stateAfterNames(names)
		}
	}
	return s
}

// A ring is encoded as these fields, each shown with its size in bytes:
//
//	version 1 | name 8 | uses 4 | changes 4 | last 1 | primary 1 | n 1 | n times: number 1, key 16
//
// Numbers are big-endian, and the primary key comes first.
const (
	ringEncodingVersion = 1
	ringHeaderSize      = 20 // bytes before the first key
	ringKeySize         = 17 // bytes of one key with its number
)

// appendBinary appends the encoding of r to b.
func (r Ring) appendBinary(b []byte) []byte {
	b = append(b, ringEncodingVersion)
	b = binary.BigEndian.AppendUint64(b, uint64(r.name))
	b = binary.BigEndian.AppendUint32(b, r.primaryChanges)
	b = binary.BigEndian.AppendUint32(b, r.changes)
	keys := r.Keys()
	b = append(b, r.lastNumber, r.primary, byte(len(keys)))
	for _, k := range keys {
		b = append(b, k.Number)
		b = append(b, r.keys[k.Number&1].key[:]...)
	}
	return b
}

// MarshalBinary returns the encoded ring with its secret keys. The error is always nil.
func (r Ring) MarshalBinary() ([]byte, error) { return r.appendBinary(nil), nil }

// ParseRing decodes a ring. Errors match [ErrKey] and contain no key.
func ParseRing(b []byte) (Ring, error) {
	bad := func(why string) (Ring, error) { return Ring{}, fmt.Errorf("%w: malformed ring: %s", ErrKey, why) }
	if len(b) < ringHeaderSize || b[0] != ringEncodingVersion {
		return bad("truncated or of another version")
	}

	r := Ring{
		name:           KeyID(binary.BigEndian.Uint64(b[1:])),
		primaryChanges: binary.BigEndian.Uint32(b[9:]),
		changes:        binary.BigEndian.Uint32(b[13:]),
		lastNumber:     b[17],
		primary:        b[18],
	}

	n := int(b[19])
	if n < 1 || n > 2 || len(b) != ringHeaderSize+n*ringKeySize {
		return bad("must have 1 or 2 keys")
	}
	for b = b[ringHeaderSize:]; len(b) > 0; b = b[ringKeySize:] {
		k := ringKey{key: Key(b[1:ringKeySize]), number: b[0]}
		if k.key == (Key{}) || k.number > r.lastNumber ||
			r.keys[k.number&1].key != (Key{}) || k.key == r.keys[1-k.number&1].key {
			return bad("a key occurs twice or has no number")
		}
		r.keys[k.number&1] = k
	}

	switch {
	case !r.hasKeyNumber(r.primary):
		return bad("no primary key")
	case r.hasKeyNumber(0) && r.keys[0].key.ID() != r.name:
		return bad("the first key does not match the name")
	case r.primaryChanges > r.changes || r.Single() && r.lastNumber > 0:
		return bad("counters")
	}
	return r, nil
}

// String describes the ring without revealing its keys.
func (r Ring) String() string {
	return fmt.Sprintf("ring %s of %d keys, change %d", r.name, len(r.Keys()), r.changes)
}
