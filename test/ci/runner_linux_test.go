//go:build long

// Package ci tests .ci/runner with stages of its own, in a new repository. It needs bash, git and flock.
package ci

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// fullRun has a stage before, in and after the parallel lanes. The one in the middle runs the command in $1.
const fullRun = `
set -uo pipefail
source .ci/runner
lane=first;   stage a '' 'echo a >>../ran; ${AFTER_A-}'
lane=waiting; stage b '' "echo b >>../ran; $1"
lane=alone;   stage c '' 'echo c >>../ran'
lane=judging; stage no-skips '' 'no_skips "$out"/*/*.log'
[ "$1" != excused ] || excused[b]='it is excused'
keep_results
run_lanes "${stages[@]}"
summarize full "${stages[@]}"
`

const commit = "git add -A && git -c user.name=test -c user.email=test@example.com commit -q --allow-empty -m test"

type checkout struct {
	*testing.T
	dir string
	env []string
}

func newCheckout(t *testing.T) checkout {
	c := checkout{T: t, dir: filepath.Join(t.TempDir(), "a checkout")}
	if err := os.CopyFS(filepath.Join(c.dir, ".ci"), os.DirFS("../../.ci")); err != nil {
		t.Fatal(err)
	}
	c.do("git init -q && " + commit)
	return c
}

func (c checkout) bash(script, arg string) (string, error) {
	cmd := exec.Command("bash", "-c", script, "bash", arg)
	cmd.Dir = c.dir
	cmd.Env = append([]string{"PATH=" + os.Getenv("PATH")}, c.env...) // without the user's settings for git
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (c checkout) do(script string) string {
	c.Helper()
	out, err := c.bash(script, "")
	if err != nil {
		c.Fatalf("%s: %v\n%s", script, err, out)
	}
	return out
}

// run makes a full run with b as the second stage, and checks which stages it starts and how it ends.
func (c checkout) run(b, wantStages string, wantPass bool) string {
	c.Helper()
	c.do(": >../ran")
	out, err := c.bash(fullRun, b)
	if got := strings.TrimSpace(c.do("xargs <../ran")); got != wantStages || (err == nil) != wantPass {
		c.Fatalf("run with %q: stages %q, error %v; want %q, passed = %t\n%s", b, got, err, wantStages, wantPass, out)
	}
	return out
}

func TestResumedRunRepeatsOnlyWhatHasNotPassed(t *testing.T) {
	for name, test := range map[string]struct {
		b, first, second string
		passes           bool
	}{
		"passed":      {b: "true", first: "a b c", second: "", passes: true},
		"failed":      {b: "false", first: "a b c", second: "b"},
		"skipped":     {b: "echo '--- SKIP: TestB'", first: "a b c", second: "b"},
		"excused":     {b: "excused", first: "a c", second: "b", passes: true},
		"run killed":  {b: "kill -9 $$; false", first: "a b", second: "b c"},
		"lane killed": {b: "read -r _ _ _ lane _ </proc/self/stat; kill -9 $lane", first: "a b c", second: "b"},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCheckout(t)
			c.run(test.b, test.first, test.passes)
			c.do("flock .git/ci/*/lock true") // waits for what a kill has left

			out := c.run("true", test.second, true)
			if summary := `\n\na +ok .*\nb +ok .*\nc +ok .*\n`; !regexp.MustCompile(summary).MatchString(out) {
				t.Errorf("output = %s, want one summary of all stages", out)
			}
		})
	}
}

func TestResumedRunKeepsEarlierFailure(t *testing.T) {
	c := newCheckout(t)
	c.run("echo by chance; false", "a b c", false)

	if out := c.run("true", "b", true); !strings.Contains(out, "has failed before: b.failed") {
		t.Errorf("output = %s, want it to name the earlier failure", out)
	}
	c.do("grep 'by chance' .git/ci/*/*/b.failed")
}

func TestResultsHoldOnlyForTheirCommit(t *testing.T) {
	c := newCheckout(t)
	c.run("true", "a b c", true)

	// With uncommitted changes, results are neither used nor kept.
	c.do("touch new")
	c.run("true", "a b c", true)
	c.run("true", "a b c", true)

	// A new commit starts afresh. What ends after a change of the checkout has not passed.
	c.do(commit)
	c.run("touch newer", "a b c", false)
	c.do("rm newer")
	c.run("true", "b c", true)
}

func TestStageThatBeginsOnChangedCheckoutHasNotPassed(t *testing.T) {
	c := newCheckout(t)
	c.env = []string{"AFTER_A=touch edit"}
	c.run("rm edit", "a b c", false)

	c.env = nil
	c.run("true", "a b", true)
}

func TestResultsHoldOnlyForTheirSettings(t *testing.T) {
	c := newCheckout(t)
	for _, c.env = range [][]string{{"GOFLAGS=-short"}, {"REVOKD_NEMESIS_ONLY=kill"}, nil} {
		c.run("true", "a b c", true)
	}
}

func TestFailedStageHasNoExcuse(t *testing.T) {
	c := newCheckout(t)
	c.run("false", "a b c", false)
	c.run("excused", "b", false)
}

func TestSecondRunOfCommitIsRefused(t *testing.T) {
	out := newCheckout(t).run("bash -c 'source .ci/runner; keep_results'", "a b c", false)
	if !strings.Contains(out, "is still running") {
		t.Errorf("output = %s, want a refusal of the second run", out)
	}
}
