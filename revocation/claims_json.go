package revocation

import (
	"fmt"
	"math/bits"
	"slices"
	"strconv"
	"strings"
	"sync"
	"unicode/utf16"
	"unicode/utf8"
)

// ParseClaims reads the payload of a token: one JSON object of at most [MaxPayloadBytes] and depth [MaxDepth]. It is
// stricter than encoding/json where parsers disagree and a token could have two meanings. Names are case-sensitive. A
// name that occurs twice is [ErrDuplicateClaim]. Invalid UTF-8 and lone surrogates are refused. null counts as a
// missing claim. JSON pointers reach the members of nested objects. Errors match [ErrInvalid] or ErrDuplicateClaim and
// never quote the payload.
func ParseClaims(payload []byte) (*Claims, error) {
	c := new(Claims)
	if err := c.Parse(payloadString(payload)); err != nil {
		return nil, err
	}
	return c, nil
}

// payloadString copies a payload, or of an oversized one just enough to have it refused.
func payloadString(payload []byte) string {
	return string(payload[:min(len(payload), MaxPayloadBytes+1)])
}

// Parse is [ParseClaims] with fewer allocations. It overwrites c and its memory, so no copy of c may be in use, and the
// claims share the memory of payload. After an error c has no claims. For revokd's own packages only.
func (c *Claims) Parse(payload string) error {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	room := c.others[:0]
	*c = Claims{}
	c.others = s.others[:0]
	p := parser{claims: c, names: s.names[:0]}
	if err := p.parse(payload); err != nil {
		*c = Claims{}
		return err
	}
	c.others = append(room, c.others...)
	return nil
}

// scratch is pooled backing storage for the parser's slices. Few tokens outgrow it.
type scratch struct {
	names  [48]string
	open   [48]Member
	others [48]claim
}

var scratches = sync.Pool{New: func() any { return new(scratch) }}

// parser is a strict recursive-descent parser for RFC 8259. It stores scalar values under their canonical names.
type parser struct {
	in     string
	pos    int
	claims *Claims
	names  []string // names of the members read so far in all open objects

	act    int     // offset of the value of act in the input; 0: there are no actors
	inner  string  // canonical name of the innermost act object so far
	nested int     // depth of act within act so far
	token  *Claims // set in the second pass, which reads the actors of this token

	// For [ParseObject]:
	decode   bool
	decoded  any      // the value that was read last
	open     []Member // stack of the members and elements of all unclosed objects and arrays
	overflow bool     // a number is too large for a float64
}

func (p *parser) parse(payload string) error {
	if len(payload) > MaxPayloadBytes {
		return &FieldError{Field: "payload", Kind: "too_large", ValueKind: "object", Limit: fmt.Sprintf("at most %d bytes", MaxPayloadBytes)}
	}
	p.in = payload
	if !utf8.ValidString(p.in) {
		return p.errorf("valid UTF-8")
	}
	p.space()
	if p.peek() != '{' {
		return p.errorf("a JSON object")
	}
	if err := p.members("", 1, true); err != nil {
		return err
	}
	p.space()
	if p.pos != len(p.in) {
		return p.errorf("nothing after the object")
	}
	p.claims.sort()
	p.claims.inferTimes()
	p.claims.useGinUser()
	if p.act > 0 {
		p.claims.chain = new(chain)
		second := parser{in: p.in, pos: p.act, claims: p.claims, token: p.claims}
		if second.actors() != nil {
			p.claims.chain.partial = true
		}
	}
	return nil
}

// members parses an object whose canonical name is parent. If store is set, its members become claims; inside arrays
// they do not.
func (p *parser) members(parent string, depth int, store bool) error {
	if depth > MaxDepth {
		return tooDeep()
	}
	p.pos++ // {
	first := len(p.open)
	p.space()
	if p.peek() == '}' {
		p.pos++
		p.endObject(first)
		return nil
	}
	outer := len(p.names)
	for {
		p.space()
		if p.peek() != '"' {
			return p.errorf("a member name")
		}
		key, err := p.str()
		if err != nil {
			return err
		}
		p.names = append(p.names, key)
		p.space()
		if p.peek() != ':' {
			return p.errorf("a colon")
		}
		p.pos++
		p.space()
		if err := p.member(parent, key, depth, store); err != nil {
			return err
		}
		p.add(key)
		p.space()
		switch p.peek() {
		case ',':
			p.pos++
		case '}':
			p.pos++
			names := p.names[outer:]
			p.names = p.names[:outer]
			if hasDuplicates(names) {
				return ErrDuplicateClaim
			}
			p.endObject(first)
			return nil
		default:
			return p.errorf("a comma or the end of the object")
		}
	}
}

// hasDuplicates reports whether a name occurs twice. It may reorder names.
func hasDuplicates(names []string) bool {
	if n := len(names); n > 16 { // for fewer, comparing all pairs is faster than sorting
		slices.Sort(names)
		return len(slices.Compact(names)) != n
	}
	for i, name := range names {
		for _, other := range names[:i] {
			if len(name) == len(other) && (name == "" || name[0] == other[0] && name == other) {
				return true
			}
		}
	}
	return false
}

