package cluster

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/memberlist"
)

// maxStreams limits concurrent inbound TCP streams. Excess streams are closed, and their senders retry in the next join
// round. memberlist's own limit of 128 is not enough, because it ignores streams that have sent nothing yet.
const maxStreams = 96

// Sizes of a packet, in bytes.
const (
	mtu             = 1280   // the minimum MTU of IPv6; larger packets may be fragmented, and then dropped
	ipUDPHeaderSize = 40 + 8 // IPv6 and UDP
)

var errClosed = errors.New("cluster: transport is closed")

// transport wraps memberlist's transport with encryption and a message filter. It uses memberlist's encryption format,
// so a stock memberlist node with the same key and label interoperates. Decryption happens here because memberlist acts
// on a message as soon as it has decrypted it, which would leave no place for the filter.
type transport struct {
	memberlist.Transport
	label      string
	ring       *keyring
	inFilter   filter // for incoming messages
	outFilter  filter // for outgoing messages
	maxInbound int    // maximum number of concurrent inbound streams

	broadcasts *broadcasts
	// onAnswer, unless nil, gets the answer to a state exchange that this node has dialed, before memberlist does.
	onAnswer func(from netip.AddrPort, states []nodeState)

	packets      chan *memberlist.Packet // decrypted and filtered packets for memberlist
	streams      chan net.Conn           // accepted streams for memberlist
	closing      chan struct{}           // closed when shutdown begins; nothing more is passed to memberlist
	stop         chan struct{}           // closed when the underlying transport has shut down
	shutdownOnce sync.Once
	wg           sync.WaitGroup // waits for receivePackets and acceptStreams

	mu      sync.Mutex       // guards closed, conns and inbound
	closed  bool             // no further stream is opened
	conns   map[*stream]bool // open streams; true for inbound ones
	inbound int              // number of inbound streams in conns; at most maxInbound

	packetsIn, packetsOut, bytesIn, bytesOut atomic.Uint64
}

var _ memberlist.NodeAwareTransport = (*transport)(nil)

// newTransport wraps base and starts to receive from it. The caller must call Shutdown.
func newTransport(
	base memberlist.Transport, cfg *Config, ring *keyring, table *memberTable, refused *refusalCounts,
) *transport {
	w := &transport{
		Transport:  base,
		label:      cfg.Label,
		ring:       ring,
		maxInbound: cfg.maxStreams,
		broadcasts: &table.broadcasts,
		inFilter: filter{
			self:      cfg.Name,
			observer:  table,
			refused:   refused,
			localAddr: func() netip.AddrPort { return table.local().Addr },
		},
		outFilter: filter{self: cfg.Name, outgoing: true, observer: table, refused: refused},
		packets:   make(chan *memberlist.Packet, 64),
		streams:   make(chan net.Conn),
		closing:   make(chan struct{}),
		stop:      make(chan struct{}),
		conns:     map[*stream]bool{},
	}
	w.inFilter.allowBroadcasts = cfg.OnMessage != nil
	w.outFilter.allowBroadcasts = cfg.OnMessage != nil

	w.wg.Add(2)
	go w.receivePackets()
	go w.acceptStreams()
	return w
}

// overhead returns the most bytes that are added to a packet after memberlist has built it: the IP and UDP headers, the
// label and the encryption.
func (w *transport) overhead() int {
	n := 0
	if w.label != "" {
		n += 2 + len(w.label)
	}
	return ipUDPHeaderSize + n + saltSize + sealedOverhead
}

func (w *transport) PacketCh() <-chan *memberlist.Packet { return w.packets }
func (w *transport) StreamCh() <-chan net.Conn           { return w.streams }

// receivePackets decrypts and filters incoming packets for memberlist. It keeps receiving until the underlying
// transport has shut down, because that shutdown can block on an undelivered packet.
func (w *transport) receivePackets() {
	defer w.wg.Done()
	for {
		select {
		case p := <-w.Transport.PacketCh():
			w.packetsIn.Add(1)
			w.bytesIn.Add(uint64(len(p.Buf)))
			plain := w.openPacket(p.Buf)
			if plain == nil {
				continue
			}

			select {
			case w.packets <- &memberlist.Packet{Buf: plain, From: p.From, Timestamp: p.Timestamp}:
			case <-w.closing: // memberlist may no longer read
			}
		case <-w.stop:
			return
		}
	}
}

// declareLeft gives memberlist the message with which a member leaves, because it has no method to remove one. The
// message is dropped if memberlist is busy.
func (w *transport) declareLeft(name string, incarnation uint32) {
	b := bytes.NewBuffer([]byte{msgDead})
	codec.NewEncoder(b, msgpackHandle).MustEncode(accusation{Incarnation: incarnation, Node: name, From: name})
	select {
	case w.packets <- &memberlist.Packet{Buf: b.Bytes(), From: &net.UDPAddr{}}: // only acks need a timestamp
	default:
	}
}

