package bulk

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/revokd/revokd/internal/shared/textfile"
)

// Form is the format of a list, as detected by [Open]. The zero Form is one JSON object per line.
type Form struct {
	plain        Plain
	columns      *tableHeader // nil without a header
	headerLines  int64        // the number of lines up to the end of the header
	separator    rune         // the separator of columns in CSV
	quotedHeader bool         // one pair of quotes encloses the whole header of CSV
	isTable      bool         // the list is an ASCII table from a database client
	isFramed     bool         // that table has a bar at both ends of each row
	isJSONArray  bool         // the list is a JSON array

	doubtfulHeader int64 // the number of a first line such as "Email", which may be a header or an id; or 0
}

// Entries returns the noun for positions in the list, for messages: "entry" in a JSON array, otherwise "line".
func (f *Form) Entries() string {
	if f.isJSONArray {
		return "entry"
	}
	return "line"
}

// Note returns a warning for the user about how the list is interpreted, or "".
func (f *Form) Note() string {
	if f.columns == nil {
		return ""
	}
	return f.columns.note
}

// Open recognises the form of a list and returns a reader for its lines, beginning with the first. Each element of a
// JSON array becomes a line. Errors are *revocation.FieldError, or those of in.
func Open(in io.Reader, plain Plain) (io.Reader, Form, error) {
	h := &linePeeker{in: bufio.NewReaderSize(textfile.WithLF(in), MaxLine+2)}
	line := h.next()
	if h.err != nil {
		return nil, Form{}, h.err
	}

	switch first := strings.TrimSpace(line); {
	case strings.Contains(first, "\x00"):
		return nil, Form{}, malformedError("line 1", "text", "the file "+textfile.ZeroByte)
	case documentType.MatchString(http.DetectContentType([]byte(first))):
		return nil, Form{}, malformedError("line 1", "text", "a list, but this is PDF, HTML or XML: save it as CSV")
	case first == "" || first[0] == '{':
		return h.in, Form{plain: Plain{Whole: plain.Whole}}, nil
	case first[0] == '[':
		return &arrayReader{in: h.in}, Form{plain: plain, isJSONArray: true}, nil
	case !json.Valid([]byte(first)) && plain.As == "" && strings.HasPrefix(first, "ey") && strings.Count(first, ".") == 2:
		return h.in, Form{plain: Plain{As: "token"}}, nil // the line looks like a JWT
	}

	f := Form{plain: plain}
	if err := f.detectTextFormat(h, line); h.err != nil || err != nil {
		return nil, Form{}, errors.Join(h.err, err)
	}
	return h.in, f, nil
}

var (
	// documentType matches the types of documents that may consist of text. The signatures of other types, such as BM
	// for a bitmap, also begin ids.
	documentType = regexp.MustCompile(`^(?:application/(?:pdf|postscript)|text/(?:html|xml))`)
	// verticalRecordStart matches the start of a record in the vertical output of psql -x or mysql's \G.
	verticalRecordStart = regexp.MustCompile(`^(-\[ RECORD \d+ \]|\*+ \d+\. row \*+$)`)
	// rowsInName matches a header in which a separator follows a line break within quotes.
	rowsInName = regexp.MustCompile(`\n[^"]*[` + separators + `]`)
	// scanCursorLine matches the cursor, which redis-cli prints as the first line of a SCAN reply.
	scanCursorLine = regexp.MustCompile(`^1\) "\d+"$`)
)

// detectTextFormat detects whether a non-JSON list is an ASCII table, CSV or bare ids, and records that in f. line is
// the list's first line.
func (f *Form) detectTextFormat(h *linePeeker, line string) error {
	first, at := h.completeHeader(strings.TrimSpace(line))
	refuse := func(limit string) error { return malformedError("line 1", "text", limit) }
	switch {
	case strings.Contains(first, "\r"):
		return refuse("one kind of line end, but this list has both CR and LF")
	case strings.Contains(first, "\n") && rowsInName.MatchString(first):
		return refuse("a header, but a quoted name seems to hold rows. Remove its line breaks, or the stray quote")
	case verticalRecordStart.MatchString(first):
		return refuse(`a line for each row, but this list has one for each column. Print it without \x or \G`)
	case scanCursorLine.MatchString(first) && redisNestedElement.MatchString(h.next()):
		return refuse(flatListAdvice)
	}

	names, err := f.detectTable(h, line)
	if err != nil {
		return err
	}
	if !f.isTable {
		f.quotedHeader = isOneQuotedCell(first)
		names, f.separator = f.csvHeader(first)
		if names != nil {
			f.headerLines = at
		}
	}

	if len(names) > 1 || len(names) == 1 && f.plain.isHeader(names[0]) {
		f.columns, err = parseHeader("line 1", names, f.plain.As)
		return err
	}
	if f.plain.As == "" {
		return refuse("JSON or a header, but no column is known. Call the column of ids user, session, jti or token. " +
			"Remove a title above the header. Without a header, use --as to say what each line names")
	}
	if !f.isTable && !f.plain.Whole && slices.Contains(genericHeaders, normalizeName(first)) {
		f.doubtfulHeader = at
	}
	return nil
}

