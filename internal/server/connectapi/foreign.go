package connectapi

import (
	"connectrpc.com/connect"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/server"
)

// ForeignCodecs is the option for a method of somebody else's protocol, such as Envoy's. It ignores unknown fields, as
// Connect does, but refuses a message with too many values before it decodes it.
func ForeignCodecs() connect.HandlerOption {
	return connect.WithHandlerOptions(
		connect.WithCodec(lenientCodec{protoCodec{}}), connect.WithCodec(lenientCodec{jsonCodec{"json"}}),
		connect.WithCodec(lenientCodec{jsonCodec{"json; charset=utf-8"}}),
	)
}

type lenientCodec struct{ connect.Codec }

func (c lenientCodec) Unmarshal(b []byte, m any) error {
	msg := m.(proto.Message)
	values := 0
	decode := proto.Unmarshal
	if c.Name() == "proto" {
		values, _ = countProto(b, msg)
	} else {
		values = server.CountJSON(b)
		decode = protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal
	}

	switch {
	case values > server.ValuesOfOne:
		return server.ErrValues
	case decode(b, msg) != nil: // drop the decoder's error, which may quote a token
		return refusal.Bad("body", "malformed", "", "")
	}
	return nil
}
