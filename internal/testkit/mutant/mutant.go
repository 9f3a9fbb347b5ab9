// Package mutant reads the known bugs in test/mutants/testdata and plants them with go build -overlay, so that the
// product's source holds none of them.
//
// A known bug is a file NAME.txt in a folder of any name:
//
//	bug: records are evicted at their ExpiresAt
//	fails: ./internal/revocation TestRecordLastsUntilExpiresAtPlusSlack
//
//	in: internal/revocation
//	- return addSat(until, t.slack)
//	+ return until
//
// A line "fails" names a test that must fail with the bug. A line "found-by" names a test that builds a program
// with the bug itself, and passes if it detects it. Each "in" begins an edit of a package: the "-" lines must occur
// exactly once in its files, whatever the white space, and the "+" lines replace them.
//
// A build for each rule of a protocol would take minutes. So one file may plant many bugs, each behind a switch
// without("NAME"). A line "switched-by" names a test with the build tag mutants, which is built with these switches. It
// turns on one after another, and passes if it detects each.
package mutant

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// Mutant is a known bug.
type Mutant struct {
	Name       string
	Bug        string // what the program does wrong
	Fails      []Test
	FoundBy    []Test
	SwitchedBy []Test
	Edits      []Edit

	root string // the root directory of the module
}

// Tests returns all tests that the bug names.
func (m Mutant) Tests() []Test { return slices.Concat(m.Fails, m.FoundBy, m.SwitchedBy) }

// Test names a test function.
type Test struct{ Package, Name string }

// Edit replaces Old by New in the package in the directory Dir, which is relative to the module.
type Edit struct{ Dir, Old, New string }

// All returns the known bugs of the module that contains the working directory, sorted by name.
func All() ([]Mutant, error) {
	root, err := os.Getwd()
	if err != nil {
		return nil, err
	}

	for {
		files, err := filepath.Glob(filepath.Join(root, "test", "mutants", "testdata", "*", "*.txt"))
		if err != nil {
			return nil, err
		}
		if len(files) > 0 {
			return readAll(root, files)
		}
		if filepath.Dir(root) == root {
			return nil, errors.New("no test/mutants/testdata in or above the working directory")
		}
		root = filepath.Dir(root)
	}
}

func readAll(root string, files []string) ([]Mutant, error) {
	var all []Mutant
	for _, file := range files {
		content, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		m, err := parse(string(content))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", file, err)
		}
		m.Name = strings.TrimSuffix(filepath.Base(file), ".txt")
		m.root = root
		all = append(all, m)
	}

	slices.SortFunc(all, func(a, b Mutant) int { return strings.Compare(a.Name, b.Name) })
	return all, nil
}

// parse parses the file of a known bug, in the format that the package comment describes.
func parse(content string) (Mutant, error) {
	var m Mutant
	for line := range strings.Lines(content) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		pkg, test, _ := strings.Cut(value, " ")
		last := len(m.Edits) - 1
		switch {
		case key == "":
		case key == "bug:":
			m.Bug = value
		case key == "fails:":
			m.Fails = append(m.Fails, Test{pkg, test})
		case key == "found-by:":
			m.FoundBy = append(m.FoundBy, Test{pkg, test})
		case key == "switched-by:":
			m.SwitchedBy = append(m.SwitchedBy, Test{pkg, test})
		case key == "in:":
			m.Edits = append(m.Edits, Edit{Dir: value})
		case key == "-" && last >= 0:
			m.Edits[last].Old += value + "\n"
		case key == "+" && last >= 0:
			m.Edits[last].New += value + "\n"
		default:
			return Mutant{}, fmt.Errorf("unexpected line %q", line)
		}
	}

	if m.Bug == "" || len(m.Edits) == 0 || len(m.Tests()) == 0 {
		return Mutant{}, errors.New("a description, a test and an edit are required")
	}
	return m, nil
}

// Overlay is [Mutant.Overlay] for the known bug with the given name.
func Overlay(dir, name string) (path string, err error) {
	all, err := All()
	if err != nil {
		return "", err
	}
	i := slices.IndexFunc(all, func(m Mutant) bool { return m.Name == name })
	if i < 0 {
		return "", fmt.Errorf("no known bug is called %q", name)
	}
	return all[i].Overlay(dir)
}

// Overlay writes the patched sources into dir, and returns the argument for go build -overlay.
func (m Mutant) Overlay(dir string) (path string, err error) {
	patched := map[string]string{}
	for _, e := range m.Edits {
		if err := e.apply(m.root, patched); err != nil {
			return "", fmt.Errorf("known bug %s: %w", m.Name, err)
		}
	}

	replace := map[string]string{}
	for file, source := range patched {
		replace[file] = filepath.Join(dir, fmt.Sprintf("%s-%d.go", m.Name, len(replace)))
		if err := os.WriteFile(replace[file], []byte(source), 0o600); err != nil {
			return "", err
		}
	}

	overlay, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	path = filepath.Join(dir, m.Name+".json")
	return path, os.WriteFile(path, overlay, 0o600)
}

// apply adds the edit to patched, which maps file names to their new source.
func (e Edit) apply(root string, patched map[string]string) error {
	old := regexp.MustCompile(strings.Join(strings.Fields(regexp.QuoteMeta(e.Old)), `\s+`))
	files, err := filepath.Glob(filepath.Join(root, e.Dir, "*.go"))
	if err != nil {
		return err
	}

	matches := 0
	for _, file := range files {
		if strings.HasSuffix(file, "_test.go") {
			continue
		}
		source, ok := patched[file]
		if !ok {
			content, err := os.ReadFile(file)
			if err != nil {
				return err
			}
			source = string(content)
		}
		if n := len(old.FindAllStringIndex(source, -1)); n > 0 {
			matches += n
			patched[file] = old.ReplaceAllLiteralString(source, strings.TrimSpace(e.New))
		}
	}

	if matches != 1 {
		return fmt.Errorf("%q occurs %d times in %s, want once", strings.TrimSpace(e.Old), matches, e.Dir)
	}
	return nil
}
