package main

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

const breaksFile = ".ci/breaks.txt"

// kinds are those of all checks that read breaksFile. The libraries' scripts judge the last three.
var kinds = []string{"go", "program", "python", "node", "java"}

// breaks maps the name of each broken thing to what is wrong with it.
type breaks map[string]string

// A step is a title in breaksFile, with the entries below it.
type step struct {
	title   string
	entries []entry
}

type entry struct{ kind, name string }

func parseBreaks(text string) ([]step, error) {
	var steps []step
	for i, line := range strings.Split(text, "\n") {
		first, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		switch {
		case first == "##" && rest != "":
			steps = append(steps, step{title: rest})
		case first == "" || first == "#":
		case !slices.Contains(kinds, first) || rest == "":
			return nil, fmt.Errorf(`%s:%d: want "## TITLE", "# COMMENT" or "KIND NAME" with one of the kinds %v`,
				breaksFile, i+1, kinds)
		case len(steps) == 0:
			return nil, fmt.Errorf(`%s:%d: the entry has no title: put it below "## TITLE"`, breaksFile, i+1)
		default:
			last := &steps[len(steps)-1]
			last.entries = append(last.entries, entry{first, strings.TrimSpace(rest)})
		}
	}
	return steps, nil
}

// excuse returns an error unless the entries of this kind name exactly the breaks that were found.
func excuse(steps []step, kind string, found breaks) error {
	var errs []error
	unlisted := maps.Clone(found)
	for _, s := range steps {
		for _, e := range s.entries {
			if e.kind != kind {
				continue
			}
			if _, ok := unlisted[e.name]; !ok {
				errs = append(errs, fmt.Errorf(`%s: "%s %s" excuses nothing: delete it`, breaksFile, kind, e.name))
			}
			delete(unlisted, e.name)
		}
	}

	for _, name := range slices.Sorted(maps.Keys(unlisted)) {
		errs = append(errs, fmt.Errorf("%s %s\n\t%s", kind, name, unlisted[name]))
	}
	if len(unlisted) > 0 {
		errs = append(errs, fmt.Errorf(`this breaks programs of the last release: undo it, unless users gain by it.
If they do, copy each line "%s NAME" to %s below "## TITLE",
and tell them what to change below "### TITLE" in CHANGELOG.md`, kind, breaksFile))
	}
	return errors.Join(errs...)
}
