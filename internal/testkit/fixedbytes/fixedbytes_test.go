package fixedbytes

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// Comments, white space and the line endings of Windows do not change an example, and an example may be empty.
func TestOnlyNamesAndHexCount(t *testing.T) {
	const text = "# about the file\n\ngreeting # a name\n\t02 6869 # hi\n\n  00*3\nempty\n"
	want := map[string][]byte{"greeting": {2, 'h', 'i', 0, 0, 0}, "empty": {}}

	for _, text := range []string{text, strings.ReplaceAll(text, "\n", "\r\n")} {
		if got, err := parse(text); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("parse(%q) = %v, %v; want %v", text, got, err, want)
		}
	}
}

// A slip in a file is an error, and does not silently give other bytes.
func TestMalformedFileIsRefused(t *testing.T) {
	for _, text := range []string{"\t00", "a\na", "a 00", "a\n\t0", "a\n\txy", "a\n\t00*", "a\n\t00*-1"} {
		if got, err := parse(text); err == nil {
			t.Errorf("parse(%q) = %v, nil; want an error", text, got)
		}
	}
}

// failures records the errors of a test in place of failing it.
type failures struct {
	testing.TB
	messages []string
}

func (f *failures) Errorf(format string, args ...any) {
	f.messages = append(f.messages, fmt.Sprintf(format, args...))
}

// Check accepts only the exact bytes of an example.
func TestCheckNeedsExactBytes(t *testing.T) {
	file := &File{examples: map[string][]byte{"a": []byte("abc")}}
	for written, want := range map[string]int{"abc": 0, "abd": 1, "ab": 1, "abcd": 1, "": 1} {
		f := &failures{TB: t}
		file.Check(f, "a", []byte(written))
		if len(f.messages) != want {
			t.Errorf("Check(%q) reported %q, want %d failures", written, f.messages, want)
		}
	}
}

// The failure for a missing example has lines that can be pasted into the file.
func TestMissingExampleIsPrinted(t *testing.T) {
	written := slices.Concat([]byte("head"), make([]byte, 100), []byte("tail"))
	f := &failures{TB: t}
	new(File).Check(f, "new", written)

	_, lines, _ := strings.Cut(strings.Join(f.messages, ""), "add:\n")
	if got, err := parse(lines); err != nil || !bytes.Equal(got["new"], written) {
		t.Errorf("parse(%q) = %x, %v; want the example new with %x", lines, got, err, written)
	}
}

// An example that no test names is reported.
func TestUnusedExampleIsReported(t *testing.T) {
	file := &File{examples: map[string][]byte{"used": {}, "forgotten": {}}}
	f := &failures{TB: t}
	file.CheckNames(f, []string{"used"})
	if len(f.messages) != 1 || !strings.Contains(f.messages[0], "forgotten") {
		t.Errorf("CheckNames() reported %q, want only the example forgotten", f.messages)
	}
}

// Kinds finds the constants of one type in all declarations, also those that repeat an expression with iota.
func TestKindsAreReadFromSource(t *testing.T) {
	const source = `package p
		import "time"
		type kind byte
		const (first kind = iota + 1; second)
		const late, other, pause = kind(9), 4, time.Second`
	t.Chdir(t.TempDir())
	if err := os.WriteFile("p.go", []byte(source), 0o600); err != nil {
		t.Fatal(err)
	}

	want := map[string]int{"first": 1, "second": 2, "late": 9}
	if got := Kinds(t, "kind"); !maps.Equal(got, want) {
		t.Errorf("Kinds() = %v, want %v", got, want)
	}
}
