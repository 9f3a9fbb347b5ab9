package connectapi

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/server"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// jsonCodec and protoCodec replace Connect's codecs for two reasons. Connect's errors quote the message, including
// tokens. And its JSON codec ignores unknown members, so a misspelled field could revoke less than intended.
//
// Unmarshal never returns an error, because Connect would then respond before any interceptor runs, without an
// ErrorDetail. Instead it empties the message and stores the error in an unknown field, where [Decoded] finds it.
//
// A codec does not know its request, and so cannot reserve memory. It therefore stores a message with many values
// undecoded in the same unknown field. [finish] reserves the memory and decodes it.
type jsonCodec struct{ name string }

func (c jsonCodec) Name() string { return c.name }

// Marshal writes compact JSON. protojson deliberately adds whitespace that varies between builds.
func (jsonCodec) Marshal(m any) ([]byte, error) {
	if check, ok := m.(*pb.CheckResponse); ok {
		if b, ok := quickActive(check); ok {
			return b, nil
		}
	}

	b, err := protojson.Marshal(m.(proto.Message))
	if err != nil {
		return nil, err
	}
	out := bytes.NewBuffer(make([]byte, 0, len(b)))
	err = json.Compact(out, b)
	return out.Bytes(), err
}

func (jsonCodec) Unmarshal(b []byte, m any) error {
	if check, ok := m.(*pb.CheckRequest); ok && quickCheck(b, check) {
		return nil
	}
	msg := m.(proto.Message)
	if !postpone(msg, b, server.CountJSON(b), laterJSON) {
		decodeJSON(b, msg)
	}
	return nil
}

// decodeJSON decodes b into msg, or stores the error in msg. It accepts the variants described in rewrite.go.
func decodeJSON(b []byte, msg proto.Message) {
	if _, ok := msg.(*pb.LogoutRequest); ok {
		b = reasonAsNumber(b)
	}
	err := protojson.Unmarshal(b, msg)
	if err != nil || hasEmptyUser(msg, b) {
		if rewritten := rewriteWho(b); rewritten != nil && protojson.Unmarshal(rewritten, msg) == nil {
			return
		}
	}
	if err != nil {
		mark(msg, flawOf(err, b, msg.ProtoReflect().Descriptor()))
	}
}

type protoCodec struct{}

func (protoCodec) Name() string { return "proto" }

func (protoCodec) Marshal(m any) ([]byte, error) { return proto.Marshal(m.(proto.Message)) }

func (protoCodec) MarshalAppend(b []byte, m any) ([]byte, error) {
	return proto.MarshalOptions{}.MarshalAppend(b, m.(proto.Message))
}

func (protoCodec) Unmarshal(b []byte, m any) error {
	msg := m.(proto.Message)
	values, unknown := countProto(b, msg)
	refused := unknown.of != nil && strict(msg) && values <= maxValues(msg)
	switch {
	case unknown.forged, refused && values <= server.FewValues && proto.Unmarshal(b, msg) != nil:
		mark(msg, flaw{what: notProto})
	case refused:
		mark(msg, flaw{what: unknownField, where: fmt.Sprintf("field %d of %s", unknown.number, unknown.of.Name())})
	case !postpone(msg, b, values, laterProto):
		decodeProto(b, msg)
	}
	return nil
}

func decodeProto(b []byte, msg proto.Message) {
	if proto.Unmarshal(b, msg) != nil {
		mark(msg, flaw{what: notProto})
	}
}

// postpone reports whether the message b has too many values to be decoded now. If so, it stores an error in msg if b
// exceeds the limit, and otherwise b itself, for [finish] to decode.
func postpone(msg proto.Message, b []byte, values int, format uint64) bool {
	switch {
	case values > maxValues(msg):
		mark(msg, flaw{what: tooManyValues})
	case values > server.FewValues:
		proto.Reset(msg)
		head := binary.AppendUvarint(binary.AppendUvarint(nil, format), uint64(values))
		tag := protowire.AppendTag(nil, markNumber, protowire.BytesType)
		field := protowire.AppendVarint(tag, uint64(len(head)+len(b)))
		msg.ProtoReflect().SetUnknown(slices.Concat(field, head, b))
	default:
		return false
	}
	return true
}

