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
	MaxLiveShapes   = 64       // distinct sets of claim names in live revocations, of all writers together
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

// The kinds. KindUnusable is for values that cannot be compared: objects, numbers that are not 64-bit integers in plain
// notation, strings longer than [MaxValueBytes], and arrays within arrays. A match cannot have such a value. A check
// goes by what the value stands for, such as 5 for 5.0 or for a user {"id":5}, and is Unknown if that is in doubt.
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

// Value is the value of a claim. The zero Value is a missing claim. Two values are equal if their types and bytes are
// equal: String("1") and Int(1) differ.
type Value struct {
	s    string
	n    int64 // the integer; 0 or 1 for a boolean; start<<32|length within Claims.elems for an array
	kind Kind
}

// For an unusable value, Value.n says what Value.s holds. With 0 nothing is known about the value.
const (
	rawString = 1 + iota // the string
	rawNumber            // the JSON literal
	rawJSON              // the JSON text of an object or array
)

// String returns a string value. If the string is too long or not valid UTF-8, the value is unusable.
func String(s string) Value {
	if len(s) > MaxValueBytes || !utf8.ValidString(s) {
		return Value{kind: KindUnusable, s: s, n: rawString}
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

// parseNumber reads a JSON number. A number that is not a 64-bit integer in plain notation is unusable, because parsers
// disagree about its value.
func parseNumber(lit string) Value {
	n, err := strconv.Atoi(lit) // faster than ParseInt for short numbers
	if err == nil && lit != "-0" {
		return Int(int64(n))
	}
	if n, err := strconv.ParseInt(lit, 10, 64); err == nil && lit != "-0" { // where an int has 32 bits
		return Int(n)
	}
	return Value{kind: KindUnusable, s: lit, n: rawNumber}
}

// Kind returns the JSON type of v.
func (v Value) Kind() Kind { return v.kind }

// AsString returns the string, and whether v is one.
func (v Value) AsString() (string, bool) {
	if v.kind != KindString {
		return "", false
	}
	return v.s, true
}

// AsInt returns the integer, and whether v is one.
func (v Value) AsInt() (int64, bool) {
	if v.kind != KindInt {
		return 0, false
	}
	return v.n, true
}

// AsBool returns the boolean, and whether v is one.
func (v Value) AsBool() (value, ok bool) { return v.kind == KindBool && v.n != 0, v.kind == KindBool }

// Version returns the whole number that a below rule compares, and whether v is one. It also accepts a string, "3", and
// a float, 3.0.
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
		if v.n == rawNumber {
			f, err := strconv.ParseFloat(v.s, 64)
			if err == nil && f == math.Trunc(f) && math.Abs(f) < exactFloat {
				return int64(f), true
			}
		}
	}
	return 0, false
}

// exactFloat is the limit below which a float64 has every whole number.
const exactFloat = 1 << 53

func (v *Value) scalar() bool { return v.kind == KindString || v.kind == KindInt || v.kind == KindBool }

// names reports whether v can be an id: an integer or a non-empty string.
func (v *Value) names() bool { return v.kind == KindInt || v.kind == KindString && v.s != "" }

func (v *Value) empty() bool { return v.kind == KindString && v.s == "" }

func (v *Value) vacant() bool { return v.kind == KindMissing || v.empty() }

// nested reports whether v is an object, or an array within an array.
func (v Value) nested() bool { return v.kind == KindUnusable && v.n == rawJSON }

// float reports whether v is a number that is no 64-bit integer in plain notation.
func (v Value) float() bool { return v.kind == KindUnusable && v.n == rawNumber }

func textOf(v Value) string {
	if v.kind == KindInt {
		return strconv.FormatInt(v.n, 10)
	}
	return v.s
}

func digits(s string) bool { return s != "" && strings.Trim(s, "0123456789") == "" }
