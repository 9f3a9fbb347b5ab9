package cluster

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// State is the life-cycle state that a node gossips. The numbers are part of the wire format and must not change.
type State uint8

// The states of a node. The zero State is invalid.
const (
	Starting  State = iota + 1 // has not read anything yet
	Replaying                  // is reading its journal
	Syncing                    // is catching up with a peer
	Ready                      // answers requests
	Leaving                    // is about to leave
)

var stateNames = [...]string{
	Starting: "starting", Replaying: "replaying", Syncing: "syncing", Ready: "ready", Leaving: "leaving",
}

// String returns the state in one word, or its number if only a later release knows it.
func (s State) String() string {
	if s > 0 && int(s) < len(stateNames) {
		return stateNames[s]
	}
	return fmt.Sprintf("state(%d)", uint8(s))
}

// Meta is the metadata that a node gossips about itself. It is only a hint, because any holder of a gossip key can
// forge it: see the package comment.
type Meta struct {
	// State is required.
	State State
	// APIAddr is the host:port of the node's API, at most [MaxAPIAddr] bytes.
	APIAddr string
	// Version is the node's program version, at most [MaxVersion] bytes.
	Version string
	// Epoch changes each time the node starts.
	Epoch uint64
	// Incarnation is the random id of the node's data directory.
	Incarnation [16]byte
	// Cluster is the cluster's id, or zero if not known yet. Nodes with different ids do not admit each other.
	Cluster [16]byte
	// Voters is the version number of the node's list of voters, the nodes that count towards a quorum.
	Voters uint64
	// Certificate is the SHA-256 hash of the node's API certificate.
	Certificate [32]byte
	// Joins is true if the node joins an existing cluster and takes no part in bootstrapping the first voter list.
	Joins bool
	// Kin identifies the node's voters: see [KinOf]. Nodes of different kin do not admit each other.
	Kin Kin
	// Unattached is true if the node has no voters, or has never had another one than itself.
	Unattached bool

	asks Kin // the last other kin that a seed has answered with
}

// Maximum lengths of the strings in a [Meta], in bytes.
const (
	MaxAPIAddr = 255
	MaxVersion = 64
)

// ErrMeta is matched by errors about metadata that cannot be encoded or decoded.
var ErrMeta = errors.New("cluster: invalid metadata")

// metaFormat is the format version, the first byte of an encoded [Meta]. Nodes reject other versions, but ignore extra
// bytes at the end. So append new fields without changing the version.
const metaFormat = 1

// metaFixedSize is the size in bytes of the fixed fields: format, state, epoch, incarnation, cluster, voters,
// certificate.
const metaFixedSize = 1 + 1 + 8 + 16 + 16 + 8 + 32

// The bits of the flags of an encoded [Meta]. Release 0.10 also sets 2 and 4, which mean nothing.
const (
	flagJoins      = 1
	flagUnattached = 8
	flagKin        = 16 // Kin and asks follow
)

// encode returns the wire form of m: the fixed fields, two strings with a length byte each, a byte of flags, and
// perhaps two more such strings.
func (m *Meta) encode() ([]byte, error) {
	switch {
	case m.State == 0:
		return nil, fmt.Errorf("%w: there is no state", ErrMeta)
	case len(m.APIAddr) > MaxAPIAddr || !printable(m.APIAddr):
		return nil, fmt.Errorf("%w: API address: must have at most %d bytes of printable ASCII", ErrMeta, MaxAPIAddr)
	case len(m.Version) > MaxVersion || !printable(m.Version):
		return nil, fmt.Errorf("%w: version: must have at most %d bytes of printable ASCII", ErrMeta, MaxVersion)
	}

	b := make([]byte, 0, metaFixedSize+3+len(m.APIAddr)+len(m.Version))
	b = append(b, metaFormat, byte(m.State))
	b = binary.BigEndian.AppendUint64(b, m.Epoch)
	b = append(b, m.Incarnation[:]...)
	b = append(b, m.Cluster[:]...)
	b = binary.BigEndian.AppendUint64(b, m.Voters)
	b = append(b, m.Certificate[:]...)
	b = append(append(b, byte(len(m.APIAddr))), m.APIAddr...)
	b = append(append(b, byte(len(m.Version))), m.Version...)

	var flags byte
	if m.Joins {
		flags |= flagJoins
	}
	if m.Unattached {
		flags |= flagUnattached
	}
	if m.Kin == "" && m.asks == "" {
		return append(b, flags), nil
	}
	b = append(append(b, flags|flagKin, byte(len(m.Kin))), m.Kin...)
	return append(append(b, byte(len(m.asks))), m.asks...), nil
}

// decodeMeta decodes the known fields and ignores data after them, which later releases may append.
func decodeMeta(b []byte) (Meta, error) {
	var m Meta
	if len(b) < metaFixedSize {
		return Meta{}, fmt.Errorf("%w: %d bytes", ErrMeta, len(b))
	}
	if b[0] != metaFormat || b[1] == 0 {
		return Meta{}, fmt.Errorf("%w: format %d, state %d", ErrMeta, b[0], b[1])
	}

	m.State = State(b[1])
	m.Epoch = binary.BigEndian.Uint64(b[2:])
	copy(m.Incarnation[:], b[10:])
	copy(m.Cluster[:], b[26:])
	m.Voters = binary.BigEndian.Uint64(b[42:])
	copy(m.Certificate[:], b[50:])
	b = b[metaFixedSize:]

	for _, field := range []struct {
		into *string
		max  int
	}{{&m.APIAddr, MaxAPIAddr}, {&m.Version, MaxVersion}} {
		if len(b) < 1 || len(b) < 1+int(b[0]) {
			return Meta{}, fmt.Errorf("%w: cut short", ErrMeta)
		}
		*field.into = string(b[1 : 1+int(b[0])])
		b = b[1+int(b[0]):]
		if len(*field.into) > field.max || !printable(*field.into) {
			return Meta{}, fmt.Errorf("%w: string is too long, or not printable ASCII", ErrMeta)
		}
	}

	if len(b) == 0 {
		return Meta{}, fmt.Errorf("%w: cut short", ErrMeta)
	}
	m.Joins = b[0]&flagJoins != 0
	m.Unattached = b[0]&flagUnattached != 0
	if b[0]&flagKin == 0 {
		return m, nil
	}

	b = b[1:]
	for _, into := range []*Kin{&m.Kin, &m.asks} {
		if len(b) < 1 || len(b) < 1+int(b[0]) {
			return Meta{}, fmt.Errorf("%w: cut short", ErrMeta)
		}
		*into, b = Kin(b[1:1+int(b[0])]), b[1+int(b[0]):]
	}
	return m, nil
}

// printable reports whether s can be shown on a terminal and in a log without escaping.
func printable(s string) bool {
	for i := range len(s) {
		if s[i] <= ' ' || s[i] > '~' {
			return false
		}
	}
	return true
}