// finish decodes a message that a codec has postponed, within the memory that all requests share. It returns an
// error for a message that exceeds a limit. The interceptor calls it for every message.
func finish(r *server.Request, m any) error {
	msg, _ := m.(proto.Message)
	b := marked(msg)
	format, n := binary.Uvarint(b)
	switch format {
	case laterJSON, laterProto:
	case tooManyValues:
		return server.ErrValues
	default:
		return nil
	}

	values, size := binary.Uvarint(b[n:])
	if err := r.Body.Reserve(int(values)); err != nil {
		return err
	}

	proto.Reset(msg)
	if format == laterJSON {
		decodeJSON(b[n+size:], msg)
	} else {
		decodeProto(b[n+size:], msg)
	}
	return nil
}

// strict reports whether unknown fields in m are an error. They are in writes and checks, because an ignored field
// could change the meaning. Nodes and replicas ignore each other's unknown fields, so that two releases can run in one
// cluster.
func strict(m proto.Message) bool {
	switch m.(type) {
	case *pb.RevokeRequest, *pb.RevokeBatchRequest, *pb.RevokeStreamRequest, *pb.BlockRequest, *pb.UnblockRequest,
		*pb.RehearseRequest, *pb.RotateRequest, *pb.RotateBatchRequest, *pb.CheckRequest, *pb.CheckBatchRequest,
		*pb.LogoutRequest, *pb.DiagnoseRequest:
		return true
	}
	return false
}

// maxValues returns the limit on the values of a message.
func maxValues(m proto.Message) int {
	switch m.(type) {
	case *pb.RevokeBatchRequest, *pb.CheckBatchRequest, *pb.RevokeStreamRequest, *pb.RotateBatchRequest:
		return server.ValuesOfMany
	}
	return server.ValuesOfOne
}

// countProto returns the number of nested messages and elements of lists in b, the binary form of m. It stops counting
// beyond the limit for m.
func countProto(b []byte, m proto.Message) (values int, unknown strayField) {
	p := protoScan{left: maxValues(m)}
	p.count(b, m.ProtoReflect().Descriptor(), server.MaxNesting)
	return maxValues(m) - p.left, p.unknown
}

// protoScan is the result of scanning a message in the binary format.
type protoScan struct {
	left    int // values that are still allowed; negative if there are too many
	unknown strayField
}

// strayField is a field that is not in the schema.
type strayField struct {
	number protowire.Number
	of     protoreflect.MessageDescriptor // the message that has the field; nil if all fields are known
	forged bool                           // the sender has used markNumber, which is reserved for the codecs
}

// count subtracts the number of values in b from p.left. It stops at the first malformed field.
func (p *protoScan) count(b []byte, d protoreflect.MessageDescriptor, nesting int) {
	for len(b) > 0 && p.left >= 0 {
		number, kind, n := protowire.ConsumeTag(b)
		if n < 0 {
			return
		}
		b = b[n:]
		n = protowire.ConsumeFieldValue(number, kind, b)
		if n < 0 {
			return
		}

		value := b[:n]
		b = b[n:]

		// Protobuf treats a field of the wrong wire type as unknown, unless it is a packed list.
		f := d.Fields().ByNumber(number)
		if f == nil || kind != wireType(f) && !(f.IsList() && kind == protowire.BytesType) {
			p.unknown = strayField{number, d, p.unknown.forged || number == markNumber}
			continue
		}
		if f.Message() == nil {
			if f.IsList() {
				p.left--
			}
			continue
		}

		// The field is a nested message.
		if nesting == 0 {
			p.left = -1
			return
		}
		inner, _ := protowire.ConsumeBytes(value)
		p.left--
		p.count(inner, f.Message(), nesting-1)
	}
}

func wireType(f protoreflect.FieldDescriptor) protowire.Type {
	switch f.Kind() {
	case protoreflect.StringKind, protoreflect.BytesKind, protoreflect.MessageKind:
		return protowire.BytesType
	case protoreflect.Fixed32Kind, protoreflect.Sfixed32Kind, protoreflect.FloatKind:
		return protowire.Fixed32Type
	case protoreflect.Fixed64Kind, protoreflect.Sfixed64Kind, protoreflect.DoubleKind:
		return protowire.Fixed64Type
	case protoreflect.GroupKind:
		return protowire.StartGroupType
	}
	return protowire.VarintType
}

