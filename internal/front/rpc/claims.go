package rpc

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strconv"
	"unicode/utf8"

	"google.golang.org/protobuf/types/known/structpb"

	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/revocation"
)

// maxClaimDepth is an upper bound on the nesting of claims, including a chain of "act" claims. ParseClaims enforces the
// exact limit.
const maxClaimDepth = revocation.MaxDepth + revocation.MaxActors

// maxExactInteger is the limit below which a double can represent every integer.
const maxExactInteger = 1 << 53

var (
	errClaimsTooLarge = refusal.Bad("claims", "too_large", "object",
		fmt.Sprintf("at most %d bytes as JSON", revocation.MaxPayloadBytes))
	errInexactNumber = refusal.Bad("claims", "out_of_range", "number",
		"numbers here are doubles: an integer beyond 2^53 may have been rounded; use payload")
)

// claimsOf converts a protobuf Struct to claims. It encodes s as JSON and parses that, so the same limits apply as to a
// token's payload. Numbers in a Struct are doubles, so an integer that may have been rounded is refused.
func claimsOf(s *structpb.Struct) (*revocation.Claims, error) {
	b, err := appendObject(make([]byte, 0, 256), s, 1)
	if err != nil {
		return nil, err
	}
	c, err := revocation.ParseClaims(b)
	if f := (*revocation.FieldError)(nil); errors.As(err, &f) {
		f.Field = "claims"
	}
	return c, err
}

// appendObject appends s as JSON. depth is its level of nesting, starting at 1.
func appendObject(b []byte, s *structpb.Struct, depth int) ([]byte, error) {
	if depth > maxClaimDepth {
		return nil, refusal.Bad("claims", "too_large", "JSON", "depth at most 8")
	}

	b = append(b, '{')
	first := true
	for name, v := range s.GetFields() {
		if !first {
			b = append(b, ',')
		}
		first = false

		var err error
		if b, err = appendString(b, name); err != nil {
			return nil, err
		}
		b = append(b, ':')
		if b, err = appendValue(b, v, depth); err != nil {
			return nil, err
		}
		if len(b) > revocation.MaxPayloadBytes {
			return nil, errClaimsTooLarge
		}
	}
	return append(b, '}'), nil
}

// appendValue appends v as JSON. depth is the level of nesting of the object or list that contains v.
func appendValue(b []byte, v *structpb.Value, depth int) ([]byte, error) {
	switch v := v.GetKind().(type) {
	case *structpb.Value_NullValue:
		return append(b, "null"...), nil
	case *structpb.Value_BoolValue:
		return strconv.AppendBool(b, v.BoolValue), nil
	case *structpb.Value_StringValue:
		return appendString(b, v.StringValue)

	case *structpb.Value_NumberValue:
		f := v.NumberValue
		switch {
		case math.IsNaN(f) || math.Abs(f) >= maxExactInteger:
			return nil, errInexactNumber
		case f == math.Trunc(f) && (f != 0 || !math.Signbit(f)): // an integer, but not negative zero
			return strconv.AppendInt(b, int64(f), 10), nil
		}
		return strconv.AppendFloat(b, f, 'g', -1, 64), nil

	case *structpb.Value_StructValue:
		return appendObject(b, v.StructValue, depth+1)

	case *structpb.Value_ListValue:
		if depth >= maxClaimDepth {
			return nil, refusal.Bad("claims", "too_large", "JSON", "depth at most 8")
		}
		b = append(b, '[')
		for i, e := range v.ListValue.GetValues() {
			if i > 0 {
				b = append(b, ',')
			}
			var err error
			if b, err = appendValue(b, e, depth+1); err != nil {
				return nil, err
			}
			if len(b) > revocation.MaxPayloadBytes {
				return nil, errClaimsTooLarge
			}
		}
		return append(b, ']'), nil
	}
	return nil, refusal.Bad("claims", "malformed", "nothing", "a value of every claim")
}

func appendString(b []byte, s string) ([]byte, error) {
	if !utf8.ValidString(s) {
		return nil, refusal.Bad("claims", "malformed", "string", "valid UTF-8")
	}
	text, err := json.Marshal(s)
	return append(b, text...), err
}
