// Package fixedbytes reads examples of the bytes that one release writes and another reads. A round trip cannot protect
// such a format, because it still passes if the writer and the reader change together.
//
// A file of examples is text. A name stands at the margin, and its bytes follow on indented lines, in hex:
//
//	# A comment runs to the end of its line.
//	greeting
//		02 6869  # white space only groups the bytes
//		00*14    # fourteen zeros
//
// The last release writes these bytes, so an example is never changed, and nothing here writes to a file. A new form
// gets a new example. The old one stays while the last release sends it, and for good if any release has stored it.
package fixedbytes

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// File is a parsed file of examples.
type File struct {
	path     string
	examples map[string][]byte
}

// Read reads a file of examples, or ends the test.
func Read(t testing.TB, path string) *File {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}

	examples, err := parse(string(text))
	if err != nil {
		t.Fatalf("%s: %v", path, err)
	}
	return &File{path, examples}
}

// Names returns the sorted names of the examples.
func (f *File) Names() []string { return slices.Sorted(maps.Keys(f.examples)) }

// Has reports whether there is an example with this name.
func (f *File) Has(name string) bool {
	_, ok := f.examples[name]
	return ok
}

// Bytes returns a copy of an example. It ends the test if there is none with this name.
func (f *File) Bytes(t testing.TB, name string) []byte {
	t.Helper()
	if !f.Has(name) {
		t.Fatalf("%s has no example %q", f.path, name)
	}
	return bytes.Clone(f.examples[name])
}

// Check fails the test unless got, which today's code has written, equals the named example. If there is no such
// example, the failure has the lines to add.
func (f *File) Check(t testing.TB, name string, got []byte) {
	t.Helper()
	want, ok := f.examples[name]
	if !ok {
		t.Errorf("%s has no example %q. If the format is new, add:\n%s\n%s", f.path, name, name, format(got))
		return
	}

	if !bytes.Equal(got, want) {
		at := 0
		for at < min(len(got), len(want)) && got[at] == want[at] {
			at++
		}
		t.Errorf("%s differs from %s at byte %d. Other releases rely on that example, so do not change it.\n"+
			"written:\n%swant:\n%s", name, f.path, at, format(got), format(want))
	}
}

// CheckNames fails the test if the file has an example that is not among the names in used. Such an example would
// protect nothing.
func (f *File) CheckNames(t testing.TB, used []string) {
	t.Helper()
	for _, name := range f.Names() {
		if !slices.Contains(used, name) {
			t.Errorf("%s has the example %q, want a test that reads it", f.path, name)
		}
	}
}

func parse(text string) (map[string][]byte, error) {
	examples := map[string][]byte{}
	name := ""
	for i, line := range strings.Split(text, "\n") {
		line, _, _ = strings.Cut(line, "#")
		words := strings.Fields(line)
		if len(words) == 0 {
			continue
		}

		if indented := line[0] == '\t' || line[0] == ' '; !indented {
			name = words[0]
			if len(words) > 1 || examples[name] != nil {
				return nil, fmt.Errorf("line %d: want a new name, alone on its line", i+1)
			}
			examples[name] = []byte{}
			continue
		}

		for _, word := range words {
			b, ok := parseWord(word)
			if !ok || name == "" {
				return nil, fmt.Errorf("line %d: %q: want hex digits below a name", i+1, word)
			}
			examples[name] = append(examples[name], b...)
		}
	}
	return examples, nil
}

// parseWord decodes hex digits, which a star and a number of repetitions may follow.
func parseWord(word string) (_ []byte, ok bool) {
	digits, times, repeated := strings.Cut(word, "*")
	b, err := hex.DecodeString(digits)
	if err != nil || !repeated {
		return b, err == nil
	}

	n, err := strconv.ParseUint(times, 10, 16)
	return bytes.Repeat(b, int(n)), err == nil
}

// format returns b as the indented lines of an example.
func format(b []byte) string {
	const lineBytes = 32
	var text strings.Builder
	for len(b) > 0 {
		n := len(b) - len(bytes.TrimLeft(b, "\x00"))
		if n >= lineBytes {
			fmt.Fprintf(&text, "\t00*%d\n", n)
		} else {
			n = min(len(b), lineBytes)
			fmt.Fprintf(&text, "\t% x\n", b[:n])
		}
		b = b[n:]
	}
	return text.String()
}
