package docs

import (
	"flag"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var updateDocs = flag.Bool("update", false, "write the files that documents show into them anew")

// pages returns the pages of the manual, relative to the root of the repository.
func pages(t *testing.T) []string {
	t.Helper()
	var all []string
	for _, pattern := range []string{"README.md", "docs/*.md", "docs/*/*.md"} {
		found, err := fs.Glob(os.DirFS(filepath.Join("..", "..")), pattern)
		if err != nil || len(found) == 0 {
			t.Fatalf("%s: no pages: %v", pattern, err)
		}
		all = append(all, found...)
	}
	return all
}

// shown is a file in a document: <!-- file NAME --> and a block of code. NAME is relative to the
// root of the repository.
var shown = regexp.MustCompile("(?s)<!-- file (\\S+) -->\n```(\\w+)\n(.*?)\n```\n")

// TestFilesInDocuments compares files with what documents show of them.
func TestFilesInDocuments(t *testing.T) {
	root := filepath.Join("..", "..")
	found := 0
	for _, page := range pages(t) {
		path := filepath.Join(root, page)
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}

		now := shown.ReplaceAllStringFunc(string(text), func(block string) string {
			found++
			part := shown.FindStringSubmatch(block)
			file, err := os.ReadFile(filepath.Join(root, part[1]))
			if err != nil {
				t.Errorf("%s shows a file that cannot be read: %v", path, err)
				return block
			}
			return "<!-- file " + part[1] + " -->\n```" + part[2] + "\n" + strings.TrimSuffix(string(file), "\n") + "\n```\n"
		})

		switch {
		case now == string(text):
		case *updateDocs:
			if err := os.WriteFile(path, []byte(now), 0o644); err != nil {
				t.Error(err)
			}
		default:
			t.Errorf("%s shows a file that has changed: go test ./test/docs -run TestFilesInDocuments -update", path)
		}
	}

	if found == 0 {
		t.Error("no document shows a file")
	}
}
