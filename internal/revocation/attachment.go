package revocation

import "hash/crc32"

// An [Attachment] is a value that is stored with a revocation, so that a Redis client can read back what it has written
// to a key. This file has the stored format; attachment_write.go writes it and attachment_read.go reads it.
//
// A value is encrypted with a key stream derived from its name, and split into 8-byte pieces, each stored as a part
// (see parts.go). One more part, the head, holds the number of the current version. That number is in the paths of the
// version's pieces, and a merge keeps the highest one.
//
// A value that many names have is shared: it is stored once for their group, under a number from 0 to 999, its tag.
// Each deny carries that tag in the milliseconds of its time. docs/contributing/adr/0018 has the reasons.

// MaxAttachment is the largest size of the value of an [Attachment], in bytes: 4 KiB, and 8 bytes for the caller's own
// header.
const MaxAttachment = 4<<10 + 8

// maxSharedValueBytes is the largest size of a value that is stored once for many names.
const maxSharedValueBytes = 256

// classAttachment is the class of the records that store attachments. It merges like an unknown class: any 64-bit
// Value is accepted, and the larger one is kept.
const classAttachment Class = 128

// HoldsValue reports whether r stores a piece of an [Attachment] whose value belongs to one name alone. It is false for
// a value that is stored once for many names.
func (r *Revocation) HoldsValue() bool { return r.Class == classAttachment && r.part.unboundedCount }

const (
	// flagTagged is set in a deny whose attachment value is stored once for many names. The deny's Value (its time)
	// modulo tagCount is then the tag: the number under which that value is stored.
	flagTagged = 1 << 14
	// tagCount is the number of different tags, and so of the shared values that one group of names can have.
	tagCount = 1000
)

// tagged reports whether r is a deny whose time also identifies a shared attachment value ([flagTagged]).
func (r *Record) tagged() bool { return r.Class == ClassDeny && r.Flags&flagTagged != 0 }

// The root paths of the parts within a [namespace]. Each leads to a head, the part that selects the current version of
// a value. They are part of the on-disk format.
const (
	pathDenyValue    partPath = 101 + iota // the head of the value of a deny
	pathCutoffValue                        // the head of the value of a cutoff
	pathSharedValue                        // followed by a tag: the head of a shared value
	pathTagCollision                       // followed by a tag: the negated head, to detect two values with one tag
	pathGroupDefault                       // a timestamp, and the tag of the group's default value
	pathEnd                                // the end of a provisional record; not within a namespace
)

// versionSaltBits is the number of low bits in a value's version number (its head) that tell versions with the same
// timestamp apart. The bits above them are the timestamp in milliseconds.
const versionSaltBits = 21

// namespace derives the record keys and the key stream of the attachments for one name or group, one issuer and one
// fingerprint key.
type namespace struct {
	stateAfterName hashPrefix  // state of the keyed hash after the name, from which the key stream continues
	nameHash       Fingerprint // keyed hash of the name
	issuerHash     partPath    // hash of the issuer; 0 for writers that are not scoped to one
}

// namespaceOf returns the namespace of a name or group, for writers whose credential is not scoped to an issuer. start
// is the initial hash state of partShape under one fingerprint key.
func namespaceOf(start *sip, name string) (ns namespace) {
	p := start.asPrefix()
	ns.stateAfterName = p.with(&Value{kind: KindString, s: name})
	ns.nameHash = ns.stateAfterName.sum()
	return ns
}

// forIssuer returns the namespace for writers that are scoped to issuer, so that they cannot overwrite the values of
// other writers. The empty issuer leaves ns as it is.
func (ns namespace) forIssuer(issuer string) namespace {
	if issuer != "" {
		ns.issuerHash = partPath(ns.hash(Value{kind: KindString, s: issuer}).Lo)
	}
	return ns
}

// hash returns the keyed hash of the namespace's name followed by v.
func (ns *namespace) hash(v Value) Fingerprint {
	s := ns.stateAfterName.endWith(&v)
	return s.fingerprint()
}

// fingerprint returns the fingerprint of the part at a path.
func (ns *namespace) fingerprint(to partPath) Fingerprint {
	return Fingerprint{ns.nameHash.Hi ^ uint64(to^ns.issuerHash), ns.nameHash.Lo}
}

// keyStream returns the 8 bytes of key stream that encrypt the piece at a path.
func (ns *namespace) keyStream(piece partPath) uint64 {
	return ns.hash(Int(int64(piece ^ ns.issuerHash))).Hi
}

// valueHeaderSize is the size of the prefix of a stored value: its length and its checksum, two bytes each.
const valueHeaderSize = 4

// checksum returns the checksum in the header of a stored value. It lets a lookup notice that the pieces come from two
// different values, which concurrent writes gave the same version number.
func checksum(value []byte) uint16 { return uint16(crc32.ChecksumIEEE(value)) }
