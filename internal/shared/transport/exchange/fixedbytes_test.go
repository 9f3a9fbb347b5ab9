package exchange

import (
	"bytes"
	"errors"
	"testing"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/revokd/revokd/internal/testkit/fixedbytes"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

const formatsFile = "testdata/formats.txt"

// A message of an upgraded connection is framed as other releases expect it, and read as they mean it.
func TestMessageHasFixedBytes(t *testing.T) {
	file := fixedbytes.Read(t, formatsFile)
	want := &pb.ExchangeMessage{
		Frames: []byte("frames"), ViewAgeMs: proto.Int64(-1), Policy: []byte("{}"), KeyId: 7, Copying: true,
	}

	var written bytes.Buffer
	if err := NewFramed(&written).Send(want); err != nil {
		t.Fatal(err)
	}
	file.Check(t, "message", written.Bytes())

	got, err := NewFramed(bytes.NewBuffer(file.Bytes(t, "message"))).Receive()
	if err != nil || !proto.Equal(got, want) {
		t.Errorf("Receive() = %v, %v; want %v", got, err, want)
	}
}

// The same holds for the reason why a node ends the stream.
func TestEndHasFixedBytes(t *testing.T) {
	file := fixedbytes.Read(t, formatsFile)
	want := connect.NewError(connect.CodeUnavailable, errors.New("stopping"))

	var written bytes.Buffer
	if err := NewFramed(&written).End(want); err != nil {
		t.Fatal(err)
	}
	file.Check(t, "end", written.Bytes())

	_, err := NewFramed(bytes.NewBuffer(file.Bytes(t, "end"))).Receive()
	if connect.CodeOf(err) != want.Code() || err.Error() != want.Error() {
		t.Errorf("Receive() fails with %v, want %v", err, want)
	}
}
