package cluster

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"net/netip"
	"slices"
	"sync/atomic"

	"github.com/hashicorp/go-msgpack/v2/codec"
)

// Message types of memberlist's protocol, version 2. The numbers are memberlist's.
const (
	msgPing         = 0
	msgIndirectPing = 1
	msgAck          = 2
	msgSuspect      = 3
	msgAlive        = 4
	msgDead         = 5
	msgPushPull     = 6
	msgCompound     = 7
	msgUser         = 8
	msgEncrypted    = 10
	msgNack         = 11
	msgWithCRC      = 12 // wraps another message, and precedes it with its CRC-32
	msgError        = 13
)

// Limits for memberlist's 32-bit incarnation numbers, which order the messages about a member. A member refutes an
// accusation (a suspect or dead message) by announcing the accusation's number plus one. At the maximum that wraps to
// zero, which no node accepts, so one forged accusation could remove a member permanently (memberlist issue 358).
//
// Real numbers stay small, so accusations and all messages about this node must be below maxAccusedIncarnation. Alive
// messages have a higher limit, so that a member can refute even the highest accusation that is accepted.
const (
	maxAccusedIncarnation = 1 << 31
	maxAliveIncarnation   = maxAccusedIncarnation + 1<<30
)

// Limits of a push/pull state exchange, in bytes and in entries. [maxMembers] members take less than 1 MiB.
const (
	maxStateBytes   = 4 << 20
	maxStateEntries = 4 * maxMembers
)

// Reasons to refuse a stream.
var (
	errWrongKey         = errors.New("cluster: stream is not encrypted with a key of this ring")
	errForbiddenContent = errors.New("cluster: stream has content that does not belong to gossip")
	errTooLarge         = errors.New("cluster: stream is larger than any valid state")
)

// accusation mirrors memberlist's suspect and dead messages; the types below mirror its other messages. The field names
// are part of the wire format.
type accusation struct {
	Incarnation uint32
	Node        string
	From        string
}

type pingMessage struct {
	SeqNo      uint32
	Node       string
	SourceAddr []byte
	SourcePort uint16
	SourceNode string
}

type aliveMessage struct {
	Incarnation uint32
	Node        string
	Addr        []byte
	Port        uint16
	Meta        []byte
	Vsn         []uint8
}

// pushPullHeader begins a state exchange. It is followed by Nodes values of type nodeState.
type pushPullHeader struct {
	Nodes        int
	UserStateLen int
	Join         bool
}

type nodeState struct {
	Name        string
	Addr        []byte
	Port        uint16
	Meta        []byte
	Incarnation uint32
	State       int
	Vsn         []uint8
}

// The values of nodeState.State. The numbers are memberlist's.
const (
	stateAlive = iota
	stateSuspect
	stateDead
	stateLeft
)

// refusalCounts counts refused messages by reason.
type refusalCounts struct {
	wrongKey        atomic.Uint64 // not encrypted with a key of the ring, or with the label of another cluster
	badMessage      atomic.Uint64 // malformed, or not about membership
	highIncarnation atomic.Uint64 // with an incarnation number that is too high: see maxAccusedIncarnation
	excessStreams   atomic.Uint64 // streams over the limit of concurrent ones
}

// filter accepts membership messages and broadcasts, and rejects everything else. It uses the same MessagePack decoder
// as memberlist, so that both read a message the same way.
type filter struct {
	self            string // name of this node
	outgoing        bool   // filters this node's own messages, so high incarnation numbers are allowed
	allowBroadcasts bool   // packets may contain broadcasts, which memberlist calls user messages
	observer        observer
	refused         *refusalCounts
	localAddr       func() netip.AddrPort // returns the address of this node; nil for outgoing messages
	// sawOwnPing is set once this node has received a ping from itself. [Members.pingConflictingNode] learns from it
	// that the address that it has pinged leads back to this node.
	sawOwnPing atomic.Bool
}

// observer is told about the membership messages that the filter accepts. It exists because memberlist's own callbacks
// do not report suspicions, and do not distinguish a member that died from one that left.
type observer interface {
	sawAlive(name string, incarnation uint32)
	sawSuspect(name string, incarnation uint32)
	sawLeft(name string, incarnation uint32)
}

