package audit

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// Report is the result of [Verify].
type Report struct {
	Files int
	Lines uint64
	Bytes int64
	Nodes []string // nodes that have written the files; more than one if files were moved
	First Head     // the beginning of the remaining chain
	Last  Head     // the end of the chain
	From  time.Time
	Until time.Time
	Lost  uint64 // lines that could not be written, according to the chain
	// Torn lists the partial lines that interrupted writes have left. They do not break the chain, because the next
	// valid line records their size and hash.
	Torn    []Place
	Open    int64  // bytes of an incomplete line at the end: a write is under way, or a crash has interrupted it
	Missing *Head  // the line that Verify was told to expect (its anchor), if the chain lacks it
	Break   *Place // the first line that breaks the chain; nil if none does
}

// Whole reports whether the chain is intact and contains the anchor line that was passed to [Verify], if any.
func (r *Report) Whole() bool { return r.Break == nil && r.Missing == nil }

// JSON returns the value that "revokd audit verify" encodes for scripts. Its lists are never null.
func (r *Report) JSON() any {
	return struct {
		Whole   bool      `json:"whole"`
		Files   int       `json:"files"`
		Lines   uint64    `json:"lines"`
		Bytes   int64     `json:"bytes"`
		Nodes   []string  `json:"nodes"`
		First   uint64    `json:"firstLine"`
		Last    uint64    `json:"lastLine"`
		Head    Head      `json:"head,omitzero"`
		From    time.Time `json:"from,omitzero"`
		Until   time.Time `json:"until,omitzero"`
		Lost    uint64    `json:"lostLines"`
		Open    int64     `json:"openBytes"`
		Torn    []Place   `json:"torn"`
		Break   *Place    `json:"break,omitempty"`
		Missing *Head     `json:"missingHead,omitempty"`
	}{
		r.Whole(), r.Files, r.Lines, r.Bytes, append([]string{}, r.Nodes...), r.First.N, r.Last.N, r.Last,
		r.From, r.Until, r.Lost, r.Open, append([]Place{}, r.Torn...), r.Break, r.Missing,
	}
}

// Place is a line in a file. Lines are counted from 1.
type Place struct {
	File   string `json:"file"`
	Line   int    `json:"line"`
	Reason string `json:"reason"`
}

func (p Place) String() string { return fmt.Sprintf("%s:%d: %s", p.File, p.Line, p.Reason) }

// maxReported is the maximum length of Report.Torn and Report.Nodes.
const maxReported = 1000

// Files returns the audit files in paths (files or directories), oldest first. If none, the error matches [ErrInvalid].
func Files(paths []string) ([]string, error) {
	var files []string
	for _, p := range paths {
		info, err := os.Stat(p)
		if err != nil {
			return nil, err
		}
		if !info.IsDir() {
			files = append(files, p)
			continue
		}
		entries, err := os.ReadDir(p)
		if err != nil {
			return nil, err
		}
		for _, e := range entries {
			if isAuditFile(e.Name()) {
				files = append(files, filepath.Join(p, e.Name()))
			}
		}
	}
	if len(files) == 0 {
		return nil, fmt.Errorf("%w: there are no audit files (audit-*.jsonl)", ErrInvalid)
	}
	slices.SortStableFunc(files, func(a, b string) int { return compareFileNames(filepath.Base(a), filepath.Base(b)) })
	return slices.Compact(files), nil
}

// Verify reads the files of one chain in order and checks each line's hash against the previous line. It cannot check
// anything before the first line. keys are the keys that the chain may use. If anchor is not nil, the chain must
// contain it. The files may be in use. Verify stops at the first line that breaks the chain; the report then names that
// line, and the error is nil.
func Verify(ctx context.Context, files []string, keys []Key, anchor *Head) (Report, error) {
	v := newVerifier(keys, anchor)
	for i, name := range files {
		f, err := os.Open(name)
		if err != nil {
			return v.report, err
		}
		err = v.verifyFile(ctx, name, f, i == len(files)-1)
		f.Close()
		if err != nil || v.report.Break != nil {
			return v.report, err
		}
	}
	v.verifyEnd()
	return v.report, nil
}

// verifier is the state of a call of [Verify].
type verifier struct {
	report      Report
	hashers     map[string]*lineHasher // hashers by key id; "" is plain SHA-256
	anchor      *Head                  // a line that the chain must contain; may be nil
	anchorFound bool                   // the chain has a line with the number and hash of anchor

	lines     *lineReader // reader of the current file, with a buffer for the longest line
	chain     chain
	malformed *malformedRun // malformed bytes since the last valid line; nil if none
}

