package textfile

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"unicode"
	"unicode/utf8"
)

// JSON replaces comments and trailing commas, which people write but standard JSON forbids, with spaces. All other
// bytes keep their offsets, so that positions in errors stay right.
func JSON(b []byte) []byte {
	s := stripper{out: make([]byte, 0, len(b))}
	for _, c := range b {
		s.add(c)
	}
	s.flush()
	return s.out
}

// JSONReader is the streaming form of [JSON].
func JSONReader(r io.Reader) io.Reader { return &jsonReader{in: bufio.NewReaderSize(r, 64<<10)} }

type jsonReader struct {
	in        *bufio.Reader
	strip     stripper
	outOffset int // bytes of strip.out that have been returned
	err       error
}

func (r *jsonReader) Read(p []byte) (int, error) {
	for r.outOffset == len(r.strip.out) && r.err == nil {
		r.strip.out = r.strip.out[:0]
		r.outOffset = 0
		for len(r.strip.out) < len(p) && r.err == nil {
			var c byte
			c, r.err = r.in.ReadByte()
			if r.err == nil {
				r.strip.add(c)
			}
		}
		if r.err != nil {
			r.strip.flush()
		}
	}

	n := copy(p, r.strip.out[r.outOffset:])
	r.outOffset += n
	if n == 0 && len(p) > 0 {
		return 0, r.err
	}
	return n, nil
}

// stripper is the state machine behind [JSON]. It takes its input byte by byte.
type stripper struct {
	out           []byte
	pending       []byte // pending output: a comma and the spaces after it, or a slash that may begin a comment
	openDelimiter byte   // '"' in a string, '/' in a line comment, '*' in a block comment, otherwise 0
	last          byte   // the previous byte, within a comment or string
	afterSlash    bool   // pending ends with a slash
}

// add processes the next byte of the input.
func (s *stripper) add(c byte) {
	switch {
	case s.openDelimiter == '"':
		s.out = append(s.out, c)
		if c == '"' && s.last != '\\' {
			s.openDelimiter = 0
		}
		if s.last == '\\' {
			c = 0 // an escaped backslash does not escape the next byte
		}
		s.last = c
		return
	case s.openDelimiter != 0:
		if c == '\n' && s.openDelimiter == '/' || c == '/' && s.last == '*' && s.openDelimiter == '*' {
			s.openDelimiter = 0
		}
		s.last = c
		if c != '\n' && c != '\r' {
			c = ' '
		}
		s.addSpace(c)
		return
	case s.afterSlash:
		s.afterSlash = false
		if c == '/' || c == '*' {
			s.pending[len(s.pending)-1] = ' '
			s.addSpace(' ')
			s.openDelimiter = c
			s.last = 0
			return
		}
	}

	// c is outside strings and comments. A slash or a comma is held back until later bytes show what it means.
	switch c {
	case '/':
		s.pending = append(s.pending, c)
		s.afterSlash = true
	case ' ', '\t', '\r', '\n':
		s.addSpace(c)
	case ',':
		s.flush()
		s.pending = append(s.pending, c)
	default:
		if (c == ']' || c == '}') && len(s.pending) > 0 && s.pending[0] == ',' {
			s.pending[0] = ' '
		}
		s.flush()
		s.out = append(s.out, c)
		if c == '"' {
			s.openDelimiter = c
			s.last = 0
		}
	}
}

// addSpace outputs the white space c, after any bytes that are held back.
func (s *stripper) addSpace(c byte) {
	if len(s.pending) > 0 {
		s.pending = append(s.pending, c)
	} else {
		s.out = append(s.out, c)
	}
}

func (s *stripper) flush() {
	s.out = append(s.out, s.pending...)
	s.pending = s.pending[:0]
}

// JSONError adds the line number in b to an error from encoding/json. It also gives clearer messages for empty input
// and for typographic quotes.
func JSONError(b []byte, err error) error {
	var syntax *json.SyntaxError
	var typed *json.UnmarshalTypeError
	at := int64(-1)
	switch {
	case errors.As(err, &syntax):
		at = syntax.Offset - 1
	case errors.As(err, &typed):
		at = typed.Offset - 1
	case errors.Is(err, io.EOF):
		return errors.New("it is empty")
	}
	if at < 0 || at >= int64(len(b)) {
		return err
	}
	if r, _ := utf8.DecodeRune(b[at:]); unicode.Is(unicode.Pi, r) || unicode.Is(unicode.Pf, r) || r == '„' {
		err = errors.New("typographic quotes: JSON has straight ones")
	}
	return fmt.Errorf("line %d: %w", lineOf(b, int(at)), err)
}
