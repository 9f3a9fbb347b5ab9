//go:build long

package docs

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// savedFile matches a block that the reader saves, and its name.
var savedFile = regexp.MustCompile("(?s)<!-- save (\\S+) -->\n```go\n(.*?)```")

// TestTutorial follows the tutorial in an empty folder, with the caller's Go caches.
func TestTutorial(t *testing.T) {
	root, err := filepath.Abs(filepath.Join("..", ".."))
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(filepath.Join(root, tutorial))
	if err != nil {
		t.Fatal(err)
	}

	// The page has fixed ports. On a loopback address of their own they cannot be those of another program.
	host := fmt.Sprintf("127.%d.%d.1", 1+rand.N(254), rand.N(256))
	page := strings.ReplaceAll(string(text), "127.0.0.1", host)
	blocks, err := examples(page)
	if err != nil || len(blocks) == 0 {
		t.Fatalf("examples(tutorial) = %d blocks, %v; want at least one", len(blocks), err)
	}

	setup := []string{"unset REVOKD_ADDR", "CLONE=" + shellQuote(root), "export REVOKD_API_ADDR=" + host + ":7950"}
	for _, name := range []string{"GOCACHE", "GOMODCACHE", "GOPROXY", "GOSUMDB", "GOFLAGS", "CGO_ENABLED"} {
		value, err := exec.CommandContext(t.Context(), "go", "env", name).Output()
		if err != nil {
			t.Fatalf("go env %s: %v", name, err)
		}
		setup = append(setup, "export "+name+"="+shellQuote(strings.TrimSpace(string(value))))
	}
	for _, file := range savedFile.FindAllStringSubmatch(page, -1) {
		setup = append(setup, "printf %s "+shellQuote(file[2])+" >"+file[1])
	}

	complaints, printed := runExamples(t, root, append([]example{{lines: setup}}, blocks...))
	for _, complaint := range complaints {
		t.Errorf("running the tutorial: %s", complaint)
	}
	for _, line := range regexp.MustCompile(`.*(\[WARN\]|\[ERROR\]|warning:|note[: ]).*`).FindAllString(printed, -1) {
		t.Errorf("the tutorial prints a warning: %s", line)
	}
}
