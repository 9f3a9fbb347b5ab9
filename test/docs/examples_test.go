package docs

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// example is a block of commands that a document asks to be tested.
type example struct {
	line   int // of its first command
	lines  []string
	output []string // what the document shows of their output
}

// fences maps each mark to the opening fence of the block that must follow it.
var fences = map[string]string{"<!-- test -->": "```sh", "<!-- output -->": "```text"}

// untilMark matches the mark at which a test has to wait, because it runs commands faster than a reader types them.
var untilMark = regexp.MustCompile(`^<!-- until (.*) -->$`)

// examples returns the ```sh blocks that follow a line <!-- test -->, each with the ```text block that follows a line
// <!-- output -->. A line <!-- until COMMAND --> becomes a block that repeats the command until it succeeds.
func examples(text string) ([]example, error) {
	var found []example
	var mark string     // the last mark, until its block begins
	var block *[]string // the lines of the current block; nil outside a block
	for i, line := range strings.Split(text, "\n") {
		switch {
		case block != nil && line == "```":
			block = nil
		case block != nil:
			*block = append(*block, line)
		case mark == "<!-- test -->" && line == fences[mark]:
			found = append(found, example{line: i + 2})
			mark, block = "", &found[len(found)-1].lines
		case mark != "" && line == fences[mark] && len(found) > 0:
			mark, block = "", &found[len(found)-1].output
		case mark != "" && strings.TrimSpace(line) != "":
			return nil, fmt.Errorf("line %d: want %s behind %s", i+1, fences[mark], mark)
		case fences[line] != "":
			mark = line
		case untilMark.MatchString(line):
			loop := untilMark.ReplaceAllString(line, "until { $1; } >/dev/null 2>&1; do sleep 0.2; done")
			found = append(found, example{line: i + 1, lines: []string{loop}})
		}
	}

	if mark != "" || block != nil {
		return nil, errors.New("a block does not end, or does not follow its mark")
	}
	return found, nil
}

// docsEnv returns the environment of a newcomer's shell: the programs, and an empty home directory.
func docsEnv(t *testing.T, home string) []string {
	// Under the race detector every process would sleep for a second when it exits.
	noNap := "GORACE=" + strings.TrimSpace("atexit_sleep_ms=0 "+os.Getenv("GORACE"))
	return []string{"HOME=" + home, "PATH=" + os.Getenv("PATH"), "TMPDIR=" + t.TempDir(), noNap}
}

// The parser returns only the marked blocks, and refuses a mark without a complete sh block.
func TestExamples(t *testing.T) {
	found, err := examples("text\n\n<!-- test -->\n```sh\nrevokd a\n# -> b\n```\n\n```sh\nnot tested\n```\n<!-- test -->\n\n```sh\nc\n```\n")
	if err != nil || len(found) != 2 || found[0].line != 5 || len(found[0].lines) != 2 || found[1].lines[0] != "c" {
		t.Errorf("examples = %+v, %v; want two lines from line 5 on, and the block c", found, err)
	}

	for _, text := range []string{"<!-- test -->\ntext\n", "<!-- test -->\n```sh\nc\n", "<!-- test -->\n```go\nc\n```\n", "<!-- test -->"} {
		if _, err := examples(text); err == nil {
			t.Errorf("examples(%q) succeeds, want an error", text)
		}
	}
}

// The parser turns an until mark into a loop, and attaches an output block to the commands before it.
func TestExamplesWithOutput(t *testing.T) {
	found, err := examples("<!-- until a -->\n<!-- test -->\n```sh\nb\n```\n\n<!-- output -->\n```text\nc\nd\n```\n")
	if err != nil || len(found) != 2 {
		t.Fatalf("examples = %+v, %v; want a loop and a block", found, err)
	}
	if got := found[0].lines[0]; !strings.HasPrefix(got, "until { a; }") {
		t.Errorf("the loop is %q, want one that repeats a", got)
	}
	if got := found[1].output; !slices.Equal(got, []string{"c", "d"}) {
		t.Errorf("the output is %q, want c and d", got)
	}
}
