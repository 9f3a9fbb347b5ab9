package app

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// Each issuers file in the docs about identity providers is valid once the secret files that it names exist, and
// FilesOfIssuers lists exactly those.
func TestDocumentedIssuersFilesAreValid(t *testing.T) {
	guide, err := os.ReadFile("../../docs/guide/identity-providers.md")
	if err != nil {
		t.Fatal(err)
	}
	events, err := os.ReadFile("../../examples/providers/README.md")
	if err != nil {
		t.Fatal(err)
	}
	guide = append(guide, events...)

	files := regexp.MustCompile("```json\n(\\{\"issuers\"[^`]*)```").FindAllSubmatch(guide, -1)
	if len(files) < 6 {
		t.Fatalf("the docs have %d issuers files, want at least 6", len(files))
	}

	for _, file := range files {
		dir := t.TempDir()
		write := func(name, text string) string {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			return filepath.Join(dir, name)
		}
		path := write("issuers.json", string(file[1]))

		// Create the secret files one by one. Validate must fail as long as one is missing.
		secrets := regexp.MustCompile(`\w+\.txt`).FindAllString(string(file[1]), -1)
		for _, name := range secrets {
			_, err := Validate(path, "")
			if !strings.Contains(fmt.Sprint(err), ".secret_file: cannot read the file in "+dir) {
				t.Errorf("Validate() without %s = %v, want an error about its secret_file", name, err)
			}
			write(name, strings.Repeat("s", 32)+"\r\n")
		}

		if got, err := FilesOfIssuers(path); err != nil || !slices.Equal(got, secrets) {
			t.Errorf("FilesOfIssuers() of %s = %q, %v, want %q", file[1], got, err, secrets)
		}
	}
}
