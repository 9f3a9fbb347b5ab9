// Package reference checks that the generated tables of the manual are up to date. "make reference" rewrites them.
package reference

import (
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const (
	beginMarker = "<!-- generated: make reference -->\n"
	endMarker   = "<!-- end of generated -->\n"
)

// Tables has the rows of a page's generated tables, by the title of the section that each stands in.
type Tables map[string][]string

// Add appends a row to the table of a section.
func (ts Tables) Add(section string, cells ...string) {
	ts[section] = append(ts[section], formatRow(cells))
}

func formatRow(cells []string) string {
	text := "|"
	for _, cell := range cells {
		text += " " + strings.ReplaceAll(cell, "|", `\|`) + " |"
	}
	return text + "\n"
}

// Want fails the test unless the page at path has these generated tables and no others. With update it writes them.
func (ts Tables) Want(t testing.TB, path string, update bool, columns ...string) {
	t.Helper()
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}

	head := formatRow(columns) + strings.Repeat("|---", len(columns)) + "|\n"
	sections := strings.Split(string(page), "\n## ")
	missing := maps.Clone(ts)
	for i, section := range sections {
		before, rest, generated := strings.Cut(section, beginMarker)
		if !generated {
			continue
		}
		title, _, _ := strings.Cut(before, "\n")
		_, after, closed := strings.Cut(rest, endMarker)
		if !closed || missing[title] == nil {
			t.Fatalf("%s: the generated part of %q has no end or no source", path, title)
		}
		delete(missing, title)

		// Without the empty lines, some renderers take the comments for a part of the table.
		sections[i] = before + beginMarker + "\n" + head + strings.Join(ts[title], "") + "\n" + endMarker + after
		if sections[i] != section && !update {
			t.Errorf("%s: the table of %q differs from its source: run make reference", path, title)
		}
	}
	if len(missing) > 0 {
		t.Fatalf("%s needs the sections %q, each with\n%s",
			path, slices.Sorted(maps.Keys(missing)), beginMarker+endMarker)
	}

	if update {
		if err := os.WriteFile(path, []byte(strings.Join(sections, "\n## ")), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

var (
	// wordPattern matches a word without the punctuation around it, or a quoted phrase.
	wordPattern = regexp.MustCompile(`"[^"]+"|[^\s(]*[^\s().,;:]`)
	// codePattern matches the words that are shown in backquotes.
	codePattern = regexp.MustCompile(`^--|^"|^(iss|iat|sub|sid|kid)$|[_/\\{\[<*=+:,]`)
)

// Markdown converts a help text to Markdown, by putting flags, paths, claim names and quoted phrases in backquotes.
func Markdown(help string) string {
	return wordPattern.ReplaceAllStringFunc(help, func(w string) string {
		if codePattern.MatchString(w) {
			return "`" + strings.Trim(w, `"`) + "`"
		}
		return w
	})
}