// filterPacket returns the acceptable part of a decrypted packet, or nil.
func (f *filter) filterPacket(b []byte) []byte {
	if len(b) >= 5 && b[0] == msgWithCRC {
		if crc32.ChecksumIEEE(b[5:]) != binary.BigEndian.Uint32(b[1:]) {
			f.refused.badMessage.Add(1)
			return nil
		}
		b = b[5:]
	}

	var d decoder
	return selectMessages(b, func(part []byte) bool { return f.acceptMessage(part, &d) })
}

// selectMessages returns a packet with the messages that keep accepts, or nil if there are none. A malformed compound
// message is passed to keep as a whole.
func selectMessages(packet []byte, keep func([]byte) bool) []byte {
	parts := [][]byte{packet}
	if len(packet) > 0 && packet[0] == msgCompound {
		if inner, ok := splitCompound(packet[1:]); ok {
			parts = inner
		}
	}

	kept := slices.DeleteFunc(parts, func(part []byte) bool { return !keep(part) })
	switch len(kept) {
	case 0:
		return nil
	case len(parts):
		return packet
	}
	return encodeCompound(kept)
}

// splitCompound returns the parts of a compound message, which is encoded as their number, their lengths, and the
// parts.
func splitCompound(b []byte) ([][]byte, bool) {
	if len(b) < 1 || len(b) < 1+2*int(b[0]) {
		return nil, false
	}

	n := int(b[0])
	lengths, rest := b[1:], b[1+2*n:]
	parts := make([][]byte, 0, n)
	for i := range n {
		length := int(binary.BigEndian.Uint16(lengths[2*i:]))
		if length > len(rest) {
			return nil, false
		}
		parts = append(parts, rest[:length])
		rest = rest[length:]
	}
	return parts, true
}

// encodeCompound encodes up to 255 parts as one compound message.
func encodeCompound(parts [][]byte) []byte {
	b := []byte{msgCompound, byte(len(parts))}
	for _, part := range parts {
		b = binary.BigEndian.AppendUint16(b, uint16(len(part)))
	}
	return append(b, bytes.Join(parts, nil)...)
}

// acceptMessage reports whether a message of a packet is acceptable.
func (f *filter) acceptMessage(b []byte, d *decoder) bool {
	if len(b) == 0 {
		f.refused.badMessage.Add(1)
		return false
	}
	kind := b[0]
	if kind == msgUser && f.allowBroadcasts && len(b) <= 1+maxMessageSize {
		return true
	}

	// Check the declared lengths before the decoder, which would trust them, sees the message.
	body, err := readRawValue(bytes.NewReader(b[1:]))
	if err != nil {
		f.refused.badMessage.Add(1)
		return false
	}

	switch kind {
	case msgPing:
		// Notice a ping that this node has sent to itself: see [Members.pingConflictingNode].
		var p pingMessage
		if f.localAddr != nil && d.decode(body, &p) == nil && p.SourceNode == f.self {
			if from, ok := addrPort(p.SourceAddr, p.SourcePort); ok && from == f.localAddr() {
				f.sawOwnPing.Store(true)
			}
		}
		return true
	case msgIndirectPing, msgAck, msgNack:
		return true
	case msgSuspect, msgDead:
		var a accusation
		if d.decode(body, &a) != nil {
			break
		}
		// A member leaves by declaring itself dead.
		return f.acceptAccusation(a.Node, a.Incarnation, kind == msgDead && a.Node == a.From, kind == msgSuspect)
	case msgAlive:
		var a aliveMessage
		if d.decode(body, &a) != nil || !supportedVersion(a.Vsn) {
			break
		}
		return f.acceptAlive(a.Node, a.Incarnation)
	}

	f.refused.badMessage.Add(1)
	return false
}

// acceptAccusation reports whether a suspect or dead message is acceptable. left means that the member has announced
// its own departure, and suspect that it is only suspected. The observer is told of these two cases. It learns of a
// death from memberlist, through NotifyLeave.
func (f *filter) acceptAccusation(name string, incarnation uint32, left, suspect bool) bool {
	if !f.outgoing && incarnation >= maxAccusedIncarnation {
		f.refused.highIncarnation.Add(1)
		return false
	}

	switch {
	case left:
		f.observer.sawLeft(name, incarnation)
	case suspect:
		f.observer.sawSuspect(name, incarnation)
	}
	return true
}

