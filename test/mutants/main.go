// Command mutants plants one known bug after another, and prints which test catches it:
//
//	go run ./test/mutants                    all known bugs
//	go run ./test/mutants no-slack journal   one bug by name, and all bugs in a package
//	go run ./test/mutants -build             only compile them
//	go run ./test/mutants -markdown          print a Markdown table
//
// Package internal/testkit/mutant describes the files in testdata. A test must pass without the bug and fail with
// it. A build error, a panic or a timeout is no catch. The bugs replication-rules and voters-rules plant a switch for
// each rule of these protocols, and count as one bug for each switch.
package main

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"

	"github.com/revokd/revokd/internal/testkit/mutant"
)

func main() {
	markdown := flag.Bool("markdown", false, "print a Markdown table")
	build := flag.Bool("build", false, "only check that the bugs compile")
	flag.Parse()
	if err := run(flag.Args(), *markdown, *build); err != nil {
		fmt.Fprintln(os.Stderr, "mutants:", err)
		os.Exit(1)
	}
}

// finding is a bug and the test that caught it.
type finding struct{ name, what, by string }

func run(args []string, markdown, build bool) error {
	chosen, err := choose(args)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "mutants")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	var found []finding
	var errs error
	passed := map[mutant.Test]bool{}
	for _, m := range chosen {
		overlay, err := m.Overlay(dir)
		first := m.Tests()[0]
		caught := []finding{{m.Name, m.Bug, first.Package + ": " + first.Name}}
		switch {
		case err != nil:
		case build:
			err = compile(m, overlay)
		case len(m.SwitchedBy) > 0:
			caught, err = catchSwitched(m, overlay)
		default:
			err = catch(m, overlay, passed)
		}
		if err != nil {
			errs = errors.Join(errs, fmt.Errorf("%s: %w", m.Name, err))
			continue
		}
		found = append(found, caught...)
		fmt.Fprintf(os.Stderr, "%-22s ok\n", m.Name)
	}
	if build {
		return errs
	}

	print(found, markdown)
	if errs != nil {
		return errs
	}
	fmt.Fprintf(os.Stderr, "mutants: all %d caught\n", len(found))
	return nil
}

// choose returns the bugs that args name, directly or by package. No args means all.
func choose(args []string) ([]mutant.Mutant, error) {
	all, err := mutant.All()
	if err != nil || len(args) == 0 {
		return all, err
	}
	var chosen []mutant.Mutant
	for _, arg := range args {
		before := len(chosen)
		for _, m := range all {
			if m.Name == arg || m.Edits[0].Dir == strings.TrimPrefix(arg, "./") {
				chosen = append(chosen, m)
			}
		}
		if len(chosen) == before {
			return nil, fmt.Errorf("%q is neither a known bug nor a package with one: see test/mutants/testdata", arg)
		}
	}
	return chosen, nil
}

func compile(m mutant.Mutant, overlay string) error {
	args := []string{"build", "-overlay", overlay, "-o", os.DevNull}
	for _, e := range m.Edits {
		args = append(args, "./"+e.Dir)
	}
	if out, err := exec.Command("go", args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

// catch runs the tests of m. passed remembers the tests that have passed without an overlay.
func catch(m mutant.Mutant, overlay string, passed map[mutant.Test]bool) error {
	for _, t := range slices.Concat(m.Fails, m.FoundBy) {
		if passed[t] {
			continue
		}
		if _, err := test(t, ""); err != nil {
			return fmt.Errorf("%s does not pass as it is: %w", t.Name, err)
		}
		passed[t] = true
	}
	for _, t := range m.Fails {
		_, err := test(t, overlay, "-failfast")
		if err == nil {
			return fmt.Errorf("not caught by %s", t.Name)
		}
		if !errors.Is(err, errFailed) {
			return err
		}
	}
	return nil
}

// errFailed means that a test ran to its end and failed.
var errFailed = errors.New("it failed")

// test runs the full sweep of one test, with the overlay if there is one, and returns the output.
func test(t mutant.Test, overlay string, flags ...string) (out []byte, err error) {
	args := []string{
		"test", "-tags=faults,long,nightly,mutants", "-vet=off", "-count=1", "-v", "-timeout=10m",
		"-overlay=" + overlay,
	}
	cmd := exec.Command("go", slices.Concat(args, flags, []string{"-run", "^" + t.Name + "$", t.Package})...)
	cmd.Env = append(os.Environ(), "REVOKD_SWEEP=full")
	if overlay != "" { // a program that the test builds gets the bug too
		cmd.Env = append(cmd.Env, "GOFLAGS="+os.Getenv("GOFLAGS")+" -overlay="+overlay)
	}
	out, err = cmd.CombinedOutput()
	return out, verdict(t.Name, out, err)
}

// verdict derives the result of one test from the output and the exit status of go test -v.
func verdict(name string, out []byte, err error) error {
	ended := func(how string) bool {
		return regexp.MustCompile(`(?m)^ *--- ` + how + `: ` + regexp.QuoteMeta(name) + ` \(`).Match(out)
	}
	switch {
	case err == nil && ended("PASS"):
		return nil
	case err != nil && ended("FAIL") && !bytes.Contains(out, []byte("\npanic: ")):
		return errFailed
	case err == nil: // go test is content with no test at all, or one that is skipped
		return fmt.Errorf("%s did not run", name)
	}
	return fmt.Errorf("%s: %w: %s", name, err, out[max(0, len(out)-2000):])
}

// catchSwitched runs the tests that turn on the switches of m, and returns the findings of those called TestMutants.
func catchSwitched(m mutant.Mutant, overlay string) (found []finding, err error) {
	for _, t := range m.SwitchedBy {
		out, err := test(t, overlay)
		if err != nil {
			return nil, fmt.Errorf("%s: %w: %s", t.Package, err, out)
		}
		if t.Name != "TestMutants" {
			continue
		}
		more, err := table(t.Package, out)
		if err != nil {
			return nil, err
		}
		found = append(found, more...)
	}
	return found, nil
}

var line = regexp.MustCompile(`(?m)^\s+mutants_test\.go:\d+: (\S+)\t([^\t]+)\t(.+)$`)

// table parses the output of a TestMutants. That logs a line for each rule: name, effect, and what caught its loss.
func table(pkg string, out []byte) (found []finding, err error) {
	for _, m := range line.FindAllSubmatch(out, -1) {
		f := finding{string(m[1]), string(m[2]), pkg + ": " + string(m[3])}
		if err := verdict("TestMutants/"+f.name, out, nil); err != nil {
			return nil, fmt.Errorf("%s: %w", pkg, err)
		}
		found = append(found, f)
	}
	if tests := bytes.Count(out, []byte("\n    --- PASS: TestMutants/")); len(found) == 0 || len(found) != tests {
		return nil, fmt.Errorf("%s: %d lines of %d mutants", pkg, len(found), tests)
	}
	return found, nil
}

func print(found []finding, markdown bool) {
	for _, f := range found {
		if markdown {
			fmt.Printf("| `%s` | %s | %s |\n", f.name, f.what, strings.ReplaceAll(f.by, "|", "\\|"))
		} else {
			fmt.Printf("%-34s %-75s %s\n", f.name, f.what, f.by)
		}
	}
}
