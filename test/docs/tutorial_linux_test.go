//go:build long

package docs

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestTutorial runs the tutorial, which loads 200 000 revocations and waits for a real eviction.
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
	own := strings.NewReplacer("127.0.0.1:7951", host+":7951", "127.0.0.1:7952", host+":7952",
		"127.0.0.1:7958", host+":7958")
	blocks, err := examples(own.Replace(string(text)))
	if err != nil || len(blocks) == 0 {
		t.Fatalf("%d blocks: %v", len(blocks), err)
	}
	complaints, printed := runExamples(t, root, blocks)
	for _, complaint := range complaints {
		t.Error(complaint)
	}
	// The page kills dev-3, and announces the warning that comes if it stays down for some seconds.
	outage := regexp.MustCompile(`no session with a member.* node=dev-3 |dev-3.*connection refused|quorum_at_risk`)
	for _, line := range regexp.MustCompile(`.*(\[WARN\]|\[ERROR\]|warning:|note[: ]).*`).FindAllString(printed, -1) {
		if !outage.MatchString(line) {
			t.Errorf("the tutorial prints a warning: %s", line)
		}
	}
}
