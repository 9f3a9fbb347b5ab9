package atomicfile_test

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/revokd/revokd/internal/shared/atomicfile"
	"github.com/revokd/revokd/internal/testkit/modetest"
)

// Write replaces an existing file, and Create refuses to. Both use mode 0600 and leave no temporary file.
func TestWriteReplacesAndCreateDoesNot(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "state")
	wantContent := func(want string) {
		t.Helper()
		b, err := os.ReadFile(path)
		if err != nil || string(b) != want {
			t.Errorf("ReadFile() = %q, %v; want %q", b, err, want)
		}
		info, err := os.Stat(path)
		if err != nil || !modetest.Has(info, 0o600) {
			t.Errorf("Stat() = %v, %v; want mode 0600", info.Mode(), err)
		}
		if entries, err := os.ReadDir(dir); err != nil || len(entries) != 1 {
			t.Errorf("ReadDir() = %v, %v; want one file", entries, err)
		}
	}

	if err := atomicfile.Create(path, []byte("one")); err != nil {
		t.Fatal(err)
	}
	wantContent("one")

	if err := atomicfile.Create(path, []byte("two")); !errors.Is(err, os.ErrExist) {
		t.Errorf("Create(existing file) = %v, want ErrExist", err)
	}
	wantContent("one")

	if err := atomicfile.Write(path, []byte("three")); err != nil {
		t.Fatal(err)
	}
	wantContent("three")

	// Write does not create a missing directory.
	if err := atomicfile.Write(filepath.Join(dir, "none", "state"), nil); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Write(file in a missing directory) = %v, want ErrNotExist", err)
	}
}

func Example() {
	dir, err := os.MkdirTemp("", "atomicfile")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	path := filepath.Join(dir, "progress.json")
	if err := atomicfile.Write(path, []byte(`{"line":7}`)); err != nil {
		panic(err)
	}
	b, err := os.ReadFile(path)
	fmt.Println(string(b), err)
	// Output: {"line":7} <nil>
}

// CreateFrom leaves no file if the content cannot be written, and never replaces an existing file.
func TestCreateFromIsAllOrNothing(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "f")
	failed := errors.New("failed")
	err := atomicfile.CreateFrom(path, func(w io.Writer) error {
		if _, err := io.WriteString(w, "a part"); err != nil {
			return err
		}
		return failed
	})
	if !errors.Is(err, failed) {
		t.Errorf("CreateFrom(failing writer) = %v, want the writer's error", err)
	}
	if entries, err := os.ReadDir(dir); err != nil || len(entries) != 0 {
		t.Errorf("ReadDir after the failure = %v, %v; want no files", entries, err)
	}

	write := func(text string) error {
		return atomicfile.CreateFrom(path, func(w io.Writer) error {
			_, err := io.WriteString(w, text)
			return err
		})
	}
	if err := write("first"); err != nil {
		t.Fatal(err)
	}
	if err := write("second"); !errors.Is(err, os.ErrExist) {
		t.Errorf("CreateFrom(existing file) = %v, want ErrExist", err)
	}
	if b, err := os.ReadFile(path); err != nil || string(b) != "first" {
		t.Errorf("ReadFile() = %q, %v; want \"first\"", b, err)
	}
}

// Rewrite keeps the mode of a file, whoever calls it. A new file gets mode 0600.
func TestRewriteKeepsMode(t *testing.T) {
	path := filepath.Join(t.TempDir(), "secret")
	for i, mode := range []os.FileMode{0o600, 0o644, 0o660, 0o604} {
		if i > 0 {
			if err := os.Chmod(path, mode); err != nil {
				t.Fatal(err)
			}
		}
		if err := atomicfile.Rewrite(path, []byte("text")); err != nil {
			t.Fatal(err)
		}
		if info, err := os.Stat(path); err != nil || !modetest.Has(info, mode) {
			t.Errorf("Stat() after Rewrite = %v, %v; want mode %04o", info, err, mode)
		}
	}
}
