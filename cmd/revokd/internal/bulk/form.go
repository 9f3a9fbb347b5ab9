package bulk

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"regexp"
	"strings"

	"github.com/revokd/revokd/internal/textfile"
)

// Form is the form of a list. The zero Form is one JSON object per line.
type Form struct {
	plain   Plain
	columns *columns // nil without a header
	skip    int64    // the number of lines up to the end of the header
	comma   rune     // the separator of columns in CSV
	table   bool     // the list is a table as databases draw it
	array   bool     // the list is a JSON array
}

// Entries returns the word for what the numbers of refused entries count.
func (f *Form) Entries() string {
	if f.array {
		return "entry"
	}
	return "line"
}

// Note says what the user should know about the way in which the list is read. It is empty for most lists.
func (f *Form) Note() string {
	if f.columns == nil {
		return ""
	}
	return f.columns.note
}

// Open recognises the form of a list and returns a reader for its lines, beginning with the first. Each element of a
// JSON array becomes a line. Errors are *revocation.FieldError, or those of in.
func Open(in io.Reader, plain Plain) (io.Reader, Form, error) {
	h := &head{in: bufio.NewReaderSize(in, MaxLine+2)}
	line := h.next()
	if h.err != nil {
		return nil, Form{}, h.err
	}
	switch first := strings.TrimSpace(line); {
	case first == "" || first[0] == '{':
		return h.in, Form{}, nil
	case first[0] == '[':
		return &array{in: textfile.JSONReader(h.in)}, Form{plain: plain, array: true}, nil
	case !json.Valid([]byte(first)) && plain.As == "" && strings.HasPrefix(first, "ey") && strings.Count(first, ".") == 2:
		return h.in, Form{plain: Plain{As: "token"}}, nil // only tokens look like that
	}
	f := Form{plain: plain}
	if err := f.recognise(h, line); h.err != nil || err != nil {
		return nil, Form{}, errors.Join(h.err, err)
	}
	return h.in, f, nil
}

var (
	// vertical begins a row of psql -x or of mysql with \G.
	vertical = regexp.MustCompile(`^(-\[ RECORD \d+ \]|\*+ \d+\. row \*+$)`)
	// cursor may be the first line of an answer to SCAN. The second one is then nested.
	cursor = regexp.MustCompile(`^1\) "\d+"$`)
)

// recognise finds the form of a list that is not JSON. line is its first line.
func (f *Form) recognise(h *head, line string) error {
	first, at := strings.TrimSpace(line), h.line
	refuse := func(limit string) error { return malformed("line 1", "text", limit) }
	switch {
	case strings.Contains(first, "\r"):
		return refuse("lines that end as on Linux or Windows: these lines end with a carriage return only")
	case vertical.MatchString(first):
		return refuse(`a line for each row, but this list has one for each column. Print it without \x or \G`)
	case cursor.MatchString(first) && nested.MatchString(h.next()):
		return refuse(wantFlat)
	}
	names, err := f.tableHeader(h, line)
	if err != nil {
		return err
	}
	if !f.table {
		if names, f.comma = f.csvHeader(first); names != nil {
			f.skip = at
		}
	}
	if len(names) > 1 || len(names) == 1 && f.plain.isHeader(names[0]) {
		f.columns, err = readColumns("line 1", names, f.plain.As)
		return err
	}
	if f.plain.As == "" {
		return refuse("JSON, or a header with columns such as user, session, jti, iss, exp or token. " +
			"Remove a title above the header, or use --as to say what each line names")
	}
	return nil
}

// csvHeader returns the names in a line of CSV and their separator, or nil if the line is no header.
func (f *Form) csvHeader(line string) (names []string, comma rune) {
	if ofAuth0(line) {
		return nil, 0
	}
	for _, comma := range ",;\t|" {
		names := strings.Split(line, string(comma))
		for _, name := range names {
			if len(names) > 1 && keys[bareName(name)] != "" {
				return names, comma
			}
		}
	}
	// A user or a client may be called just that.
	if f.plain.isHeader(line) && (line != f.plain.As || line == "jti" || line == "token") {
		return []string{line}, ','
	}
	return nil, 0
}

// head reads the first lines of a list without taking them from the input.
type head struct {
	in    *bufio.Reader
	begin int   // of the next line
	line  int64 // the number of the line that next has returned
	err   error // of the input
}

// next returns the next line that is neither blank nor a comment, or "" at the end. It does not wait for more input
// than that.
func (h *head) next() string {
	for size := h.begin + 1; ; {
		p, err := h.in.Peek(size)
		if len(p) == size {
			p, _ = h.in.Peek(h.in.Buffered())
		}
		for {
			line, _, whole := bytes.Cut(p[h.begin:], []byte("\n"))
			if !whole {
				break
			}
			h.begin += len(line) + 1
			h.line++
			if text := strings.TrimRight(textfile.TrimMark(string(line)), "\r"); !isRemark(text) && !isSeparator(text) {
				return text
			}
		}
		// JSON is recognised by its first byte, because an array can be one long line.
		rest := p[h.begin:]
		start := bytes.TrimLeft(rest, " \t\r")
		isJSON := len(start) > 0 && (start[0] == '{' || start[0] == '[')
		if isJSON || errors.Is(err, io.EOF) || errors.Is(err, bufio.ErrBufferFull) {
			h.begin = len(p)
			h.line++
			if text := textfile.TrimMark(string(rest)); !isRemark(text) {
				return text
			}
			return ""
		}
		if err != nil {
			h.err = err
			return ""
		}
		size = len(p) + 1
	}
}

// isSeparator recognises the line sep=; that Excel writes above a header.
func isSeparator(line string) bool {
	line = strings.TrimSpace(line)
	return len(line) == len("sep=;") && strings.EqualFold(line[:4], "sep=")
}

// remark matches a comment, and what redis-cli, psql, mysql and sqlcmd say about their answer.
var remark = regexp.MustCompile(`^(?:(?:#+|//|--)(?:$|\s+[^-\s])|\((?:\d+ rows?|empty (?:array|set|list or set))\)$|` +
	`(?:\d+ rows? in|Empty) set \(.* sec\)$|\(\d+ rows? affected\)$|Time: \d[\d.,]* ms)`)

// isRemark reports whether a line is blank or a remark. #ann is none, because an id may begin so.
func isRemark(line string) bool {
	line = strings.TrimSpace(line)
	if line == "" {
		return true
	}
	// The expression is too slow for every line.
	possible := strings.IndexByte("#/-(", line[0]) >= 0 || strings.HasSuffix(line, "sec)") ||
		strings.HasPrefix(line, "Time: ")
	return possible && !strings.Contains(line, "\r") && remark.MatchString(line)
}
