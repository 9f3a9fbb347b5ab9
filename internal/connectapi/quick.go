package connectapi

import (
	"math"
	"slices"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/revokd/revokd/internal/service"
	pb "github.com/revokd/revokd/proto/revokd/v1"
)

// This file is the fast path for decoding bulk revocations in the binary format. proto.Unmarshal uses reflection and
// makes sixteen allocations per item. The fast path handles the common item: a match of strings with times, a reason
// and a comment, each field at most once. For any other or malformed message it returns false, and the caller falls
// back to proto.Unmarshal.

// quickMessage decodes b into m if m is a batch or a stream message of revocations, and reports whether it did.
func quickMessage(b []byte, m proto.Message) bool {
	q := quick{text: string(b)}
	switch m := m.(type) {
	case *pb.RevokeStreamRequest:
		if !q.message(b) {
			return false
		}
		m.Items, m.Options = q.list, q.options
	case *pb.RevokeBatchRequest:
		if !q.message(b) {
			return false
		}
		m.Items, m.Options = q.list, q.options
	default:
		return false
	}
	return true
}

// quick is the state of the fast decoder. Each type of submessage is allocated as one slab for all items.
type quick struct {
	text    string   // the whole message, of which the values are substrings
	names   []string // claim names; copied, because the table retains them, and a substring would pin the message
	list    []*pb.RevokeRequest
	options *pb.WriteOptions

	items   []pb.RevokeRequest
	targets []pb.RevokeRequest_Match
	matches []pb.Match
	times   []timestamppb.Timestamp
}

// next takes the next element from a slab.
func next[T any](slab *[]T) *T {
	v := &(*slab)[0]
	*slab = (*slab)[1:]
	return v
}

// field is a protobuf field: a varint, or the offsets of a length-delimited value in the message.
type field struct {
	number   protowire.Number
	varint   uint64
	from, to int
	bytes    bool
}

// each calls fn for each field in b[from:to]. It returns false if fn does, or if a field is malformed or neither a
// varint nor length-delimited.
func each(b []byte, from, to int, fn func(field) bool) bool {
	for from < to {
		number, kind, n := protowire.ConsumeTag(b[from:to])
		if n < 0 {
			return false
		}
		from += n
		f := field{number: number}
		switch kind {
		case protowire.VarintType:
			f.varint, n = protowire.ConsumeVarint(b[from:to])
		case protowire.BytesType:
			var inner []byte
			inner, n = protowire.ConsumeBytes(b[from:to])
			f.bytes, f.to = true, from+n
			f.from = f.to - len(inner)
		default:
			return false
		}
		if n < 0 || !fn(f) {
			return false
		}
		from += n
	}
	return true
}

func (q *quick) message(b []byte) bool {
	n := 0
	if !each(b, 0, len(b), func(f field) bool {
		n++
		return f.bytes && n <= service.MaxOrders+1
	}) {
		return false
	}
	q.list = make([]*pb.RevokeRequest, 0, n)
	q.items, q.targets = make([]pb.RevokeRequest, n), make([]pb.RevokeRequest_Match, n)
	q.matches, q.times = make([]pb.Match, n), make([]timestamppb.Timestamp, 2*n)
	return each(b, 0, len(b), func(f field) bool {
		switch {
		case f.number == 1:
			item := next(&q.items)
			q.list = append(q.list, item)
			return q.item(b, f, item)
		case f.number == 2 && q.options == nil:
			q.options = new(pb.WriteOptions)
			return proto.Unmarshal(b[f.from:f.to], q.options) == nil && len(q.options.ProtoReflect().GetUnknown()) == 0
		}
		return false
	})
}

func (q *quick) item(b []byte, in field, m *pb.RevokeRequest) bool {
	seen := 0 // one bit for each field
	return each(b, in.from, in.to, func(f field) bool {
		if f.number > 9 || seen&(1<<f.number) != 0 {
			return false
		}
		seen |= 1 << f.number
		switch {
		case f.number == 2 && f.bytes:
			target := next(&q.targets)
			target.Match, m.Target = next(&q.matches), target
			return q.match(b, f, target.Match)
		case f.number == 5 && f.bytes:
			m.IssuedBefore = next(&q.times)
			return when(b, f, m.IssuedBefore)
		case f.number == 6 && f.bytes:
			m.ExpiresAt = next(&q.times)
			return when(b, f, m.ExpiresAt)
		case f.number == 8 && !f.bytes:
			m.Reason = pb.Reason(int32(f.varint))
			return true
		case f.number == 9 && f.bytes:
			m.Comment = q.text[f.from:f.to]
			return utf8.ValidString(m.Comment)
		}
		return false
	})
}

// match decodes a match of strings with a small number of claims.
func (q *quick) match(b []byte, in field, m *pb.Match) bool {
	const most = 8
	n := 0
	return each(b, in.from, in.to, func(f field) bool {
		n++
		if f.number != 1 || !f.bytes || n > most {
			return false
		}
		var name, value string
		seen := 0
		ok := each(b, f.from, f.to, func(f field) bool {
			seen++
			switch {
			case f.number == 1 && f.bytes && seen == 1:
				name = q.name(q.text[f.from:f.to])
			case f.number == 2 && f.bytes && seen == 2:
				value = q.text[f.from:f.to]
			default:
				return false
			}
			return true
		})
		if !ok || seen != 2 || !utf8.ValidString(name) || !utf8.ValidString(value) {
			return false
		}
		if m.Claims == nil {
			m.Claims = make(map[string]string, 2)
		}
		m.Claims[name] = value
		return true
	})
}

// name returns a copy of a claim name. The first eight distinct names are interned.
func (q *quick) name(text string) string {
	if i := slices.Index(q.names, text); i >= 0 {
		return q.names[i]
	}
	text = strings.Clone(text)
	if len(q.names) < 8 {
		q.names = append(q.names, text)
	}
	return text
}

func when(b []byte, in field, t *timestamppb.Timestamp) bool {
	last := protowire.Number(0) // the numbers must increase, so each field occurs once
	return each(b, in.from, in.to, func(f field) bool {
		switch {
		case f.bytes || f.number <= last:
			return false
		case f.number == 1:
			t.Seconds = int64(f.varint)
		case f.number == 2 && f.varint <= math.MaxInt32:
			t.Nanos = int32(f.varint)
		default:
			return false
		}
		last = f.number
		return true
	})
}