// openPacket checks the label of a packet, decrypts it and filters it. It returns nil if nothing of it is acceptable.
func (w *transport) openPacket(b []byte) []byte {
	b, label, err := memberlist.RemoveLabelHeaderFromPacket(b)
	if err != nil || label != w.label {
		w.inFilter.refused.wrongKey.Add(1)
		return nil
	}

	if len(w.ring.all()) > 0 {
		b = w.ring.open(b, []byte(label))
		if b == nil {
			w.inFilter.refused.wrongKey.Add(1)
			return nil
		}
	}
	return w.inFilter.filterPacket(b)
}

// WriteToAddress encrypts and sends a packet. The packet passes the filter too, so that the member list learns of
// suspicions that this node raises.
func (w *transport) WriteToAddress(b []byte, to memberlist.Address) (time.Time, error) {
	b = w.outFilter.filterPacket(b)
	if b == nil {
		return time.Time{}, errForbiddenContent
	}

	// Remove the broadcasts from a packet for a node that is not a recipient. This cannot be done earlier, because
	// memberlist does not tell GetBroadcasts the destination.
	membership := selectMessages(b, func(part []byte) bool { return part[0] != msgUser })
	if !w.broadcasts.sendsTo(to.Name) {
		b = membership
	}

	switch {
	case b == nil: // nothing is left to send
		return time.Time{}, nil
	case len(w.ring.all()) == 0: // gossip is not encrypted
	case membership == nil: // the packet has only broadcasts
		b = w.ring.sealSalted(b, []byte(w.label))
	default:
		b = w.ring.seal(nil, b, []byte(w.label))
	}
	b, err := memberlist.AddLabelHeaderToPacket(b, w.label)
	if err != nil {
		return time.Time{}, err
	}

	w.packetsOut.Add(1)
	w.bytesOut.Add(uint64(len(b)))
	if aware, ok := w.Transport.(memberlist.NodeAwareTransport); ok {
		return aware.WriteToAddress(b, to)
	}
	return w.Transport.WriteTo(b, to.Addr)
}

func (w *transport) WriteTo(b []byte, to string) (time.Time, error) {
	return w.WriteToAddress(b, memberlist.Address{Addr: to})
}

// DialAddressTimeout opens a stream that encrypts what is written and filters what is read.
func (w *transport) DialAddressTimeout(to memberlist.Address, timeout time.Duration) (net.Conn, error) {
	var conn net.Conn
	var err error
	if aware, ok := w.Transport.(memberlist.NodeAwareTransport); ok {
		conn, err = aware.DialAddressTimeout(to, timeout)
	} else {
		conn, err = w.Transport.DialTimeout(to.Addr, timeout)
	}
	if err != nil {
		return nil, err
	}

	s := &stream{Conn: conn, transport: w, dialed: true}
	s.to, _ = netip.ParseAddrPort(to.Addr) // memberlist dials only IP addresses
	if !w.trackStream(s, false) {
		return nil, errors.Join(errClosed, conn.Close())
	}
	return s, nil
}

func (w *transport) DialTimeout(to string, timeout time.Duration) (net.Conn, error) {
	return w.DialAddressTimeout(memberlist.Address{Addr: to}, timeout)
}

// acceptStreams passes inbound streams to memberlist, and closes those beyond the limit.
func (w *transport) acceptStreams() {
	defer w.wg.Done()
	for {
		select {
		case conn := <-w.Transport.StreamCh():
			s := &stream{Conn: conn, transport: w}
			if !w.trackStream(s, true) {
				w.inFilter.refused.excessStreams.Add(1)
				conn.Close()
				continue
			}

			select {
			case w.streams <- s:
			case <-w.closing:
				s.Close()
			}
		case <-w.stop:
			return
		}
	}
}

// trackStream registers an open stream. It returns false if there are too many, or if the transport is closed.
func (w *transport) trackStream(s *stream, inbound bool) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed || inbound && w.inbound >= w.maxInbound {
		return false
	}

	if inbound {
		w.inbound++
	}
	w.conns[s] = inbound
	return true
}

func (w *transport) untrackStream(s *stream) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.conns[s] {
		w.inbound--
	}
	delete(w.conns, s)
}

// Shutdown closes all streams and returns when all goroutines of the transport have ended.
func (w *transport) Shutdown() error {
	var err error
	w.shutdownOnce.Do(func() {
		// Close the streams outside the lock, because stream.Close takes it.
		w.mu.Lock()
		w.closed = true
		conns := make([]*stream, 0, len(w.conns))
		for s := range w.conns {
			conns = append(conns, s)
		}
		w.mu.Unlock()
		for _, s := range conns {
			s.Close()
		}

		// The two receiving goroutines must drain the underlying transport until it has shut down.
		close(w.closing)
		err = w.Transport.Shutdown()
		close(w.stop)
		w.wg.Wait()
	})
	return err
}