// malformedRun is a run of malformed lines. It breaks the chain unless the next valid line states its size and SHA-256.
type malformedRun struct {
	start        Place  // the first malformed line
	lastFile     string // the file of the last malformed line
	bytes        int64
	h            hash.Hash
	unterminated bool // the run does not end with a newline
	lines        int
}

func newVerifier(keys []Key, anchor *Head) *verifier {
	v := &verifier{hashers: map[string]*lineHasher{"": newLineHasher(Key{})}, anchor: anchor, lines: newLineReader(nil)}
	for _, k := range keys {
		if k.secret != "" {
			v.hashers[k.ID()] = newLineHasher(k)
		}
	}
	return v
}

// reportBreak reports that the line with this number in file breaks the chain.
func (v *verifier) reportBreak(file string, number int, format string, args ...any) {
	v.report.Break = &Place{file, number, fmt.Sprintf(format, args...)}
}

// verifyFile verifies the lines of one file. last says that it is the newest file, which may still be empty.
func (v *verifier) verifyFile(ctx context.Context, name string, r io.Reader, last bool) error {
	v.report.Files++
	lines := v.lines
	lines.r.Reset(r)

	first := true // no valid line of the file was found yet
	for number := 1; ; number++ {
		if number%4096 == 0 && ctx.Err() != nil {
			return ctx.Err()
		}
		b, whole, err := lines.next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		v.report.Bytes += int64(len(b))
		if whole {
			v.report.Bytes++
		}

		l, ok := parseLine(b)
		if !ok || !whole {
			v.addMalformed(name, number, b, whole)
			continue
		}
		v.verifyLine(name, number, &l, first)
		if v.report.Break != nil {
			return nil
		}
		first = false
	}

	if first && !last && v.malformed == nil {
		v.reportBreak(name, 1, "the file is empty")
	}
	return nil
}

// addMalformed adds b to the current run of malformed lines. whole says that a newline followed b.
func (v *verifier) addMalformed(name string, number int, b []byte, whole bool) {
	if v.malformed == nil {
		v.malformed = &malformedRun{start: Place{name, number, ""}, h: sha256.New()}
	} else if v.malformed.unterminated && v.malformed.lastFile != name {
		v.malformed.addNewline()
	}
	v.malformed.lastFile = name
	v.malformed.h.Write(b)
	v.malformed.bytes += int64(len(b))
	v.malformed.lines++
	v.malformed.unterminated = !whole
	if whole {
		v.malformed.addNewline()
	}
}

// addNewline adds a newline to the run's size and hash.
func (j *malformedRun) addNewline() {
	j.h.Write([]byte{'\n'})
	j.bytes++
	j.unterminated = false
}

// verifyLine verifies a well-formed line and adds it to the report. first says that it is the first such line of its
// file.
func (v *verifier) verifyLine(name string, number int, l *line, first bool) {
	var s controlLine
	event := string(l.event)
	switch event {
	case "begin", "torn", "lost":
		var err error
		if s, err = l.decodeControl(); err != nil {
			v.reportBreak(name, number, "the line is not valid JSON")
			return
		}
	default:
		if first {
			v.reportBreak(name, number, "the file does not begin with a begin line: earlier lines were removed")
			return
		}
	}

	if event == "begin" && !v.verifyBegin(name, number, l, &s, first) {
		return
	}
	if v.chain.hasher == nil {
		v.reportBreak(name, number, "the file does not begin with a begin line: earlier lines were removed")
		return
	}
	if !v.verifyTorn(name, number, &s) {
		return
	}

	// The number and the hash must continue the chain.
	switch {
	case l.n > v.chain.n+1:
		v.reportBreak(name, number,
			"lines are missing before this one: its number is %d, and that of the line before %d", l.n, v.chain.n)
		return
	case l.n <= v.chain.n:
		v.reportBreak(name, number,
			"the number of this line is %d, and that of the line before %d: it was moved or inserted", l.n, v.chain.n)
		return
	}
	v.chain.hasher.hash(&v.chain.sum, l.content)
	if v.chain.sum != l.hash {
		v.reportBreak(name, number, "the hash does not fit: this line was changed, or the line before and its hash")
		return
	}
	v.chain.n = l.n

	head := Head{l.n, l.hash}
	if v.report.Lines == 0 {
		v.report.First = head
	}
	v.report.Last = head
	v.report.Lines++
	if v.anchor != nil && *v.anchor == head {
		v.anchorFound = true
	}
	if event == "lost" {
		v.report.Lost += s.Count
	}
	if event == "begin" {
		if v.report.From.IsZero() {
			v.report.From = s.Time
		}
		if !slices.Contains(v.report.Nodes, s.Node) && len(v.report.Nodes) < maxReported {
			v.report.Nodes = append(v.report.Nodes, s.Node)
		}
	}
	if t, ok := lineTime(l.content); ok {
		v.report.Until = t
	}
}

