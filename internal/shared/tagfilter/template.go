package tagfilter

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"sync"
)

// Limits of a [Template]. A library compiles a pattern while a request waits, so it must be short.
const (
	maxPayloadBytes = 8 << 10
	maxPatternBytes = 24 << 10
	maxListLength   = 1000 // of a list that may have another length. Java's engine needs stack for each element.
)

var errTooLong = errors.New("the token is too long, or has too many claims")

// The characters of strings, raw and escaped. No text matches two alternatives and none is a quote, so a match takes
// linear time. Like the parser of claims, they admit neither invalid UTF-8 nor a lone surrogate. They have no inner
// groups, for which Java's engine would need stack too.
const (
	plainChar = `[ !#-\[\]-~]`
	notAt     = `[ !#-?A-\[\]-~]`
	hexDigit  = `[0-9a-fA-F]`
	uuidPart  = hexDigit + `{4}-`
	trailByte = `[\x80-\xbf]`

	// narrowChar has up to three bytes of UTF-8, and wideChar has four.
	narrowChar = plainChar + `|` + otherChar
	otherChar  = `\\["\\/bfnrt]|\\u[0-9a-cefA-CEF]` + hexDigit + `{3}|\\u[dD][0-7]` + hexDigit + `{2}|` +
		`[\xc2-\xdf]` + trailByte + `|[\xe1-\xec\xee\xef]` + trailByte + `{2}|` +
		`\xe0[\xa0-\xbf]` + trailByte + `|\xed[\x80-\x9f]` + trailByte
	wideChar = `\\u[dD][89abAB]` + hexDigit + `{2}\\u[dD][c-fC-F]` + hexDigit + `{2}|` +
		`\xf0[\x90-\xbf]` + trailByte + `{2}|[\xf1-\xf3]` + trailByte + `{3}|\xf4[\x80-\x8f]` + trailByte + `{2}`
	anyChar  = narrowChar + `|` + wideChar
	anyNotAt = notAt + `|` + otherChar + `|` + wideChar
)

// class is a set of JSON values that the parser of claims treats alike. For example, no class has the empty string,
// which names nobody, and none has both strings that can be compared and longer ones.
type class struct {
	before, body, after string // the pattern; a group captures body
	marker              string // makes the value that stands in for hole number %d; empty if it needs none
	hashable            bool   // body is exactly what a hash of the value takes: a plain string or an integer
}

var (
	plainString = &class{`"`, plainChar + `{1,512}`, `"`, `"m%d"`, true}
	shortString = &class{`"`, `(?:` + anyChar + `){1,128}`, `"`, `"m%d"`, false}
	fraction    = &class{``, `[1-9][0-9]{0,10}`, `\.[0-9]+`, `1000%06d.5`, false}
	boolean     = &class{``, `true|false`, ``, ``, false}

	// A value belongs to the first class that has it.
	classes = []*class{
		plainString,
		shortString,
		{`"`, `(?:` + narrowChar + `){1,170}`, `"`, `"m%d"`, false},
		{`"`, plainChar + `{513,}`, `"`, ``, false},
		{``, `0|[1-9][0-9]{0,10}`, ``, `1000%06d`, true}, // the integers that are valid times
		{``, `[1-9][0-9]{11,17}|[1-8][0-9]{18}`, ``, `1000000000%06d`, true},
		fraction,
		boolean,
	}
)

func (c *class) pattern(capture bool) string {
	if capture {
		return c.before + `(` + c.body + `)` + c.after
	}
	return c.before + `(?:` + c.body + `)` + c.after
}

// These are compiled on first use, because every Go client links this package.
var (
	// jsonValue finds the values in valid JSON, and the names with their colons.
	jsonValue = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`"(?:[^"\\]|\\.)*"(?:\s*:)?|-?[0-9][0-9.eE+-]*|true|false`)
	})
	classPatterns = sync.OnceValue(func() (list []*regexp.Regexp) {
		for _, c := range classes {
			list = append(list, regexp.MustCompile(`^`+c.pattern(false)+`$`))
		}
		return list
	})
)

// latin1 returns text as a pattern reads it.
func latin1(text string) string {
	runes := make([]rune, len(text))
	for i := range runes {
		runes[i] = rune(text[i])
	}
	return string(runes)
}

// classOf returns the class of a JSON value, or nil if it has none.
func classOf(text string) *class {
	text = latin1(text)
	for i, pattern := range classPatterns() {
		if pattern.MatchString(text) {
			return classes[i]
		}
	}
	return nil
}

// Template is a payload with a hole in place of each value that has a class.
//
// It has no rule about claims. Instead [Template.Marked] puts a marker into each hole, and the real parser of claims
// shows where the markers end up.
type Template struct {
	// Marked is the payload with markers, and with each boolean flipped.
	Marked string

	holes    []*Hole
	rest     string           // the text after the last hole
	byMarker map[string]*Hole // by the marker's JSON, without a fraction
}

