package revocation

import (
	"math"
	"strconv"
	"strings"
	"unicode"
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

// nested reports whether v is an object, or an array within an array.
func (v Value) nested() bool { return v.kind == KindUnusable && v.n == rawJSON }

func (v *Value) scalar() bool { return v.kind == KindString || v.kind == KindInt || v.kind == KindBool }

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

// Reserved claim names refer to data of a token outside its payload. A JSON pointer reaches a payload claim with the
// same name.
const (
	HeaderKID   = "header.kid"   // the key id in the JOSE header
	TokenSHA256 = "token.sha256" // hex SHA-256 of header.payload; signatures have several encodings
)

// CanonicalName checks a claim name and returns its canonical form. A name that begins with "/" is a JSON pointer (RFC
// 6901) through objects. A pointer with one segment becomes the plain name, unless that name is reserved or begins with
// "/". Errors are *FieldError.
func CanonicalName(name string) (string, error) {
	bad := func(kind, limit string) (string, error) {
		return "", &FieldError{Field: "claim name", Kind: kind, ValueKind: "string", Limit: limit}
	}
	switch {
	case name == "":
		return bad("missing", "at least 1 byte")
	case len(name) > MaxNameBytes:
		return bad("too_large", "at most 128 bytes")
	case !utf8.ValidString(name):
		return bad("malformed", "valid UTF-8")
	case name[0] != '/':
		return name, nil
	}
	segments := strings.Split(name[1:], "/")
	if len(segments) > MaxDepth {
		return bad("too_large", "at most 8 segments")
	}
	for _, s := range segments {
		for i := 0; i < len(s); i++ {
			if s[i] == '~' && (i+1 == len(s) || s[i+1] != '0' && s[i+1] != '1') {
				return bad("malformed", "~ only as ~0 or ~1 (RFC 6901)")
			}
		}
	}
	if len(segments) == 1 {
		plain := unescapePointer.Replace(segments[0])
		if plain != "" && plainName(plain) == plain {
			return plain, nil
		}
	}
	return name, nil
}

// writtenName is [CanonicalName] for new revocations. It also refuses control characters, because terminals and logs
// show these names. Names that are stored already are accepted with them.
func writtenName(name string) (string, error) {
	if canonical, err := CanonicalName(name); err != nil || !strings.ContainsFunc(name, unicode.IsControl) {
		return canonical, err
	}
	return "", &FieldError{Field: "claim name", Kind: "malformed", ValueKind: "string", Limit: "no control characters"}
}

var (
	escapePointer   = strings.NewReplacer("~", "~0", "/", "~1")
	unescapePointer = strings.NewReplacer("~1", "/", "~0", "~")
)

// NodeClaim reports whether name is a reserved claim that only nodes write, such as token.times. For revokd's own
// packages only.
func NodeClaim(name string) bool {
	return name == tokenTimes || name == tokenMaybe || name == tokenNoKID || name == tokenFamily ||
		name == tokenNoUser || name == tokenGiven
}

// plainName returns the canonical name of a payload claim at the top level.
func plainName(key string) string {
	if key != "" && key[0] != '/' && key != HeaderKID && key != TokenSHA256 && !NodeClaim(key) {
		return key
	}
	return "/" + escapePointer.Replace(key)
}

// pointerName returns the canonical name of member key in the object named parent.
func pointerName(parent, key string) string {
	if parent == "" {
		return plainName(key)
	}
	if parent[0] != '/' {
		parent = "/" + escapePointer.Replace(parent)
	}
	return parent + "/" + escapePointer.Replace(key)
}
