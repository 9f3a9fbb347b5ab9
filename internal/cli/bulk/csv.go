package bulk

import (
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/revokd/revokd/internal/shared/textfile"
)

// separators are the characters that may stand between the cells of CSV.
const separators = ",;\t|"

func newCSVReader(in io.Reader, separator rune) *csv.Reader {
	r := csv.NewReader(in)
	r.Comma = separator
	r.FieldsPerRecord = -1
	r.ReuseRecord = true
	return r
}

// quotedName matches the quoted beginning of a column's name, as its first group.
var quotedName = regexp.MustCompile(`(?:^|[` + separators + `]) *("(?:[^"]|"")*")`)

// splitHeader splits a line at each separator outside a quoted name. Unlike a csv.Reader, it allows text and blanks
// around the quotes, and quotes that are not closed. The names keep their quotes.
func splitHeader(line string, separator rune) (names []string) {
	quoted := quotedName.FindAllStringSubmatchIndex(line, -1)
	start := 0
	for i, c := range line {
		if c == separator && !slices.ContainsFunc(quoted, func(q []int) bool { return q[2] < i && i < q[3] }) {
			names = append(names, line[start:i])
			start = i + 1
		}
	}
	return append(names, line[start:])
}

// isOneQuotedCell reports whether a line has a quote at each end, and no other.
func isOneQuotedCell(line string) bool {
	return strings.Count(line, `"`) == 2 && line[0] == '"' && line[len(line)-1] == '"'
}

// endsInQuotes reports whether a cell of line begins with a quote that the line does not close. Unlike a csv.Reader, it
// reads on after a stray quote.
func endsInQuotes(line, separators string) (quoted bool) {
	mayOpen := true
	for _, c := range line {
		if c == '"' && (quoted || mayOpen) {
			quoted, mayOpen = !quoted, true // a doubled quote opens the cell again
		} else if c != ' ' {
			mayOpen = strings.ContainsRune(separators, c)
		}
	}
	return quoted
}

// mayBeRowOrComment reports whether line looks like a comment, but could be a row of CSV that begins with free text.
func (f *Form) mayBeRowOrComment(line string) bool {
	return !f.isTable && f.columns != nil && f.columns.keys[0] == ignoredColumn &&
		strings.ContainsRune(line, f.separator) && isIgnorableLine(line)
}

// completeRow extends l.line to the end of its row, if a quoted cell has line breaks. If such a row is malformed, or
// the list has no header, nothing tells where the next row begins, and words of the cell could be taken for ids. That
// is an error of the whole list.
func (l *lineReader) completeRow() error {
	f := &l.parser.Form
	if f.isTable || f.isJSONArray || f.columns == nil && f.plain.As == "" || !bytes.Contains(l.line, []byte(`"`)) {
		return nil
	}
	line, number, between := textfile.TrimMark(string(l.line)), l.position.Line, separators
	if f.columns != nil && len(f.columns.keys) > 1 {
		between = string(f.separator)
	}
	if !endsInQuotes(line, between) || isIgnorableLine(line) && !f.mayBeRowOrComment(line) ||
		f.columns == nil && redisListElement.MatchString(strings.TrimSpace(line)) {
		return nil
	}
	if _, err := l.in.Peek(1); errors.Is(err, io.EOF) {
		return nil // no line follows that could be misread
	} else if err != nil {
		return err
	}
	if f.columns == nil {
		return malformedError(fmt.Sprint("line ", number), "text", "one "+f.plain.As+" on each line, but a quoted "+
			"cell does not end here. Add a header, or remove the quote or the line break")
	}

	feed := &rowFeed{lines: l, row: []byte(line + "\n")}
	_, err := newCSVReader(feed, f.separator).Read()
	l.line = feed.row[:len(feed.row)-1]
	if !errors.As(err, new(*csv.ParseError)) {
		return err
	}
	return malformedError(fmt.Sprint("line ", number), "text", fmt.Sprintf(
		"a quote that ends the quoted cell, within %d bytes. Double the quotes within a cell", MaxLine))
}

// checkJoinedLines returns an error if l.line, which begins at the line first, may be several rows between two stray
// quotes. Programs that do not quote, such as sqlite3 and mysql, print such lists.
func (l *lineReader) checkJoinedLines(first int64) error {
	if first == l.position.Line {
		return nil
	}
	cells, _ := l.parser.splitCSV(string(l.line)) // completeRow has found the row valid
	if len(cells) == len(l.parser.columns.keys) && l.parser.countPossibleRows(string(l.line), cells) < 2 {
		return nil
	}
	return malformedError("line", "text", fmt.Sprintf("lines %d to %d were read as one row, because a quoted cell "+
		"spans them, but they could be several. If so, their tokens are still valid: remove the stray quotes, and run "+
		"the list again", first, l.position.Line))
}

// countPossibleRows returns how many lines of row would have an id if its quotes were text. cells are those of the
// whole row. A line needs a single word in the id's place. If it lacks cells, that word must be as long as the id,
// or the line have a separator within the quotes.
func (f *Form) countPossibleRows(row string, cells []string) (n int) {
	at := slices.IndexFunc(f.columns.keys, func(key string) bool { return slices.Contains(Roles, key) })
	isWord := func(s string) bool { return len(strings.Fields(strings.TrimPrefix(s, "Bearer "))) == 1 }
	for line := range strings.SplitSeq(strings.ReplaceAll(row, `"`, ""), "\n") {
		parts := strings.Split(line, string(f.separator))
		if at < 0 || at >= len(parts) {
			continue
		}
		extra := len(parts) - len(cells) // separators in a note may have moved the id
		hasWord := slices.ContainsFunc(parts[at:at+1+max(extra, 0)], isWord)
		inCell := slices.ContainsFunc(cells, func(cell string) bool { return strings.Contains(cell, "\n"+line) })
		if hasWord && (extra >= 0 || inCell && len(parts) > 1 || len(parts[at]) == len(cells[at])) {
			n++
		}
	}
	return n
}

// rowFeed is the input of a csv.Reader. It reads a line only when asked for more, so no line of the next row is lost.
type rowFeed struct {
	lines *lineReader
	row   []byte // the lines so far
	fed   int    // bytes of row that Read has returned
}

func (f *rowFeed) Read(p []byte) (int, error) {
	if f.fed == len(f.row) {
		if len(f.row) > MaxLine {
			return 0, io.EOF
		}
		if err := f.lines.readLine(); err != nil {
			return 0, err
		}
		f.row = append(append(f.row, f.lines.line...), '\n')
	}

	n := copy(p, f.row[f.fed:])
	f.fed += n
	return n, nil
}
