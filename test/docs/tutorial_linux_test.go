//go:build long

package docs

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/revokd/revokd/test/internal/harness"
)

// savedFile matches a block that the reader saves, and its name.
var savedFile = regexp.MustCompile("(?s)<!-- save (\\S+) -->\n```go\n(.*?)```")

// TestTutorial follows the tutorial in an empty folder, with the caller's Go caches. The same application prints the
// same on nodes with a key.
func TestTutorial(t *testing.T) { harness.WithAndWithoutKey(t, followTutorial) }

func followTutorial(t *testing.T, keyless bool) {
	t.Parallel()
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
	if !keyless {
		page = harness.Rewrite(t, page,
			"REVOKD_URL=http://"+host+":7950", "REVOKD_URL=http://"+host+`:7950; echo "$SECRET" >secret.txt`,
			"--no-issuer", "--jwt-secret-file secret.txt",
			"revokd check --verified ", "revokd check ")
	}
	blocks, err := examples(page)
	if err != nil || len(blocks) == 0 {
		t.Fatalf("examples(tutorial) = %d blocks, %v; want at least one", len(blocks), err)
	}
	if keyless {
		blocks = expectNoKeyAfter(t, blocks, "revokd check ", host+":7950")
		blocks = expectNoKeyAfter(t, blocks, "revokd members", host+":7951", host+":7952", host+":7953")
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

// expectNoKeyAfter adds blocks after the first one that begins with command. They expect each of the nodes to refuse a
// token of the application that is not marked as verified.
func expectNoKeyAfter(t *testing.T, blocks []example, command string, nodes ...string) []example {
	t.Helper()
	i := slices.IndexFunc(blocks, func(b example) bool { return strings.HasPrefix(b.lines[0], command) })
	if i < 0 {
		t.Fatalf("no block of the tutorial begins with %q", command)
	}

	for _, node := range nodes {
		lines := []string{`revokd check "$(log_in dan)" --addr ` + node, "# -> " + harness.NoKey, "# exit 1"}
		blocks = slices.Insert(blocks, i+1, example{line: blocks[i].line, lines: lines})
	}
	return blocks
}
