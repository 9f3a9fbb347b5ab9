package revocation

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"

	"github.com/revokd/revokd/ttlstore"
)

// Key is the secret that a cluster's fingerprints are hashed with. All nodes and clients of the cluster share it.
// Anybody who has the key can guess the value of a claim and test the guess against a record.
type Key [16]byte

// KeyID identifies a key without revealing it.
type KeyID uint64

// ID returns the id of the key: the first bytes of a SHA-256.
func (k Key) ID() KeyID {
	sum := sha256.Sum256(append([]byte("revokd key\x00"), k[:]...))
	return KeyID(binary.BigEndian.Uint64(sum[:]))
}

// String returns the id as 16 hexadecimal digits.
func (id KeyID) String() string {
	var b [8]byte
	binary.BigEndian.PutUint64(b[:], uint64(id))
	return hex.EncodeToString(b[:])
}

// Fingerprint is the key of a record: a keyed hash of a match, together with the [Class] and the [Shape] of its rule.
//
// It is SipHash-2-4-128 under the cluster's [Key]. The input is
//
//	SHA-256("revokd names" | names)[:16] | for each name in order: type (1 byte) | length (2 bytes) | value
//
// Because SipHash is a pseudorandom function (PRF), somebody who chooses claim values cannot produce another user's
// fingerprint. That hash is the base fingerprint. A constant for the shape and the class, the tweak, is XORed into it,
// so one hash serves every rule over the same claims.
type Fingerprint struct{ Hi, Lo uint64 }

// Xor returns the XOR of two fingerprints.
func (f Fingerprint) Xor(t Fingerprint) Fingerprint { return Fingerprint{f.Hi ^ t.Hi, f.Lo ^ t.Lo} }

// storeKey returns f as a key of the store.
func (f Fingerprint) storeKey() ttlstore.Key { return ttlstore.Key{Hi: f.Hi, Lo: f.Lo} }

// fingerprint returns the fingerprint, under the key k, of the rule with the match m and this shape and class.
func (k Key) fingerprint(m Match, s Shape, class Class) Fingerprint {
	return k.stateAfterNames(s.Names).hash(m.values()).Xor(tweak(s, class.group()))
}

// values returns the values of m in the order of their claim names.
func (m Match) values() []*Value {
	values := make([]*Value, len(m.claims))
	for i := range m.claims {
		values[i] = &m.claims[i].value
	}
	return values
}

// namesHashSize is the length in bytes of the start of the hash input, a collision-resistant hash of the claim names.
const namesHashSize = 16

// stateAfterNames returns the SipHash state after absorbing the claim names.
func (k Key) stateAfterNames(names []string) sip {
	sum := sha256.Sum256(appendNames([]byte("revokd names\x00"), names))
	return newSip(k).afterAbsorbing([namesHashSize]byte(sum[:]))
}

// tweak returns the constant that is XORed into the hash of a match, so that different rules for the same claim values,
// such as a cutoff and a block, get different records. group is the [Class.group] of the rule.
func tweak(s Shape, group Class) Fingerprint {
	sum := s.sum("revokd tweak" + string(rune(group)) + "\x00")
	return Fingerprint{binary.BigEndian.Uint64(sum[:8]), binary.BigEndian.Uint64(sum[8:16])}
}

// Digest returns a keyed hash function for encoded records, whose key is derived from k. Replicas compare sums of these
// hashes to find out where their records differ (anti-entropy).
func (k Key) Digest() func(*[RecordSize]byte) uint64 {
	sum := sha256.Sum256(append([]byte("revokd digest\x00"), k[:]...))
	s := newSip(Key(sum[:16]))
	return func(b *[RecordSize]byte) uint64 {
		var words [RecordSize / 8]uint64
		for i := range words {
			words[i] = binary.LittleEndian.Uint64(b[8*i:])
		}
		return s.sum(words[:], RecordSize<<56).Lo
	}
}
