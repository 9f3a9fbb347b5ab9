//go:build long

package docs

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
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
	own := strings.NewReplacer("127.0.0.1:7951", host+":7951", "127.0.0.1:7952", host+":7952")
	blocks, err := examples(own.Replace(string(text)))
	if err != nil || len(blocks) == 0 {
		t.Fatalf("%d blocks: %v", len(blocks), err)
	}
	for _, complaint := range runExamples(t, root, blocks) {
		t.Error(complaint)
	}
}
