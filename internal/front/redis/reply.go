package redis

import (
	"strconv"
	"strings"
)

// replyBuffer buffers unsent replies in RESP2, or in RESP3 if resp3 is set.
type replyBuffer struct {
	b     []byte
	resp3 bool
}

func (r *replyBuffer) raw(text string) { r.b = append(r.b, text...) }

func (r *replyBuffer) line(mark byte, text string) {
	r.b = append(r.b, mark)
	r.b = append(r.b, text...)
	r.b = append(r.b, '\r', '\n')
}

func (r *replyBuffer) numberLine(mark byte, n int64) {
	r.b = append(r.b, mark)
	r.b = strconv.AppendInt(r.b, n, 10)
	r.b = append(r.b, '\r', '\n')
}

func (r *replyBuffer) ok()             { r.raw(okReply) }
func (r *replyBuffer) simple(s string) { r.line('+', s) }
func (r *replyBuffer) integer(n int64) { r.numberLine(':', n) }
func (r *replyBuffer) array(n int)     { r.numberLine('*', int64(n)) }

// fail appends an error reply. text must begin with a Redis error code, such as ERR.
func (r *replyBuffer) fail(text string) { r.line('-', newlineReplacer.Replace(text)) }

var newlineReplacer = strings.NewReplacer("\r", " ", "\n", " ")

// mapHeader begins a map with n names and values. In RESP2 it is an array.
func (r *replyBuffer) mapHeader(n int) {
	if r.resp3 {
		r.numberLine('%', int64(n))
		return
	}
	r.array(2 * n)
}

func (r *replyBuffer) null() {
	if r.resp3 {
		r.raw("_\r\n")
		return
	}
	r.raw("$-1\r\n")
}

// nullArray appends a null array, as for a transaction that WATCH has aborted.
func (r *replyBuffer) nullArray() {
	if r.resp3 {
		r.raw("_\r\n")
		return
	}
	r.raw("*-1\r\n")
}

func (r *replyBuffer) bulkString(s string) {
	r.numberLine('$', int64(len(s)))
	r.raw(s)
	r.raw("\r\n")
}

func (r *replyBuffer) pair(name, value string) {
	r.bulkString(name)
	r.bulkString(value)
}

// verbatim appends text for people to read: a verbatim string in RESP3, a bulk string in RESP2.
func (r *replyBuffer) verbatim(s string) {
	if !r.resp3 {
		r.bulkString(s)
		return
	}
	r.numberLine('=', int64(len("txt:")+len(s)))
	r.raw("txt:")
	r.raw(s)
	r.raw("\r\n")
}

// Replies that are the same each time.
const (
	okReply   = "+OK\r\n"
	zeroReply = ":0\r\n"
	oneReply  = ":1\r\n"
)
