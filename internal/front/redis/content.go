package redis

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

// content is what an application has put into a value, without the packing of its library. The front never changes a
// value. It needs the content to tell times, constants and sessions apart.
type content struct {
	text    string // a number, a word or another text
	object  bool   // it is anything else
	wrapped bool
	lasting []byte // the same value without an end of its own
}

func contentOf(value []byte) content {
	in := content{lasting: value, wrapped: true}
	var ok bool
	switch s := string(value); {
	case strings.HasPrefix(s, javaStream):
		in.text, ok = fromJava(s[len(javaStream):])
	case strings.HasPrefix(s, "\x00\x00\x00\x02"):
		in.text, ok = fromIgbinary(s[4:])
	case strings.HasPrefix(s, "\x80"):
		in.text, ok = fromPickle(s)
	case strings.HasPrefix(s, marshal), strings.HasPrefix(s, "\x00"):
		in.text, in.lasting, ok = fromRails(s)
	case len(s) > 3 && s[1] == ':' && strings.Contains("bidsaOCE", s[:1]) && strings.ContainsAny(s[len(s)-1:], ";}"):
		in.text, ok = fromPHP(s)
	case isObject(s):
		in.text, in.lasting, ok = fromKeyv(value)
	default:
		in.text, ok, in.wrapped = s, true, false
	}
	var quoted string
	if strings.HasPrefix(in.text, `"`) && json.Unmarshal([]byte(in.text), &quoted) == nil {
		in.text = quoted
	}
	binary := func(r rune) bool { return r < ' ' && r != '\t' && r != '\r' && r != '\n' }
	in.object = !ok || isObject(in.text) || !utf8.ValidString(in.text) || strings.ContainsFunc(in.text, binary)
	return in
}

func isObject(s string) bool {
	s = strings.TrimLeft(s, " \t\r\n\ufeff")
	return s != "" && strings.Contains("{[<", s[:1]) || strings.HasPrefix(s, "rO0AB") // Java's stream in base64
}

// fromKeyv reads {"value":...,"expires":...}.
func fromKeyv(value []byte) (text string, lasting []byte, ok bool) {
	var members map[string]json.RawMessage
	if json.Unmarshal(value, &members) != nil {
		return "", nil, false
	}
	delete(members, "expires")
	inner := members["value"]
	return string(inner), slices.Concat([]byte(`{"value":`), inner, []byte("}")), len(members) == 1 && inner != nil
}

const javaStream = "\xac\xed\x00\x05"

// fromJava reads a String, Long, Integer or Boolean. The value of the last three is at the end of the stream.
func fromJava(s string) (text string, ok bool) {
	class := func(name string) bool { return strings.HasPrefix(s, "sr\x00"+string(rune(len(name)))+name) }
	switch {
	case len(s) >= 3 && s[0] == 't':
		return s[3:], true
	case class("java.lang.Long"):
		return bigEndian(s[len(s)-8:]), true
	case class("java.lang.Integer"):
		return bigEndian(s[len(s)-4:]), true
	case class("java.lang.Boolean"):
		return strconv.FormatBool(s[len(s)-1] != 0), true
	}
	return "", false
}

func bigEndian(s string) string { return new(big.Int).SetBytes([]byte(s)).String() }

func littleEndian(s string) string {
	b := []byte(s)
	slices.Reverse(b)
	return bigEndian(string(b))
}

func double(s string) string {
	return strconv.FormatFloat(math.Float64frombits(binary.BigEndian.Uint64([]byte(s))), 'f', -1, 64)
}

// fromPHP reads what serialize makes of a scalar.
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

