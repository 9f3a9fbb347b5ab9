package audit

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/shared/clock/clocktest"
	"github.com/revokd/revokd/internal/testkit/alloctest"
)

// twoFileChain returns the names and contents of two audit files. They have 4 and 3 lines, including their begin lines.
func twoFileChain(t testing.TB) (names []string, files [][]byte) {
	t.Helper()
	m := newMemFS()
	l := openAndRun(t, Config{Dir: "d", FS: m, Clock: clocktest.New(start), Node: "n1"})
	l.appendEvents(t, 0, 3)
	l.shutDown(t)
	l = openAndRun(t, Config{Dir: "d", FS: m, Clock: clocktest.New(start.Add(DefaultFileAge)), Node: "n1"})
	l.appendEvents(t, 3, 5)
	l.shutDown(t)

	for name := range m.files {
		names = append(names, strings.TrimPrefix(name, "d/"))
	}
	slices.SortFunc(names, compareFileNames)
	for _, name := range names {
		files = append(files, m.files["d/"+name].data)
	}
	if len(files) != 2 {
		t.Fatalf("the log has the files %v, want 2", names)
	}
	return names, files
}

func verifyContents(t testing.TB, names []string, files [][]byte) Report {
	t.Helper()
	return verifyWith(t, newVerifier(nil, nil), names, files)
}

func verifyWith(t testing.TB, v *verifier, names []string, files [][]byte) Report {
	t.Helper()
	for i, b := range files {
		if err := v.verifyFile(t.Context(), names[i], bytes.NewReader(b), i == len(files)-1); err != nil {
			t.Fatal(err)
		}
		if v.report.Break != nil {
			return v.report
		}
	}
	v.verifyEnd()
	return v.report
}

// Verify notices if any single byte is changed, inserted or removed.
func TestVerifyDetectsAnyChangedByte(t *testing.T) {
	names, files := twoFileChain(t)
	if r := verifyContents(t, names, files); !r.Whole() || r.Open != 0 || r.Lines != 7 {
		t.Fatalf("Verify(unchanged files) = %+v, want an intact chain of 7 lines", r)
	}

	lines := newLineReader(nil) // shared, because allocating its megabyte takes longer than verifying the files
	for i := range files {
		for at := range files[i] {
			for what, changed := range map[string][]byte{
				"changed":  slices.Concat(files[i][:at], []byte{files[i][at] ^ 1}, files[i][at+1:]),
				"inserted": slices.Concat(files[i][:at], []byte{'0'}, files[i][at:]),
				"removed":  slices.Concat(files[i][:at], files[i][at+1:]),
			} {
				if bytes.Equal(changed, files[i]) {
					continue
				}
				all := slices.Clone(files)
				all[i] = changed
				v := &verifier{hashers: map[string]*lineHasher{"": newLineHasher(Key{})}, lines: lines}
				r := verifyWith(t, v, names, all)
				// Damage to the very last newline looks like a write in progress, and is reported as one.
				seemsInProgress := i == len(files)-1 && at >= len(changed)-1 && r.Open > 0
				if r.Whole() && !seemsInProgress {
					t.Fatalf("Verify with byte %d of file %d %s = %+v, want a break", at, i, what, r)
				}
			}
		}
	}
}