func (p *parser) member(parent, key string, depth int, store bool) error {
	name := ""
	if store {
		name = pointerName(parent, key)
		store = len(name) <= MaxNameBytes // no revocation can use so long a name
	}
	if key == "act" && store && parent == "" {
		if p.token != nil {
			return p.actors()
		}
		if c := p.peek(); c == '{' || c == '[' || c == '"' { // a number or a boolean is no actor claim of RFC 8693
			p.act = p.pos
		}
	}
	date := store && parent == "" && (name == "iat" || name == "exp")
	start := p.pos
	if p.peek() == '{' {
		if date {
			p.claims.setTime(name, "")
		}
		if key == "act" && store && parent == p.inner && p.nested < MaxActors {
			p.inner, p.nested = name, p.nested+1 // nested actors do not count towards MaxDepth
		} else {
			depth++
		}
		err := p.members(name, depth, store)
		if err == nil && store {
			p.keep(name, p.raw(start))
		}
		return err
	}
	v, err := p.value(depth, store)
	if err != nil || !store || v.kind == KindMissing {
		return err
	}
	p.keep(name, v)
	if date && v.kind == KindInt && v.n >= 0 && v.n < maxNumericDate {
		p.claims.setParsedTime(name, v.n*1000, "")
	} else if date {
		lit := ""
		if c := p.in[start]; c == '-' || c >= '0' && c <= '9' {
			lit = p.in[start:p.pos]
		}
		p.claims.setTime(name, lit)
	}
	return nil
}

// raw returns the JSON text from start to the current position, an object or array, as a KindUnusable value.
func (p *parser) raw(start int) Value {
	return Value{kind: KindUnusable, s: p.in[start:p.pos], n: rawJSON}
}

// keep stores a claim. Claims without an index in Claims.known are appended to others, which parse sorts at the end.
func (p *parser) keep(name string, v Value) {
	p.claims.useFallback(name, v)
	if i := knownIndex(name); i >= 0 {
		p.claims.place(i, v)
		return
	}
	p.claims.others = append(p.claims.others, claim{name, v})
}

// value parses any JSON value. The members of an object do not become claims. keep says whether the elements of an
// array are stored.
func (p *parser) value(depth int, keep bool) (Value, error) {
	switch c := p.peek(); {
	case c == '"':
		s, err := p.str()
		if p.decode {
			p.decoded = s
		}
		if len(s) <= MaxValueBytes { // parse has validated the UTF-8
			return Value{kind: KindString, s: s}, err
		}
		return String(s), err
	case c == '-' || c >= '0' && c <= '9':
		return p.number()
	case c == '{':
		start := p.pos
		if err := p.members("", depth+1, false); err != nil {
			return Value{}, err
		}
		return p.raw(start), nil
	case c == '[':
		return p.arr(depth+1, keep)
	case strings.HasPrefix(p.in[p.pos:], "true"):
		p.pos, p.decoded = p.pos+4, true
		return Bool(true), nil
	case strings.HasPrefix(p.in[p.pos:], "false"):
		p.pos, p.decoded = p.pos+5, false
		return Bool(false), nil
	case strings.HasPrefix(p.in[p.pos:], "null"):
		p.pos, p.decoded = p.pos+4, nil
		return Value{}, nil
	}
	return Value{}, p.errorf("a value")
}

// arr reads an array. keep says whether it is a claim whose elements are stored.
func (p *parser) arr(depth int, keep bool) (Value, error) {
	if depth > MaxDepth {
		return Value{}, tooDeep()
	}
	p.pos++ // [
	start, first := len(p.claims.elems), len(p.open)
	p.space()
	if p.peek() == ']' {
		p.pos++
		p.endArray(first)
		return p.claims.array(start), nil
	}
	for {
		p.space()
		from := p.pos
		v, err := p.value(depth, false)
		if err != nil {
			return v, err
		}
		p.add("")
		if v.kind == KindArray {
			v = p.raw(from)
		}
		if keep && v.kind != KindMissing { // skip null, which no revocation can match
			p.claims.elems = append(p.claims.elems, v)
		}
		p.space()
		switch p.peek() {
		case ',':
			p.pos++
		case ']':
			p.pos++
			p.endArray(first)
			return p.claims.array(start), nil
		default:
			return Value{}, p.errorf("a comma or the end of the array")
		}
	}
}

