package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// The generated figures of a page stand between these lines.
const (
	figuresBegin = "<!-- figures: made by make readme-figures, do not edit -->"
	figuresEnd   = "<!-- end of figures -->"
)

// pages are those of the manual with generated figures.
var pages = map[string]func(results) string{
	"README.md":           readmeFigures,
	"docs/performance.md": pageFigures,
}

// publishFigures writes the report anew from the published results, and copies its rows into the manual.
func publishFigures(root string) error {
	all, err := writeReport(filepath.Join(root, published))
	if err != nil {
		return err
	}
	for name, figures := range pages {
		path := filepath.Join(root, name)
		old, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		text, err := withFigures(string(old), figures(all))
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			return err
		}
	}
	fmt.Print(pageWarning(all))
	return nil
}

func withFigures(page, figures string) (string, error) {
	before, rest, ok1 := strings.Cut(page, figuresBegin)
	_, after, ok2 := strings.Cut(rest, figuresEnd)
	if !ok1 || !ok2 {
		return "", fmt.Errorf("the lines %s and %s are missing", figuresBegin, figuresEnd)
	}
	return before + figuresBegin + "\n\n" + figures + "\n" + figuresEnd + after, nil
}
