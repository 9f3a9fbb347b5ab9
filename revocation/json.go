package revocation

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// ParseClaims reads the payload of a token: one JSON object of at most [MaxPayloadBytes] and depth [MaxDepth]. It is stricter than encoding/json where parsers
// disagree and a token could have two meanings. Names are case-sensitive. A name that occurs twice is [ErrDuplicateClaim]. Invalid UTF-8 and lone surrogates
// are refused. null counts as a missing claim. JSON pointers reach the members of nested objects. Errors match [ErrInvalid] or ErrDuplicateClaim and never
// quote the payload.
func ParseClaims(payload []byte) (*Claims, error) {
	p := parser{claims: new(Claims)}
	if err := p.parse(payload); err != nil {
		return nil, err
	}
	return p.claims, nil
}

func (p *parser) parse(payload []byte) error {
	if len(payload) > MaxPayloadBytes {
		return &FieldError{Field: "payload", Kind: "too_large", ValueKind: "object", Limit: fmt.Sprintf("at most %d bytes", MaxPayloadBytes)}
	}
	p.in = string(payload)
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
	if p.space(); p.pos != len(p.in) {
		return p.errorf("nothing after the object")
	}
	p.claims.sort()
	if p.act > 0 {
		p.claims.chain = new(chain)
		second := parser{in: p.in, pos: p.act, claims: p.claims, token: p.claims}
		if second.actors() != nil {
			p.claims.chain.partial = true
		}
	}
	return nil
}

// parser is a strict recursive-descent parser for RFC 8259. It stores scalar values under their canonical names.
type parser struct {
	in     string
	pos    int
	claims *Claims
	names  []string // names of the members read so far in all open objects

	act    int     // where the value of act begins, if it names actors
	inner  string  // name of the innermost act so far
	nested int     // number of these
	token  *Claims // set in the second pass, which reads the actors of this token

	// For [ParseObject]:
	decode   bool
	decoded  any      // the value that was read last
	open     []Member // members and elements so far of all open objects and arrays
	overflow bool     // a number is too large for a float64
}

// add notes the value that was read last as a member of the innermost object, or as an element of the innermost array.
func (p *parser) add(name string) {
	if p.decode {
		p.open = append(p.open, Member{name, p.decoded})
	}
}

// endObject makes an object of the members from first on.
func (p *parser) endObject(first int) {
	if p.decode {
		p.decoded, p.open = append(Object{}, p.open[first:]...), p.open[:first]
	}
}

// endArray makes an array of the elements from first on.
func (p *parser) endArray(first int) {
	if !p.decode {
		return
	}
	list := make([]any, len(p.open)-first)
	for i := range list {
		list[i] = p.open[first+i].Value
	}
	p.decoded, p.open = list, p.open[:first]
}

func (p *parser) errorf(want string) error {
	return &FieldError{Field: "payload", Kind: "malformed", ValueKind: "JSON", Limit: fmt.Sprintf("%s expected at byte %d", want, p.pos)}
}

func tooDeep() error {
	return &FieldError{Field: "payload", Kind: "too_large", ValueKind: "JSON", Limit: "depth at most 8"}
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

// members reads an object whose members are named below parent. Inside arrays store is false.
func (p *parser) members(parent string, depth int, store bool) error {
	if depth > MaxDepth {
		return tooDeep()
	}
	p.pos++ // {
	first := len(p.open)
	if p.space(); p.peek() == '}' {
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
		if p.space(); p.peek() != ':' {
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
			slices.Sort(names)
			if n := len(names); len(slices.Compact(names)) != n {
				return ErrDuplicateClaim
			}
			p.endObject(first)
			return nil
		default:
			return p.errorf("a comma or the end of the object")
		}
	}
}

func (p *parser) member(parent, key string, depth int, store bool) error {
	name := ""
	if store {
		name = pointerName(parent, key)
		store = len(name) <= MaxNameBytes // a match cannot have such a name
	}
	if key == "act" && store && parent == "" {
		if p.token != nil {
			return p.actors()
		}
		if c := p.peek(); c == '{' || c == '[' || c == '"' { // a number or a boolean is something else of this name
			p.act = p.pos
		}
	}
	date := store && parent == "" && (name == "iat" || name == "exp")
	start := p.pos
	if p.peek() == '{' {
		if store {
			p.keep(name, unusable)
		}
		if date {
			p.claims.setTime(name, "")
		}
		if key == "act" && store && parent == p.inner && p.nested < MaxActors {
			p.inner, p.nested = name, p.nested+1
			return p.members(name, depth, store) // actors add no depth
		}
		return p.members(name, depth+1, store)
	}
	v, err := p.value(depth, store)
	if err != nil || !store || v.kind == KindMissing {
		return err
	}
	p.keep(name, v)
	if date {
		lit := ""
		if c := p.in[start]; c == '-' || c >= '0' && c <= '9' {
			lit = p.in[start:p.pos]
		}
		p.claims.setTime(name, lit)
	}
	return nil
}

// keep stores a claim. Claims without a place of their own are sorted at the end, where duplicates are found.
func (p *parser) keep(name string, v Value) {
	p.claims.standIn(name, v)
	if i := knownIndex(name); i >= 0 {
		p.claims.place(i, v)
		return
	}
	p.claims.others = append(p.claims.others, claim{name, v})
}

// value reads a value that is not a stored object. keep says whether the elements of an array are stored.
func (p *parser) value(depth int, keep bool) (Value, error) {
	switch c := p.peek(); {
	case c == '"':
		s, err := p.str()
		if p.decode {
			p.decoded = s
		}
		return String(s), err
	case c == '-' || c >= '0' && c <= '9':
		return p.number()
	case c == '{':
		return Value{kind: KindUnusable}, p.members("", depth+1, false)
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
	if p.space(); p.peek() == ']' {
		p.pos++
		p.endArray(first)
		return p.claims.array(start), nil
	}
	for {
		p.space()
		v, err := p.value(depth, false)
		if err != nil {
			return v, err
		}
		p.add("")
		if v.kind == KindArray {
			v = unusable
		}
		if keep && v.kind != KindMissing { // null equals no value of a match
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
				if low, ok = p.hex4(); ok {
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