// Hole is a value of the example.
type Hole struct {
	before, text string // the JSON since the previous hole, and the value
	class        *class // nil once the value is fixed
	format       string // if not empty, it takes the place of the class's body
	captured     bool
	group        int // set by [Template.Pattern]
}

// NewTemplate returns the template of a payload, which must be valid JSON.
func NewTemplate(payload string) (*Template, error) {
	if len(payload) > maxPayloadBytes {
		return nil, errTooLong
	}

	t := &Template{byMarker: map[string]*Hole{}}
	var marked strings.Builder
	end := 0
	for i, at := range jsonValue().FindAllStringIndex(payload, -1) {
		h := &Hole{before: payload[end:at[0]], text: payload[at[0]:at[1]]}
		h.class = classOf(h.text)

		marker := h.text
		switch {
		case h.class == nil:
			continue
		case h.class == boolean:
			marker = strconv.FormatBool(h.text == "false")
		case h.class.marker != "":
			marker = fmt.Sprintf(h.class.marker, i)
			t.byMarker[strings.TrimSuffix(marker, ".5")] = h
		}
		marked.WriteString(h.before + marker)
		t.holes, end = append(t.holes, h), at[1]
	}

	t.rest = payload[end:]
	t.Marked = marked.String() + t.rest
	return t, nil
}

// StringHole returns the hole whose marker is the string s, or nil.
func (t *Template) StringHole(s string) *Hole { return t.byMarker[`"`+s+`"`] }

// NumberHole returns the hole whose marker is n, or n with a fraction, or else nil.
func (t *Template) NumberHole(n int64) *Hole { return t.byMarker[strconv.FormatInt(n, 10)] }

// Fix makes the pattern match only the example's value.
func (h *Hole) Fix() { h.class = nil }

// Fixed reports whether Fix was called.
func (h *Hole) Fixed() bool { return h.class == nil }

// Capture gives the hole a group in the pattern. The group has no quotes and no fraction.
func (h *Hole) Capture() { h.captured = true }

// Hashable reports whether a library can hash the value from its group.
func (h *Hole) Hashable() bool { return h.class.hashable }

// HasFraction reports whether the value is a number with a fraction.
func (h *Hole) HasFraction() bool { return h.class == fraction }

// Group returns the number of the hole's group, once the pattern has been made. It is 0 for a nil hole.
func (h *Hole) Group() int {
	if h == nil {
		return 0
	}
	return h.group
}

// MarshalJSON encodes the hole as a part of a [Hash]: its group, negated if it is an integer.
func (h *Hole) MarshalJSON() ([]byte, error) {
	if h.class == plainString {
		return []byte(strconv.Itoa(h.group)), nil
	}
	return []byte(strconv.Itoa(-h.group)), nil
}

// isFree reports whether h is a plain string or an integer that no check reads.
func (h *Hole) isFree() bool { return !h.Fixed() && h.Hashable() && !h.captured && h.format == "" }

// freeListLength returns the number of free values of one class at the start of a list, or 0 if holes begin with none.
func freeListLength(holes []*Hole) int {
	if !holes[0].isFree() || !strings.HasSuffix(holes[0].before, "[") {
		return 0
	}
	n := 1
	for _, h := range holes[1:] {
		if !h.isFree() || h.class != holes[0].class || h.before != "," && h.before != ", " {
			break
		}
		n++
	}
	return n
}

// Pattern returns the regular expression for all payloads that fit the template, and numbers the groups.
func (t *Template) Pattern() (string, error) {
	var b strings.Builder
	groups := 0
	for i := 0; i < len(t.holes); i++ {
		h := t.holes[i]
		b.WriteString(quote(h.before))
		if h.Fixed() {
			b.WriteString(quote(h.text))
			continue
		}
		own := *h.class
		own.body = cmp.Or(h.format, own.body)
		b.WriteString(own.pattern(h.captured))
		if h.captured {
			groups++
			h.group = groups
		}

		// A list that no check reads, such as of roles, may have any length. Otherwise each would need a stencil.
		if n := freeListLength(t.holes[i:]); n > 0 && n <= maxListLength {
			fmt.Fprintf(&b, `(?:, ?%s){0,%d}`, h.class.pattern(false), maxListLength-1)
			i += n - 1
		}
	}

	b.WriteString(quote(t.rest))
	if b.Len() > maxPatternBytes {
		return "", errTooLong
	}
	return b.String(), nil
}

// quote returns a pattern for exactly these bytes, in a syntax that all engines share.
func quote(text string) string {
	var b strings.Builder
	for _, c := range []byte(text) {
		if c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || strings.IndexByte(`":,_`, c) >= 0 {
			b.WriteByte(c)
		} else {
			fmt.Fprintf(&b, `\x%02x`, c)
		}
	}
	return b.String()
}
