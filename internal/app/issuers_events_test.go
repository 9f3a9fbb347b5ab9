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

// Each issuers file in the guide for providers is valid. It is not valid without its secrets, and a copy has them.
func TestIssuersOfProviders(t *testing.T) {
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
	if len(files) < 7 {
		t.Fatalf("the guide has %d files", len(files))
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
		secrets := regexp.MustCompile(`\w+\.txt`).FindAllString(string(file[1]), -1)
		for _, name := range secrets {
			_, err := Validate(path, "")
			if !strings.Contains(fmt.Sprint(err), ".secret_file: cannot read the file in "+dir) {
				t.Errorf("without %s: %v", name, err)
			}
			write(name, strings.Repeat("s", 32)+"\r\n")
		}
		if got, err := FilesOfIssuers(path); err != nil || !slices.Equal(got, secrets) {
			t.Errorf("%s: %q, %v", file[1], got, err)
		}
	}
}