// Verify finds lines that were changed, removed, moved, repeated or inserted, and reports the file and the line.
func TestVerifyLocatesTampering(t *testing.T) {
	names, files := twoFileChain(t)
	// first and second hold the lines of the two files. join turns two such lists back into file contents.
	first, second := bytes.SplitAfter(files[0], []byte("\n")), bytes.SplitAfter(files[1], []byte("\n"))
	first, second = first[:len(first)-1], second[:len(second)-1]
	join := func(a, b [][]byte) [][]byte { return [][]byte{bytes.Join(a, nil), bytes.Join(b, nil)} }

	// forge returns a line that continues c with a valid hash. chainAfter returns the state of the chain after a line.
	forge := func(c chain, content string) []byte {
		c.hasher = newLineHasher(Key{})
		return c.appendLine(nil, []byte(content))
	}
	chainAfter := func(b []byte) (c chain) {
		l, ok := parseLine(bytes.TrimSuffix(b, []byte("\n")))
		if !ok {
			t.Fatalf("parseLine(%s) failed, want a valid line", b)
		}
		return chain{n: l.n, sum: l.hash}
	}

	for _, tc := range []struct {
		name  string
		files [][]byte
		want  string // how the reported break begins (file:line: reason); empty if there is none
	}{
		{
			"removed", join(slices.Delete(slices.Clone(first), 2, 3), second),
			names[0] + ":3: lines are missing before this one",
		},
		{"removed at the end of a file", join(first[:3], second), names[1] + ":1: lines are missing before this one"},
		{"removed at the beginning", join(first[1:], second), names[0] + ":1: the file does not begin"},
		{"removed at the beginning of the second", join(first, second[1:]), names[1] + ":1: the file does not begin"},
		{"removed at the very end", join(first, second[:2]), ""},
		{"the first file is removed", [][]byte{nil, files[1]}, names[0] + ":1: the file is empty"},
		{"moved", join([][]byte{first[0], first[2], first[1], first[3]}, second), names[0] + ":2: lines are missing"},
		{
			"repeated", join(slices.Insert(slices.Clone(first), 2, first[1]), second),
			names[0] + ":3: the number of this line is 2",
		},
		{
			"inserted", join(slices.Insert(slices.Clone(first), 2, []byte("{}\n")), second),
			names[0] + ":3: this is not a line of an audit log",
		},
		{
			"inserted at the end", join(first, append(slices.Clone(second), []byte("{}\n"))),
			names[1] + ":4: this is not a line of an audit log",
		},
		{"changed", join(replaceInLine(first, 1, "login", "other"), second), names[0] + ":2: the hash does not fit"},
		{
			"changed, with a recomputed hash",
			join(slices.Concat(first[:2], [][]byte{forge(chainAfter(first[1]), `,"event":"write"`)}, first[3:]),
				second), names[0] + ":4: the hash does not fit",
		},
		{
			"last line of a file changed, with a recomputed hash",
			join(slices.Concat(first[:3], [][]byte{forge(chainAfter(first[2]), `,"event":"write"`)}), second),
			names[1] + ":1: the file before has another end",
		},
		{
			"files concatenated",
			[][]byte{slices.Concat(files[0], files[1]), nil},
			names[0] + ":5: a begin line is in the middle",
		},
		{
			"torn line with a malformed time",
			join(append(slices.Clone(first),
				forge(chainAfter(first[3]), `,"event":"torn","time":"x","torn":4,"torn_sha256":"00"`)), second),
			names[0] + ":5: the line is not valid JSON",
		},
		{
			"torn bytes that are not there",
			join(append(slices.Clone(first),
				forge(chainAfter(first[3]), `,"event":"torn","torn":4,"torn_sha256":"00"`)), second),
			names[0] + ":5: the line describes torn bytes",
		},
		{"unknown format", [][]byte{forge(chain{}, `,"event":"begin","format":2`), nil}, names[0] + ":1: format 2"},
		{
			"unknown hash algorithm",
			[][]byte{forge(chain{}, `,"event":"begin","format":1,"seal":"rot13"`), nil},
			names[0] + ":1: the line has a kind of hash",
		},
		{
			"malformed hash of the previous file",
			[][]byte{forge(chain{}, `,"event":"begin","format":1,"seal":"sha256","prev":"00"`), nil},
			names[0] + ":1: the line does not say",
		},
		{"a write under way", [][]byte{files[0], slices.Concat(files[1], []byte(`{"n":8,"ev`))}, ""},
		{"not an audit", [][]byte{[]byte("hello\nworld\n"), nil}, names[0] + ":1: this is not a line"},
		{"a long line", [][]byte{bytes.Repeat([]byte("a"), 3<<20), files[1]}, names[0] + ":1: this is not a line"},
	} {
		if len(tc.files[1]) == 0 {
			tc.files = tc.files[:1]
		}
		r := verifyContents(t, names, tc.files)
		asExpected := r.Break == nil
		if tc.want != "" {
			asExpected = r.Break != nil && strings.HasPrefix(r.Break.String(), tc.want)
		}
		if !asExpected {
			t.Errorf("%s: Verify() reports the break %v, want %q", tc.name, r.Break, tc.want)
		}
	}

	// Verify notices lines that were removed at the very end only if it is given the number and hash of the former last
	// line.
	head := verifyContents(t, names, files).Last
	v := newVerifier(nil, &head)
	for i, b := range join(first, second[:2]) {
		if err := v.verifyFile(t.Context(), names[i], bytes.NewReader(b), i == 1); err != nil {
			t.Fatal(err)
		}
	}
	v.verifyEnd()
	if v.report.Missing == nil {
		t.Errorf("Verify(truncated chain, former head) = %+v, want Missing", v.report)
	}
}

