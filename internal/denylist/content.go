package denylist

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"math"
	"math/big"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// decodedValue is a Redis value as the application passed it to its cache library, before serialization. revokd stores
// values unchanged, and decodes them only to tell apart timestamps, constants such as "1", and session objects.
type decodedValue struct {
	text     string // the value, if it is a scalar: a number, a boolean or a string
	isObject bool   // the value is not a scalar, or cannot be decoded
	// serialized is true if a cache library has serialized the value.
	serialized    bool
	withoutExpiry []byte // the serialized value without the expiry that some libraries embed
}

// decodeValue decodes a value. It recognises the serialization format by the first bytes.
func decodeValue(value []byte) decodedValue {
	in := decodedValue{withoutExpiry: value, serialized: true}
	var ok bool
	switch s := string(value); {
	case strings.HasPrefix(s, javaMagic):
		in.text, ok = fromJava(s[len(javaMagic):])
	case strings.HasPrefix(s, "\x00\x00\x00\x02"):
		in.text, ok = fromIgbinary(s[4:])
	case strings.HasPrefix(s, "\x80"):
		in.text, ok = fromPickle(s)
	case strings.HasPrefix(s, marshalMagic), strings.HasPrefix(s, "\x00"):
		in.text, in.withoutExpiry, ok = fromRails(s)
	case len(s) > 3 && s[1] == ':' && strings.Contains("bidsaOCE", s[:1]) && strings.ContainsAny(s[len(s)-1:], ";}"):
		in.text, ok = fromPHP(s)
	case isObject(s):
		in.text, in.withoutExpiry, ok = fromKeyv(value)
	default:
		in.text = s
		ok = true
		in.serialized = false
	}

	// Unquote a JSON string, and treat binary data like an object.
	var quoted string
	if strings.HasPrefix(in.text, `"`) && json.Unmarshal([]byte(in.text), &quoted) == nil {
		in.text = quoted
	}
	binary := func(r rune) bool { return r < ' ' && r != '\t' && r != '\r' && r != '\n' }
	in.isObject = !ok || isObject(in.text) || !utf8.ValidString(in.text) || strings.ContainsFunc(in.text, binary)
	return in
}

// isObject reports whether s begins like structured data: a JSON object or array, XML, or a Java object.
func isObject(s string) bool {
	s = strings.TrimLeft(s, " \t\r\n\ufeff")
	return s != "" && strings.Contains("{[<", s[:1]) || strings.HasPrefix(s, "rO0AB") // Java serialization in base64
}

// fromKeyv decodes the format of Keyv, the Node.js cache: {"value":...,"expires":...}.
func fromKeyv(value []byte) (text string, withoutExpiry []byte, ok bool) {
	var members map[string]json.RawMessage
	if json.Unmarshal(value, &members) != nil {
		return "", nil, false
	}
	delete(members, "expires")
	inner := members["value"]
	return string(inner), slices.Concat([]byte(`{"value":`), inner, []byte("}")), len(members) == 1 && inner != nil
}

// javaMagic is the magic number and version with which a serialized Java value begins.
const javaMagic = "\xac\xed\x00\x05"

// fromJava decodes a serialized Java String, Long, Integer or Boolean. The last three have their value at the end of
// the stream.
func fromJava(s string) (text string, ok bool) {
	class := func(name string) bool { return strings.HasPrefix(s, "sr\x00"+string(rune(len(name)))+name) }
	switch {
	case len(s) >= 3 && s[0] == 't':
		return s[3:], true
	case class("java.lang.Long"):
		return formatBigEndian(s[len(s)-8:]), true
	case class("java.lang.Integer"):
		return formatBigEndian(s[len(s)-4:]), true
	case class("java.lang.Boolean"):
		return strconv.FormatBool(s[len(s)-1] != 0), true
	}
	return "", false
}

// formatBigEndian formats the bytes of an unsigned big-endian integer in decimal.
func formatBigEndian(s string) string { return new(big.Int).SetBytes([]byte(s)).String() }

// formatLittleEndian formats the bytes of an unsigned little-endian integer in decimal.
func formatLittleEndian(s string) string {
	b := []byte(s)
	slices.Reverse(b)
	return formatBigEndian(string(b))
}

// formatDouble formats the 8 bytes of a big-endian float64 in decimal.
func formatDouble(s string) string {
	return strconv.FormatFloat(math.Float64frombits(binary.BigEndian.Uint64([]byte(s))), 'f', -1, 64)
}

// fromPHP decodes a scalar in the format of PHP's serialize.
func fromPHP(s string) (text string, ok bool) {
	kind, text := s[0], s[2:len(s)-1]
	switch kind {
	case 'b':
		return strconv.FormatBool(text == "1"), true
	case 's':
		_, text, _ = strings.Cut(text, `:"`)
		return strings.CutSuffix(text, `"`)
	}
	return text, kind == 'i' || kind == 'd'
}

