package bulk

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"io"
	"time"

	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// A chunk is sent as soon as it reaches any of these limits.
const (
	maxChunkLines = 6000
	maxChunkBytes = 4 << 20
	// maxChunkDelay is measured from the chunk's first line. It keeps the lines of a slow input from being held back.
	maxChunkDelay = 250 * time.Millisecond
)

// chunk is a batch of consecutive lines. It is sent over one stream, and retried as a whole.
type chunk struct {
	lines   []parsedLine
	bytes   int
	readErr error // why no chunk follows: io.EOF, or the error of the input
}

func (c *chunk) full() bool { return len(c.lines) >= maxChunkLines || c.bytes >= maxChunkBytes }

// complete reports whether no line can be added to c.
func (c *chunk) complete() bool { return c.full() || c.readErr != nil }

// parsedLine is a line of the input, with its request or its error. A row of CSV that may hide others has both.
type parsedLine struct {
	lineNumber         int64
	endLine, endOffset int64 // the input's position after the line, or after a row of CSV with several lines
	size               int   // length of the line in bytes, without its ending
	req                *revokdv1.RevokeRequest
	usesExpKey         bool     // the line called its expiry "exp"; errors must use that name
	err                error    // why the line is refused
	ignoredColumns     []string // the quoted names of the columns that were left out
}

// readChunks parses the input and sends it to out in chunks, until the input ends or ctx is canceled.
func readChunks(ctx context.Context, cfg Config, out chan<- chunk) {
	// Read in another goroutine, so that a blocked read does not delay the lines that have already arrived.
	lines := make(chan parsedLine, 64)
	end := make(chan error, 1)
	go func() { end <- readLines(ctx, cfg, lines) }()

	add := func(c *chunk, l parsedLine, ok bool) {
		if !ok {
			c.readErr = <-end
			return
		}
		c.lines = append(c.lines, l)
		c.bytes += l.size
	}

	var c chunk
	for {
		var due <-chan time.Time
		for late := false; !late && !c.complete(); {
			if due == nil && len(c.lines) > 0 {
				due = time.After(cmp.Or(cfg.chunkDelay, maxChunkDelay))
			}
			select {
			case l, ok := <-lines:
				add(&c, l, ok)
			case <-due:
				late = true
			}
		}

		// The sender may be waiting out an ack timeout. Read on meanwhile, or a pipe would stand still, and advance by
		// only a few lines for each timeout. These lines do not join c: with one chunk fewer, a paused voter would
		// have one timeout less to confirm the list.
		var next chunk
		for taken := false; !taken; {
			more := lines
			if c.readErr != nil || next.complete() {
				more = nil
			}
			select {
			case l, ok := <-more:
				add(&next, l, ok)
			case out <- c:
				taken = true
			case <-ctx.Done():
				taken = true
			}
		}
		if c.readErr != nil {
			return
		}
		c = next
	}
}

// readLines sends the lines of the input to out, and closes it. It returns io.EOF, a read error or the error of ctx.
func readLines(ctx context.Context, cfg Config, out chan<- parsedLine) error {
	defer close(out)
	in := newLineReader(cfg.Input, cfg.Form, cfg.Start)
	in.decode = cfg.Decode

	for ctx.Err() == nil {
		l, err := in.next(cfg.Default)
		if err != nil {
			return err
		}
		out <- l
	}
	return ctx.Err()
}

// lineReader splits the input into lines and parses them.
type lineReader struct {
	// decode is [Config.Decode]. If it is not nil, it parses each line instead of parser.
	decode func(line []byte) (*revokdv1.RevokeRequest, error)

	in       *bufio.Reader
	parser   rowParser
	position Progress // only Offset and Line are kept up to date
	line     []byte   // the current line; the buffer is reused
}

func newLineReader(in io.Reader, form Form, at Progress) *lineReader {
	return &lineReader{in: bufio.NewReaderSize(in, 64<<10), parser: rowParser{Form: form}, position: at}
}

// next returns the next line that is not empty, or io.EOF.
func (l *lineReader) next(defaults *revokdv1.RevokeRequest) (parsedLine, error) {
	for {
		err := l.readLine()
		if err != nil {
			return parsedLine{}, err
		}
		number := l.position.Line
		if isBlank(l.line) || number <= l.parser.headerLines {
			continue
		}
		if err := l.completeRow(); err != nil {
			return parsedLine{}, err
		}

		e := parsedLine{lineNumber: number, endLine: l.position.Line, endOffset: l.position.Offset, size: len(l.line)}
		if number == l.parser.doubtfulHeader {
			e.err = malformedError("line", "text", "an id, but this looks like a header. Remove the line. "+
				"If it is an id, add --whole-ids")
			return e, nil
		}
		e.err = l.checkJoinedLines(number)
		if l.decode != nil {
			e.req, err = l.decode(l.line)
		} else {
			var o *lineObject
			o, err = l.parser.parse(l.line)
			if err == nil && o == nil { // the line names no token
				if e.err != nil {
					return e, nil
				}
				continue
			}
			if err == nil {
				o.wholeIDs = l.parser.plain.Whole
				e.req, e.usesExpKey, err = o.toRequest()
				e.ignoredColumns = o.ignoredColumns
			}
		}

		e.err = errors.Join(err, e.err)
		if err == nil {
			if e.req.GetReason() == revokdv1.Reason_REASON_UNSPECIFIED {
				e.req.Reason = defaults.GetReason()
			}
			e.req.Comment = defaults.GetComment()
			e.req.Verified = defaults.GetVerified() && e.req.GetToken() != ""
		}
		return e, nil
	}
}

func isBlank(line []byte) bool {
	for _, c := range line {
		if c != ' ' && c != '\t' && c != '\r' {
			return false
		}
	}
	return true
}

// readLine stores the next line in l.line, without its line ending, and advances l.position. An overlong line is
// truncated to just over MaxLine, so that parsing rejects it.
func (l *lineReader) readLine() error {
	l.line = l.line[:0]
	var size int64
	for {
		part, err := l.in.ReadSlice('\n')
		size += int64(len(part))
		if room := MaxLine + 2 - len(l.line); room > 0 {
			l.line = append(l.line, part[:min(room, len(part))]...)
		}

		switch {
		case errors.Is(err, bufio.ErrBufferFull):
			continue
		case errors.Is(err, io.EOF) && size > 0, err == nil:
			for n := len(l.line); n > 0 && (l.line[n-1] == '\n' || l.line[n-1] == '\r'); n-- {
				l.line = l.line[:n-1]
			}
			l.position.Offset += size
			l.position.Line++
			return nil
		}
		return err
	}
}
