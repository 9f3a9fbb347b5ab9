package main

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/testkit/mutant"
)

// verdict reports a pass or a failure only if the named test ran to its end. A skip, a build error, a panic or the
// result of another test is neither.
func TestVerdict(t *testing.T) {
	exit := errors.New("exit status 1")
	const (
		passes  = "a pass"
		fails   = "a failure"
		neither = "another error"
	)

	for out, c := range map[string]struct {
		err  error
		want string
	}{
		"=== RUN   TestA\n--- PASS: TestA (0.00s)\nPASS\n":                                     {nil, passes},
		"=== RUN   TestA\n    a_test.go:1: no\n--- FAIL: TestA (0.00s)\nFAIL\n":                {exit, fails},
		"testing: warning: no tests to run\nPASS\n":                                            {nil, neither},
		"=== RUN   TestA\n--- SKIP: TestA (0.00s)\nPASS\n":                                     {nil, neither},
		"=== RUN   TestAll\n--- PASS: TestAll (0.00s)\nPASS\n":                                 {nil, neither},
		"# pkg\na.go:1:1: no\nFAIL\tpkg [build failed]\n":                                      {exit, neither},
		"=== RUN   TestB\n--- FAIL: TestB (0.00s)\nFAIL\n":                                     {exit, neither},
		"=== RUN   TestA\npanic: test timed out after 5m0s\n\trunning tests:\n\t\tTestA\n":     {exit, neither},
		"=== RUN   TestA\n--- FAIL: TestA (0.00s)\npanic: index out of range\n\ngoroutine 1\n": {exit, neither},
		"=== RUN   TestA\n--- PASS: TestA (0.00s)\nPASS\nsome TestMain\nFAIL\n":                {exit, neither},
	} {
		got := neither
		switch err := verdict("TestA", []byte(out), c.err); {
		case err == nil:
			got = passes
		case errors.Is(err, errFailed):
			got = fails
		}
		if got != c.want {
			t.Errorf("verdict(%q, %v) = %s, want %s", out, c.err, got, c.want)
		}
	}
}

// The patch of each known bug still applies, and the tests that it names exist. This shows a stale patch without the
// cost of running the bugs.
func TestKnownBugsApply(t *testing.T) {
	all, err := mutant.All()
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range all {
		if _, err := m.Overlay(t.TempDir()); err != nil {
			t.Error(err)
		}
		for _, test := range m.Tests() {
			if !mentions(test, "func "+test.Name+"(") {
				t.Errorf("known bug %s: %s has no %s, want an existing test", m.Name, test.Package, test.Name)
			}
		}
	}
}

// A switch that no test knows by name is never turned on.
func TestEverySwitchHasATest(t *testing.T) {
	all, err := mutant.All()
	if err != nil {
		t.Fatal(err)
	}
	call := regexp.MustCompile(`\.without\(("[^"]+")\)`)
	for _, m := range all {
		for _, e := range m.Edits {
			for _, match := range call.FindAllStringSubmatch(e.New, -1) {
				if !slices.ContainsFunc(m.SwitchedBy, func(test mutant.Test) bool { return mentions(test, match[1]) }) {
					t.Errorf("known bug %s: no test names the switch %s, want one", m.Name, match[1])
				}
			}
		}
	}
}

// mentions reports whether a file in the package of a test contains text.
func mentions(test mutant.Test, text string) bool {
	files, _ := filepath.Glob(filepath.Join("../..", test.Package, "*.go"))
	return slices.ContainsFunc(files, func(file string) bool {
		source, _ := os.ReadFile(file)
		return strings.Contains(string(source), text)
	})
}