// flaw describes a decoding error and its position, without quoting the message.
type flaw struct {
	what, line, column uint64
	where              string // the field or the expected value; never text from the request
}

// The kinds of content that the field markNumber can have.
const (
	notProto uint64 = iota
	notJSON
	unknownMember
	tooManyValues
	unknownField
	laterJSON // this and the next are not errors; see postpone
	laterProto
)

// position matches the line and column in an error of protojson.
var position = regexp.MustCompile(`\(line (\d+):(\d+)\)`)

// flawOf describes err, which protojson has returned for b, a message of type d.
func flawOf(err error, b []byte, d protoreflect.MessageDescriptor) flaw {
	text := err.Error()
	f := flaw{what: notJSON}
	if strings.Contains(text, ": unknown field \"") {
		f.what = unknownMember
	}

	if at := position.FindStringSubmatch(text); at != nil {
		f.line, _ = strconv.ParseUint(at[1], 10, 32)
		f.column, _ = strconv.ParseUint(at[2], 10, 32)
		if f.what == notJSON {
			f.where = wanted(b, d, int(f.line), int(f.column))
		} else {
			f.where = members(b, d, int(f.line), int(f.column))
		}
		return f
	}

	// protojson reports no position for truncated input or invalid UTF-8, so ask encoding/json.
	var syntax *json.SyntaxError
	if errors.As(json.Unmarshal(b, new(json.RawMessage)), &syntax) {
		before := b[:min(max(0, syntax.Offset-1), int64(len(b)))]
		if strings.Contains(syntax.Error(), "unexpected end") {
			before = b
		}
		f.line = uint64(bytes.Count(before, []byte("\n"))) + 1
		f.column = uint64(len(before)-(bytes.LastIndexByte(before, '\n')+1)) + 1
	}
	return f
}

func (f flaw) String() string {
	var s string
	switch f.what {
	case notJSON:
		s = "valid JSON of the message expected"
		if f.where != "" {
			s += ": " + f.where
		}
	case unknownMember:
		s = "the message has no such member"
	case unknownField:
		s = f.where + " is unknown to this node, which may be older than the client, and its meaning would be lost"
	default:
		s = "the message in the binary format of Protobuf expected"
	}

	if f.line > 0 {
		s += fmt.Sprintf(" at line %d, column %d", f.line, f.column)
	}
	if f.what == unknownMember && f.where != "" {
		s += "; it has " + f.where
	}
	return s
}

// markNumber is the number of the unknown field that carries a decoding error. It is the largest valid field number,
// which none of our messages uses.
const markNumber = protowire.Number(1<<29 - 1)

// mark empties m and stores f in it, as the unknown field markNumber.
func mark(m proto.Message, f flaw) {
	proto.Reset(m)
	b := protowire.AppendTag(nil, markNumber, protowire.BytesType)
	numbers := binary.AppendUvarint(binary.AppendUvarint(binary.AppendUvarint(nil, f.what), f.line), f.column)
	m.ProtoReflect().SetUnknown(protowire.AppendBytes(b, append(numbers, f.where...)))
}

// marked returns the content of the field markNumber, or nil. msg may be nil.
func marked(msg proto.Message) []byte {
	if msg == nil {
		return nil
	}
	unknown := msg.ProtoReflect().GetUnknown()
	number, kind, n := protowire.ConsumeTag(unknown)
	if n < 0 || number != markNumber || kind != protowire.BytesType {
		return nil
	}
	b, _ := protowire.ConsumeBytes(unknown[n:])
	return b
}

// Decoded returns the decoding error that a codec has stored in m, or nil. A client that sends the field markNumber
// itself gets an error too.
func Decoded(m any) error {
	msg, _ := m.(proto.Message)
	b := marked(msg)
	if b == nil {
		return nil
	}

	// The field holds the kind, the line and the column as varints, and then the text.
	var parts [3]uint64
	for i := range parts {
		v, n := binary.Uvarint(b)
		if n <= 0 {
			break
		}
		parts[i], b = v, b[n:]
	}
	return refusal.Bad("body", "malformed", "", flaw{parts[0], parts[1], parts[2], string(b)}.String())
}
