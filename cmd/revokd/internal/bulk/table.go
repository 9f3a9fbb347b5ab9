package bulk

import (
	"slices"
	"strings"
)

// The characters with which mysql, psql and sqlite3 draw tables.
const (
	bars    = "|│"
	strokes = "-─═"
	joints  = "+┌┬┐├┼┤└┴┘╭╮╰╯╞╪╡"
)

// isRule recognises a horizontal line of a table.
func isRule(line string) bool {
	return strings.Trim(line, strokes+joints+bars+" :") == "" && strings.ContainsAny(line, strokes) && len(line) > 2
}

// cellsOf splits a row of a table. Only a bar between blanks ends a cell, because ids have bars too.
func cellsOf(row string) []string {
	// psql draws no frame. A row of it begins with a bar only if its first cell is empty, and then has no bar at its end.
	text := strings.ReplaceAll(strings.TrimSpace(row), "│", "|")
	framed := strings.HasPrefix(text, "| ") && strings.HasSuffix(text, " |")
	cells := strings.Split(" "+text+" ", " | ")
	if framed && len(cells) > 2 {
		cells = cells[1 : len(cells)-1]
	}
	for i := range cells {
		cells[i] = strings.TrimSpace(cells[i])
	}
	return cells
}

const wantTable = "a table and nothing else. Remove what stands above it"

// tableHeader finds out whether line begins a table, and returns the names of its columns if it has any.
func (f *Form) tableHeader(h *head, line string) (names []string, err error) {
	if isRule(line) { // the top of a frame
		f.table, line = true, h.next()
		at := h.line
		if strings.IndexAny(strings.TrimSpace(line), bars) != 0 {
			return nil, malformed("line 1", "text", wantTable)
		}
		// mysql -N prints no header. Its only row stands between two rules too, but nothing follows.
		if !isRule(h.next()) || h.next() == "" {
			if len(cellsOf(line)) > 1 {
				return nil, malformed("line 1", "text", "a table with a header, or with one column")
			}
			return nil, nil
		}
		f.skip = at
		return cellsOf(line), nil
	}
	// An id that somebody types must not wait for the next one.
	name := bareName(line)
	if ofAuth0(line) || !strings.ContainsAny(line, bars+" ") && keys[name] == "" && !slices.Contains(otherHeaders, name) {
		return nil, nil
	}
	rule := h.next()
	if !isRule(rule) {
		return nil, nil
	}
	if strings.IndexAny(rule, joints) == 0 { // the top of a frame, below a prompt or a title
		return nil, malformed("line 1", "text", wantTable)
	}
	if strings.Contains(strings.TrimSpace(rule), "- ") && !strings.ContainsAny(rule, bars) {
		return nil, malformed("line 1", "text", "columns with more than blanks between them. Print the table as CSV")
	}
	f.table, f.skip = true, h.line
	return cellsOf(line), nil
}

// otherHeaders are usual names of a single column that do not say what it names.
var otherHeaders = []string{"id", "key", "name", "username", "email", "value"}
