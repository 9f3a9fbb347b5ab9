package voters

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// MaxMessage is the maximum size in bytes of an encoded message, and of the persisted state. It has room for two lists
// of 64 voters with the longest names, and a few Paxos ballot numbers.
const MaxMessage = 12 << 10

// formatVersion is the first byte of each message and of the persisted state.
const formatVersion = 1

// Errors for data that cannot be decoded.
var (
	ErrMessage = errors.New("voters: malformed message")
	ErrState   = errors.New("voters: malformed state")
)

type messageKind byte

const (
	kindHello         messageKind = iota + 1 // only announces the adopted configuration, which every message carries
	kindCatchUpQuery                         // asks with which voters the receiver has caught up
	kindCatchUpReport                        // answers kindCatchUpQuery
	kindPrepare                              // Paxos phase 1a: starts a ballot
	kindPromise                              // phase 1b: promises to reject lower ballots; reports any accepted value
	kindAccept                               // phase 2a: asks the receiver to accept a value
	kindAccepted                             // phase 2b: confirms kindAccept
	kindNack                                 // refuses a ballot, because a higher one was promised
)

// ballot is a Paxos ballot number. It includes the proposer's [Incarnation], because a proposer that lost its disk has
// forgotten which rounds it has used, and must not reuse a ballot.
type ballot struct {
	round uint64
	name  string
	inc   Incarnation
}

func (b ballot) less(c ballot) bool {
	if b.round != c.round {
		return b.round < c.round
	}
	if b.name != c.name {
		return b.name < c.name
	}
	return string(b.inc[:]) < string(c.inc[:])
}

// message is the single wire format of the package. Every message carries the sender's adopted configuration, so that a
// lagging node learns it. A ballot always decides the successor of exactly that configuration.
type message struct {
	kind         messageKind
	inc          Incarnation // the sender's incarnation
	settled      bool        // enough voters of cur have caught up to allow the next change
	cur          Config      // the sender's adopted configuration
	ballot       ballot
	priorBallot  ballot // the ballot in which value was accepted; in kindNack, the promised ballot
	value        Config // the proposed list; in kindPromise, the list that the sender has accepted
	caughtUpWith uint64 // in kindCatchUpReport: the voters that the sender has caught up with, as bits by index in cur
}

func (m message) encode() []byte {
	b := append(make([]byte, 0, 256), formatVersion, byte(m.kind))
	b = append(b, m.inc[:]...)
	b = appendBool(b, m.settled)
	b = appendConfig(b, m.cur)
	b = appendBallot(b, m.ballot)
	b = appendBallot(b, m.priorBallot)
	b = appendConfig(b, m.value)
	return binary.BigEndian.AppendUint64(b, m.caughtUpWith)
}

func decodeMessage(b []byte) (message, error) {
	if len(b) > MaxMessage {
		return message{}, fmt.Errorf("%w: %d bytes, at most %d", ErrMessage, len(b), MaxMessage)
	}

	r := reader{b: b}
	v := r.byte()
	m := message{kind: messageKind(r.byte())}
	m.inc = r.incarnation()
	m.settled = r.bool()
	m.cur = r.config()
	m.ballot = r.ballot()
	m.priorBallot = r.ballot()
	m.value = r.config()
	m.caughtUpWith = r.uint64()

	switch {
	case r.malformed || len(r.b) > 0:
		return message{}, fmt.Errorf("%w: form", ErrMessage)
	case v != formatVersion || m.kind < kindHello || m.kind > kindNack:
		return message{}, fmt.Errorf("%w: version %d, kind %d", ErrMessage, v, m.kind)
	}
	return m, nil
}

// durable is the state that must be on disk before any message that depends on it is sent.
type durable struct {
	cur     Config // the adopted configuration
	settled bool   // enough voters of cur have caught up to allow the next change
	fenced  bool   // this node has stopped voting, because it is in two conflicting lists

	round uint64 // highest round that this node has used in a Paxos ballot, or seen in a refusal

	// Paxos acceptor state for the successor of cur.
	promised ballot // lower ballots are refused; never less than accepted
	accepted ballot // the ballot in which value was accepted
	value    Config // the accepted list, or the zero Config if there is none
}

