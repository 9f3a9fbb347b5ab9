//go:build unix

// Package harness builds revokd and runs it as real processes, for the tests under test/. A package's TestMain calls
// [Main]. There are four fixtures:
//
//   - [Node]: a single node in development mode
//   - [Fleet]: a cluster in development mode, on free ports
//   - [Secured]: a cluster with TLS, encrypted gossip and bearer tokens, on free ports
//   - [Machines]: a cluster with one loopback address for each node
//
// A [Ledger] puts a node under write load and records which writes it acknowledged. All processes are killed when their
// test ends.
package harness

import (
	"bytes"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/internal/testkit/gobuild"
	"github.com/revokd/revokd/internal/testkit/history"
	"github.com/revokd/revokd/internal/testkit/leaktest"
	"github.com/revokd/revokd/internal/testkit/wait"
)

// Patience is the timeout for anything that must happen in a test.
const Patience = 30 * time.Second

// FaultDelay is how long to wait after a change of a control file of package faults. A process reads it again after
// 10 ms.
const FaultDelay = 50 * time.Millisecond

// Issuer is the token issuer of a node started with --dev.
const Issuer = "https://dev.revokd.test"

// parallel is the default of -test.parallel. It exceeds the number of processors because these tests mostly wait.
const parallel = 6

// Main runs the tests and exits. It removes the programs that were built, and fails the run if a goroutine has leaked.
func Main(m *testing.M) {
	flag.Parse()
	if f := flag.Lookup("test.parallel"); f.Value.String() == f.DefValue {
		if err := f.Value.Set(strconv.Itoa(parallel)); err != nil {
			panic(err)
		}
	}
	code := m.Run()
	http.DefaultTransport.(*http.Transport).CloseIdleConnections()
	err := gobuild.RemoveShared()
	if code == 0 {
		err = errors.Join(err, leaktest.Find())
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

// Freeze sends SIGSTOP and waits until the process has stopped. Its threads can still run briefly after the signal is
// sent.
func Freeze(t *testing.T, p *agentproc.Process) {
	t.Helper()
	if err := p.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}

	for {
		var status syscall.WaitStatus
		_, err := syscall.Wait4(p.Pid(), &status, syscall.WUNTRACED, nil)
		if errors.Is(err, syscall.EINTR) {
			continue
		}
		// On macOS and the BSDs, status.Stopped is false if the signal was SIGSTOP.
		if err != nil || status.Exited() || status.Signaled() {
			t.Fatalf("Wait4 after SIGSTOP = %v, status %#x; want a stopped process", err, status)
		}
		return
	}
}

// SaveReport saves the test's report, so that the command totals can add up those of a CI or nightly run.
func SaveReport(t *testing.T, r history.Report) {
	t.Helper()
	r.Test = t.Name()
	if err := r.Save(); err != nil {
		t.Error(err)
	}
}

// WaitFor polls until ok returns nil. After [Patience] it marks the test as failed, and returns.
func WaitFor(t *testing.T, what string, ok func() error) {
	t.Helper()
	if err := wait.Poll(Patience, 50*time.Millisecond, ok); err != nil {
		t.Errorf("timed out waiting until %s: %v", what, err)
	}
}

// environ returns a minimal environment for a process, so that the variables of whoever runs the tests do not affect
// it.
func environ(home string, more ...string) []string {
	return append([]string{"HOME=" + home, "PATH=" + os.Getenv("PATH")}, more...)
}

// Tail returns the end of a log.
func Tail(log string) string { return log[max(0, len(log)-6000):] }

// ReadFile returns the content of a file, or ends the test.
func ReadFile(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// StopTime is Docker's grace period between SIGTERM and SIGKILL.
const StopTime = 10 * time.Second

// Quantiles formats the percentiles of some durations. It sorts them in place.
func Quantiles(all []time.Duration) string {
	slices.Sort(all)
	at := func(q int) time.Duration { return all[len(all)*q/100].Round(time.Microsecond) }
	return fmt.Sprintf("p50 %s, p90 %s, p99 %s, max %s of %d",
		at(50), at(90), at(99), all[len(all)-1].Round(time.Microsecond), len(all))
}

// Exit codes of revokd check.
const (
	ExitActive  = 0
	ExitRevoked = 3
	ExitUnknown = 4
)

// IsStopped reports whether /proc shows a process as stopped (state T). It is false on systems without /proc.
func IsStopped(pid int) bool {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	_, state, _ := bytes.Cut(stat, []byte(") "))
	return err == nil && bytes.HasPrefix(state, []byte("T"))
}

// FromEnv returns the positive number in an environment variable, or def if the variable is not set.
func FromEnv(t *testing.T, name string, def int) int {
	t.Helper()
	text := os.Getenv(name)
	if text == "" {
		return def
	}
	v, err := strconv.Atoi(text)
	if err != nil || v < 1 {
		t.Fatalf("%s: want a number above 0", name)
	}
	return v
}

// MustRun runs a command, and ends the test if it fails.
func MustRun(t *testing.T, args ...string) {
	t.Helper()
	if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
		t.Fatalf("%s failed: %v: %s", strings.Join(args, " "), err, out)
	}
}

// WritePublic writes a file that every user can reach and read, whatever the umask is.
func WritePublic(t *testing.T, path, text string) {
	t.Helper()
	MustRun(t, "install", "-D", "-m", "644", os.DevNull, path)
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

// RandomBytes returns n random bytes.
func RandomBytes(n int) []byte {
	b := make([]byte, n)
	rand.Read(b)
	return b
}
