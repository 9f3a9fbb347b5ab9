//go:build long

package production_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/revokd/revokd/test/internal/harness"
)

// pageStep is one thing that a page tells its reader to do: type a command, save a file, or restart the application.
type pageStep struct {
	section string
	command string // after "$ " in a console block
	file    string // the block follows <!-- save FILE -->
	text    string // the output of the command, or the content of the file
	restart bool   // <!-- start the application -->

	block []pageStep // on the last command of a console block: all its commands
}

var (
	pagePart = regexp.MustCompile("(?ms)^## ([^\n]*)$|^<!-- (start the application) -->$|" +
		"^(?:<!-- save (\\S+) -->\n)?```(\\w*)\n(.*?)^```$")
	prompted = regexp.MustCompile(`(?s)^(for .*?\ndone|.*?[^\\])\n(.*)$`)
)

// stepsOf reads a page of docs/operations. Every block on it is a step, so that none can stay untested.
// Pairs of old and new strings are replaced first.
func stepsOf(t *testing.T, page string, oldnew ...string) (steps []pageStep) {
	t.Helper()
	text := harness.Rewrite(t, harness.ReadFile(t, "../../docs/operations/"+page), oldnew...)

	section := ""
	for _, m := range pagePart.FindAllStringSubmatch(text, -1) {
		switch heading, restart, file, language, block := m[1], m[2], m[3], m[4], m[5]; {
		case heading != "":
			section = heading
		case restart != "":
			steps = append(steps, pageStep{section: section, restart: true})
		case file != "":
			steps = append(steps, pageStep{section: section, file: file, text: block})
		case language == "console" && strings.HasPrefix(block, "$ "):
			first := len(steps)
			for _, typed := range regexp.MustCompile(`(?m)^\$ `).Split(block, -1)[1:] {
				parts := prompted.FindStringSubmatch(typed)
				steps = append(steps, pageStep{section: section, command: parts[1], text: parts[2]})
			}
			steps[len(steps)-1].block = slices.Clone(steps[first:])
		default:
			t.Fatalf("%s, %q: a block is neither a console nor a file to save:\n%s", page, section, block)
		}
	}
	return steps
}

var (
	noCommand = regexp.MustCompile(`(?m)\\\n|(^| )#.*$|\bsed -i '[^']*'|[0-9]?>&[0-9]`)
	separator = regexp.MustCompile("[\n;&|`]|[$<>]\\(")
)

// commandsIn counts the commands in shell text. Each part of a chain, pipe or substitution is one, also within the
// quotes of ssh. The body of a loop counts once.
func commandsIn(text string) (n int) {
	text = noCommand.ReplaceAllStringFunc(text, func(s string) string {
		if strings.HasPrefix(s, "sed") {
			return "sed"
		}
		return " "
	})
	for _, part := range separator.Split(text, -1) {
		part = strings.TrimSpace(part)
		if part != "" && part != "do" && part != "done" && !strings.HasPrefix(part, "for ") {
			n++
		}
	}
	return n
}

// varying matches what differs from run to run: times, ids, durations or the dash for none, numbers of records,
// and which nodes were the first to confirm a write.
var varying = regexp.MustCompile(`\d{4}-?\d\d-?\d\dT[\d:.]+Z|\b[0-9a-f]{8,}\b|[+-]?\b[\d.]+[µm]?s\b|\B-\B|` +
	`\b\d[\d ]* records?\b|\bconfirmed .*`)

// showsOutput reports whether out is what a page shows. A line "..." stands for any lines.
func showsOutput(shown, out string) bool {
	normal := func(text string) (lines []string) {
		for line := range strings.Lines(text) {
			lines = append(lines, varying.ReplaceAllString(strings.Join(strings.Fields(line), " "), "#")+"\n")
		}
		return lines
	}
	pattern := ""
	for _, line := range normal(shown) {
		if line == "...\n" {
			pattern += `(.*\n)*`
		} else {
			pattern += regexp.QuoteMeta(line)
		}
	}
	return regexp.MustCompile("^" + pattern + "$").MatchString(strings.Join(normal(out), ""))
}

// The helpers that read a page count its commands correctly, and ignore only the output that varies between runs.
func TestTranscripts(t *testing.T) {
	for text, want := range map[string]int{
		"a \\\n  --b >c 2>&1 &":                      1,
		"a && b || c | d; e $(f) <(g)":               7,
		"ssh n1 'a; b'":                              2,
		"sed -i 's/a/b/; s/c/d/' f # a; comment":     1,
		"for n in a b; do\n  c\n  d\ndone":           2,
		"for n in a b; do until c; do d; done; done": 2,
	} {
		if got := commandsIn(text); got != want {
			t.Errorf("commandsIn(%q) = %d, want %d", text, got, want)
		}
	}

	for _, c := range []struct {
		shown, out string
		want       bool
	}{
		{"n1  12 records in 3ms\n", "n1 7 records in 1.5s\n", true},
		{"a\n...\nd\n", "a\nb\nc\nd\n", true},
		{"n1 ready\n", "n2 ready\n", false},
		{"3 voters\n", "2 voters\n", false},
		{"", "warning\n", false},
		{"ready\n", "ready\nwarning\n", false},
	} {
		if got := showsOutput(c.shown, c.out); got != c.want {
			t.Errorf("showsOutput(%q, %q) = %v, want %v", c.shown, c.out, got, c.want)
		}
	}
}
