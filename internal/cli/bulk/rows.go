package bulk

import (
	"bytes"
	"encoding/csv"
	"encoding/json"
	"slices"
	"strings"
	"unicode/utf8"
)

const wholeRowAdvice = "as many values as the header has names, on one line"

// rowParser converts the lines of a list to objects.
type rowParser struct {
	Form
	csvInput bytes.Buffer // the input of csv, refilled for each line
	csv      *csv.Reader
}

// parse parses a line into a JSON object, whatever the list's format. It returns nil for a line to skip, such as a
// comment.
func (r *rowParser) parse(line []byte) (*lineObject, error) {
	line = bytes.TrimPrefix(line, []byte("\ufeff")) // a byte order mark, left by concatenating files
	if len(line) > MaxLine || !utf8.Valid(line) {
		return parseObject(line) // rejects the line with the right error
	}

	isObject := len(line) > 0 && line[0] == '{'
	mayHaveRules := r.isTable || r.columns == nil && r.plain.As != ""
	switch {
	case isObject && !r.isFramed, r.isJSONArray:
	case r.mayBeRowOrComment(string(line)):
		return nil, malformedError("line", "text",
			"a row or a comment, but this could be both. Put quotes around the first cell, or remove the comment")
	case isIgnorableLine(string(line)), mayHaveRules && isHorizontalRule(string(line)):
		return nil, nil
	case r.isFramed && !hasFrame(string(line)): // mysql prints a cell's line breaks as they are
		return nil, malformedError("line", "text", wholeRowAdvice)
	}

	// The line is a JSON object.
	if r.plain.As == "" && r.columns == nil || r.isJSONArray && isObject {
		o, err := parseObject(line)
		if err != nil {
			return nil, err
		}
		return convertExportedRow(o, r.plain.As)
	}

	// Without a header that names columns, the line is a single id.
	if r.columns == nil {
		id, err := r.parseID(string(line))
		if err != nil {
			return nil, err
		}
		return &lineObject{members: []objectMember{{key: r.plain.As, value: quoteJSON(id)}}}, nil
	}

	// Otherwise the line is a row with the header's columns.
	cells, err := r.splitRow(string(line))
	if err != nil {
		return nil, err
	}
	// Unlike in a plain list, ids may contain colons here. A jti that starts like "blacklist:" is still rejected.
	for i, key := range r.columns.keys[:min(len(cells), len(r.columns.keys))] {
		if key == r.plain.As && r.plain.Prefix != "" {
			cells[i], err = r.plain.stripPrefix(strings.TrimSpace(cells[i]))
		} else if key == "jti" && !r.plain.Whole && hasDenylistPrefix(key, strings.TrimSpace(cells[i])) {
			err = malformedError("line", "text", "a jti"+keyPrefixAdvice+". Both flags need --as jti")
		}
		if err != nil {
			return nil, err
		}
	}
	return r.columns.rowToObject(cells)
}

// parseID extracts the id from one line of a list that has no named columns.
func (r *rowParser) parseID(line string) (string, error) {
	switch {
	case r.isJSONArray && line[0] == '"':
		id, _, err := (&lineObject{members: []objectMember{{key: r.plain.As, value: line}}}).takeString(r.plain.As)
		if err != nil {
			return "", err
		}
		return r.plain.stripPrefix(id)
	case r.isJSONArray && line[0] == '[':
		return "", malformedError("line", "array", "one "+r.plain.As+" in each entry")
	case r.isTable:
		cells := splitTableRow(line)
		if len(cells) != 1 {
			return "", malformedError("line", "text", "one column, as in the first row")
		}
		line = cells[0]
	}
	return r.plain.parseLine(line)
}

// splitRow splits a data row of an ASCII table or of CSV into its cells.
func (r *rowParser) splitRow(line string) ([]string, error) {
	if r.isTable {
		cells := splitTableRow(line)
		if len(cells) != len(r.columns.keys) {
			return nil, malformedError("line", "text", wholeRowAdvice)
		}
		return cells, nil
	}

	// A spreadsheet that has all values in one column quotes whole lines. The values would be taken for one id.
	if r.quotedHeader && len(r.columns.keys) > 1 && isOneQuotedCell(line) && strings.ContainsRune(line, r.separator) {
		return nil, malformedError("line", "text", "quotes around each value, not around the whole line")
	}

	// Some programs do not quote a line break, so a short row may be the rest of a note.
	cells, err := r.splitCSV(line)
	if err == nil && len(cells) < len(r.columns.keys) && r.columns.isTableDump {
		return nil, malformedError("line", "text", wholeRowAdvice+". An empty cell needs its separator too")
	}

	// In CSV without quotes, a trailing comment would become part of an id.
	if err != nil || r.plain.Whole || strings.Contains(line, `"`) {
		return cells, err
	}
	for i, key := range r.columns.keys[:min(len(cells), len(r.columns.keys))] {
		if (key == "iss" || key != "token" && slices.Contains(Roles, key)) && mayHaveComment(cells[i]) {
			return nil, malformedError("line", "text",
				"values only"+commentAdvice+". If it belongs to the id, put quotes around it")
		}
	}
	return cells, nil
}

// splitCSV parses one row of CSV. The next call reuses the returned slice.
func (r *rowParser) splitCSV(line string) ([]string, error) {
	if r.csv == nil {
		r.csv = newCSVReader(&r.csvInput, r.separator)
	}

	r.csvInput.Reset()
	r.csvInput.WriteString(line)
	r.csvInput.WriteByte('\n')
	cells, err := r.csv.Read()
	if err != nil {
		return nil, malformedError("line", "text", "values as in the header, each with its quotes")
	}
	return cells, nil
}

// quoteJSON encodes s, which must be valid UTF-8, as a JSON string.
func quoteJSON(s string) string {
	b, _ := json.Marshal(s) // a string can always be encoded
	return string(b)
}