// acceptAlive reports whether an alive message is acceptable, and if so tells the observer.
func (f *filter) acceptAlive(name string, incarnation uint32) bool {
	if !f.outgoing && (incarnation >= maxAliveIncarnation || name == f.self && incarnation >= maxAccusedIncarnation) {
		f.refused.highIncarnation.Add(1)
		return false
	}
	f.observer.sawAlive(name, incarnation)
	return true
}

// supportedVersion reports whether vsn, the versions that a node announces, means that it speaks version 2 of
// memberlist's protocol and sets no application (delegate) version. Other nodes must be filtered out, because
// memberlist rejects a whole member list if one node in it is incompatible.
func supportedVersion(vsn []uint8) bool {
	// The entries are the minimum, maximum and current version of the protocol, and then the same for the delegate.
	return len(vsn) >= 6 && vsn[0] > 0 && vsn[0] <= 2 && vsn[1] >= 2 && vsn[2] == 2 &&
		vsn[3] == 0 && vsn[4] == 0 && vsn[5] == 0
}

// msgpackHandle is the MessagePack configuration, safe for concurrent use. MaxInitLen makes the decoder grow a slice as
// its data arrives. Otherwise it would trust the declared length, and a 7-byte message could allocate 256 KiB.
var msgpackHandle = func() *codec.MsgpackHandle {
	h := new(codec.MsgpackHandle)
	h.MaxInitLen = 64
	return h
}()

// decoder reuses one codec.Decoder for all messages of a packet or entries of a stream. A packet may have 255 messages,
// and each new codec.Decoder allocates several hundred bytes.
type decoder struct{ codec *codec.Decoder }

func (d *decoder) decode(b []byte, into any) error {
	if d.codec == nil {
		d.codec = codec.NewDecoderBytes(b, msgpackHandle)
	} else {
		d.codec.ResetBytes(b)
	}
	return d.codec.Decode(into)
}

// filterStream reads the single, already decrypted message of a TCP stream from r, and returns it without rejected
// entries. For a state exchange it also returns the accepted entries.
func (f *filter) filterStream(r io.Reader) ([]byte, []nodeState, error) {
	limited := &io.LimitedReader{R: r, N: maxStateBytes}
	clean, states, err := f.readMessage(bufio.NewReader(limited))
	switch {
	case err == nil || errors.Is(err, io.EOF) && limited.N == maxStateBytes:
		return clean, states, err // io.EOF: the other side has closed the stream without a message
	case limited.N <= 0:
		err = errTooLarge
	}
	f.refused.badMessage.Add(1)
	return nil, nil, err
}

// readMessage reads one message of a stream, and returns it without the rejected entries. The caller limits the size of
// r.
func (f *filter) readMessage(r *bufio.Reader) ([]byte, []nodeState, error) {
	kind, err := r.ReadByte()
	if err != nil {
		return nil, nil, err
	}

	switch kind {
	case msgPushPull:
		return f.filterPushPull(r)
	case msgPing, msgAck, msgError:
		b, err := readRawValue(r) // memberlist validates the fields later
		if err != nil {
			return nil, nil, err
		}
		var message struct{ SeqNo uint32 }
		return append([]byte{kind}, b...), nil, new(decoder).decode(b, &message)
	}
	return nil, nil, errForbiddenContent
}

type bytesReader interface {
	io.Reader
	io.ByteReader
}

