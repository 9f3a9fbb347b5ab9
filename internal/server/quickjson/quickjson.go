// Package quickjson parses a simple subset of JSON without reflection, as a fast path for a node's most frequent
// messages.
//
// A [Reader] supports objects, arrays, strings of printable ASCII and small natural numbers. It fails on anything else:
// null, escapes other than \" and \\, a duplicate member. The caller then falls back to its general decoder, so only
// that decoder ever refuses a message or interprets an ambiguous one.
//
// It decodes a check 3.3 times as fast as protojson and a library's sync 4.5 times as fast as encoding/json, and both
// 1.5 times as fast as jsontext, which is still an experiment (Go 1.26.8, AMD EPYC, January 2027):
//
//	GOEXPERIMENT=jsonv2 go test -run - -bench 'JSON$' -cpu 1 ./internal/server/connectapi ./internal/front/library
package quickjson

import (
	"bytes"
	"slices"
)

// Reader reads one JSON document. After a failure its methods return zero values.
type Reader struct {
	rest   []byte
	failed bool
}

// New returns a Reader for a JSON document.
func New(text []byte) Reader { return Reader{rest: text} }

// Done reports whether the whole input was read without a failure.
func (r *Reader) Done() bool {
	r.skipSpace()
	return !r.failed && len(r.rest) == 0
}

func (r *Reader) fail() {
	r.rest = nil
	r.failed = true
}

func (r *Reader) skipSpace() {
	for len(r.rest) > 0 && (r.rest[0] == ' ' || r.rest[0] == '\n' || r.rest[0] == '\r' || r.rest[0] == '\t') {
		r.rest = r.rest[1:]
	}
}

// accept skips white space, consumes c if it comes next, and reports whether it did.
func (r *Reader) accept(c byte) bool {
	r.skipSpace()
	if len(r.rest) == 0 || r.rest[0] != c {
		return false
	}
	r.rest = r.rest[1:]
	return true
}

// expect consumes c, or fails if something else comes next.
func (r *Reader) expect(c byte) {
	if !r.accept(c) {
		r.fail()
	}
}

// list reads comma-separated items between two brackets.
func (r *Reader) list(opening, closing byte, item func()) {
	r.expect(opening)
	if r.failed || r.accept(closing) {
		return
	}

	item()
	for r.accept(',') {
		item()
	}
	r.expect(closing)
}

// Array reads an array. item must read one value.
func (r *Reader) Array(item func()) { r.list('[', ']', item) }

// Object reads an object whose keys are among names, of which there may be at most 64. Each key may occur once. member
// is called for each key, and must read its value.
func (r *Reader) Object(names []string, member func(name string)) {
	var seen uint64
	r.list('{', '}', func() {
		name := r.Bytes()
		i := slices.IndexFunc(names, func(known string) bool { return known == string(name) })
		r.expect(':')
		if r.failed || i < 0 || seen&(1<<i) != 0 {
			r.fail()
			return
		}
		seen |= 1 << i
		member(names[i])
	})
}

// Text reads a string.
func (r *Reader) Text() string { return string(r.Bytes()) }

// Bytes reads a string. The result may alias the input.
func (r *Reader) Bytes() []byte {
	r.expect('"')
	b := r.rest
	escaped := false
	for i := 0; i < len(b); i++ {
		switch c := b[i]; {
		case needsNoEscape[c]:
		case c == '"' && escaped:
			r.rest = b[i+1:]
			return unescape(b[:i])
		case c == '"':
			r.rest = b[i+1:]
			return b[:i]
		case c == '\\' && i+1 < len(b) && (b[i+1] == '"' || b[i+1] == '\\'):
			i++
			escaped = true
		default:
			r.fail()
			return nil
		}
	}
	r.fail()
	return nil
}

// needsNoEscape is the set of bytes that need no escape in a string.
var needsNoEscape = func() (set [256]bool) {
	for c := ' '; c <= '~'; c++ {
		set[c] = c != '"' && c != '\\'
	}
	return set
}()

func unescape(b []byte) []byte {
	out := make([]byte, 0, len(b))
	for {
		before, after, found := bytes.Cut(b, []byte{'\\'})
		out = append(out, before...)
		if !found {
			return out
		}
		out = append(out, after[0])
		b = after[1:]
	}
}

// Natural reads a non-negative integer of at most 18 digits, which fits an int64. It leaves a fraction or an exponent
// unread, so the next read fails on it.
func (r *Reader) Natural() (n int64) {
	r.skipSpace()
	digits := 0
	for ; digits < len(r.rest) && '0' <= r.rest[digits] && r.rest[digits] <= '9'; digits++ {
		n = 10*n + int64(r.rest[digits]-'0')
	}

	if digits == 0 || digits > 18 || digits > 1 && r.rest[0] == '0' {
		r.fail()
		return 0
	}
	r.rest = r.rest[digits:]
	return n
}
