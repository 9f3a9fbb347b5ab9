package bulk

import (
	"slices"
	"strings"
)

// The characters with which mysql, psql and sqlite3 draw tables.
const (
	verticalBars   = "|│"
	horizontalBars = "-─═"
	borderCorners  = "+┌┬┐├┼┤└┴┘╭╮╰╯╞╪╡"
)

// isHorizontalRule recognises a horizontal line of a table.
func isHorizontalRule(line string) bool {
	return strings.Trim(line, horizontalBars+borderCorners+verticalBars+" :") == "" &&
		strings.ContainsAny(line, horizontalBars) && len(line) > 2
}

// hasFrame reports whether a row has an outer border, which mysql draws and psql does not. A psql row with an empty
// first cell also begins with |, so both ends count.
func hasFrame(row string) bool {
	row = strings.ReplaceAll(strings.TrimSpace(row), "│", "|")
	return strings.HasPrefix(row, "| ") && strings.HasSuffix(row, " |")
}

// splitTableRow splits a table row into cells. Only a | with a space on each side separates cells, because ids may
// contain | too.
func splitTableRow(row string) []string {
	text := strings.ReplaceAll(strings.TrimSpace(row), "│", "|")
	cells := strings.Split(" "+text+" ", " | ")
	if hasFrame(text) && len(cells) > 2 {
		cells = cells[1 : len(cells)-1]
	}

	for i := range cells {
		cells[i] = strings.TrimSpace(cells[i])
	}
	return cells
}

const tableOnlyAdvice = "a table and nothing else. Remove what stands above it"

// detectTable finds out whether line begins a table, and returns the names of its columns if it has any.
func (f *Form) detectTable(h *linePeeker, line string) (names []string, err error) {
	if isHorizontalRule(line) { // the top of a frame
		f.isTable, f.isFramed = true, true
		line = h.next()
		at := h.lineNumber
		if strings.IndexAny(strings.TrimSpace(line), verticalBars) != 0 {
			return nil, malformedError("line 1", "text", tableOnlyAdvice)
		}

		// The first row is a header only if a horizontal line and more text follow it. Otherwise it is data, as in the
		// output of mysql -N.
		if !isHorizontalRule(h.next()) || h.next() == "" {
			if len(splitTableRow(line)) > 1 {
				return nil, malformedError("line 1", "text", "a table with a header, or with one column")
			}
			return nil, nil
		}
		f.headerLines = at
		return splitTableRow(line), nil
	}

	// In a table without a frame, a horizontal rule follows the header. Peeking at the next line blocks on interactive
	// input, so do it only if this line could be a header.
	name := normalizeName(line)
	if isAuth0ID(line) || !strings.ContainsAny(line, verticalBars+" ") && keyByColumnName[name] == "" &&
		!slices.Contains(genericHeaders, name) {
		return nil, nil
	}

	rule := h.next()
	if !isHorizontalRule(rule) {
		return nil, nil
	}
	if strings.IndexAny(rule, borderCorners) == 0 { // the top of a frame, below a prompt or a title
		return nil, malformedError("line 1", "text", tableOnlyAdvice)
	}
	if strings.Contains(strings.TrimSpace(rule), "- ") && !strings.ContainsAny(rule, verticalBars) {
		return nil, malformedError("line 1", "text",
			"columns with more than blanks between them. Print the table as CSV")
	}

	f.isTable = true
	f.headerLines = h.lineNumber
	return splitTableRow(line), nil
}

// genericHeaders are common headers of a one-column table that do not tell the kind of id, so --as is needed.
var genericHeaders = []string{"id", "key", "name", "username", "email", "value"}
