package docs

import (
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// TestLinks follows the relative links of all Markdown files in the repository.
func TestLinks(t *testing.T) {
	broken, followed := brokenLinks(t, os.DirFS(filepath.Join("..", "..")))
	for _, link := range broken {
		t.Errorf("broken link: %s", link)
	}
	if followed < 100 {
		t.Errorf("followed %d links, want at least 100", followed)
	}
}

// The link checker reports missing files and anchors, and ignores code and external links.
func TestLinksThatAreBroken(t *testing.T) {
	broken, followed := brokenLinks(t, fstest.MapFS{
		"docs/a.md": {Data: []byte("# The `--key_file`, [once](../README.md)\n## Twice\n## Twice\n<a id=\"own\"></a>\n" +
			"```sh\n# comment\n[no link](none)\n```\n`[no link](none)`\n")},
		"README.md": {Data: []byte(`
[a](docs/a.md#the---key_file-once) [a](docs/a.md#twice-1) [a](docs/a.md#own "title") [a](/docs/) [a](https://x.test/y)
[b](docs/a.md#comment) [b](#twice) ![b](docs/b.png) [b](../README.md) <img src="c.svg">
[b]: docs/a.md#twice-2
`)},
	})

	want := []string{
		"README.md:3: docs/a.md#comment: no such anchor",
		"README.md:3: #twice: no such anchor",
		"README.md:3: docs/b.png: no such file",
		"README.md:3: ../README.md: no such file",
		"README.md:3: c.svg: no such file",
		"README.md:4: docs/a.md#twice-2: no such anchor",
	}
	if !slices.Equal(broken, want) || followed != 11 {
		t.Errorf("brokenLinks = %q, %d; want %q, 11", broken, followed, want)
	}
}

var (
	markdownLink    = regexp.MustCompile(`\]\(([^)\s]+)[^)]*\)|^\[[^]^]+\]: +(\S+)|\b(?:href|src)="([^"]+)"`)
	markdownCode    = regexp.MustCompile("`[^`]*`")
	markdownHeading = regexp.MustCompile(`^#{1,6} +(.*)`)
	markdownAnchor  = regexp.MustCompile(`<a (?:id|name)="([^"]+)"`)
	notInAnchor     = regexp.MustCompile(`\]\([^)]*\)|[^\pL\pN _-]`)
)

// brokenLinks returns the relative links that lead nowhere, and how many links it has followed.
func brokenLinks(t *testing.T, tree fs.FS) (broken []string, followed int) {
	t.Helper()
	err := fs.WalkDir(tree, ".", func(page string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && slices.Contains([]string{".git", "node_modules", ".venv"}, d.Name()):
			return fs.SkipDir
		case path.Ext(page) != ".md":
			return nil
		}

		for i, line := range proseLines(t, tree, page) {
			for _, m := range markdownLink.FindAllStringSubmatch(markdownCode.ReplaceAllString(line, ""), -1) {
				link := m[1] + m[2] + m[3]
				to, err := url.Parse(link)
				if err == nil && (to.Scheme != "" || to.Host != "") {
					continue
				}
				followed++
				if err == nil {
					err = followLink(t, tree, page, to)
				}
				if err != nil {
					broken = append(broken, fmt.Sprintf("%s:%d: %s: %v", page, i+1, link, err))
				}
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return broken, followed
}

func followLink(t *testing.T, tree fs.FS, page string, to *url.URL) error {
	switch {
	case path.IsAbs(to.Path):
		page = path.Join(".", to.Path)
	case to.Path != "":
		page = path.Join(path.Dir(page), to.Path)
	}
	if _, err := fs.Stat(tree, page); err != nil {
		return errors.New("no such file")
	}
	if to.Fragment != "" && path.Ext(page) == ".md" && !anchorsOf(proseLines(t, tree, page))[to.Fragment] {
		return errors.New("no such anchor")
	}
	return nil
}

// proseLines returns the lines of a page. Lines in blocks of code are empty.
func proseLines(t *testing.T, tree fs.FS, page string) []string {
	t.Helper()
	text, err := fs.ReadFile(tree, page)
	if err != nil {
		t.Fatal(err)
	}

	lines := strings.Split(string(text), "\n")
	inCode := false
	for i, line := range lines {
		if strings.HasPrefix(strings.TrimSpace(line), "```") {
			inCode = !inCode
		}
		if inCode {
			lines[i] = ""
		}
	}
	return lines
}

// anchorsOf returns the anchors that GitHub gives a page.
func anchorsOf(lines []string) map[string]bool {
	anchors := map[string]bool{}
	for _, line := range lines {
		for _, m := range markdownAnchor.FindAllStringSubmatch(line, -1) {
			anchors[m[1]] = true
		}
		m := markdownHeading.FindStringSubmatch(line)
		if m == nil {
			continue
		}
		first := strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(strings.TrimSpace(m[1])), ""), " ", "-")
		anchor := first
		for n := 1; anchors[anchor]; n++ {
			anchor = fmt.Sprint(first, "-", n)
		}
		anchors[anchor] = true
	}
	return anchors
}
