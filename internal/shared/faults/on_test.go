//go:build faults

package faults

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/wait"
)

// useControlFile makes path the control file of this process until the test ends.
func useControlFile(t *testing.T, path string) {
	before := active
	active = open(path)
	t.Cleanup(func() { active = before })
}

// write replaces the file at path atomically, so that it is never read half-written.
func write(t *testing.T, path, content string) {
	t.Helper()
	if err := os.WriteFile(path+".new", []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(path+".new", path); err != nil {
		t.Fatal(err)
	}
}

// eventually waits until ok is true, because the control file is cached. Any goroutine may call it.
func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	err := wait.Poll(10*time.Second, 0, func() error {
		if !ok() {
			return fmt.Errorf("%s: the settings are %q", what, active.get())
		}
		return nil
	})
	if err != nil {
		t.Errorf("timed out after 10s: %v", err)
	}
}

func wantPanic(t *testing.T, what string, f func()) {
	t.Helper()
	defer func() {
		if recover() == nil {
			t.Errorf("%s: the call returned, want a panic", what)
		}
	}()
	f()
}

// A running process sees faults being added to, changed in and removed from the control file.
func TestValueFollowsControlFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "faults")
	write(t, path, "clock=1h\n")
	useControlFile(t, path)
	if Value("clock") != "1h" || Value("disk") != "" {
		t.Errorf("the settings at the start are %q, want only clock=1h", active.get())
	}

	write(t, path, "clock=2h\ndisk=ENOSPC\n")
	eventually(t, "the new file is not seen", func() bool { return Value("clock") == "2h" })
	if Value("disk") != "ENOSPC" {
		t.Errorf("Value(disk) after the change = %q, want ENOSPC", Value("disk"))
	}

	write(t, path, "")
	eventually(t, "the faults do not end", func() bool { return Value("disk") == "" })
}

// The build tag alone causes no faults.
func TestNoFaultsWithoutControlFile(t *testing.T) {
	useControlFile(t, "")
	if Value("clock") != "" || Value("disk") != "" {
		t.Errorf("Value(clock) = %q and Value(disk) = %q, want both empty", Value("clock"), Value("disk"))
	}
}

// A missing or invalid control file and an unknown name panic, so that no test runs without its fault unnoticed.
func TestBadControlFileOrFaultNamePanics(t *testing.T) {
	dir := t.TempDir()
	wantPanic(t, "no file", func() { open(filepath.Join(dir, "none")) })
	path := filepath.Join(dir, "faults")
	write(t, path, "clok=1h\n")
	wantPanic(t, "unknown name", func() { open(path) })

	write(t, path, "clock=1h\n")
	useControlFile(t, path)
	wantPanic(t, "a call with an unknown value", func() { Value("clok") })
	write(t, path, "clock=soon\n")
	// Keep calling Value until its cache expires, and it reads the bad file and panics.
	wantPanic(t, "a bad value in a running process", func() {
		eventually(t, "the new file is not seen", func() bool { Value("clock"); return false })
	})
}

// All goroutines that call Value see a change of the control file.
func TestConcurrentCallersSeeNewFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "faults")
	write(t, path, "clock=1h\ndisk=ENOSPC\n")
	useControlFile(t, path)
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			eventually(t, "the new file is not seen", func() bool {
				return Value("clock") == "2h" && Value("disk") == ""
			})
		})
	}
	write(t, path, "clock=2h\n")
	wg.Wait()
}