// stream carries one message in each direction. memberlist uses it from one goroutine.
type stream struct {
	net.Conn
	transport *transport
	dialed    bool           // this side dialed, so it sends the label before its first message
	to        netip.AddrPort // the address that it has dialed

	wrote   bool          // Write has been called, so the label is not sent again
	plain   *bytes.Reader // the decrypted incoming message; nil before the first Read
	readErr error         // why the incoming message could not be read; every Read returns it
}

// Write encrypts one message. memberlist writes each message with a single call.
func (s *stream) Write(plain []byte) (int, error) {
	// memberlist's label header is the message type 244, a length byte and the label.
	var b []byte
	if s.dialed && !s.wrote && s.transport.label != "" {
		b = append(b, 244, byte(len(s.transport.label)))
		b = append(b, s.transport.label...)
	}
	s.wrote = true

	// An encrypted message begins with its type and length. Both are authenticated, together with the label.
	if len(s.transport.ring.all()) == 0 {
		b = append(b, plain...)
	} else {
		header := binary.BigEndian.AppendUint32([]byte{msgEncrypted}, uint32(len(plain)+sealedOverhead))
		b = append(b, header...)
		b = s.transport.ring.seal(b, plain, append(header, s.transport.label...))
	}

	s.transport.bytesOut.Add(uint64(len(b)))
	if _, err := s.Conn.Write(b); err != nil {
		return 0, err
	}
	return len(plain), nil
}

// Read reads and checks the whole message before it returns any of it.
func (s *stream) Read(p []byte) (int, error) {
	if s.plain == nil && s.readErr == nil {
		b, states, err := s.readMessage()
		if s.dialed && len(states) > 0 && s.transport.onAnswer != nil {
			s.transport.onAnswer(s.to, states)
		}
		s.plain = bytes.NewReader(b)
		s.readErr = err
	}
	if s.readErr != nil {
		return 0, s.readErr
	}
	return s.plain.Read(p)
}

// readMessage reads, decrypts and filters the incoming message: see [filter.filterStream].
func (s *stream) readMessage() ([]byte, []nodeState, error) {
	// First recognize the failures that are not caused by a wrong key, so that an operator gets the right advice.
	from := bufio.NewReader(s.Conn)
	first, err := from.Peek(1)
	if s.dialed && errors.Is(err, os.ErrDeadlineExceeded) {
		return nil, nil, err // keep the timeout: io.EOF would be reported to the operator as a wrong key
	}
	if err == nil && s.dialed && (first[0] == 'H' || first[0] == 0x15) { // the answer is HTTP or a TLS alert
		return nil, nil, errNotGossip
	}
	arrived, _ := from.Peek(from.Buffered())
	if string(arrived) == httpProbe {
		return nil, nil, io.EOF // memberlist does not log io.EOF, and the probe is not counted as a refusal
	}

	// An inbound stream must begin with this cluster's label header, which Write describes.
	if !s.dialed && s.transport.label != "" {
		header := make([]byte, 2+len(s.transport.label))
		if n, err := io.ReadFull(from, header); err != nil {
			if n == 0 {
				return nil, nil, io.EOF
			}
			s.transport.inFilter.refused.wrongKey.Add(1)
			return nil, nil, errWrongKey
		}
		if header[0] != 244 || int(header[1]) != len(s.transport.label) || string(header[2:]) != s.transport.label {
			s.transport.inFilter.refused.wrongKey.Add(1)
			return nil, nil, errWrongKey
		}
	}

	if len(s.transport.ring.all()) == 0 {
		return s.transport.inFilter.filterStream(from)
	}

	// Read the type and the length of the encrypted message.
	header := make([]byte, 5)
	if n, err := io.ReadFull(from, header); err != nil {
		if n == 0 {
			return nil, nil, io.EOF
		}
		s.transport.inFilter.refused.wrongKey.Add(1)
		return nil, nil, errWrongKey
	}
	size := binary.BigEndian.Uint32(header[1:])
	if header[0] != msgEncrypted || size > maxStateBytes {
		s.transport.inFilter.refused.wrongKey.Add(1)
		return nil, nil, errWrongKey
	}

	// The buffer grows with the received data, not with the announced length.
	var sealed bytes.Buffer
	if _, err := io.CopyN(&sealed, from, int64(size)); err != nil {
		return nil, nil, err
	}
	s.transport.bytesIn.Add(uint64(len(header)) + uint64(size))

	plain := s.transport.ring.open(sealed.Bytes(), append(header, s.transport.label...))
	if plain == nil {
		s.transport.inFilter.refused.wrongKey.Add(1)
		return nil, nil, errWrongKey
	}
	return s.transport.inFilter.filterStream(bytes.NewReader(plain))
}

func (s *stream) Close() error {
	s.transport.untrackStream(s)
	return s.Conn.Close()
}
