package revocation

import (
	"math"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Limits for claims. They apply to tokens and to writers.
const (
	MaxValueBytes   = 512      // of a string value
	MaxNameBytes    = 128      // of a claim name
	MaxMatchClaims  = 4        // of a match
	MaxPayloadBytes = 64 << 10 // of a token's payload
	MaxDepth        = 8        // nesting of the payload
	MaxLiveShapes   = 64       // for all writers together
	AdminShapes     = 8        // of these, reserved for admins
	WriterShapes    = 16       // live shapes of one writer who is not an admin
)

// Limits of earlier releases.
//
// Deprecated: A check compares lists of any length, with any number of shapes.
const (
	MaxArrayElements = 16
	MaxProbes        = 64
)

// Kind is the JSON type of a claim's value, as far as a match needs it.
type Kind uint8

// The kinds. KindUnusable stands for values that cannot be compared: objects, numbers that are not 64-bit integers in plain notation, strings longer than
// [MaxValueBytes], and arrays within arrays. If a revocation may concern the token but for such a value, the verdict is Unknown.
const (
	KindMissing Kind = iota
	KindString
	KindInt
	KindBool
	KindArray
	KindUnusable
)

func (k Kind) String() string {
	switch k {
	case KindMissing:
		return "missing"
	case KindString:
		return "string"
	case KindInt:
		return "integer"
	case KindBool:
		return "boolean"
	case KindArray:
		return "array"
	}
	return "unusable"
}

// Value is the value of a claim. The zero Value is a missing claim. Two values are equal if their types and bytes are equal: String("1") and Int(1) differ.
type Value struct {
	s    string
	n    int64 // the integer; 0 or 1 for a boolean; start<<32|length within Claims.elems for an array
	kind Kind
}

// String returns a string value. If the string is too long or not valid UTF-8, the value is unusable.
func String(s string) Value {
	if len(s) > MaxValueBytes || !utf8.ValidString(s) {
		return Value{kind: KindUnusable}
	}
	return Value{kind: KindString, s: s}
}

// Int returns an integer value.
func Int(n int64) Value { return Value{kind: KindInt, n: n} }

// Bool returns a boolean value.
func Bool(b bool) Value {
	v := Value{kind: KindBool}
	if b {
		v.n = 1
	}
	return v
}

// Kind returns the JSON type of v.
func (v Value) Kind() Kind { return v.kind }

// AsString returns the string, and whether v is one.
func (v Value) AsString() (string, bool) { return v.s, v.kind == KindString }

// AsInt returns the integer, and whether v is one.
func (v Value) AsInt() (int64, bool) { return v.n, v.kind == KindInt }

// AsBool returns the boolean, and whether v is one.
func (v Value) AsBool() (value, ok bool) { return v.n != 0, v.kind == KindBool }

// Version returns the whole number that a below rule compares, and whether v is one. Applications also write it as a
// text, "3", or as a float, 3.0.
func (v Value) Version() (int64, bool) {
	switch v.kind {
	case KindInt:
		return v.n, true
	case KindString:
		if digits(strings.TrimPrefix(v.s, "-")) { // the error of ParseInt would allocate
			n, err := strconv.ParseInt(v.s, 10, 64)
			return n, err == nil
		}
	case KindUnusable:
		return v.n, v.s == wholeFloat
	}
	return 0, false
}

// wholeFloat marks an unusable value that is a whole number in another notation. No match compares it.
const wholeFloat = "float"

func (v *Value) scalar() bool { return v.kind == KindString || v.kind == KindInt || v.kind == KindBool }

// parseNumber reads a JSON number. A number that is not a 64-bit integer in plain notation is unusable, because parsers disagree about its value.
func parseNumber(lit string) Value {
	n, err := strconv.ParseInt(lit, 10, 64)
	if err == nil && lit != "-0" {
		return Int(n)
	}
	const exact = 1 << 53 // a float has every whole number below it
	if f, err := strconv.ParseFloat(lit, 64); err == nil && f == math.Trunc(f) && math.Abs(f) < exact {
		return Value{kind: KindUnusable, s: wholeFloat, n: int64(f)}
	}
	return Value{kind: KindUnusable}
}
