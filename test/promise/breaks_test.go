package main

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
)

// Each deliberate break has a known kind, and a step in the changelog that tells users what to change.
func TestBreaksHaveSteps(t *testing.T) {
	list, err := os.ReadFile("../../" + breaksFile)
	if err != nil {
		t.Fatal(err)
	}
	changelog, err := os.ReadFile("../../CHANGELOG.md")
	if err != nil {
		t.Fatal(err)
	}
	if err := checkSteps(string(list), string(changelog)); err != nil {
		t.Error(err)
	}
}

// endOfStep matches a heading that is not part of the step before it.
var endOfStep = regexp.MustCompile(`(?m)^#{1,3} `)

func checkSteps(list, changelog string) error {
	steps, err := parseBreaks(list)
	if err != nil {
		return err
	}
	for _, s := range steps {
		_, below, _ := strings.Cut(changelog, "\n### "+s.title+"\n")
		if strings.TrimSpace(endOfStep.Split(below, 2)[0]) == "" {
			return fmt.Errorf(`%s has the title %q: tell users what to change below "### %[2]s" in CHANGELOG.md`,
				breaksFile, s.title)
		}
	}
	return nil
}

func TestCheckSteps(t *testing.T) {
	const changelog = "# Changelog\n\n### Use B\n\nCall B.\n\n### Empty\n\n## Section\n\nText.\n\n### Last\n"
	for list, want := range map[string]string{
		"# comment\n#\n\n## Use B\ngo a.A\nprogram examples/a\npython a\nnode a b c\njava A#a\n": "",

		"## Use B\nrust a\n":   "breaks.txt:2: want",
		"## Use B\ngo\n":       "breaks.txt:2: want",
		"##\ngo a.A\n":         "breaks.txt:1: want",
		"go a.A\n":             "breaks.txt:1: the entry has no title",
		"## Use\ngo a.A\n":     `below "### Use"`,
		"## Empty\ngo a.A\n":   `below "### Empty"`,
		"## Section\ngo a.A\n": `below "### Section"`,
		"## Last\ngo a.A\n":    `below "### Last"`,
	} {
		err := checkSteps(list, changelog)
		if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("checkSteps(%q) = %v, want the error %q", list, err, want)
		}
	}
}
