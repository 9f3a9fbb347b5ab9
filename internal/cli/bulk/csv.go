package bulk

import (
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"io"

	"github.com/revokd/revokd/internal/shared/textfile"
)

func newCSVReader(in io.Reader, separator rune) *csv.Reader {
	r := csv.NewReader(in)
	r.Comma = separator
	r.FieldsPerRecord = -1
	r.ReuseRecord = true
	return r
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