// verifyBegin reports whether the "begin" line l, decoded in s, continues the chain of the previous file, and selects
// the hash algorithm and key that it names. first says that l is the first well-formed line of its file.
func (v *verifier) verifyBegin(name string, number int, l *line, s *controlLine, first bool) bool {
	if !first {
		v.reportBreak(name, number, "a begin line is in the middle of a file: files were joined, or lines were removed")
		return false
	}
	if s.Format != 1 {
		v.reportBreak(name, number, "format %d: this program reads format 1", s.Format)
		return false
	}

	sl := v.hashers[s.Key]
	switch {
	case s.Seal != plainAlgorithm && s.Seal != keyedAlgorithm || s.Seal == plainAlgorithm && s.Key != "":
		v.reportBreak(name, number, "the line has a kind of hash that this program does not know")
		return false
	case sl == nil || s.Seal == keyedAlgorithm && s.Key == "":
		v.reportBreak(name, number, "the line was sealed with the key %s, which is missing here", truncateKeyID(s.Key))
		return false
	}

	var prev [32]byte
	if b, err := hex.DecodeString(s.Prev); err != nil || copy(prev[:], b) != len(prev) || len(b) != len(prev) {
		v.reportBreak(name, number, "the line does not say what the last line before it was")
		return false
	}
	if v.chain.hasher == nil { // this is the oldest file, so there is no previous hash to compare prev with
		v.chain.n, v.chain.sum = l.n-1, prev
	} else if l.n == v.chain.n+1 && prev != v.chain.sum {
		v.reportBreak(name, number, "the file before has another end than when this file was begun")
		return false
	}
	v.chain.hasher = sl
	return true
}

func truncateKeyID(s string) string { return s[:min(len(s), 64)] }

// verifyTorn reports whether the line s accounts for exactly the malformed bytes before it, by size and SHA-256. If
// not, it records a break.
func (v *verifier) verifyTorn(name string, number int, s *controlLine) bool {
	j := v.malformed
	v.malformed = nil
	if j == nil {
		if s.Torn != 0 {
			v.reportBreak(name, number, "the line describes torn bytes that are not before it")
			return false
		}
		return true
	}

	if j.unterminated {
		j.addNewline()
	}
	if s.Torn != j.bytes || s.Sum != hex.EncodeToString(j.h.Sum(nil)) {
		v.reportBreak(j.start.File, j.start.Line, "this is not a line of an audit log, and no later line describes it")
		return false
	}

	j.start.Reason = fmt.Sprintf("%d bytes are left from lines that a crash or a full disk has interrupted. "+
		"They were never acknowledged", j.bytes)
	if len(v.report.Torn) < maxReported {
		v.report.Torn = append(v.report.Torn, j.start)
	}
	return true
}

// verifyEnd runs after the last file. It checks that at most one unfinished line follows the last valid one, and that
// the chain contained the expected line v.anchor, if any.
func (v *verifier) verifyEnd() {
	if j := v.malformed; j != nil {
		if j.lines > 1 || !j.unterminated {
			v.reportBreak(j.start.File, j.start.Line, "this is not a line of an audit log")
			return
		}
		v.report.Open = j.bytes
	}
	if v.anchor != nil && !v.anchorFound {
		v.report.Missing = v.anchor
	}
}

// lineTime returns the time of a line, which is its third member.
func lineTime(content []byte) (time.Time, bool) {
	_, rest, ok := bytes.Cut(content, []byte(`","time":"`))
	if !ok || len(rest) < len(timeFormat) {
		return time.Time{}, false
	}
	t, err := time.Parse(timeFormat, string(rest[:len(timeFormat)]))
	return t, err == nil
}

// lineReader reads lines of up to maxLineBytes bytes. It returns longer lines in pieces that are marked as incomplete.
type lineReader struct{ r *bufio.Reader }

func newLineReader(r io.Reader) *lineReader {
	return &lineReader{bufio.NewReaderSize(r, maxLineBytes+1)}
}

// next returns a line without its newline. whole is false if there was none. b is valid until the next call.
func (l *lineReader) next() (b []byte, whole bool, err error) {
	b, err = l.r.ReadSlice('\n')
	switch {
	case err == nil:
		return b[:len(b)-1], true, nil
	case errors.Is(err, bufio.ErrBufferFull), errors.Is(err, io.EOF) && len(b) > 0:
		return b, false, nil
	}
	return nil, false, err
}
