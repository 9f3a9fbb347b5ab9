//go:build faults

package clock_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/faults"
	"github.com/revokd/revokd/internal/testkit/wait"
)

// The fault "clock" shifts the wall clock. The control file is chosen when a process starts, so
// TestWallClockFollowsControlFile checks that in a child process.
func TestClockFaultShiftsWallClock(t *testing.T) {
	path := filepath.Join(t.TempDir(), "faults")
	writeControlFile(t, path, "clock=+30h\n")
	if out, err := testCommand(path, "^TestWallClockFollowsControlFile$").CombinedOutput(); err != nil {
		t.Fatalf("TestWallClockFollowsControlFile in a child process = %v, want success:\n%s", err, out)
	}
}

// testCommand returns a command that runs tests of this package under the control file at path.
func testCommand(path, tests string) *exec.Cmd {
	cmd := exec.Command(os.Args[0], "-test.v", "-test.run="+tests)
	cmd.Env = append(os.Environ(), faults.Env+"="+path)
	return cmd
}

// The system's wall clock follows each change of the fault control file. TestClockFaultShiftsWallClock runs this test
// in a child process, with a file that starts at +30h. Run directly, it has no such file and expects no shift.
func TestWallClockFollowsControlFile(t *testing.T) {
	c := clock.System()
	path := os.Getenv(faults.Env)
	if path == "" {
		wantShift(t, c, 0)
		return
	}

	wantShift(t, c, 30*time.Hour)

	// A Guard sees the change from +30h to +32h as a jump of two hours.
	g := clock.NewGuard(c, clock.GuardConfig{})
	writeControlFile(t, path, "clock=32h\n")
	wantShift(t, c, 32*time.Hour)
	if r := g.Read(); r.Trusted || r.Offset.Round(time.Hour) != 2*time.Hour {
		t.Errorf("Read() has Trusted %t and Offset %s, want false and 2h", r.Trusted, r.Offset)
	}

	writeControlFile(t, path, "clock=-1h30m\n")
	wantShift(t, c, -90*time.Minute)
}

// writeControlFile replaces the control file atomically.
func writeControlFile(t *testing.T, path, content string) {
	t.Helper()
	if err := os.WriteFile(path+".new", []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(path+".new", path); err != nil {
		t.Fatal(err)
	}
}

// wantShift waits until c is ahead of the real time by want. The control file is cached for a few milliseconds.
func wantShift(t *testing.T, c clock.Clock, want time.Duration) {
	t.Helper()
	wait.ForSuccess(t, 10*time.Second, "the wall clock is shifted", func() error {
		if got := time.Until(c.Now()).Round(time.Minute); got != want {
			return fmt.Errorf("Now() is shifted by %s, want %s", got, want)
		}
		return nil
	})
}
