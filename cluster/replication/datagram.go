package replication

import (
	"crypto/ed25519"
	"fmt"
)

const (
	// maxDatagramBytes is the size limit of a signed datagram in bytes. It leaves room in a UDP packet for the
	// encryption and the cluster label that the gossip layer adds.
	maxDatagramBytes = 1024
	// datagramOverhead bounds the size of a signed datagram without its node name, records and definitions.
	datagramOverhead = ed25519.SignatureSize + 2 + 8 + 8 + 6 + 1 + 1 + 1
)

// A Datagram carries consecutive records of one node by gossip. Its encoding is an Ed25519 signature, followed by the
// signed fields in the order of the struct below. The records and the definitions are each preceded by their count.
// Later versions may add fields at the end.
//
// Its methods do not use the replica, so the host can sign and verify without holding its lock.
type Datagram struct {
	node        string
	serial      uint64 // rises by one with each datagram that the node sends; restarts with the node
	origin      OriginID
	firstSeq    uint64   // sequence number of the first record
	endsWrite   bool     // the datagram does not end in the middle of a write of several records
	records     []byte   // encoded records of RecordSize bytes each
	definitions []string // the schemas that these records refer to

	signed      []byte            // the encoding, if the datagram was parsed
	verifiedKey ed25519.PublicKey // the key that Verify has accepted
}

// ParseDatagram decodes a signed datagram without verifying it. It retains b. The error matches [ErrProtocol].
func ParseDatagram(b []byte) (*Datagram, error) {
	if len(b) > maxDatagramBytes {
		return nil, fmt.Errorf("%w: a datagram of %d bytes, limit %d", ErrProtocol, len(b), maxDatagramBytes)
	}

	in := reader{b: b}
	in.take(ed25519.SignatureSize)
	d := &Datagram{signed: b, node: in.string(maxNameBytes), serial: in.fixed64(), origin: OriginID(in.fixed64())}
	d.firstSeq = in.uintUpTo(MaxNumber)
	d.endsWrite = in.flag()
	d.records = in.take(in.count(RecordSize) * RecordSize)
	for range in.count(1) {
		d.definitions = append(d.definitions, in.string(maxDefinitionBytes))
	}

	if d.origin < lanes || d.firstSeq == 0 || len(d.records) == 0 || d.lastSeq() > MaxNumber {
		in.fail("datagram")
	}
	if in.err != nil {
		return nil, in.err
	}
	return d, nil
}

// Node returns the name of the node that wrote the records, as the datagram states it.
func (d *Datagram) Node() string { return d.node }

// Bytes returns the signed encoding from which d was parsed.
func (d *Datagram) Bytes() []byte { return d.signed }

// Sign returns the signed encoding of d. key must be the private key for [Config.Signer].
func (d *Datagram) Sign(key ed25519.PrivateKey) []byte {
	var w writer
	w.string(d.node)
	w.fixed64(d.serial)
	w.fixed64(uint64(d.origin))
	w.uint(d.firstSeq)
	w.flag(d.endsWrite)
	w.uint(uint64(len(d.records) / RecordSize))
	w.records(d.records)
	w.uint(uint64(len(d.definitions)))
	for _, definition := range d.definitions {
		w.string(definition)
	}
	return append(ed25519.Sign(key, w.b), w.b...)
}

// Verify reports whether a parsed datagram was signed with key, the result of [Replica.Signer]. A replica ignores a
// datagram that has not passed Verify.
func (d *Datagram) Verify(key ed25519.PublicKey) bool {
	if key == nil || !ed25519.Verify(key, d.signed[ed25519.SignatureSize:], d.signed[:ed25519.SignatureSize]) {
		return false
	}
	d.verifiedKey = key
	return true
}

// lastSeq returns the sequence number of the last record.
func (d *Datagram) lastSeq() uint64 { return d.firstSeq + uint64(len(d.records)/RecordSize) - 1 }
