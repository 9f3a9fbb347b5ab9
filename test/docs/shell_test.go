//go:build long && unix

package docs

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/testkit/agentproc"
)

// Documents start these agents in a separate terminal, and the test runs them in the background. The dev agent always
// runs. Commands go to the agent that the document has started last.
const (
	devAgent     = "revokd agent --dev"
	secretAgent  = "revokd agent --jwt-secret-file secret.txt"
	keylessAgent = "revokd agent --no-issuer"
)

// startSecretAgent starts secretAgent outside of the shell's job table and waits until it is ready. The agent picks a
// free port itself, and the shell reads the address from its banner.
const startSecretAgent = `: >agent.log
(` + secretAgent + ` --api-addr 127.0.0.1:0 3>&- 4>&- >>agent.log 2>&1 & echo $! >agent.pid)
trap 'kill $(cat agent.pid)' EXIT
until REVOKD_ADDR=$(grep -o -m1 'http://127[0-9.:]*' agent.log) && revokd health; do sleep 0.02; done`

// script turns examples into one bash script. It writes mismatches to file descriptor 3, and their output to stdout.
//
//	# -> text   must occur in what the block has written so far
//	# exit N    is the exit code of the command before; without it, that must be 0
func script(blocks []example) string {
	var b strings.Builder
	b.WriteString(`
exec 4>&1
trap 'failed=$((failed + 1))' ERR
check() { # line text
  if ! grep -qF -e "$2" "$out"; then echo "line $1: the output has no: $2; it is:" >&3; cat "$out" >&3; fi
}
shows() { # line pattern
  if ! grep -qE -e "$2" "$out"; then echo "block at line $1: no line matches: $2; it has:" >&3; cat "$out" >&3; fi
}
code() { # line got want
  if [ "$2" != "$3" ]; then echo "line $1: exit code $2, want $3" >&3; cat "$out" >&3; fi
  if [ "$2" != 0 ] && [ $failed -gt 0 ]; then failed=$((failed - 1)); fi
}
begin() { failed=0; out=$(mktemp); exec >"$out" 2>&1; }
end() { # line
  exec >&4 2>&4
  if [ $failed -gt 0 ]; then echo "block at line $1: a command failed:" >&3; cat "$out" >&3; fi
  cat "$out"
  rm "$out"
}
`)

	for _, block := range blocks {
		fmt.Fprintf(&b, "begin\n")
		annotated := false // the line before was an annotation: $? has been kept
		for i, line := range block.lines {
			at := block.line + i
			text, expects := strings.CutPrefix(line, "# -> ")
			code, exits := strings.CutPrefix(line, "# exit ")
			if !expects && !exits {
				annotated = false
				b.WriteString(line + "\n")
				continue
			}
			if !annotated {
				b.WriteString("rc=$?\n")
			}
			annotated = true
			if expects {
				fmt.Fprintf(&b, "check %d %s\n", at, shellQuote(text))
			} else {
				fmt.Fprintf(&b, "code %d $rc %s\n", at, shellQuote(code))
			}
		}
		for _, line := range block.output {
			fmt.Fprintf(&b, "shows %d %s\n", block.line, shellQuote(pattern(line)))
		}
		fmt.Fprintf(&b, "end %d\n", block.line)
	}
	return b.String()
}

// varying matches the times and durations in a quoted line.
var varying = regexp.MustCompile(`\b\d{4}-[\d:T\\.-]+Z|\b\d[\dhm\\.]*(ms|s)\b`)

// pattern returns the regular expression for a line of output that a document shows. Times, durations and the widths
// of columns may differ, and ... stands for anything.
func pattern(line string) string {
	quoted := regexp.QuoteMeta(strings.Join(strings.Fields(line), " "))
	quoted = varying.ReplaceAllString(quoted, "[0-9][^[:space:],]*")
	return "^" + strings.NewReplacer(`\.\.\.`, ".*", " ", " +").Replace(quoted) + "$"
}

func shellQuote(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }

// tutorial is too slow for TestDocs. TestTutorial runs it.
const tutorial = "docs/tutorial.md"

// TestDocs runs the examples of the documents, each document against an agent and in a shell of its own. It needs
// bash, curl and the POSIX utilities.
func TestDocs(t *testing.T) {
	t.Parallel()
	root, err := filepath.Abs(filepath.Join("..", ".."))
	if err != nil {
		t.Fatal(err)
	}

	for _, page := range pages(t) {
		path := filepath.Join(root, page)
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		blocks, err := examples(string(text))
		if err != nil {
			t.Fatalf("parsing the examples of %s: %v", path, err)
		}
		if len(blocks) == 0 || page == tutorial {
			continue
		}
		t.Run(page, func(t *testing.T) {
			t.Parallel()
			complaints, _ := runExamples(t, root, blocks)
			for _, complaint := range complaints {
				t.Errorf("running %s: %s", page, complaint)
			}
		})
	}
}

