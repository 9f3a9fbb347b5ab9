package revocation

import (
	"math"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Limits on tokens and on revocations.
const (
	MaxValueBytes   = 512      // length of a string value
	MaxNameBytes    = 128      // length of a claim name
	MaxMatchClaims  = 4        // number of claims in a match
	MaxPayloadBytes = 64 << 10 // length of a token's payload
	MaxDepth        = 8        // nesting depth of the payload
	MaxLiveShapes   = 64       // number of shapes (see [Shape]) in live revocations, of all writers together
	AdminShapes     = 8        // number of shapes, out of MaxLiveShapes, that only admins may use
	WriterShapes    = 16       // number of live shapes of one writer who is not an admin
)

// Kind is the JSON type of a claim's value, as far as a match needs it.
type Kind uint8

// The kinds of values.
//
// KindUnusable is for values that cannot be compared directly: objects, numbers that are not 64-bit integers in plain
// notation, strings longer than [MaxValueBytes], and arrays within arrays. A match cannot have such a value. If a token
// has one, a check compares the scalar that it stands for: 5.0 is compared as 5, and so is a sub of {"id":5}. If the
// check cannot tell whether the value stands for a revoked one, the verdict is Unknown.
const (
	KindMissing  Kind = iota // the claim is absent or null
	KindString               // a string of valid UTF-8, of at most MaxValueBytes
	KindInt                  // a 64-bit integer in plain notation
	KindBool                 // true or false
	KindArray                // a JSON array
	KindUnusable             // any other value, such as an object or a float
)

// String returns the name of the kind as errors use it, such as "integer".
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
	// s is the string of a KindString, and the original text of a KindUnusable. For a KindArray it is actorArrayFlag if
	// the array belongs to an actor, and otherwise empty.
	s string
	// n is the integer of a KindInt, and 0 or 1 for a KindBool. For a KindArray it locates the elements in
	// Claims.arrayElems, as start<<32|length. For a KindUnusable it says what sort of text s is: rawString, rawNumber
	// or rawJSON.
	n int64

	kind Kind
}

// A [Value] of KindUnusable keeps its original text in Value.s. Value.n is one of these constants and says what sort of
// text that is. If Value.n is 0 there is no text, and the claim could have any value.
const (
	rawString = 1 + iota // a string that is too long or is not valid UTF-8
	rawNumber            // the JSON literal of a number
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

// parseNumber converts the literal of a JSON number. A number that is not a 64-bit integer in plain notation is
// unusable, because parsers disagree about its value.
func parseNumber(lit string) Value {
	n, err := strconv.Atoi(lit) // faster than ParseInt for short numbers
	if err == nil && lit != "-0" {
		return Int(int64(n))
	}
	if n, err := strconv.ParseInt(lit, 10, 64); err == nil && lit != "-0" { // for platforms with a 32-bit int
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

// Version reads v as a version number, which a below rule compares with its threshold. It accepts an integer, a string
// such as "3" and a float such as 3.0, and returns false for anything else.
func (v Value) Version() (int64, bool) {
	switch v.kind {
	case KindInt:
		return v.n, true
	case KindString:
		if allDigits(strings.TrimPrefix(v.s, "-")) { // tested first, because a failing ParseInt allocates
			n, err := strconv.ParseInt(v.s, 10, 64)
			return n, err == nil
		}
	case KindUnusable:
		if v.n == rawNumber {
			f, err := strconv.ParseFloat(v.s, 64)
			if err == nil && f == math.Trunc(f) && math.Abs(f) < exactFloatLimit {
				return int64(f), true
			}
		}
	}
	return 0, false
}

// exactFloatLimit is the limit below which a float64 represents every integer exactly.
const exactFloatLimit = 1 << 53

// isScalar reports whether v is a value that a match can have: a string, an integer or a boolean.
func (v *Value) isScalar() bool {
	return v.kind == KindString || v.kind == KindInt || v.kind == KindBool
}

// isID reports whether v can be an id: an integer or a non-empty string.
func (v *Value) isID() bool { return v.kind == KindInt || v.kind == KindString && v.s != "" }

func (v *Value) isEmptyString() bool { return v.kind == KindString && v.s == "" }

func (v *Value) isMissingOrEmpty() bool { return v.kind == KindMissing || v.isEmptyString() }

// isNested reports whether v is an object, or an array within an array.
func (v Value) isNested() bool { return v.kind == KindUnusable && v.n == rawJSON }

// isFloat reports whether v is a number other than a 64-bit integer in plain notation, such as 5.0 or 1e3.
func (v Value) isFloat() bool { return v.kind == KindUnusable && v.n == rawNumber }

// textOf returns an id as text: an integer in decimal, a string as it is.
func textOf(v Value) string {
	if v.kind == KindInt {
		return strconv.FormatInt(v.n, 10)
	}
	return v.s
}

// allDigits reports whether s consists of one or more ASCII digits.
func allDigits(s string) bool { return s != "" && strings.Trim(s, "0123456789") == "" }
