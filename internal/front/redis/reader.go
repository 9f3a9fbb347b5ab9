package redis

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"

	"github.com/revokd/revokd/internal/denylist"
)

// Limits of what a client sends.
const (
	maxCommandBytes = denylist.MaxCommand
	maxArgs         = denylist.MaxArgs
	maxArgBytes     = denylist.MaxArgument
	maxInlineBytes  = 64 << 10 // bytes of an inline command

	// These stricter limits replace maxArgs and maxArgBytes until the client has authenticated.
	maxArgsBeforeLogin, maxArgBytesBeforeLogin = 10, 16 << 10

	smallBuffer         = 4 << 10
	largeBuffer         = 64 << 10 // large enough for a pipeline of ordinary commands
	maxTotalBufferBytes = 64 << 20 // total bytes by which the buffers of all readers may exceed smallBuffer
)

// errBuffersFull means that the incomplete commands of all clients together exceed maxTotalBufferBytes.
var errBuffersFull = errors.New("too many long commands at once")

// reader parses the commands that a client sends. It resumes an incomplete command where it stopped, so the parsing
// time does not depend on the number of pieces in which the command arrives.
type reader struct {
	buf   []byte
	start int // offset of the current command
	next  int // offset of the first byte that has not been parsed yet
	end   int // offset of the end of the received bytes

	missingArgs int // number of the command's arguments that have not fully arrived
	argLength   int // length of the next argument; -1 until its header has been read
	argSpans    []span
	args        [][]byte

	authenticated   bool          // the client has shown a credential, or needs none
	totalExtraBytes *atomic.Int64 // total bytes by which the buffers of all readers exceed smallBuffer; may be nil
}

// span is the position of an argument, relative to the start of its command.
type span struct{ from, to int }

// shrink empties the buffer if all its commands have been carried out.
func (r *reader) shrink() {
	if r.start != r.end {
		return
	}
	r.start, r.next, r.end = 0, 0, 0
	// Shrink a very large buffer always, and a moderately grown one if all readers together have used half of their
	// memory limit.
	if len(r.buf) > largeBuffer || len(r.buf) > smallBuffer && r.totalExtraBytes != nil &&
		r.totalExtraBytes.Load() > maxTotalBufferBytes/2 {
		r.resize(smallBuffer)
		r.argSpans, r.args = nil, nil
	}
}

// fill reads once from the client into the buffer. If the buffer is full, it first makes room, preserving any partly
// received command.
func (r *reader) fill(from io.Reader) error {
	r.shrink()
	if r.end == len(r.buf) {
		if err := r.makeRoom(); err != nil {
			return err
		}
	}

	n, err := from.Read(r.buf[r.end:])
	r.end += n
	if n > 0 {
		return nil // process the data first; the next Read will repeat any error
	}
	return err
}

// makeRoom makes space at the end of the buffer, by compacting or growing it.
func (r *reader) makeRoom() error {
	if r.start > 0 {
		copy(r.buf, r.buf[r.start:r.end])
		r.next, r.end, r.start = r.next-r.start, r.end-r.start, 0
	}
	// Double the buffer if it is below largeBuffer, so that pipelines need fewer reads, or if it is still more than
	// half full after compaction.
	if len(r.buf) < largeBuffer || r.end > len(r.buf)/2 {
		if !r.resize(max(smallBuffer, 2*len(r.buf))) && r.end == len(r.buf) {
			return errBuffersFull
		}
	}
	return nil
}

// resize replaces the buffer with one of the given size. It returns false if all buffers together would be too large.
func (r *reader) resize(size int) bool {
	if more := int64(size - max(len(r.buf), smallBuffer)); more != 0 && r.totalExtraBytes != nil {
		if r.totalExtraBytes.Add(more) > maxTotalBufferBytes && more > 0 {
			r.totalExtraBytes.Add(-more)
			return false
		}
	}

	buf := make([]byte, size)
	copy(buf, r.buf[:r.end])
	r.buf = buf
	return true
}

// release drops the buffer, and subtracts it from the total in r.totalExtraBytes.
func (r *reader) release() {
	if r.totalExtraBytes != nil && len(r.buf) > smallBuffer {
		r.totalExtraBytes.Add(int64(smallBuffer - len(r.buf)))
	}
	r.buf = nil
}

// nextCommand returns the arguments of the next command, the first of which is its name. They are valid until fill is
// called. It returns nil if the command is incomplete. After an error the stream cannot be parsed further.
func (r *reader) nextCommand() ([][]byte, error) {
	// Read the header of a new command, unless one is in progress. Empty commands are skipped.
	for r.missingArgs == 0 {
		if r.next == r.end {
			return nil, nil
		}
		r.argSpans = r.argSpans[:0]
		r.argLength = -1
		if r.buf[r.next] != '*' {
			if args, ok, err := r.readInline(); len(args) > 0 || !ok {
				return args, err
			}
			continue // the line is empty
		}

		n, ok, err := r.readNumber("invalid multibulk length")
		switch {
		case err != nil || !ok:
			return nil, err
		case n > maxArgsBeforeLogin && !r.authenticated:
			return nil, protocolError("unauthenticated multibulk length")
		case n > maxArgs:
			return nil, protocolError(fmt.Sprintf("invalid multibulk length: at most %d arguments", maxArgs))
		}
		r.missingArgs = max(n, 0)
		if n <= 0 {
			r.start = r.next
		}
	}

	// Record the arguments as offsets, because the buffer may move before the last one arrives.
	for ; r.missingArgs > 0; r.missingArgs-- {
		if r.argLength < 0 {
			if ok, err := r.readArgLength(); !ok {
				return nil, err
			}
		}
		if r.end-r.next < r.argLength+len("\r\n") {
			return nil, nil
		}
		r.argSpans = append(r.argSpans, span{r.next - r.start, r.next - r.start + r.argLength})
		r.next += r.argLength + len("\r\n")
		r.argLength = -1
	}

	r.args = r.args[:0]
	for _, p := range r.argSpans {
		r.args = append(r.args, r.buf[r.start+p.from:r.start+p.to:r.start+p.to])
	}
	r.start = r.next
	return r.args, nil
}

