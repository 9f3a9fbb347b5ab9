package exchange

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"sync"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/shared/wire"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// A frame has one byte for its kind, four for the length of the payload (big-endian), and a Protobuf payload.
const (
	kindMessage = 0 // an ExchangeMessage
	kindEnd     = 1 // an ItemError: why the node ends the stream
	headerBytes = 5
	// idleBufferBytes is the size of the buffer that a stream keeps between messages. It is small because a node may
	// have thousands of streams.
	idleBufferBytes = 2 << 10
)

// frames is a pool of *[]byte for the frames that are sent.
var frames = sync.Pool{New: func() any { return new([]byte) }}

// Framed is a [Stream] over an upgraded connection.
type Framed struct {
	in *bufio.Reader

	out io.Writer
	// writeErr is the first error of a write, which all later writes return too. After a partial write, the receiver
	// would take the next frame for the rest of the truncated one.
	writeErr error
}

// NewFramed returns a stream over conn. The caller closes conn.
func NewFramed(conn io.ReadWriter) *Framed {
	return &Framed{in: bufio.NewReaderSize(conn, idleBufferBytes), out: conn}
}

// Send sends m in one write.
func (f *Framed) Send(m *pb.ExchangeMessage) error { return f.send(kindMessage, m) }

// End tells the other side why the stream ends. Its Receive returns that as a *connect.Error.
func (f *Framed) End(reason *connect.Error) error {
	m := &pb.ItemError{Code: reason.Code().String(), Message: reason.Message()}
	for _, d := range reason.Details() {
		value, _ := d.Value() // nil on failure
		if detail, ok := value.(*pb.ErrorDetail); ok {
			m.Detail = detail
		}
	}
	return f.send(kindEnd, m)
}

func (f *Framed) send(kind byte, m proto.Message) error {
	if f.writeErr != nil {
		return f.writeErr
	}

	buffer := frames.Get().(*[]byte)
	defer frames.Put(buffer)
	frame, err := proto.MarshalOptions{}.MarshalAppend(append((*buffer)[:0], kind, 0, 0, 0, 0), m)
	if err != nil {
		return err
	}
	*buffer = frame
	binary.BigEndian.PutUint32(frame[1:], uint32(len(frame)-headerBytes))
	_, f.writeErr = f.out.Write(frame)
	return f.writeErr
}

// Receive returns the next message. A malformed frame gives an error that matches [replication.ErrProtocol].
func (f *Framed) Receive() (*pb.ExchangeMessage, error) {
	var head [headerBytes]byte
	if _, err := io.ReadFull(f.in, head[:]); err != nil {
		return nil, err
	}
	kind := head[0]
	size := binary.BigEndian.Uint32(head[1:])
	if kind > kindEnd || size > maxMessage {
		return nil, fmt.Errorf("%w: a frame of kind %d with %d bytes", replication.ErrProtocol, kind, size)
	}

	payload, err := f.read(int(size))
	if err != nil {
		return nil, err
	}
	if kind == kindEnd {
		return nil, decodeEndFrame(payload)
	}
	m := new(pb.ExchangeMessage)
	if proto.Unmarshal(payload, m) != nil {
		return nil, errMalformed
	}
	return m, nil
}

// read returns the next size bytes, which are valid until the next read. Its buffer grows as they arrive, so that a
// peer cannot cause a large allocation just by announcing a large size.
func (f *Framed) read(size int) ([]byte, error) {
	if size <= f.in.Buffered() {
		b, _ := f.in.Peek(size)
		_, err := f.in.Discard(size)
		return b, err
	}

	var b []byte
	for have := 0; have < size; have = len(b) {
		b = append(b, make([]byte, min(size-have, max(3*have, idleBufferBytes)))...)
		if _, err := io.ReadFull(f.in, b[have:]); err != nil {
			return nil, err
		}
	}
	return b, nil
}

var errMalformed = fmt.Errorf("%w: a frame is not valid Protobuf", replication.ErrProtocol)

// decodeEndFrame is the inverse of [Framed.End].
func decodeEndFrame(payload []byte) error {
	var m pb.ItemError
	if proto.Unmarshal(payload, &m) != nil {
		return errMalformed
	}
	return wire.ItemError(&m)
}
