package main

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/revokd/revokd/internal/testkit/history"
)

// With -part, low totals and a missing report file are accepted. A violation or a truncated file fails either way.
func TestPartialRunMayHaveLowTotals(t *testing.T) {
	dir := t.TempDir()
	file := func(name, reports string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(reports), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	few := file("few", `{"Test":"TestCrashLoop"}`)
	broken := file("broken", `{"Test":"TestCrashLoop","Counts":{"Broken":{"lost":1}}}`)

	for _, c := range []struct {
		path        string
		whole, part string // a text in the error without and with -part; empty: no error
	}{
		{few, "too small", ""},
		{broken, "were broken", "were broken"},
		{filepath.Join(dir, "none"), syscall.ENOENT.Error(), ""},
		{file("cut", `{"name":`), "EOF", "EOF"},
	} {
		for part, want := range map[bool]string{false: c.whole, true: c.part} {
			err := run(history.Night, c.path, 1, part)
			if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
				t.Errorf("run(%s, part=%t) = %v, want %q", filepath.Base(c.path), part, err, want)
			}
		}
	}
}