// fromIgbinary decodes a scalar in PHP's igbinary format, which Symfony uses if it is installed.
func fromIgbinary(s string) (text string, ok bool) {
	if s == "" {
		return "", false
	}
	switch kind, rest := s[0], s[1:]; {
	case kind == 0x04, kind == 0x05: // false, true
		return strconv.FormatBool(kind == 0x05), true
	case (kind == 0x06 || kind == 0x08 || kind == 0x0a || kind == 0x20) && len(rest) <= 8: // integers
		return formatBigEndian(rest), true
	case kind == 0x0c && len(rest) == 8: // a double
		return formatDouble(rest), true
	case kind == 0x0d: // the empty string
		return "", true
	case kind == 0x11 && len(rest) >= 1: // a string with a length of one byte
		return rest[1:], true
	case kind == 0x12 && len(rest) >= 2: // a string with a length of two bytes
		return rest[2:], true
	}
	return "", false
}

// fromPickle reads a scalar of Python's pickle, from protocol 4 on.
func fromPickle(s string) (text string, ok bool) {
	s, ok = strings.CutSuffix(s[min(2, len(s)):], ".")
	if len(s) > 9 && s[0] == '\x95' { // skip the FRAME opcode and its 8-byte length
		s = s[9:]
	}
	if !ok || s == "" {
		return "", false
	}

	switch kind, rest := s[0], s[1:]; {
	case (kind == 0x88 || kind == 0x89) && rest == "": // NEWTRUE, NEWFALSE
		return strconv.FormatBool(kind == 0x88), true
	case kind == 'K' && len(rest) == 1, kind == 'M' && len(rest) == 2, kind == 'J' && len(rest) == 4: // BININT
		return formatLittleEndian(rest), true
	case kind == 0x8a && len(rest) > 1 && len(rest) == 1+int(rest[0]): // LONG1
		return formatLittleEndian(rest[1:]), true
	case kind == 'G' && len(rest) == 8: // BINFLOAT
		return formatDouble(rest), true
	case kind == 0x8c && len(rest) > 1 && len(rest) == 2+int(rest[0]): // SHORT_BINUNICODE, then MEMOIZE
		return strings.CutSuffix(rest[1:], "\x94")
	case kind == 'X' && len(rest) > 4 && formatLittleEndian(rest[:4]) == strconv.Itoa(len(rest)-5): // BINUNICODE
		return strings.CutSuffix(rest[4:], "\x94")
	}
	return "", false
}

// The first bytes of Ruby's Marshal format, and of a cache entry of Rails up to 6.1, 7.0, and 7.1.
const (
	marshalMagic  = "\x04\x08"
	rails61Prefix = marshalMagic + "o: ActiveSupport::Cache::Entry"
	rails70Prefix = "\x00" + marshalMagic + "["
	// In Rails 7.1, the prefix is followed by a type byte, the expiry as a float64, and the 4-byte length of the
	// entry's version string.
	rails71Prefix = "\x00\x11"
)

// fromRails decodes a Rails.cache entry in one of its three formats, or a scalar in Ruby's Marshal format.
func fromRails(s string) (text string, withoutExpiry []byte, ok bool) {
	const value, header71 = ":\x0b@value", len(rails71Prefix) + 1 + 8 + 4
	switch {
	case strings.HasPrefix(s, rails61Prefix) && strings.HasPrefix(s[min(len(rails61Prefix)+1, len(s)):], value):
		rest := s[len(rails61Prefix)+1+len(value):]
		text, n, ok := fromMarshal(rest)
		const noEnd = ":\x0d@version0:\x10@created_atf\x060:\x10@expires_in0"
		return text, []byte(rails61Prefix + "\x09" + value + rest[:n] + noEnd), ok
	case strings.HasPrefix(s, rails70Prefix) && len(s) > len(rails70Prefix):
		rest := s[len(rails70Prefix)+1:]
		text, n, ok := fromMarshal(rest)
		return text, []byte(rails70Prefix + "\x06" + rest[:n]), ok
	case strings.HasPrefix(s, rails71Prefix) && len(s) >= header71 && s[header71-4:header71] == "\xff\xff\xff\xff":
		const noEnd = "\x00\x00\x00\x00\x00\x00\xf0\xbf" // the double -1, which means no expiry
		kind, payload := s[len(rails71Prefix)], s[header71:]
		withoutExpiry = []byte(s[:len(rails71Prefix)+1] + noEnd + s[header71-4:])
		if kind == 1 && strings.HasPrefix(payload, marshalMagic) {
			text, _, ok = fromMarshal(payload[len(marshalMagic):])
			return text, withoutExpiry, ok
		}
		return payload, withoutExpiry, 2 <= kind && kind <= 4 // types 2 to 4 are plain strings
	case strings.HasPrefix(s, marshalMagic):
		text, _, ok = fromMarshal(s[len(marshalMagic):])
		return text, []byte(s), ok
	}
	return "", nil, false
}