// runExamples runs the blocks. It returns the mismatches, and all that the commands and the dev agent have printed.
func runExamples(t *testing.T, root string, blocks []example) (found []string, printed string) {
	t.Helper()
	program, err := exec.LookPath("revokd")
	if err != nil {
		t.Fatal(err)
	}
	home := t.TempDir()
	if err := seedIdentity(home); err != nil {
		t.Fatal(err)
	}

	// The longest page has some fifty commands, which may run beside other tests and under the race detector.
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	env := docsEnv(t, home)
	agent, err := agentproc.Start(ctx, agentproc.Config{
		Args: []string{program, "agent", "--dev", "--api-addr", "127.0.0.1:0"}, Env: append(env, "REVOKD_GOSSIP_ADDR=127.0.0.1:0"), Dir: root, Sys: &syscall.SysProcAttr{Setpgid: true},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		// Signal the agent's whole process group.
		if err := syscall.Kill(-agent.Pid(), syscall.SIGTERM); err != nil {
			t.Error(err)
		}
		if _, err := agent.Wait(ctx); err != nil {
			t.Error(err)
		}
	}()

	dev := strings.TrimPrefix(agent.URL, "http://")
	at := dev // the address of the current agent, which replaces the default address
	for _, b := range blocks {
		for i, line := range b.lines {
			switch strings.TrimSpace(line) {
			case devAgent:
				at = dev
				line = "REVOKD_ADDR=http://" + at
			case secretAgent, keylessAgent:
				at = "${REVOKD_ADDR#http://}"
				line = strings.Replace(startSecretAgent, secretAgent, strings.TrimSpace(line), 1)
			}
			b.lines[i] = strings.NewReplacer("127.0.0.1:7950", at, "localhost:7950", at).Replace(line)
		}
	}

	text := script(blocks)
	complaints, writer, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer complaints.Close()
	shell := exec.CommandContext(ctx, "bash", "-s")
	// At the timeout, background jobs must end too, or they keep the pipes open.
	shell.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	shell.Cancel = func() error { return syscall.Kill(-shell.Process.Pid, syscall.SIGKILL) }
	shell.Stdin = strings.NewReader(text)
	shell.Dir = t.TempDir()
	shell.Env = append(env, "REVOKD_ADDR="+agent.URL)
	shell.ExtraFiles = []*os.File{writer}
	var output bytes.Buffer
	shell.Stdout, shell.Stderr = &output, &output
	if err := shell.Start(); err != nil {
		t.Fatal(err)
	}
	writer.Close()

	for lines := bufio.NewScanner(complaints); lines.Scan(); {
		found = append(found, lines.Text())
	}
	if err := shell.Wait(); err != nil {
		found = append(found, fmt.Sprintf("bash: %v: %s", err, output.String()))
	}
	return found, output.String() + agent.Stderr()
}

// The generated script reports wrong output and wrong exit codes, and is silent otherwise.
func TestScriptOfExamples(t *testing.T) {
	for _, tc := range []struct {
		lines []string
		want  string // part of the complaint; empty if there must be none
	}{
		{[]string{"echo hello", "# -> ello", "V=1"}, ""},
		{[]string{"echo hello", "# -> bye"}, "line 10: the output has no: bye"},
		{[]string{"sh -c 'exit 3'", "# exit 3"}, ""},
		{[]string{"echo a; sh -c 'exit 3'", "# -> a", "# exit 3", "true"}, ""},
		{[]string{"sh -c 'exit 3'", "# exit 4"}, "line 10: exit code 3, want 4"},
		{[]string{"true", "# exit 3"}, "line 10: exit code 0, want 3"},
		{[]string{"false", "true"}, "a command failed"},
		{[]string{"false", "sh -c 'exit 3'", "# exit 3"}, "a command failed"},
		{[]string{"echo one", "# -> one", "echo two", "# -> one", "# -> it's"}, "has no: it's"},
		{[]string{"if false; then echo no; fi", "! false", "false || true"}, ""},
	} {
		shell := exec.Command("bash", "-s")
		shell.Stdin = strings.NewReader("exec 3>&1 >/dev/null\n" + script([]example{{line: 9, lines: tc.lines}}))
		out, err := shell.CombinedOutput()
		if err != nil || (tc.want == "") != (len(out) == 0) || !strings.Contains(string(out), tc.want) {
			t.Errorf("script(%q) complains %q, %v; want %q", tc.lines, out, err, tc.want)
		}
	}
}

// The output that a page shows must match whole lines, apart from times, durations, spacing and "...".
func TestScriptOfExamplesComparesOutput(t *testing.T) {
	const printed = "revoked   2 since 2027-01-02T03:04:05.6Z, 1m2.5s ago"
	for shown, right := range map[string]bool{
		"revoked 2 since 2026-12-31T16:28:52Z, 790ms ago": true,
		"revoked 2 ...": true,
		"revoked 3 ...": false,
		"revoked 2":     false,
	} {
		block := example{lines: []string{"echo '" + printed + "'"}, output: []string{shown}}
		shell := exec.Command("bash", "-s")
		shell.Stdin = strings.NewReader("exec 3>&1 >/dev/null\n" + script([]example{block}))
		complaints, err := shell.CombinedOutput()
		if err != nil || right != (len(complaints) == 0) {
			t.Errorf("%q for the output %q: complaints %q, %v; want none: %t", shown, printed, complaints, err, right)
		}
	}
}

// sharedIssuer is generated once for all tests, because its RSA key takes a tenth of a second or more.
var sharedIssuer = sync.OnceValues(devissuer.New)

// seedIdentity writes the identity file of the default dev node under home, so that the agent need not generate keys.
func seedIdentity(home string) error {
	dir := filepath.Join(home, ".local", "state", "revokd", "dev")
	if _, err := os.Stat(dir); err == nil {
		return nil // the node has run before
	}
	issuer, err := sharedIssuer()
	if err != nil {
		return err
	}
	var key [16]byte
	rand.Read(key[:])
	text := fmt.Appendf(nil, `{"version":1,"fingerprint_key":"%x","issuer":%s}`, key, issuer.Marshal())
	return errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(filepath.Join(dir, "identity.json"), text, 0o600))
}