// readArgLength parses an argument's header, such as "$5", into r.argLength. ok is false if the header is incomplete or
// invalid.
func (r *reader) readArgLength() (ok bool, err error) {
	if r.next == r.end {
		return false, nil
	}
	if c := r.buf[r.next]; c != '$' {
		return false, protocolError(fmt.Sprintf("expected '$', got '%c'", printable(c)))
	}

	n, ok, err := r.readNumber("invalid bulk length")
	switch {
	case err != nil || !ok:
		return false, err
	case n > maxArgBytesBeforeLogin && !r.authenticated:
		return false, protocolError("unauthenticated bulk length")
	case n < 0:
		return false, protocolError("invalid bulk length")
	case n > maxArgBytes || r.next-r.start+n > maxCommandBytes:
		return false, protocolError(fmt.Sprintf("invalid bulk length: at most %d bytes, and %d in a command: "+
			"revokd keeps revocations, and nothing that needs more", maxArgBytes, maxCommandBytes))
	}
	r.argLength = n
	return true, nil
}

// readNumber reads a line with a type byte and a number, such as "*3" or "$5". ok is false if the line is incomplete.
// invalid is the error message for a malformed line.
func (r *reader) readNumber(invalid string) (n int, ok bool, err error) {
	at := r.next + 1
	sign := 1
	if at < r.end && r.buf[at] == '-' {
		at++
		sign = -1
	}

	first := at
	for ; at < r.end; at++ {
		c := r.buf[at]
		if isDigit(c) && at-first < 9 {
			n = n*10 + int(c-'0')
			continue
		}
		if c != '\r' || at == first {
			return 0, false, protocolError(invalid)
		}
		if at+1 == r.end {
			return 0, false, nil
		}
		if r.buf[at+1] != '\n' {
			return 0, false, protocolError(invalid)
		}
		r.next = at + 2
		return sign * n, true, nil
	}
	return 0, false, nil
}

// readInline reads an inline command: a line of words, as typed into telnet. ok is false if the line is incomplete, or
// after an error.
func (r *reader) readInline() (args [][]byte, ok bool, err error) {
	length := bytes.IndexByte(r.buf[r.next:r.end], '\n')
	if length < 0 {
		if r.end-r.next > maxInlineBytes {
			err = protocolError("too big inline request")
		}
		return nil, false, err
	}

	line := bytes.TrimSuffix(r.buf[r.next:r.next+length], []byte("\r"))
	r.next += length + 1
	r.start = r.next
	r.args, ok = splitWords(r.args[:0], line)
	if !ok {
		return nil, false, protocolError("unbalanced quotes in request")
	}
	return r.args, true, nil
}

// protocolError describes input that is not valid RESP.
type protocolError string

func (e protocolError) Error() string { return "Protocol error: " + string(e) } // the prefix that Redis uses

func printable(c byte) rune {
	if c < ' ' || c > '~' {
		return '?'
	}
	return rune(c)
}

const whitespace = " \t\r\n\v\f\x00"

// splitWords appends the words of a line. A word can have quotes around it, with escapes as redis-cli writes them.
func splitWords(words [][]byte, line []byte) (_ [][]byte, ok bool) {
	for {
		line = bytes.TrimLeft(line, whitespace)
		if len(line) == 0 {
			return words, true
		}

		var word []byte
		switch line[0] {
		case '"', '\'':
			word, line, ok = unquote(line)
			if !ok {
				return words, false
			}
		default:
			end := bytes.IndexAny(line, whitespace)
			if end < 0 {
				end = len(line)
			}
			word, line = line[:end], line[end:]
		}
		words = append(words, word)
	}
}

// unquote returns the quoted word at the beginning of a line, and the rest of the line. It unescapes in place, which is
// safe because the result is never longer than its source.
func unquote(line []byte) (word, rest []byte, ok bool) {
	quote := line[0]
	word = line[:0]
	for at := 1; at < len(line); at++ {
		c := line[at]
		switch {
		case c == quote:
			rest = line[at+1:]
			return word, rest, len(rest) == 0 || strings.IndexByte(whitespace, rest[0]) >= 0
		case c != '\\' || at+1 == len(line):
		case quote == '\'':
			if line[at+1] == quote {
				at++
				c = quote
			}
		case line[at+1] == 'x' && at+3 < len(line) && isHex(line[at+2]) && isHex(line[at+3]):
			c = unhex(line[at+2])<<4 | unhex(line[at+3])
			at += 3
		default:
			at++
			c = line[at]
			if i := strings.IndexByte("nrtba", c); i >= 0 {
				c = "\n\r\t\b\a"[i]
			}
		}
		word = append(word, c)
	}
	return nil, nil, false
}

func isDigit(c byte) bool { return '0' <= c && c <= '9' }

func isHex(c byte) bool { return isDigit(c) || 'a' <= c|0x20 && c|0x20 <= 'f' }

func unhex(c byte) byte {
	if isDigit(c) {
		return c - '0'
	}
	return c | 0x20 - 'a' + 10
}
