package docs

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
)

// example is a block of commands that a document asks to be tested.
type example struct {
	line  int // of its first command
	lines []string
}

// examples returns the ```sh blocks that follow a line <!-- test -->.
func examples(text string) ([]example, error) {
	var found []example
	marked, in := false, false
	for i, line := range strings.Split(text, "\n") {
		switch {
		case in && line == "```":
			in = false
		case in:
			e := &found[len(found)-1]
			e.lines = append(e.lines, line)
		case line == "<!-- test -->":
			marked = true
		case marked && line == "```sh":
			marked, in = false, true
			found = append(found, example{line: i + 2})
		case marked && strings.TrimSpace(line) != "":
			return nil, fmt.Errorf("line %d: want ```sh behind <!-- test -->", i+1)
		}
	}
	if marked || in {
		return nil, errors.New("a block does not end, or does not follow <!-- test -->")
	}
	return found, nil
}

// docsEnv returns the environment of a newcomer's shell: the programs, and an empty home directory.
func docsEnv(t *testing.T, home string) []string {
	// Under the race detector every process would sleep for a second when it exits.
	noNap := "GORACE=" + strings.TrimSpace("atexit_sleep_ms=0 "+os.Getenv("GORACE"))
	return []string{"HOME=" + home, "PATH=" + os.Getenv("PATH"), "TMPDIR=" + t.TempDir(), noNap}
}

func TestExamples(t *testing.T) {
	found, err := examples("text\n\n<!-- test -->\n```sh\nrevokd a\n# -> b\n```\n\n```sh\nnot tested\n```\n<!-- test -->\n\n```sh\nc\n```\n")
	if err != nil || len(found) != 2 || found[0].line != 5 || len(found[0].lines) != 2 || found[1].lines[0] != "c" {
		t.Errorf("%+v, %v", found, err)
	}
	for _, text := range []string{"<!-- test -->\ntext\n", "<!-- test -->\n```sh\nc\n", "<!-- test -->\n```go\nc\n```\n", "<!-- test -->"} {
		if _, err := examples(text); err == nil {
			t.Errorf("%q is accepted", text)
		}
	}
}