func (d durable) encode(self string) []byte {
	b := append(make([]byte, 0, 256), formatVersion, byte(len(self)))
	b = append(b, self...)
	b = appendConfig(b, d.cur)
	b = appendBool(b, d.settled)
	b = appendBool(b, d.fenced)
	b = binary.BigEndian.AppendUint64(b, d.round)
	b = appendBallot(b, d.promised)
	b = appendBallot(b, d.accepted)
	return appendConfig(b, d.value)
}

// decodeState decodes a persisted state, which must belong to the node named self.
func decodeState(self string, b []byte) (durable, error) {
	name, d, err := readState(b)
	if err == nil && name != self {
		return durable{}, fmt.Errorf("%w: it belongs to a node of another name", ErrState)
	}
	return d, err
}

// readState decodes a persisted state, and also returns the name of the node that wrote it.
func readState(b []byte) (string, durable, error) {
	if len(b) > MaxMessage {
		return "", durable{}, fmt.Errorf("%w: %d bytes, at most %d", ErrState, len(b), MaxMessage)
	}

	r := reader{b: b}
	v := r.byte()
	name := r.string()
	d := durable{cur: r.config(), settled: r.bool(), fenced: r.bool(), round: r.uint64()}
	d.promised = r.ballot()
	d.accepted = r.ballot()
	d.value = r.config()

	switch {
	case r.malformed || len(r.b) > 0:
		return "", durable{}, fmt.Errorf("%w: form", ErrState)
	case v != formatVersion:
		return "", durable{}, fmt.Errorf("%w: version %d, this one reads %d", ErrState, v, formatVersion)
	}
	return name, d, nil
}

func appendBool(b []byte, v bool) []byte {
	if v {
		return append(b, 1)
	}
	return append(b, 0)
}

func appendBallot(b []byte, v ballot) []byte {
	b = binary.BigEndian.AppendUint64(b, v.round)
	b = append(append(b, byte(len(v.name))), v.name...)
	return append(b, v.inc[:]...)
}

// appendConfig appends the canonical encoding that [Config.Hash] hashes. It must never change.
func appendConfig(b []byte, c Config) []byte {
	b = binary.BigEndian.AppendUint32(b, c.Losses)
	b = binary.BigEndian.AppendUint64(b, c.Number)
	b = append(b, byte(len(c.Voters)))
	for _, v := range c.Voters {
		b = append(append(b, byte(len(v.Name))), v.Name...)
		b = append(b, v.Incarnation[:]...)
		b = appendBool(b, v.Silent)
	}
	return b
}

// reader consumes fields from b. After the first invalid field, malformed stays set and all values are zero.
type reader struct {
	b         []byte
	malformed bool
}

func (r *reader) take(n int) []byte {
	if r.malformed || len(r.b) < n {
		r.malformed = true
		return nil
	}
	p := r.b[:n]
	r.b = r.b[n:]
	return p
}

func (r *reader) byte() byte {
	if p := r.take(1); p != nil {
		return p[0]
	}
	return 0
}

func (r *reader) bool() bool {
	v := r.byte()
	r.malformed = r.malformed || v > 1
	return v == 1
}

func (r *reader) uint64() uint64 {
	if p := r.take(8); p != nil {
		return binary.BigEndian.Uint64(p)
	}
	return 0
}

func (r *reader) string() string {
	n := int(r.byte())
	if n > MaxName {
		r.malformed = true
	}
	return string(r.take(n))
}

func (r *reader) incarnation() (inc Incarnation) {
	copy(inc[:], r.take(len(inc)))
	return inc
}

func (r *reader) ballot() ballot {
	return ballot{round: r.uint64(), name: r.string(), inc: r.incarnation()}
}

func (r *reader) config() Config {
	var c Config
	if p := r.take(4); p != nil {
		c.Losses = binary.BigEndian.Uint32(p)
	}
	c.Number = r.uint64()

	n := int(r.byte())
	// An encoded voter takes at least 19 bytes. Checking n against the input keeps a corrupt count from allocating.
	if r.malformed || n > MaxVoters || len(r.b) < n*19 {
		r.malformed = true
		return Config{}
	}

	if n > 0 {
		c.Voters = make([]Voter, 0, n)
	}
	for range n {
		c.Voters = append(c.Voters, Voter{Name: r.string(), Incarnation: r.incarnation(), Silent: r.bool()})
	}
	if r.malformed || c.validate() != nil {
		r.malformed = true
		return Config{}
	}
	return c
}
