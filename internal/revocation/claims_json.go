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

// ParseClaims parses the payload of a token: one JSON object of at most [MaxPayloadBytes] and depth [MaxDepth]. Names
// are case-sensitive, and null counts as a missing claim. The members of nested objects become claims whose names are
// JSON pointers, such as /user/id.
//
// ParseClaims is stricter than encoding/json where parsers disagree, so that a token cannot have two meanings. It
// refuses invalid UTF-8, lone surrogates, and a name that occurs twice in an object. Errors match [ErrInvalid] or
// [ErrDuplicateClaim], and never quote the payload.
func ParseClaims(payload []byte) (*Claims, error) {
	c := new(Claims)
	if err := ParseInto(c, payloadString(payload)); err != nil {
		return nil, err
	}
	return c, nil
}

// payloadString copies payload into a string. It cuts an oversized payload one byte beyond the limit, which is enough
// for the parser to refuse it.
func payloadString(payload []byte) string {
	return string(payload[:min(len(payload), MaxPayloadBytes+1)])
}

// ParseInto is [ParseClaims] with fewer allocations. It overwrites c and reuses its memory, so no copy of c may be in
// use. The claims share the memory of payload. After an error c has no claims.
func ParseInto(c *Claims, payload string) error {
	s := parserScratchPool.Get().(*parserScratch)
	defer parserScratchPool.Put(s)

	// Collect the claims in pooled memory, so that the slice of c has to grow at most once.
	reusable := c.others[:0]
	*c = Claims{}
	c.others = s.others[:0]
	p := parser{claims: c, memberNames: s.names[:0]}
	if err := p.parse(payload); err != nil {
		*c = Claims{}
		return err
	}

	c.others = append(reusable, c.others...)
	return nil
}

// parserScratch is pooled backing storage for the parser's slices. Few tokens outgrow it.
type parserScratch struct {
	names       [48]string // for parser.memberNames
	openMembers [48]Member // for parser.openMembers
	others      [48]claim  // for Claims.others
}

var parserScratchPool = sync.Pool{New: func() any { return new(parserScratch) }}

// parser is a strict recursive-descent parser for RFC 8259. It stores scalar values under their canonical names.
//
// It is 12 times as fast as protojson, and builds the claims in less time than jsontext needs to read their strings,
// with 5 allocations against 29 (Go 1.26.8, AMD EPYC, January 2027):
//
//	GOEXPERIMENT=jsonv2 go test -run - -bench 'JSON$' -cpu 1 ./internal/revocation
type parser struct {
	in          string   // the input
	pos         int      // offset of the next byte to read
	claims      *Claims  // receives the claims: the token, or in the second pass the actor that is being read
	memberNames []string // names of the members read so far in all open objects, to detect duplicates

	// The act claim lists the actors, who act for the user. The first pass over the payload treats it like any claim
	// and notes where it is. A second pass then reads each actor into its own Claims.
	actOffset      int     // offset of the value of act in the input; 0 if there are no actors
	innermostAct   string  // canonical name of the innermost act object so far, such as /act/act
	actDepth       int     // number of nested act objects so far
	enclosingToken *Claims // the token whose actors are being read; nil in the first pass

	// Only [ParseObject] uses these fields, to build the decoded [Object] while the claims are read.
	buildsObject     bool     // also decode the values as encoding/json would
	lastDecoded      any      // the value that was read last
	openMembers      []Member // stack of the members and elements of all unclosed objects and arrays
	hasFloatOverflow bool     // some number was too large for a float64
}

// parse reads a whole payload into p.claims.
func (p *parser) parse(payload string) error {
	if len(payload) > MaxPayloadBytes {
		limit := fmt.Sprintf("at most %d bytes", MaxPayloadBytes)
		return &FieldError{Field: "payload", Kind: "too_large", ValueKind: "object", Limit: limit}
	}
	p.in = payload
	if !utf8.ValidString(p.in) {
		return p.errExpected("valid UTF-8")
	}

	p.skipSpace()
	if p.peek() != '{' {
		return p.errExpected("a JSON object")
	}
	if err := p.readObject("", 1, true); err != nil {
		return err
	}
	p.skipSpace()
	if p.pos != len(p.in) {
		return p.errExpected("nothing after the object")
	}

	// Tokens of the gin-jwt library have the time of issue in orig_iat and the user in identity. These count only if
	// the usual claims are missing, which is not known until all claims have been read.
	p.claims.sortOthers()
	p.claims.useOrigIAT()
	p.claims.useGinUser()

	// Read the actors in a second pass. An error there does not fail the parse. But an unread actor might be revoked,
	// so checks of the token then give Unknown instead of Active.
	if p.actOffset > 0 {
		p.claims.chain = new(actorChain)
		secondPass := parser{in: p.in, pos: p.actOffset, claims: p.claims, enclosingToken: p.claims}
		if secondPass.readActors() != nil {
			p.claims.chain.incomplete = true
		}
	}
	return nil
}

