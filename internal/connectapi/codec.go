package connectapi

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/revokd/revokd/internal/refusal"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// These codecs replace those of connect for two reasons. The errors of connect quote the message, including tokens. And
// its JSON codec ignores unknown members, so a misspelled field could revoke less than intended.
//
// A codec never returns an error, because connect would then answer before any interceptor runs, without an
// ErrorDetail. Instead an unreadable message becomes an empty one with a mark, which [Decoded] finds.
type jsonCodec struct{ name string }

func (c jsonCodec) Name() string { return c.name }

// Marshal writes compact JSON. protojson adds random blanks, which depend on the build.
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
	if partsJSON(b) > maxParts(msg) {
		mark(msg, flaw{what: tooManyParts})
	} else if err := protojson.Unmarshal(b, msg); err != nil {
		if quoted := numbersAsText(b); quoted != nil && protojson.Unmarshal(quoted, msg) == nil {
			return nil
		}
		mark(msg, flawOf(err, b, msg.ProtoReflect().Descriptor()))
	}
	return nil
}

type protoCodec struct{}

func (protoCodec) Name() string { return "proto" }

func (protoCodec) Marshal(m any) ([]byte, error) { return proto.Marshal(m.(proto.Message)) }

func (protoCodec) MarshalAppend(b []byte, m any) ([]byte, error) {
	return proto.MarshalOptions{}.MarshalAppend(b, m.(proto.Message))
}

func (protoCodec) Unmarshal(b []byte, m any) error {
	msg := m.(proto.Message)
	if quickMessage(b, msg) {
		return nil
	}
	p := protoParts{left: maxParts(msg)}
	p.count(b, msg.ProtoReflect().Descriptor(), MaxNesting)
	switch {
	case p.left < 0:
		mark(msg, flaw{what: tooManyParts})
	case proto.Unmarshal(b, msg) != nil:
		mark(msg, flaw{what: notProto})
	case p.unknown != "" && strict(msg):
		mark(msg, flaw{what: unknownField, where: p.unknown})
	}
	return nil
}

// strict reports whether unknown fields are an error. That is so for writes and checks, because an unknown field could
// narrow them. Nodes and replicas ignore unknown fields of each other, so that two releases work in one cluster.
func strict(m proto.Message) bool {
	switch m.(type) {
	case *pb.RevokeRequest, *pb.RevokeBatchRequest, *pb.RevokeStreamRequest, *pb.BlockRequest, *pb.UnblockRequest,
		*pb.RehearseRequest, *pb.RotateRequest, *pb.RotateBatchRequest, *pb.CheckRequest, *pb.CheckBatchRequest:
		return true
	}
	return false
}

// Limits for the parts of a message. Two bytes can become a value of a hundred bytes, so the length of a message does
// not limit its memory. Therefore the parts are counted before decoding. In JSON they are objects, arrays and values
// after a comma. In the binary format they are messages within messages.
const (
	PartsOfOne   = 4096    // for a message about one token
	PartsOfMany  = 100_000 // for a batch, with a hundred for each item
	MaxNesting   = 128
	tooManyLimit = "at most 4096 values, 100000 in a batch, nested at most 128 deep"
)

func maxParts(m proto.Message) int {
	switch m.(type) {
	case *pb.RevokeBatchRequest, *pb.CheckBatchRequest, *pb.RevokeStreamRequest, *pb.RotateBatchRequest:
		return PartsOfMany
	}
	return PartsOfOne
}

func partsJSON(b []byte) (n int) {
	depth, quoted := 0, false
	for i := 0; i < len(b); i++ {
		switch c := b[i]; {
		case quoted && c == '\\':
			i++
		case c == '"':
			quoted = !quoted
		case quoted:
		case c == ',':
			n++
		case c == '{' || c == '[':
			n++
			if depth++; depth > MaxNesting {
				return math.MaxInt
			}
		case c == '}' || c == ']':
			depth--
		}
	}
	return n
}

// protoParts is the result of scanning a message in the binary format.
type protoParts struct {
	left    int    // number of further parts that are allowed; negative if there are too many
	unknown string // a field that is not in the schema
}

// count counts the parts of a message. In a malformed message it counts the readable ones.
func (p *protoParts) count(b []byte, d protoreflect.MessageDescriptor, nesting int) {
	for len(b) > 0 && p.left >= 0 {
		number, kind, n := protowire.ConsumeTag(b)
		if n < 0 {
			return
		}
		b = b[n:]
		if n = protowire.ConsumeFieldValue(number, kind, b); n < 0 {
			return
		}
		value := b[:n]
		b = b[n:]
		f := d.Fields().ByNumber(number)
		if f == nil || kind != wireType(f) && !(f.IsList() && kind == protowire.BytesType) {
			p.unknown = fmt.Sprintf("field %d of %s", number, d.Name())
			continue
		}
		if f.Message() == nil {
			continue
		}
		if nesting == 0 {
			p.left = -1
			return
		}
		inner, _ := protowire.ConsumeBytes(value)
		p.left--
		p.count(inner, f.Message(), nesting-1)
	}
}

// wireType returns the encoding of a field's values.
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

// flaw describes the error in a message and its position, without quoting it.
type flaw struct {
	what, line, column uint64
	where              string // names from the schema
}

const (
	notProto uint64 = iota
	notJSON
	unknownMember
	tooManyParts
	unknownField
)

var position = regexp.MustCompile(`\(line (\d+):(\d+)\)`)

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
	// protojson does not report where a text ends too early, or where it is not valid UTF-8.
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

// maxWhere is the largest length of the names in a flaw.
const maxWhere = 1000

// markNumber is the largest possible field number. None of our messages uses it.
const markNumber = protowire.Number(1<<29 - 1)

func mark(m proto.Message, f flaw) {
	proto.Reset(m)
	b := protowire.AppendTag(nil, markNumber, protowire.BytesType)
	numbers := binary.AppendUvarint(binary.AppendUvarint(binary.AppendUvarint(nil, f.what), f.line), f.column)
	m.ProtoReflect().SetUnknown(protowire.AppendBytes(b, append(numbers, f.where...)))
}

// Decoded returns the error that a codec has left in a message. It also refuses a mark that the caller has sent.
func Decoded(m any) error {
	msg, ok := m.(proto.Message)
	if !ok {
		return nil
	}
	number, kind, n := protowire.ConsumeTag(msg.ProtoReflect().GetUnknown())
	if n < 0 || number != markNumber || kind != protowire.BytesType {
		return nil
	}
	b, _ := protowire.ConsumeBytes(msg.ProtoReflect().GetUnknown()[n:])
	var parts [3]uint64
	for i := range parts {
		v, n := binary.Uvarint(b)
		if n <= 0 {
			break
		}
		parts[i], b = v, b[n:]
	}
	if parts[0] == tooManyParts {
		return refusal.Bad("body", "too_large", "", tooManyLimit)
	}
	where := string(b)
	if !utf8.Valid(b) || len(b) > maxWhere { // the mark is from the caller
		where = ""
	}
	return refusal.Bad("body", "malformed", "", flaw{parts[0], parts[1], parts[2], where}.String())
}
