// Command mutants plants one known bug after another, and prints which test catches it:
//
//	go run ./test/mutants                    all known bugs
//	go run ./test/mutants no-slack journal   one bug by name, and all bugs in a package
//	go run ./test/mutants -build             only compile them
//	go run ./test/mutants -markdown          print a Markdown table
//
// Package internal/testkit/mutant describes the files in testdata. A test must pass without the bug and fail with
// it. A build error, a panic or a timeout is no catch. Replication and the voters have their own TestMutants, which
// disable one protocol rule at a time; a run without arguments includes them.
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

// tables are the packages with a TestMutants. It logs a line for each rule: name, effect, and what caught its loss.
var tables = []string{"./cluster/replication", "./cluster/replication/internal/sim", "./cluster/voters"}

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
		switch {
		case err != nil:
		case build:
			err = compile(m, overlay)
		default:
			err = catch(m, overlay, passed)
		}
		if err != nil {
			errs = errors.Join(errs, fmt.Errorf("%s: %w", m.Name, err))
			continue
		}
		first := slices.Concat(m.Fails, m.FoundBy)[0]
		found = append(found, finding{m.Name, m.Bug, first.Package + ": " + first.Name})
		fmt.Fprintf(os.Stderr, "%-22s ok\n", m.Name)
	}
	if build {
		return errs
	}

	// A full run includes the packages that have a TestMutants of their own.
	if len(args) == 0 {
		for _, pkg := range tables {
			more, err := table(pkg)
			found, errs = append(found, more...), errors.Join(errs, err)
		}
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
	for _, e := range m.Edits {
		if out, err := exec.Command("go", "build", "-overlay", overlay, "./"+e.Dir).CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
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
		"test", "-tags=faults,long,nightly", "-vet=off", "-count=1", "-v", "-timeout=10m", "-overlay=" + overlay,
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

var line = regexp.MustCompile(`(?m)^\s+mutants_test\.go:\d+: (\S+)\t([^\t]+)\t(.+)$`)

// table runs TestMutants of a package and returns the findings that it logs.
func table(pkg string) (found []finding, err error) {
	out, err := test(mutant.Test{Package: pkg, Name: "TestMutants"}, "")
	if err != nil {
		return nil, fmt.Errorf("%s: %w: %s", pkg, err, out)
	}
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