// readObject reads an object whose canonical name is parent, or "" for the payload itself. If store is set, its members
// become claims. store is false for objects inside arrays, whose members no claim name can reach.
func (p *parser) readObject(parent string, depth int, store bool) error {
	if depth > MaxDepth {
		return errTooDeep()
	}

	p.pos++ // {
	firstDecoded := len(p.openMembers)
	p.skipSpace()
	if p.peek() == '}' {
		p.pos++
		p.endObject(firstDecoded)
		return nil
	}

	firstName := len(p.memberNames)
	for {
		p.skipSpace()
		if p.peek() != '"' {
			return p.errExpected("a member name")
		}
		key, err := p.readString()
		if err != nil {
			return err
		}
		p.memberNames = append(p.memberNames, key)
		p.skipSpace()
		if p.peek() != ':' {
			return p.errExpected("a colon")
		}
		p.pos++
		p.skipSpace()

		if err := p.readMember(parent, key, depth, store); err != nil {
			return err
		}
		p.pushDecoded(key)

		p.skipSpace()
		switch p.peek() {
		case ',':
			p.pos++
		case '}':
			p.pos++
			names := p.memberNames[firstName:]
			p.memberNames = p.memberNames[:firstName]
			if hasDuplicates(names) {
				return ErrDuplicateClaim
			}
			p.endObject(firstDecoded)
			return nil
		default:
			return p.errExpected("a comma or the end of the object")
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

// readMember reads the value of the member key of the object named parent. If store is set, it stores the value as a
// claim.
func (p *parser) readMember(parent, key string, depth int, store bool) error {
	name := ""
	if store {
		name = memberClaimName(parent, key)
		store = len(name) <= MaxNameBytes // no revocation can use such a long name
	}

	// In the first pass, only note where the act claim is. In the second pass (p.enclosingToken is set) this act is
	// nested in an actor, and names earlier actors.
	if key == "act" && store && parent == "" {
		if p.enclosingToken != nil {
			return p.readActors()
		}
		if c := p.peek(); c == '{' || c == '[' || c == '"' { // a number or a boolean names no actor
			p.actOffset = p.pos
		}
	}

	isTime := store && parent == "" && (name == "iat" || name == "exp")
	start := p.pos

	// An object is stored twice: each member as a claim named by a JSON pointer, and the whole text as a Value of
	// KindUnusable, in which a check can look for an id.
	if p.peek() == '{' {
		if isTime {
			p.claims.setTimeFromLiteral(name, "")
		}
		if key == "act" && store && parent == p.innermostAct && p.actDepth < MaxActors {
			// Nested actors do not count towards MaxDepth.
			p.innermostAct = name
			p.actDepth++
		} else {
			depth++
		}
		err := p.readObject(name, depth, store)
		if err == nil && store {
			p.storeClaim(name, p.rawJSONSince(start))
		}
		return err
	}

	v, err := p.readValue(depth, store)
	if err != nil || !store || v.kind == KindMissing {
		return err
	}
	p.storeClaim(name, v)

	// Convert iat and exp to milliseconds. Whole seconds, the usual case, need no second parsing.
	if isTime && v.kind == KindInt && v.n >= 0 && v.n < maxNumericDate {
		p.claims.setParsedTime(name, v.n*1000, "")
	} else if isTime {
		lit := ""
		if c := p.in[start]; c == '-' || c >= '0' && c <= '9' {
			lit = p.in[start:p.pos]
		}
		p.claims.setTimeFromLiteral(name, lit)
	}
	return nil
}

// rawJSONSince returns the JSON text from the offset start to the current position, which is an object or an array, as
// a Value of KindUnusable.
func (p *parser) rawJSONSince(start int) Value {
	return Value{kind: KindUnusable, s: p.in[start:p.pos], n: rawJSON}
}

// storeClaim stores a claim in p.claims. A claim that has no place in Claims.known is appended to Claims.others, which
// is sorted when the object has been read.
func (p *parser) storeClaim(name string, v Value) {
	p.claims.useFallback(name, v)
	if i := knownIndex(name); i >= 0 {
		p.claims.setKnown(i, v)
		return
	}
	p.claims.others = append(p.claims.others, claim{name, v})
}

// readValue reads any JSON value. The members of an object do not become claims. The elements of an array are stored in
// p.claims if storeElems is set.
func (p *parser) readValue(depth int, storeElems bool) (Value, error) {
	switch c := p.peek(); {
	case c == '"':
		s, err := p.readString()
		if p.buildsObject {
			p.lastDecoded = s
		}
		if len(s) <= MaxValueBytes { // skip the UTF-8 check in String: parse has checked the whole input
			return Value{kind: KindString, s: s}, err
		}
		return String(s), err

	case c == '-' || c >= '0' && c <= '9':
		return p.readNumber()

	case c == '{':
		start := p.pos
		if err := p.readObject("", depth+1, false); err != nil {
			return Value{}, err
		}
		return p.rawJSONSince(start), nil

	case c == '[':
		return p.readArray(depth+1, storeElems)

	case strings.HasPrefix(p.in[p.pos:], "true"):
		p.pos += len("true")
		p.lastDecoded = true
		return Bool(true), nil
	case strings.HasPrefix(p.in[p.pos:], "false"):
		p.pos += len("false")
		p.lastDecoded = false
		return Bool(false), nil
	case strings.HasPrefix(p.in[p.pos:], "null"):
		p.pos += len("null")
		p.lastDecoded = nil
		return Value{}, nil
	}
	return Value{}, p.errExpected("a value")
}

// readArray reads an array. If storeElems is set, the array is a claim and its elements are appended to
// p.claims.arrayElems.
func (p *parser) readArray(depth int, storeElems bool) (Value, error) {
	if depth > MaxDepth {
		return Value{}, errTooDeep()
	}

	p.pos++ // [
	firstElem := len(p.claims.arrayElems)
	firstDecoded := len(p.openMembers)
	p.skipSpace()
	if p.peek() == ']' {
		p.pos++
		p.endArray(firstDecoded)
		return p.claims.arrayFrom(firstElem), nil
	}

	for {
		p.skipSpace()
		from := p.pos
		v, err := p.readValue(depth, false)
		if err != nil {
			return v, err
		}
		p.pushDecoded("")

		// An array within an array cannot be compared, so only its text is kept.
		if v.kind == KindArray {
			v = p.rawJSONSince(from)
		}
		if storeElems && v.kind != KindMissing { // skip null, which no revocation can match
			p.claims.arrayElems = append(p.claims.arrayElems, v)
		}

		p.skipSpace()
		switch p.peek() {
		case ',':
			p.pos++
		case ']':
			p.pos++
			p.endArray(firstDecoded)
			return p.claims.arrayFrom(firstElem), nil
		default:
			return Value{}, p.errExpected("a comma or the end of the array")
		}
	}
}

// readNumber reads a number: an optional minus sign, an integer, an optional fraction and an optional exponent.
func (p *parser) readNumber() (Value, error) {
	start := p.pos
	skipDigits := func() bool {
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
	} else if !skipDigits() {
		return Value{}, p.errExpected("a digit")
	}

	if p.peek() == '.' {
		p.pos++
		if !skipDigits() {
			return Value{}, p.errExpected("a digit")
		}
	}

	if c := p.peek(); c == 'e' || c == 'E' {
		p.pos++
		if c := p.peek(); c == '+' || c == '-' {
			p.pos++
		}
		if !skipDigits() {
			return Value{}, p.errExpected("a digit")
		}
	}

	v := parseNumber(p.in[start:p.pos])
	switch {
	case !p.buildsObject:
	case v.kind == KindInt:
		p.lastDecoded = float64(v.n)
	default:
		f, err := strconv.ParseFloat(p.in[start:p.pos], 64)
		p.lastDecoded = f
		p.hasFloatOverflow = p.hasFloatOverflow || err != nil
	}
	return v, nil
}

// readString reads a string. A string without escapes shares the memory of the payload.
func (p *parser) readString() (string, error) {
	p.pos++ // opening quote
	start := p.pos
	p.pos = skipOrdinaryBytes(p.in, start)

	for p.pos < len(p.in) {
		switch c := p.in[p.pos]; {
		case c == '"':
			s := p.in[start:p.pos]
			p.pos++
			return s, nil
		case c == '\\':
			return p.readEscapedString(start)
		case c < 0x20:
			return "", p.errExpected("no control character")
		}
		p.pos++
	}
	return "", p.errExpected("a closing quote")
}

// skipOrdinaryBytes returns the index of the first quote, backslash or control character in s from i on. It tests eight
// bytes at a time, so it may stop early, within the last seven bytes of s.
func skipOrdinaryBytes(s string, i int) int {
	const ones, tops = 0x0101010101010101, 0x8080808080808080 // the lowest and the top bit of every byte
	for ; i+8 <= len(s); i += 8 {
		// The XORs turn quotes and backslashes into zero bytes. Each subtraction then sets the top bit of the bytes
		// that underflow, and &^ w drops the bytes that are not ASCII. A borrow can set a wrong bit only in a later
		// byte, so the lowest bit is always right.
		w := uint64At(s, i)
		quotes, backslashes := w^('"'*ones), w^('\\'*ones)
		if found := ((quotes - ones) | (backslashes - ones) | (w - ' '*ones)) &^ w & tops; found != 0 {
			return i + bits.TrailingZeros64(found)/8
		}
	}
	return i
}

// uint64At returns the eight bytes of s from index i on as a little-endian number.
func uint64At(s string, i int) uint64 {
	s = s[i : i+8]
	return uint64(s[0]) | uint64(s[1])<<8 | uint64(s[2])<<16 | uint64(s[3])<<24 |
		uint64(s[4])<<32 | uint64(s[5])<<40 | uint64(s[6])<<48 | uint64(s[7])<<56
}

// readEscapedString reads the rest of a string that begins at start and has its first backslash at the current
// position.
func (p *parser) readEscapedString(start int) (string, error) {
	out := append(make([]byte, 0, p.pos-start+16), p.in[start:p.pos]...)
	for p.pos < len(p.in) {
		c := p.in[p.pos]
		switch {
		case c == '"':
			p.pos++
			return string(out), nil
		case c < 0x20:
			return "", p.errExpected("no control character")
		case c != '\\':
			out = append(out, c)
			p.pos++
			continue
		}

		p.pos++ // backslash
		escape := p.peek()
		p.pos++
		switch escape {
		case '"', '\\', '/':
			out = append(out, escape)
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
			r, ok := p.readHex4()
			if ok && utf16.IsSurrogate(r) {
				if !strings.HasPrefix(p.in[p.pos:], `\u`) {
					return "", p.errExpected("the other half of a surrogate pair")
				}
				p.pos += 2
				var low rune
				low, ok = p.readHex4()
				if ok {
					r = utf16.DecodeRune(r, low)
					ok = r != utf8.RuneError
				}
			}
			if !ok {
				return "", p.errExpected("four hex digits of a valid character")
			}
			out = utf8.AppendRune(out, r)
		default:
			return "", p.errExpected("a known escape")
		}
	}
	return "", p.errExpected("a closing quote")
}

// readHex4 reads the four hexadecimal digits of a \u escape.
func (p *parser) readHex4() (rune, bool) {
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

func (p *parser) skipSpace() {
	for p.pos < len(p.in) {
		switch p.in[p.pos] {
		case ' ', '\t', '\n', '\r':
			p.pos++
		default:
			return
		}
	}
}

// peek returns the next byte without consuming it, or 0 at the end of the input.
func (p *parser) peek() byte {
	if p.pos < len(p.in) {
		return p.in[p.pos]
	}
	return 0
}

// errExpected returns the error for input that does not have want at the current position.
func (p *parser) errExpected(want string) error {
	const format = "%s expected at byte %d"
	return &FieldError{Field: "payload", Kind: "malformed", ValueKind: "JSON", Limit: fmt.Sprintf(format, want, p.pos)}
}

func errTooDeep() error {
	return &FieldError{Field: "payload", Kind: "too_large", ValueKind: "JSON", Limit: "depth at most 8"}
}