// fromIgbinary reads the same from PHP's igbinary, which Symfony uses if it is installed.
func fromIgbinary(s string) (text string, ok bool) {
	if s == "" {
		return "", false
	}
	switch kind, rest := s[0], s[1:]; {
	case kind == 0x04, kind == 0x05:
		return strconv.FormatBool(kind == 0x05), true
	case (kind == 0x06 || kind == 0x08 || kind == 0x0a || kind == 0x20) && len(rest) <= 8:
		return bigEndian(rest), true
	case kind == 0x0c && len(rest) == 8:
		return double(rest), true
	case kind == 0x0d:
		return "", true
	case kind == 0x11 && len(rest) >= 1:
		return rest[1:], true
	case kind == 0x12 && len(rest) >= 2:
		return rest[2:], true
	}
	return "", false
}

// fromPickle reads a scalar of Python's pickle, from protocol 4 on.
func fromPickle(s string) (text string, ok bool) {
	s, ok = strings.CutSuffix(s[min(2, len(s)):], ".")
	if len(s) > 9 && s[0] == '\x95' { // a frame
		s = s[9:]
	}
	if !ok || s == "" {
		return "", false
	}
	switch kind, rest := s[0], s[1:]; {
	case (kind == 0x88 || kind == 0x89) && rest == "":
		return strconv.FormatBool(kind == 0x88), true
	case kind == 'K' && len(rest) == 1, kind == 'M' && len(rest) == 2, kind == 'J' && len(rest) == 4:
		return littleEndian(rest), true
	case kind == 0x8a && len(rest) > 1 && len(rest) == 1+int(rest[0]):
		return littleEndian(rest[1:]), true
	case kind == 'G' && len(rest) == 8:
		return double(rest), true
	case kind == 0x8c && len(rest) > 1 && len(rest) == 2+int(rest[0]):
		return strings.CutSuffix(rest[1:], "\x94")
	case kind == 'X' && len(rest) > 4 && littleEndian(rest[:4]) == strconv.Itoa(len(rest)-5):
		return strings.CutSuffix(rest[4:], "\x94")
	}
	return "", false
}

const (
	marshal   = "\x04\x08"
	railsTo61 = marshal + "o: ActiveSupport::Cache::Entry"
	rails70   = "\x00" + marshal + "["
	rails71   = "\x00\x11" // a type, the end as a double and the length of a version follow
)

// fromRails reads an entry of Rails.cache in one of its three formats, or what Marshal makes of a scalar.
func fromRails(s string) (text string, lasting []byte, ok bool) {
	const value, header71 = ":\x0b@value", len(rails71) + 1 + 8 + 4
	switch {
	case strings.HasPrefix(s, railsTo61) && strings.HasPrefix(s[min(len(railsTo61)+1, len(s)):], value):
		rest := s[len(railsTo61)+1+len(value):]
		text, n, ok := fromMarshal(rest)
		const noEnd = ":\x0d@version0:\x10@created_atf\x060:\x10@expires_in0"
		return text, []byte(railsTo61 + "\x09" + value + rest[:n] + noEnd), ok
	case strings.HasPrefix(s, rails70) && len(s) > len(rails70):
		rest := s[len(rails70)+1:]
		text, n, ok := fromMarshal(rest)
		return text, []byte(rails70 + "\x06" + rest[:n]), ok
	case strings.HasPrefix(s, rails71) && len(s) >= header71 && s[header71-4:header71] == "\xff\xff\xff\xff":
		const noEnd = "\x00\x00\x00\x00\x00\x00\xf0\xbf" // -1
		kind, payload := s[len(rails71)], s[header71:]
		lasting = []byte(s[:len(rails71)+1] + noEnd + s[header71-4:])
		if kind == 1 && strings.HasPrefix(payload, marshal) {
			text, _, ok = fromMarshal(payload[len(marshal):])
			return text, lasting, ok
		}
		return payload, lasting, 2 <= kind && kind <= 4 // a string in one of three encodings
	case strings.HasPrefix(s, marshal):
		text, _, ok = fromMarshal(s[len(marshal):])
		return text, []byte(s), ok
	}
	return "", nil, false
}

