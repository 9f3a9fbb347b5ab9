//go:build long && unix

package demo_test

import (
	"bufio"
	"bytes"
	"io"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/revokd/revokd/test/internal/harness"
)

// runningDemo is a process of revokd demo with a home and a temporary directory of its own.
type runningDemo struct {
	*exec.Cmd
	t      *testing.T
	dir    string
	stdout io.ReadCloser
	lines  *bufio.Scanner
	stderr bytes.Buffer
}

func startDemo(t *testing.T, program string, args ...string) *runningDemo {
	t.Helper()
	d := &runningDemo{t: t, dir: t.TempDir()}
	d.Cmd = exec.CommandContext(t.Context(), program, append([]string{"demo"}, args...)...)
	d.Dir, d.Env, d.Stderr = d.dir, []string{"HOME=" + d.dir, "TMPDIR=" + d.dir}, &d.stderr
	var err error
	if d.stdout, err = d.StdoutPipe(); err != nil {
		t.Fatal(err)
	}
	if err := d.Start(); err != nil {
		t.Fatal(err)
	}
	d.lines = bufio.NewScanner(d.stdout)
	return d
}

// readUntil returns the output up to and including the first line with the text.
func (d *runningDemo) readUntil(text string) (out string) {
	d.t.Helper()
	for d.lines.Scan() {
		out += d.lines.Text() + "\n"
		if strings.Contains(d.lines.Text(), text) {
			return out
		}
	}
	d.t.Fatalf("no line with %q: %v\n%s%s", text, d.Wait(), out, &d.stderr)
	return ""
}

func (d *runningDemo) signal(s os.Signal) {
	d.t.Helper()
	if err := d.Process.Signal(s); err != nil {
		d.t.Fatal(err)
	}
}

// expectExit waits for the demo, and checks its exit code, that its stderr matches, and that it has left no file.
func (d *runningDemo) expectExit(code int, stderr string) {
	d.t.Helper()
	err := d.Wait()
	if got := d.stderr.String(); d.ProcessState.ExitCode() != code || !regexp.MustCompile(stderr).MatchString(got) {
		d.t.Errorf("revokd demo = %v with stderr %q, want exit code %d and %s", err, got, code, stderr)
	}
	if left, err := os.ReadDir(d.dir); err != nil || len(left) > 0 {
		d.t.Errorf("ReadDir after the demo = %v, %v; want no files", left, err)
	}
}

// The demo prints what the README shows, apart from the figures. With --keep it links to a page with its results.
func TestDemo(t *testing.T) {
	t.Parallel()
	d := startDemo(t, harness.Program(t, ""), "--keep")
	out := d.readUntil("Done in")
	t.Log("\n" + out)

	figures := regexp.MustCompile(`\d[\d.,]*`)
	readme := harness.ReadFile(t, "../../README.md")
	if !strings.Contains(figures.ReplaceAllString(readme, "N"), "```text\n"+figures.ReplaceAllString(out, "N")+"```") {
		t.Error("the README shows another output")
	}
	if strings.Count(out, "\n") > 23 || regexp.MustCompile(`.{81}|[\r\x1b]`).MatchString(out) {
		t.Error("the output is no plain text that fits a screen of 80 by 24")
	}

	if strings.Contains(out, "logout waits 0.") {
		t.Error("the logout has not waited for the lease of the paused client")
	}

	_, console, _ := strings.Cut(d.readUntil("Console: "), "Console: ")
	res, err := http.Get(strings.TrimSpace(console))
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if page, err := io.ReadAll(res.Body); err != nil || !bytes.Contains(page, []byte(">200,000<")) {
		t.Errorf("the console does not count the evictions: %v\n%s", err, page)
	}

	d.signal(os.Interrupt)
	d.expectExit(0, `^$`)
}

// A machine that stalls during the load, for longer than the TTL and the timeouts of a write, changes no count.
func TestDemoStalled(t *testing.T) {
	t.Parallel()
	d := startDemo(t, harness.Program(t, ""))
	d.readUntil("7. ")
	time.Sleep(500 * time.Millisecond) // some revocations are stored, and others are under way
	d.signal(syscall.SIGSTOP)
	time.Sleep(15 * time.Second) // the length of the stall
	d.signal(syscall.SIGCONT)

	out := d.readUntil("Done in")
	for _, want := range []string{"holds 200,008 entries", "evicted 200,000 by itself, and holds 8 entries"} {
		if !strings.Contains(out, want) {
			t.Errorf("the output lacks %q:\n%s", want, out)
		}
	}
	d.expectExit(0, `^$`)
}

// SIGINT, SIGHUP and SIGTERM each end a running demo with exit code 1, and it removes its files.
func TestDemoInterrupted(t *testing.T) {
	t.Parallel()
	for step, signal := range map[string]os.Signal{
		"1. ": os.Interrupt, "3. ": os.Interrupt, "node 3 is down": syscall.SIGHUP, "6. ": syscall.SIGTERM,
	} {
		d := startDemo(t, harness.Program(t, ""))
		d.readUntil(step)
		d.signal(signal)
		d.expectExit(1, `^revokd: demo: interrupted\n$`)
	}
}

// The demo exits and cleans up when its output is closed, as in revokd demo | head -1.
func TestDemoWithoutReader(t *testing.T) {
	t.Parallel()
	d := startDemo(t, harness.Program(t, ""))
	d.readUntil("1. ")
	if err := d.stdout.Close(); err != nil {
		t.Fatal(err)
	}
	d.expectExit(1, `broken pipe`)
}

// The demo reports what happens, so it fails with a node that accepts revoked tokens.
func TestDemoFindsMutant(t *testing.T) {
	t.Parallel()
	d := startDemo(t, harness.Mutant(t, "revoked-is-active", ""))
	d.expectExit(1, `step 2 failed: node 1 answers VERDICT_ACTIVE for a token that it has revoked`)
}
