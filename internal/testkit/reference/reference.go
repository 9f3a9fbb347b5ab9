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
	begin = "<!-- generated: make reference -->\n"
	end   = "<!-- end of generated -->\n"
)

// Tables has the rows of a page's generated tables, by the title of the section that each stands in.
type Tables map[string][]string

// Add appends a row to the table of a section.
func (ts Tables) Add(section string, cells ...string) { ts[section] = append(ts[section], row(cells)) }

func row(cells []string) string {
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

	head := row(columns) + strings.Repeat("|---", len(columns)) + "|\n"
	sections, missing := strings.Split(string(page), "\n## "), maps.Clone(ts)
	for i, section := range sections {
		before, rest, generated := strings.Cut(section, begin)
		if !generated {
			continue
		}
		title, _, _ := strings.Cut(before, "\n")
		_, after, closed := strings.Cut(rest, end)
		if !closed || missing[title] == nil {
			t.Fatalf("%s: the generated part of %q has no end or no source", path, title)
		}
		delete(missing, title)

		// Without the empty lines, some renderers take the comments for a part of the table.
		sections[i] = before + begin + "\n" + head + strings.Join(ts[title], "") + "\n" + end + after
		if sections[i] != section && !update {
			t.Errorf("%s: the table of %q differs from its source: run make reference", path, title)
		}
	}
	if len(missing) > 0 {
		t.Fatalf("%s needs the sections %q, each with\n%s", path, slices.Sorted(maps.Keys(missing)), begin+end)
	}

	if update {
		if err := os.WriteFile(path, []byte(strings.Join(sections, "\n## ")), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

var (
	// word matches a word without the punctuation around it, or a quoted phrase.
	word = regexp.MustCompile(`"[^"]+"|[^\s(]*[^\s().,;:]`)
	// code matches the words that are shown in backquotes.
	code = regexp.MustCompile(`^--|^"|^(iss|iat|sub|sid|kid)$|[_/\\{\[<*=+:,]`)
)

// Markdown converts a help text to Markdown, by putting flags, paths, claim names and quoted phrases in backquotes.
func Markdown(help string) string {
	return word.ReplaceAllStringFunc(help, func(w string) string {
		if code.MatchString(w) {
			return "`" + strings.Trim(w, `"`) + "`"
		}
		return w
	})
}