// readRawValue reads one raw MessagePack value (https://github.com/msgpack/msgpack/blob/master/spec.md). The codec
// library allocates a declared length, up to 4 GiB, before it reads the data. This function allocates only for data
// that has arrived, which r limits.
//
// Arrays are rejected, because memberlist does not use them, and decoding an array in place of a string takes quadratic
// time and memory.
func readRawValue(r bytesReader) ([]byte, error) {
	var b []byte
	var err error
	read := func(n int64) []byte { // reads the next n bytes
		from := len(b)
		for n > 0 && err == nil {
			part := min(n, 4096)
			b = append(b, make([]byte, part)...)
			_, err = io.ReadFull(r, b[len(b)-int(part):])
			n -= part
		}
		return b[from:]
	}
	length := func(size int64) (n int64) { // reads a big-endian length of size bytes
		for _, c := range read(size) {
			n = n<<8 | int64(c)
		}
		return n
	}

	// values counts the values that are still to be read. Each entry of a map adds two.
	for values := int64(1); values > 0 && err == nil; values-- {
		var head byte
		if head, err = r.ReadByte(); err != nil {
			break
		}
		b = append(b, head)

		switch {
		case head <= 0x7f || head >= 0xe0 || head == 0xc0 || head == 0xc2 || head == 0xc3: // fixint, nil, bool
		case head <= 0x8f: // fixmap
			values += 2 * int64(head&0x0f)
		case head <= 0x9f || head == 0xc1 || head == 0xdc || head == 0xdd: // arrays, and the unused 0xc1
			return nil, errForbiddenContent
		case head <= 0xbf: // fixstr
			read(int64(head & 0x1f))
		case head <= 0xc6: // bin 8 to 32
			read(length(1 << (head - 0xc4)))
		case head <= 0xc9: // ext 8 to 32; one type byte precedes the data
			read(length(1<<(head-0xc7)) + 1)
		case head <= 0xcb: // float 32 and 64
			read(4 << (head - 0xca))
		case head <= 0xcf: // uint 8 to 64
			read(1 << (head - 0xcc))
		case head <= 0xd3: // int 8 to 64
			read(1 << (head - 0xd0))
		case head <= 0xd8: // fixext 1 to 16
			read(1<<(head-0xd4) + 1)
		case head <= 0xdb: // str 8 to 32
			read(length(1 << (head - 0xd9)))
		default: // map 16 and 32
			values += 2 * length(2<<(head-0xde))
		}
	}

	if err != nil {
		return nil, err
	}
	return b, nil
}

// filterPushPull reads a push/pull state exchange and re-encodes it without the rejected entries.
func (f *filter) filterPushPull(r *bufio.Reader) ([]byte, []nodeState, error) {
	var header pushPullHeader
	var d decoder
	if err := d.decodeNext(r, &header); err != nil {
		return nil, nil, err
	}
	if header.UserStateLen != 0 || header.Nodes < 0 || header.Nodes > maxStateEntries {
		return nil, nil, errForbiddenContent
	}

	var accepted []nodeState
	for range header.Nodes {
		var s nodeState
		if err := d.decodeNext(r, &s); err != nil {
			return nil, nil, err
		}
		if f.acceptState(&s) {
			accepted = append(accepted, s)
		}
	}

	header.Nodes = len(accepted)
	clean := bytes.NewBuffer([]byte{msgPushPull})
	enc := codec.NewEncoder(clean, msgpackHandle)
	err := enc.Encode(&header)
	for i := range accepted {
		err = errors.Join(err, enc.Encode(&accepted[i]))
	}
	return clean.Bytes(), accepted, err
}

// decodeNext decodes the next value of a stream.
func (d *decoder) decodeNext(r *bufio.Reader, into any) error {
	b, err := readRawValue(r)
	if err != nil {
		return err
	}
	return d.decode(b, into)
}

// acceptState reports whether one entry of a state exchange is acceptable.
func (f *filter) acceptState(s *nodeState) bool {
	if !supportedVersion(s.Vsn) {
		f.refused.badMessage.Add(1)
		return false
	}

	switch s.State {
	case stateAlive:
		return f.acceptAlive(s.Name, s.Incarnation)
	case stateSuspect, stateDead:
		return f.acceptAccusation(s.Name, s.Incarnation, false, true) // memberlist treats both as a suspicion
	case stateLeft:
		return f.acceptAccusation(s.Name, s.Incarnation, true, false)
	}
	f.refused.badMessage.Add(1)
	return false
}

// addrPort converts the IP address and port that a node announces. It returns false for an address that cannot be
// dialed: a malformed, unspecified or multicast one, or port 0.
func addrPort(ip []byte, port uint16) (netip.AddrPort, bool) {
	addr, ok := netip.AddrFromSlice(ip)
	addr = addr.Unmap()
	if !ok || port == 0 || addr.IsUnspecified() || addr.IsMulticast() {
		return netip.AddrPort{}, false
	}
	return netip.AddrPortFrom(addr, port), true
}
