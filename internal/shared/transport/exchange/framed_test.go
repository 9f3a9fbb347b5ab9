package exchange

import (
	"bytes"
	"errors"
	"io"
	"testing"
	"testing/iotest"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/testkit/alloctest"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

type duplex struct {
	io.Reader
	io.Writer
}

// Messages of all sizes arrive intact and in order, even if reads return only a part of them.
func TestFramedRoundTrip(t *testing.T) {
	var wire bytes.Buffer
	f := NewFramed(duplex{iotest.HalfReader(&wire), &wire})
	sent := []*pb.ExchangeMessage{{}, {ViewAgeMs: new(int64(-1))}}
	// The sizes lie around that of the stream's buffer. Each message is filled with a different byte.
	for _, size := range []int{
		1, idleBufferBytes - 3, idleBufferBytes, 5 * idleBufferBytes, replication.MaxMessage, 2,
	} {
		sent = append(sent, &pb.ExchangeMessage{Frames: bytes.Repeat([]byte{byte(size % 251)}, size)})
	}
	for _, m := range sent {
		if err := f.Send(m); err != nil {
			t.Fatal(err)
		}
	}

	for i, want := range sent {
		if got, err := f.Receive(); err != nil || !proto.Equal(got, want) {
			t.Fatalf("Receive() of message %d = %d bytes, %v; want the %d that were sent",
				i, len(got.GetFrames()), err, len(want.GetFrames()))
		}
	}
	if _, err := f.Receive(); err != io.EOF {
		t.Fatalf("Receive after the last message = %v, want EOF", err)
	}
}

// The bytes of a message frame and an end frame never change, because nodes of different releases exchange them.
func TestFrameFormatIsStable(t *testing.T) {
	var wire bytes.Buffer
	f := NewFramed(&wire)
	if err := errors.Join(
		f.Send(&pb.ExchangeMessage{Frames: []byte("ab")}),
		f.End(connect.NewError(connect.CodeAborted, errors.New("x"))),
	); err != nil {
		t.Fatal(err)
	}

	// Each frame is a kind (1 byte), a length (4 bytes) and a Protobuf payload.
	const messageFrame = "\x00" + "\x00\x00\x00\x04" + "\x0a\x02ab"
	const endFrame = "\x01" + "\x00\x00\x00\x0c" + "\x0a\x07aborted\x12\x01x"
	want := messageFrame + endFrame
	if wire.String() != want {
		t.Fatalf("Send and End wrote %q, want %q", wire.String(), want)
	}
}

// The error that is passed to End comes out of Receive with its code, message and detail.
func TestEndDeliversErrorWithDetail(t *testing.T) {
	reason := connect.NewError(connect.CodeUnauthenticated, errors.New("the credential was removed"))
	detail, err := connect.NewErrorDetail(&pb.ErrorDetail{Kind: "no_credential"})
	if err != nil {
		t.Fatal(err)
	}
	reason.AddDetail(detail)
	f := NewFramed(new(bytes.Buffer))
	if err := f.End(reason); err != nil {
		t.Fatal(err)
	}

	_, err = f.Receive()
	got, _ := errors.AsType[*connect.Error](err)
	if !connect.IsWireError(err) || err.Error() != reason.Error() ||
		!bytes.Equal(got.Details()[0].Bytes(), detail.Bytes()) {
		t.Fatalf("Receive() = %v, want the wire error %v with its detail", err, reason)
	}
}

// shortWriter takes half of its first write, as at a deadline, and all of the later ones.
type shortWriter struct{ bytes.Buffer }

func (w *shortWriter) Write(p []byte) (int, error) {
	if w.Len() > 0 {
		return w.Buffer.Write(p)
	}
	n, _ := w.Buffer.Write(p[:len(p)/2])
	return n, io.ErrShortWrite
}

// After a partial write nothing more is sent, because the receiver would read it as the rest of the truncated message.
func TestNothingIsSentAfterPartialWrite(t *testing.T) {
	f := NewFramed(new(shortWriter))
	if f.Send(&pb.ExchangeMessage{Frames: make([]byte, 20)}) == nil {
		t.Fatal("Send with a short write succeeded, want an error")
	}
	if f.End(connect.NewError(connect.CodeUnavailable, errors.New("the node is stopping"))) == nil {
		t.Error("End after a short write succeeded, want an error")
	}
	if m, err := f.Receive(); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Fatalf("Receive() = %v, %v; want ErrUnexpectedEOF", m, err)
	}
}

var malformed = map[string]string{
	"unknown kind":     "\x02\x00\x00\x00\x00",
	"too long":         "\x00\x00\x10\x04\x01",
	"not Protobuf":     "\x00\x00\x00\x00\x01\x0a",
	"end not Protobuf": "\x01\x00\x00\x00\x01\x0a",
}

// A frame with a bad kind, length or payload is a protocol error.
func TestReceiveRefusesMalformedFrames(t *testing.T) {
	for name, wire := range malformed {
		if _, err := NewFramed(bytes.NewBufferString(wire)).Receive(); !errors.Is(err, replication.ErrProtocol) {
			t.Errorf("Receive(%s) = %v, want ErrProtocol", name, err)
		}
	}
}

// FuzzFrames checks that Receive allocates in proportion to the bytes that arrive, whatever length they announce.
func FuzzFrames(f *testing.F) {
	for _, wire := range malformed {
		f.Add([]byte(wire))
	}
	f.Add([]byte("\x00\x00\x10\x00\x00a megabyte that never comes"))
	f.Add([]byte("\x00\x00\x00\x00\x04\x0a\x02ab\x01\x00\x00\x00\x0c\x0a\x07aborted\x12\x01x"))
	f.Fuzz(func(t *testing.T, wire []byte) {
		alloctest.AtMost(t, 64<<10+100*len(wire), func() {
			stream := NewFramed(duplex{bytes.NewReader(wire), io.Discard})
			for err := error(nil); err == nil; {
				_, err = stream.Receive()
			}
		})
	})
}
