package apitest

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/revokd/revokd/internal/audit"
)

// AuditText returns the raw content of all audit files.
func (f *Fixture) AuditText() string {
	f.Helper()
	files, err := audit.Files([]string{f.AuditDir})
	if err != nil {
		f.Fatal(err)
	}

	text := ""
	for _, name := range files {
		b, err := os.ReadFile(name)
		if err != nil {
			f.Fatal(err)
		}
		text += string(b)
	}
	return text
}

// AuditOf returns the decoded audit lines whose event is one of kinds.
func (f *Fixture) AuditOf(kinds ...string) (lines []map[string]any) {
	f.Helper()
	for text := range strings.Lines(f.AuditText()) {
		var l map[string]any
		if err := json.Unmarshal([]byte(text), &l); err != nil {
			f.Fatal(err)
		}
		if slices.Contains(kinds, fmt.Sprint(l["event"])) {
			lines = append(lines, l)
		}
	}
	return lines
}

// AuditLines returns the audit lines of writes, and their request ids. A line has the form
// "method|outcome|target|rule|claims|compared|reason|error|field|comment|".
func (f *Fixture) AuditLines() (lines, ids []string) {
	f.Helper()
	for _, l := range f.AuditOf("write") {
		s := ""
		for _, key := range []string{"method", "outcome", "target", "rule", "claims", "compared", "reason", "error", "field", "comment"} {
			if v := l[key]; v != nil {
				s += fmt.Sprint(v)
			}
			s += "|"
		}
		lines = append(lines, s)
		ids = append(ids, fmt.Sprint(l["request"]))
	}
	return lines, ids
}