// csvHeader returns the names in a line of CSV and their separator, or nil if the line is no header.
func (f *Form) csvHeader(line string) (names []string, comma rune) {
	if isAuth0ID(line) {
		return nil, 0
	}
	for _, comma := range separators {
		names := splitHeader(line, comma)
		if f.quotedHeader {
			names = strings.Split(line, string(comma))
		}
		for _, name := range names {
			if len(names) > 1 &&
				(keyByColumnName[normalizeName(name)] != "" ||
					slices.Contains(cutoffColumnNames, normalizeName(name))) {
				return names, comma
			}
		}
	}

	// A line with a single column name is a header too. But with --as user, the line "user" could be a real user id,
	// and is treated as one; likewise for session, client and tenant. No real id is "jti" or "token".
	if f.plain.isHeader(line) && (line != f.plain.As || line == "jti" || line == "token") {
		return []string{line}, ','
	}
	return nil, 0
}

// linePeeker peeks at the first lines of a list without consuming them.
type linePeeker struct {
	in         *bufio.Reader
	offset     int   // offset of the next line in the buffer
	lineNumber int64 // number of the line that next returned last
	err        error // read error
}

// next returns the next line that is neither blank nor a comment, or "" at the end. It reads no further than that line,
// so that it does not block on interactive input.
func (h *linePeeker) next() string {
	size := h.offset + 1
	for {
		// Wait for size bytes, then take all that are buffered.
		p, err := h.in.Peek(size)
		if len(p) == size {
			p, _ = h.in.Peek(h.in.Buffered())
		}

		for {
			line, _, whole := bytes.Cut(p[h.offset:], []byte("\n"))
			if !whole {
				break
			}
			h.offset += len(line) + 1
			h.lineNumber++
			text := strings.TrimRight(textfile.TrimMark(string(line)), "\r")
			if !isIgnorableLine(text) && !isExcelSepLine(text) {
				return text
			}
		}

		// JSON is recognised by its first byte, because an array can be one long line.
		rest := p[h.offset:]
		start := bytes.TrimLeft(rest, " \t\r")
		isJSON := len(start) > 0 && (start[0] == '{' || start[0] == '[')
		if isJSON || errors.Is(err, io.EOF) || errors.Is(err, bufio.ErrBufferFull) {
			h.offset = len(p)
			h.lineNumber++
			if text := textfile.TrimMark(string(rest)); !isIgnorableLine(text) {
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

// completeHeader extends first, the line that next has returned, by the further lines of its quoted cells, and returns
// the number of the last. If the quote is never closed, the line stays as it is.
func (h *linePeeker) completeHeader(first string) (header string, lastLine int64) {
	lines, at := []string{first}, h.lineNumber
	for open := endsInQuotes(first, separators); open; {
		line := h.next()
		if line == "" {
			return first, at
		}
		lines, open = append(lines, line), endsInQuotes(`"`+line, separators)
	}
	return strings.Join(lines, "\n"), h.lineNumber
}

// isExcelSepLine recognises the line sep=; that Excel writes above a header.
func isExcelSepLine(line string) bool {
	line = strings.TrimSpace(line)
	return len(line) == len("sep=;") && strings.EqualFold(line[:4], "sep=")
}

// commentOrStatusLine matches comments, the #TYPE line of PowerShell's Export-Csv, and status lines such as "(3 rows)"
// from redis-cli, psql, mysql and sqlcmd.
var commentOrStatusLine = regexp.MustCompile(`^(?:(?:#+|//|--)(?:$|\s+[^-\s])|#TYPE \S|` +
	`\((?:\d+ rows?|empty (?:array|set|list or set))\)$|` +
	`(?:\d+ rows? in|Empty) set \(.* sec\)$|\(\d+ rows? affected\)$|Time: \d[\d.,]* ms)`)

// isIgnorableLine reports whether a line is blank or matches commentOrStatusLine. A comment needs a space after its #,
// // or --, because "#ann" may be an id.
func isIgnorableLine(line string) bool {
	line = strings.TrimSpace(line)
	if line == "" {
		return true
	}

	// A cheap pre-check, because the regexp is too slow to run on every line.
	possible := strings.IndexByte("#/-(", line[0]) >= 0 || strings.HasSuffix(line, "sec)") ||
		strings.HasPrefix(line, "Time: ")
	return possible && !strings.Contains(line, "\r") && commentOrStatusLine.MatchString(line)
}