// fromMarshal decodes the scalar in Ruby's Marshal format at the beginning of s, and returns its encoded length too.
func fromMarshal(s string) (text string, n int, ok bool) {
	counted := func(at, unit int) (string, int, bool) { // reads length-prefixed bytes
		count, size := readMarshalInt(s[min(at, len(s)):])
		if end := at + size + count*unit; size > 0 && count <= len(s) && end <= len(s) {
			return s[at+size : end], end, true
		}
		return "", 0, false
	}

	switch {
	case strings.HasPrefix(s, "T"), strings.HasPrefix(s, "F"):
		return strconv.FormatBool(s[0] == 'T'), 1, true
	case strings.HasPrefix(s, "i"):
		number, size := readMarshalInt(s[1:])
		return strconv.Itoa(number), 1 + size, size > 0
	case strings.HasPrefix(s, "l+"):
		text, n, ok = counted(2, 2)
		return formatLittleEndian(text), n, ok
	// A float is stored as text, possibly with an exponent, as in 1.7e9. Reformat it without the exponent.
	case strings.HasPrefix(s, "f"):
		text, n, ok = counted(1, 1)
		number, err := strconv.ParseFloat(text, 64)
		return strconv.FormatFloat(number, 'f', -1, 64), n, ok && err == nil
	case strings.HasPrefix(s, `"`):
		return counted(1, 1)
	case strings.HasPrefix(s, `I"`):
		const encoding = "\x06:\x06E" // marks the string's encoding; T (UTF-8) or F (ASCII) follows
		text, n, ok = counted(2, 1)
		if ok && strings.HasPrefix(s[n:], encoding) && len(s) > n+len(encoding) {
			return text, n + len(encoding) + 1, true
		}
	}
	return "", 0, false
}

// readMarshalInt decodes the non-negative Marshal integer at the start of s. size is its length in bytes, or 0 if none.
func readMarshalInt(s string) (n, size int) {
	switch {
	case s == "" || s[0] > 127:
		return 0, 0
	case s[0] == 0 || s[0] > 4:
		return max(0, int(s[0])-5), 1
	case len(s) <= int(s[0]):
		return 0, 0
	}
	n, _ = strconv.Atoi(formatLittleEndian(s[1 : 1+s[0]])) // cannot fail: the number has at most four bytes
	return n, 1 + int(s[0])
}

// Year2000 is the earliest accepted time, in Unix milliseconds. A smaller number is probably not in milliseconds.
const Year2000 = 946_684_800_000

// parseTime parses a time after the year 2000 into Unix milliseconds, rounded up. The magnitude of a number determines
// its unit, from seconds to nanoseconds. A date must have a time zone.
func parseTime(text string) (ms int64, ok bool) {
	text = strings.TrimSpace(text)
	if n, isNumber := parseDecimal(text); isNumber {
		first, end := big.NewRat(Year2000, 1), big.NewRat(100*Year2000, 1)
		for _, unit := range []*big.Rat{big.NewRat(1000, 1), big.NewRat(1, 1), big.NewRat(1, 1e3), big.NewRat(1, 1e6)} {
			if at := new(big.Rat).Mul(n, unit); at.Cmp(first) >= 0 && at.Cmp(end) < 0 {
				ms = new(big.Int).Quo(at.Num(), at.Denom()).Int64()
				if !at.IsInt() {
					ms++
				}
				return ms, true
			}
		}
		return 0, false
	}

	const day = "2006-01-02 15:04:05"
	for _, layout := range []string{time.RFC3339, day + "Z07:00", day + " -0700", day + " UTC"} {
		if at, err := time.Parse(layout, text); err == nil {
			ms = at.Add(time.Millisecond - 1).UnixMilli()
			return ms, ms >= Year2000
		}
	}
	return 0, false
}

// parseDecimal parses an unsigned decimal number of at most 40 characters, without an exponent.
func parseDecimal(text string) (n *big.Rat, ok bool) {
	if len(text) > 40 || len(bytes.Trim([]byte(text), "0123456789.")) > 0 {
		return nil, false
	}
	return new(big.Rat).SetString(text)
}

// meansActive reports whether a value says that its token is not revoked. Some applications store every token at login
// with the value false, and set it to true at logout.
func meansActive(text string) bool {
	switch strings.ToLower(text) {
	case "false", "0", "no", "valid", "active":
		return true
	}
	return false
}

// meansRevoked reports whether a value only means "revoked", as "1" and "true" do, and holds nothing specific to one
// token.
func meansRevoked(text string) bool {
	switch strings.ToLower(text) {
	case "", "1", "true", "t", "yes", "y", "ok", "x":
		return true
	}
	return classOf([]byte(text))&wordRevoked != 0
}