// fromMarshal reads the scalar at the beginning of s, and returns its length too.
func fromMarshal(s string) (text string, n int, ok bool) {
	counted := func(at, unit int) (string, int, bool) { // bytes behind their count
		count, size := marshalInteger(s[min(at, len(s)):])
		if end := at + size + count*unit; size > 0 && count <= len(s) && end <= len(s) {
			return s[at+size : end], end, true
		}
		return "", 0, false
	}
	switch {
	case strings.HasPrefix(s, "T"), strings.HasPrefix(s, "F"):
		return strconv.FormatBool(s[0] == 'T'), 1, true
	case strings.HasPrefix(s, "i"):
		number, size := marshalInteger(s[1:])
		return strconv.Itoa(number), 1 + size, size > 0
	case strings.HasPrefix(s, "l+"):
		text, n, ok = counted(2, 2)
		return littleEndian(text), n, ok
	case strings.HasPrefix(s, "f"): // a number that ends with 0 has an exponent
		text, n, ok = counted(1, 1)
		number, err := strconv.ParseFloat(text, 64)
		return strconv.FormatFloat(number, 'f', -1, 64), n, ok && err == nil
	case strings.HasPrefix(s, `"`):
		return counted(1, 1)
	case strings.HasPrefix(s, `I"`):
		const encoding = "\x06:\x06E" // T or F follows
		if text, n, ok = counted(2, 1); ok && strings.HasPrefix(s[n:], encoding) && len(s) > n+len(encoding) {
			return text, n + len(encoding) + 1, true
		}
	}
	return "", 0, false
}

// marshalInteger reads an integer that is not negative. size is 0 if there is none.
func marshalInteger(s string) (n, size int) {
	switch {
	case s == "" || s[0] > 127:
		return 0, 0
	case s[0] == 0 || s[0] > 4:
		return max(0, int(s[0])-5), 1
	case len(s) <= int(s[0]):
		return 0, 0
	}
	n, _ = strconv.Atoi(littleEndian(s[1 : 1+s[0]])) // four bytes fit
	return n, 1 + int(s[0])
}

// timeOf reads a time since 2000 as Unix milliseconds. The size of a number tells its unit, from seconds to
// nanoseconds. A date needs its zone.
func timeOf(text string) (ms int64, ok bool) {
	text = strings.TrimSpace(text)
	if n, isNumber := decimal(text); isNumber {
		first, end := big.NewRat(year2000, 1), big.NewRat(100*year2000, 1)
		for _, unit := range []*big.Rat{big.NewRat(1000, 1), big.NewRat(1, 1), big.NewRat(1, 1e3), big.NewRat(1, 1e6)} {
			if at := new(big.Rat).Mul(n, unit); at.Cmp(first) >= 0 && at.Cmp(end) < 0 {
				ms = new(big.Int).Quo(at.Num(), at.Denom()).Int64()
				return ms + int64(b2i(!at.IsInt())), true
			}
		}
		return 0, false
	}
	const day = "2006-01-02 15:04:05"
	for _, layout := range []string{time.RFC3339, day + "Z07:00", day + " -0700", day + " UTC"} {
		if at, err := time.Parse(layout, text); err == nil {
			ms = at.Add(time.Millisecond - 1).UnixMilli()
			return ms, ms >= year2000
		}
	}
	return 0, false
}

func decimal(text string) (n *big.Rat, ok bool) {
	if len(text) > 40 || len(bytes.Trim([]byte(text), "0123456789.")) > 0 {
		return nil, false
	}
	return new(big.Rat).SetString(text)
}

// inUse reports whether a text says that its token is not revoked. Some applications store every token at login, with
// false, and true when it is revoked.
func inUse(text string) bool {
	switch strings.ToLower(text) {
	case "false", "0", "no", "valid", "active":
		return true
	}
	return false
}

// isWord reports whether a text says "revoked" and nothing else, so that it fits every token.
func isWord(text string) bool {
	switch strings.ToLower(text) {
	case "", "1", "true", "t", "yes", "y", "ok", "x":
		return true
	}
	return classOf([]byte(text))&denies != 0
}
