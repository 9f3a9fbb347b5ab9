package main

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/revokd/revokd/internal/testkit/history"
)

// A whole lane fails if it has seen too little. Some of its stages fail only if a promise was broken, and may have judged no history at all.
func TestPart(t *testing.T) {
	dir := t.TempDir()
	file := func(name, reports string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(reports), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	few, broken := file("few", `{"Test":"TestCrashLoop"}`), file("broken", `{"Test":"TestCrashLoop","Counts":{"Broken":{"lost":1}}}`)
	for _, c := range []struct {
		path        string
		whole, part string
	}{
		{few, "too small", ""},
		{broken, "were broken", "were broken"},
		{filepath.Join(dir, "none"), syscall.ENOENT.Error(), ""},
		{file("cut", `{"name":`), "EOF", "EOF"},
	} {
		for part, want := range map[bool]string{false: c.whole, true: c.part} {
			if err := run(history.Night, c.path, 1, part); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
				t.Errorf("%s, a part: %v: %v, want %q", filepath.Base(c.path), part, err, want)
			}
		}
	}
}