func (p *parser) number() (Value, error) {
	start := p.pos
	digits := func() bool {
		from := p.pos
		for p.peek() >= '0' && p.peek() <= '9' {
			p.pos++
		}
		return p.pos > from
	}
	if p.peek() == '-' {
		p.pos++
	}
	if p.peek() == '0' {
		p.pos++
	} else if !digits() {
		return Value{}, p.errorf("a digit")
	}
	if p.peek() == '.' {
		p.pos++
		if !digits() {
			return Value{}, p.errorf("a digit")
		}
	}
	if c := p.peek(); c == 'e' || c == 'E' {
		p.pos++
		if c := p.peek(); c == '+' || c == '-' {
			p.pos++
		}
		if !digits() {
			return Value{}, p.errorf("a digit")
		}
	}
	v := parseNumber(p.in[start:p.pos])
	switch {
	case !p.decode:
	case v.kind == KindInt:
		p.decoded = float64(v.n)
	default:
		f, err := strconv.ParseFloat(p.in[start:p.pos], 64)
		p.decoded, p.overflow = f, p.overflow || err != nil
	}
	return v, nil
}

// str reads a string. A string without escapes shares the memory of the payload.
func (p *parser) str() (string, error) {
	p.pos++ // opening quote
	start := p.pos
	p.pos = skipPlain(p.in, start)
	for p.pos < len(p.in) {
		switch c := p.in[p.pos]; {
		case c == '"':
			s := p.in[start:p.pos]
			p.pos++
			return s, nil
		case c == '\\':
			return p.escaped(start)
		case c < 0x20:
			return "", p.errorf("no control character")
		}
		p.pos++
	}
	return "", p.errorf("a closing quote")
}

// skipPlain returns the index of the first quote, backslash or control character in s from i on. It tests eight bytes
// at once, so it may stop earlier, within the last seven.
func skipPlain(s string, i int) int {
	const ones, tops = 0x0101010101010101, 0x8080808080808080
	for ; i+8 <= len(s); i += 8 {
		// A subtraction sets the top bit of an ASCII byte that is less. A borrow can mark only later bytes.
		w := word(s, i)
		quotes, backslashes := w^('"'*ones), w^('\\'*ones)
		if found := ((quotes - ones) | (backslashes - ones) | (w - ' '*ones)) &^ w & tops; found != 0 {
			return i + bits.TrailingZeros64(found)/8
		}
	}
	return i
}

// word reads eight bytes of s at i in little-endian order.
func word(s string, i int) uint64 {
	s = s[i : i+8]
	return uint64(s[0]) | uint64(s[1])<<8 | uint64(s[2])<<16 | uint64(s[3])<<24 |
		uint64(s[4])<<32 | uint64(s[5])<<40 | uint64(s[6])<<48 | uint64(s[7])<<56
}

func (p *parser) escaped(start int) (string, error) {
	out := append(make([]byte, 0, p.pos-start+16), p.in[start:p.pos]...)
	for p.pos < len(p.in) {
		c := p.in[p.pos]
		switch {
		case c == '"':
			p.pos++
			return string(out), nil
		case c < 0x20:
			return "", p.errorf("no control character")
		case c != '\\':
			out = append(out, c)
			p.pos++
			continue
		}
		p.pos++
		e := p.peek()
		p.pos++
		switch e {
		case '"', '\\', '/':
			out = append(out, e)
		case 'b':
			out = append(out, '\b')
		case 'f':
			out = append(out, '\f')
		case 'n':
			out = append(out, '\n')
		case 'r':
			out = append(out, '\r')
		case 't':
			out = append(out, '\t')
		case 'u':
			r, ok := p.hex4()
			if ok && utf16.IsSurrogate(r) {
				if !strings.HasPrefix(p.in[p.pos:], `\u`) {
					return "", p.errorf("the other half of a surrogate pair")
				}
				p.pos += 2
				var low rune
				low, ok = p.hex4()
				if ok {
					r = utf16.DecodeRune(r, low)
					ok = r != utf8.RuneError
				}
			}
			if !ok {
				return "", p.errorf("four hex digits of a valid character")
			}
			out = utf8.AppendRune(out, r)
		default:
			return "", p.errorf("a known escape")
		}
	}
	return "", p.errorf("a closing quote")
}

func (p *parser) hex4() (rune, bool) {
	if p.pos+4 > len(p.in) {
		return 0, false
	}
	for i := range 4 {
		if c := p.in[p.pos+i]; !(c >= '0' && c <= '9' || c >= 'a' && c <= 'f' || c >= 'A' && c <= 'F') {
			return 0, false
		}
	}
	n, err := strconv.ParseUint(p.in[p.pos:p.pos+4], 16, 32)
	p.pos += 4
	return rune(n), err == nil
}

func (p *parser) space() {
	for p.pos < len(p.in) {
		switch p.in[p.pos] {
		case ' ', '\t', '\n', '\r':
			p.pos++
		default:
			return
		}
	}
}

func (p *parser) peek() byte {
	if p.pos < len(p.in) {
		return p.in[p.pos]
	}
	return 0
}

func (p *parser) errorf(want string) error {
	return &FieldError{Field: "payload", Kind: "malformed", ValueKind: "JSON", Limit: fmt.Sprintf("%s expected at byte %d", want, p.pos)}
}

func tooDeep() error {
	return &FieldError{Field: "payload", Kind: "too_large", ValueKind: "JSON", Limit: "depth at most 8"}
}
