package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// The figures in the README stand between these lines and are written by -readme only.
const (
	readmeBegin = "<!-- figures: made by make readme-figures, do not edit -->"
	readmeEnd   = "<!-- end of figures -->"
)

// published is the directory of the results that the manual links, from the root of the repository.
const published = "bench/results"

// writeReadme makes the published report anew and repeats some figures in the README. It fails if figures are missing.
func writeReadme(root string) error {
	all, err := writeReport(filepath.Join(root, published))
	if err != nil {
		return err
	}
	path := filepath.Join(root, "README.md")
	old, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	text, err := withFigures(old, all)
	if err != nil {
		return err
	}
	for _, w := range warnings(all) {
		fmt.Println(w)
	}
	return errors.Join(os.WriteFile(path, text, 0o644), complete(all))
}

// complete returns an error that names each row and goal without figures.
func complete(all []*Result) error {
	if list := gaps(all); len(list) > 0 {
		return fmt.Errorf("FIGURES ARE MISSING:\n%s", strings.Join(list, "\n"))
	}
	return nil
}

// withFigures returns the README with the rows of readmePage.
func withFigures(readme []byte, all []*Result) ([]byte, error) {
	before, rest, ok1 := bytes.Cut(readme, []byte(readmeBegin))
	_, after, ok2 := bytes.Cut(rest, []byte(readmeEnd))
	if !ok1 || !ok2 {
		return nil, errors.New("the README lacks the lines between which the figures stand")
	}
	block := readmeBegin + "\n\n" + provenance(all) + "\n" +
		comparisonTable(readmePage(), whole(all), 1) + "\n" + readmeEnd
	return slices.Concat(before, []byte(block), after), nil
}