func replaceInLine(lines [][]byte, i int, old, with string) [][]byte {
	lines = slices.Clone(lines)
	lines[i] = bytes.Replace(lines[i], []byte(old), []byte(with), 1)
	return lines
}

// Files returns only audit files, in the order of their numbers, and fails if there are none. Verify of the listed
// files fails if its context is canceled.
func TestFilesListsAuditFilesByNumber(t *testing.T) {
	dir := t.TempDir()
	if _, err := Files([]string{dir}); err == nil {
		t.Error("Files(empty directory) succeeded, want an error")
	}
	if _, err := Files([]string{filepath.Join(dir, "none")}); err == nil {
		t.Error("Files(missing directory) succeeded, want an error")
	}

	// The first two names are not those of audit files. The last number has a digit more than usual.
	for _, name := range []string{
		"audit-x.jsonl", "lock", "audit-0000000000000010.jsonl", "audit-0000000000000002.jsonl",
		"audit-10000000000000002.jsonl",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	files, err := Files([]string{dir})
	if err != nil || len(files) != 3 || !strings.Contains(files[0], "2.jsonl") || !strings.Contains(files[2], "-1000") {
		t.Errorf("Files() = %v, %v; want the numbers 2, 10 and 10000000000000002", files, err)
	}

	// The verification of these files can be canceled, if one is long enough for Verify to look at its context.
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := os.WriteFile(files[0], bytes.Repeat([]byte("\n"), 10_000), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Verify(ctx, files, nil, nil); err == nil {
		t.Error("Verify with a canceled context succeeded, want an error")
	}
}

// FuzzVerifyAudit checks that Verify never panics, and that a chain which it calls intact consists of well-formed lines
// with consecutive numbers.
//
//fuzz:executions 10000
func FuzzVerifyAudit(f *testing.F) {
	_, files := twoFileChain(f)
	f.Add(files[0], files[1])
	f.Add([]byte(nil), []byte(`{"n":1,"event":"begin"`))
	f.Add(slices.Concat(files[0], []byte("torn")), files[1])
	f.Fuzz(func(t *testing.T, a, b []byte) {
		var r Report
		limit := 40*(len(a)+len(b)) + 3<<20 // includes a buffer of a megabyte for each file
		alloctest.AtMost(t, limit, func() { r = verifyContents(t, []string{"a", "b"}, [][]byte{a, b}) })
		if !r.Whole() {
			return
		}

		lines := 0
		for _, text := range [][]byte{a, b} {
			for _, line := range bytes.Split(text, []byte("\n")) {
				if _, ok := parseLine(line); ok {
					lines++
				}
			}
		}
		if uint64(lines) < r.Lines || r.Last.N-r.First.N+1 != r.Lines && r.Lines > 0 {
			t.Errorf("Verify() = %+v, want at most %d lines with consecutive numbers", r, lines)
		}
		if end, err := readFileEnd(&memFile{fs: newMemFS(), data: b}); err != nil || end.size != int64(len(b)) {
			t.Errorf("readFileEnd() = %+v, %v; want size %d", end, err, len(b))
		}
	})
}
