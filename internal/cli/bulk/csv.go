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

func newCSVReader(in io.Reader, separator rune) *csv.Reader {
	r := csv.NewReader(in)
	r.Comma = separator
	r.FieldsPerRecord = -1
	r.ReuseRecord = true
	return r
}

// quotedName matches the quoted beginning of a column's name, as its first group.
var quotedName = regexp.MustCompile(`(?:^|[,;\t|]) *("(?:[^"]|"")*")`)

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

// completeRow extends l.line to the end of its row, if the list is CSV and a quoted cell has line breaks. If such a row
// is malformed, nothing tells where the next one begins, and words of the cell could be taken for ids. That is an error
// of the whole list.
func (l *lineReader) completeRow() error {
	if l.parser.columns == nil || l.parser.isTable || bytes.Count(l.line, []byte(`"`))%2 == 0 {
		return nil
	}
	line, number := textfile.TrimMark(string(l.line)), l.position.Line
	if isIgnorableLine(line) {
		return nil
	}

	feed := &rowFeed{lines: l, row: []byte(line + "\n")}
	_, err := newCSVReader(feed, l.parser.separator).Read()
	l.line = feed.row[:len(feed.row)-1]
	switch {
	case !errors.As(err, new(*csv.ParseError)):
		return err
	case l.position.Line == number:
		return nil // the parser refuses this line alone
	}
	return malformedError(fmt.Sprint("line ", number), "text", fmt.Sprintf(
		"a quote that ends the quoted cell, within %d bytes. Double the quotes within a cell", MaxLine))
}

// checkJoinedLines returns an error if l.line, which begins at the line first, may be several rows between two stray
// quotes. Programs that do not quote, such as sqlite3 and mysql, print such lists. A row within a cell would leave its
// separator there, or be a bare id.
func (l *lineReader) checkJoinedLines(first int64) error {
	if first == l.position.Line {
		return nil
	}
	isWord := func(line string) bool { return len(strings.Fields(line)) == 1 }
	mayHoldRows := func(cell string) bool {
		_, rest, broken := strings.Cut(cell, "\n")
		return broken &&
			(strings.ContainsRune(cell, l.parser.separator) || slices.ContainsFunc(strings.Split(rest, "\n"), isWord))
	}

	cells, _ := l.parser.splitCSV(string(l.line)) // completeRow has found the row valid
	if len(cells) == len(l.parser.columns.keys) && !slices.ContainsFunc(cells, mayHoldRows) {
		return nil
	}
	return malformedError("line", "text", fmt.Sprintf("lines %d to %d were read as one row, because a quoted cell "+
		"spans them, but they could be several. If so, their tokens are still valid: remove the stray quotes, and run "+
		"the list again", first, l.position.Line))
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
