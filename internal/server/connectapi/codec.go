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
// undecoded in the same unknown field. [finishDecoding] reserves the memory and decodes it.
type jsonCodec struct{ name string }

func (c jsonCodec) Name() string { return c.name }

// Marshal writes compact JSON. protojson deliberately adds whitespace that varies between builds.
func (jsonCodec) Marshal(m any) ([]byte, error) {
	if check, ok := m.(*pb.CheckResponse); ok {
		if b, ok := fastEncodeActive(check); ok {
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
	if check, ok := m.(*pb.CheckRequest); ok && fastDecodeCheck(b, check) {
		return nil
	}
	msg := m.(proto.Message)
	if !postponeDecoding(msg, b, server.CountJSON(b), postponedJSON) {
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
		storeFailure(msg, describeJSONError(err, b, msg.ProtoReflect().Descriptor()))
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
	refused := unknown.message != nil && rejectsUnknownFields(msg) && values <= maxValues(msg)
	switch {
	case unknown.usesCodecField, refused && values <= server.FewValues && proto.Unmarshal(b, msg) != nil:
		storeFailure(msg, decodeFailure{kind: notProto})
	case refused:
		storeFailure(msg, decodeFailure{
			kind:   unknownField,
			detail: fmt.Sprintf("field %d of %s", unknown.number, unknown.message.Name()),
		})
	case !postponeDecoding(msg, b, values, postponedProto):
		decodeProto(b, msg)
	}
	return nil
}

func decodeProto(b []byte, msg proto.Message) {
	if proto.Unmarshal(b, msg) != nil {
		storeFailure(msg, decodeFailure{kind: notProto})
	}
}

// postponeDecoding reports whether the encoded message b, which has the given number of values, is too large to be
// decoded right away. A message above the limit is replaced by an error in msg. A large message within the limit is
// stored undecoded in msg, with its format (postponedJSON or postponedProto), for [finishDecoding].
func postponeDecoding(msg proto.Message, b []byte, values int, format uint64) bool {
	switch {
	case values > maxValues(msg):
		storeFailure(msg, decodeFailure{kind: tooManyValues})
	case values > server.FewValues:
		proto.Reset(msg)
		head := binary.AppendUvarint(binary.AppendUvarint(nil, format), uint64(values))
		tag := protowire.AppendTag(nil, codecFieldNumber, protowire.BytesType)
		field := protowire.AppendVarint(tag, uint64(len(head)+len(b)))
		msg.ProtoReflect().SetUnknown(slices.Concat(field, head, b))
	default:
		return false
	}
	return true
}

// finishDecoding decodes m if [postponeDecoding] has left it undecoded, after reserving the memory for it in the
// server's budget. It returns an error if m has too many values or the budget is used up. The interceptor calls it for
// every message.
func finishDecoding(r *server.Request, m any) error {
	msg, _ := m.(proto.Message)
	b := codecField(msg)
	format, n := binary.Uvarint(b)
	switch format {
	case postponedJSON, postponedProto:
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
	if format == postponedJSON {
		decodeJSON(b[n+size:], msg)
	} else {
		decodeProto(b[n+size:], msg)
	}
	return nil
}

// rejectsUnknownFields reports whether unknown fields in m are an error. That is the case for writes and checks, where
// an ignored field could change the meaning of the request. Messages between nodes and replicas may have unknown
// fields, so that two releases can run in one cluster.
func rejectsUnknownFields(m proto.Message) bool {
	switch m.(type) {
	case *pb.RevokeRequest, *pb.RevokeBatchRequest, *pb.RevokeStreamRequest, *pb.BlockRequest, *pb.UnblockRequest,
		*pb.RehearseRequest, *pb.RotateRequest, *pb.RotateBatchRequest, *pb.CheckRequest, *pb.CheckBatchRequest,
		*pb.LogoutRequest, *pb.DiagnoseRequest:
		return true
	}
	return false
}

// maxValues returns how many values, such as list elements and nested messages, a message of m's type may contain.
func maxValues(m proto.Message) int {
	switch m.(type) {
	case *pb.RevokeBatchRequest, *pb.CheckBatchRequest, *pb.RevokeStreamRequest, *pb.RotateBatchRequest:
		return server.ValuesOfMany
	}
	return server.ValuesOfOne
}

// countProto returns the number of nested messages and elements of lists in b, the binary form of m. It stops counting
// beyond the limit for m.
func countProto(b []byte, m proto.Message) (values int, unknown unknownFieldInfo) {
	p := protoScan{remaining: maxValues(m)}
	p.count(b, m.ProtoReflect().Descriptor(), server.MaxNesting)
	return maxValues(m) - p.remaining, p.unknown
}

// protoScan is the result of scanning a message in the binary format.
type protoScan struct {
	remaining int // values that are still allowed; negative if there are too many
	unknown   unknownFieldInfo
}

// unknownFieldInfo is a field that is not in the schema.
type unknownFieldInfo struct {
	number         protowire.Number
	message        protoreflect.MessageDescriptor // the message that has the field; nil if all fields are known
	usesCodecField bool                           // the sender has used the reserved codecFieldNumber
}

// count subtracts the number of values in b from p.remaining. It stops at the first malformed field.
func (p *protoScan) count(b []byte, d protoreflect.MessageDescriptor, nesting int) {
	for len(b) > 0 && p.remaining >= 0 {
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
			p.unknown = unknownFieldInfo{number, d, p.unknown.usesCodecField || number == codecFieldNumber}
			continue
		}
		if f.Message() == nil {
			if f.IsList() {
				p.remaining--
			}
			continue
		}

		// The field is a nested message.
		if nesting == 0 {
			p.remaining = -1
			return
		}
		inner, _ := protowire.ConsumeBytes(value)
		p.remaining--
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

// decodeFailure describes a decoding error and its position, without quoting the message.
type decodeFailure struct {
	kind, line, column uint64
	detail             string // the field or the expected value; never text from the request
}

// The first varint in the field codecFieldNumber says what a codec has stored there: a kind of decoding error, or an
// undecoded message.
const (
	notProto uint64 = iota
	notJSON
	unknownMember
	tooManyValues
	unknownField
	// postponedJSON and postponedProto mark a message that is still to be decoded; see [postponeDecoding].
	postponedJSON
	postponedProto
)

// lineColumnPattern matches the line and column in an error of protojson.
var lineColumnPattern = regexp.MustCompile(`\(line (\d+):(\d+)\)`)

// describeJSONError describes err, which protojson has returned for b, a message of type d.
func describeJSONError(err error, b []byte, d protoreflect.MessageDescriptor) decodeFailure {
	text := err.Error()
	f := decodeFailure{kind: notJSON}
	if strings.Contains(text, ": unknown field \"") {
		f.kind = unknownMember
	}

	if at := lineColumnPattern.FindStringSubmatch(text); at != nil {
		f.line, _ = strconv.ParseUint(at[1], 10, 32)
		f.column, _ = strconv.ParseUint(at[2], 10, 32)
		if f.kind == notJSON {
			f.detail = describeExpectedValue(b, d, int(f.line), int(f.column))
		} else {
			f.detail = validFieldNames(b, d, int(f.line), int(f.column))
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

func (f decodeFailure) String() string {
	var s string
	switch f.kind {
	case notJSON:
		s = "valid JSON of the message expected"
		if f.detail != "" {
			s += ": " + f.detail
		}
	case unknownMember:
		s = "the message has no such member"
	case unknownField:
		s = f.detail + " is unknown to this node, which may be older than the client, and its meaning would be lost"
	default:
		s = "the message in the binary format of Protobuf expected"
	}

	if f.line > 0 {
		s += fmt.Sprintf(" at line %d, column %d", f.line, f.column)
	}
	if f.kind == unknownMember && f.detail != "" {
		s += "; it has " + f.detail
	}
	return s
}

// codecFieldNumber is the number of the unknown field that carries a decoding error. It is the largest valid field
// number, which none of our messages uses.
const codecFieldNumber = protowire.Number(1<<29 - 1)

// storeFailure empties m and stores f in it, as the unknown field codecFieldNumber.
func storeFailure(m proto.Message, f decodeFailure) {
	proto.Reset(m)
	b := protowire.AppendTag(nil, codecFieldNumber, protowire.BytesType)
	numbers := binary.AppendUvarint(binary.AppendUvarint(binary.AppendUvarint(nil, f.kind), f.line), f.column)
	m.ProtoReflect().SetUnknown(protowire.AppendBytes(b, append(numbers, f.detail...)))
}

// codecField returns the content of the field codecFieldNumber, or nil. msg may be nil.
func codecField(msg proto.Message) []byte {
	if msg == nil {
		return nil
	}
	unknown := msg.ProtoReflect().GetUnknown()
	number, kind, n := protowire.ConsumeTag(unknown)
	if n < 0 || number != codecFieldNumber || kind != protowire.BytesType {
		return nil
	}
	b, _ := protowire.ConsumeBytes(unknown[n:])
	return b
}

// Decoded returns the error with which decoding m has failed, or nil. The codecs store that error in m, as an unknown
// protobuf field with the reserved number codecFieldNumber. A request that already has such a field is an error too.
func Decoded(m any) error {
	msg, _ := m.(proto.Message)
	b := codecField(msg)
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
		parts[i] = v
		b = b[n:]
	}
	return refusal.Bad("body", "malformed", "", decodeFailure{parts[0], parts[1], parts[2], string(b)}.String())
}
