package audit

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Limits of [Log.Search].
const (
	MaxFound         = 1000      // lines in one result
	maxSearchBytes   = 64 << 20  // bytes that one call reads
	searchChunkBytes = 256 << 10 // bytes that are read at once
	// maxTimeDisorder bounds how far timestamps can be out of order in a file. A line gets its timestamp before it is
	// queued, so a line that waits for room in the queue can be written after newer ones.
	maxTimeDisorder = time.Minute
)

// Query selects lines for [Log.Search]. Empty fields select every line.
type Query struct {
	From, Until time.Time  // From <= time < Until
	Who         string     // a case-insensitive substring of the caller's name
	Outcomes    []string   // the outcome must be one of these
	Matches     [][16]byte // the line's Event.Match or Event.About must have one of these hashes
	Before      Mark       // only lines before this position; see Found.Next
	Most        int        // maximum number of lines to return; MaxFound if 0 or above MaxFound
}

// Found is the result of a [Query].
type Found struct {
	Entries []Entry // the newest first
	// Next is the position at which to continue the search. It is zero if no older line could match. Entries may be
	// short or even empty while Next is set, because one call reads a limited number of bytes.
	Next Mark
	Back time.Time // time of the oldest line that was looked at; zero if there was none
}

// Entry is a line that was found.
type Entry struct {
	Time time.Time
	At   Mark   // the position just before the line; usable as Query.Before
	Line string // JSON, as it is in the file, without the line end
}

// Mark is a position between two lines. It stays valid while lines are added and files are removed. The zero Mark is
// the end of the log.
type Mark struct {
	File   uint64 // number of the file's first line
	Offset int64
}

// IsZero reports whether m is the zero Mark.
func (m Mark) IsZero() bool { return m == Mark{} }

// String returns the form that [ParseMark] reads.
func (m Mark) String() string { return fmt.Sprintf("%d-%d", m.File, m.Offset) }

// ParseMark parses a Mark. The empty string is the zero Mark. Errors match [ErrInvalid].
func ParseMark(text string) (m Mark, err error) {
	if text == "" {
		return m, nil
	}
	file, offset, _ := strings.Cut(text, "-")
	var err2 error
	m.File, err = strconv.ParseUint(file, 10, 64)
	m.Offset, err2 = strconv.ParseInt(offset, 10, 64)
	if err != nil || err2 != nil || m.File == 0 || m.Offset < 0 {
		return Mark{}, fmt.Errorf("%w: a position in the audit log must be two numbers with a dash between them",
			ErrInvalid)
	}
	return m, nil
}

// Search returns the newest lines that match a query. It reads the files backwards, is safe during writes and rotation,
// and skips "begin" and "torn" lines. It does not verify the chain; see [Verify]. Errors come from ctx and from the
// file system.
func (l *Log) Search(ctx context.Context, q Query) (Found, error) {
	names, err := l.fileNames()
	if err != nil {
		return Found{}, fmt.Errorf("audit: %w", err)
	}
	slices.Reverse(names)

	s := newSearch(q)
	for _, name := range names {
		number, err := strconv.ParseUint(strings.TrimSuffix(strings.TrimPrefix(name, filePrefix), fileSuffix), 10, 64)
		if err != nil || !q.Before.IsZero() && number > q.Before.File {
			continue
		}
		if err := s.scanFile(ctx, l, name, number); err != nil {
			return Found{}, fmt.Errorf("audit: %w", err)
		}
		if s.done {
			break
		}
	}
	return s.found, nil
}

// search is the state of a call of [Log.Search].
type search struct {
	Query
	// from and until are Query.From and Query.Until in timeFormat, in which times can be compared as strings.
	from, until  string
	stopBefore   string // the backward scan stops at the first line that is older than this time
	wantedHashes map[string]bool
	found        Found
	bytesLeft    int64 // bytes that may still be read
	done         bool

	starts   []int    // of the lines of the current chunk
	rejected [][]byte // lines of this chunk that do not match and that found.Back does not cover yet, the last first
	back     string   // found.Back in timeFormat

	lastCaller         string
	lastCallerMayMatch bool
}

func newSearch(q Query) *search {
	s := &search{Query: q, bytesLeft: maxSearchBytes, wantedHashes: map[string]bool{}}
	if s.Most <= 0 || s.Most > MaxFound {
		s.Most = MaxFound
	}
	s.Who = strings.ToLower(s.Who)
	if !q.From.IsZero() {
		s.from = q.From.UTC().Format(timeFormat)
		s.stopBefore = q.From.Add(-maxTimeDisorder).UTC().Format(timeFormat)
	}
	if !q.Until.IsZero() {
		s.until = q.Until.UTC().Format(timeFormat)
	}
	for _, m := range q.Matches {
		s.wantedHashes[hex.EncodeToString(m[:])] = true
	}
	return s
}

// scanFile searches one file, from the end or from Query.Before.
func (s *search) scanFile(ctx context.Context, l *Log, name string, number uint64) error {
	f, err := l.cfg.FS.Open(l.path(name), false)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // it was removed in the meantime
	}
	if err != nil {
		return err
	}
	defer f.Close()

	end, err := f.Size()
	if err != nil {
		return err
	}
	if s.Before.File == number {
		end = min(end, s.Before.Offset)
	}

	// The time of the first line tells whether the file can be skipped.
	if s.until != "" {
		head := make([]byte, min(end, 1024))
		if _, err := f.ReadAt(head, 0); err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		s.bytesLeft -= int64(len(head))
		if string(timeText(head)) >= s.until {
			return nil // the whole file is newer
		}
	}

	return eachChunkBackwards(ctx, f, end, func(lines []byte, at int64) (more bool) {
		s.scanChunk(lines, Mark{number, at})
		return !s.done
	})
}

// scanChunk searches whole lines that begin at a position, the last line first.
func (s *search) scanChunk(lines []byte, at Mark) {
	defer s.settleRejected()

	// Only a search forwards uses vector instructions.
	s.starts = s.starts[:0]
	for start := 0; start < len(lines); start += bytes.IndexByte(lines[start:], '\n') + 1 {
		s.starts = append(s.starts, start)
	}

	for _, start := range slices.Backward(s.starts) {
		s.bytesLeft -= int64(len(lines) - start)
		if s.bytesLeft < 0 {
			s.done = true
			s.found.Next = Mark{at.File, at.Offset + int64(len(lines))}
			return
		}
		s.scanLine(lines[start:len(lines)-1], Mark{at.File, at.Offset + int64(start)})
		if s.done {
			return
		}
		lines = lines[:start]
	}
}

// scanLine adds the line b to the result if it matches the query. It sets s.done if the search is over.
func (s *search) scanLine(b []byte, at Mark) {
	when := timeText(b)
	if string(when) < s.stopBefore {
		_, s.done = parseLine(b)
		return
	}
	if string(when) < s.from || s.until != "" && string(when) >= s.until || !s.mayMatch(b) {
		s.rejected = append(s.rejected, b)
		return
	}

	l, t, ok := s.visit(b)
	if !ok || string(l.event) == "begin" || string(l.event) == "torn" || !s.matchesExactly(l.content) {
		return
	}
	if len(s.found.Entries) == s.Most {
		s.found.Next = Mark{at.File, at.Offset + int64(len(b)) + 1}
		s.done = true
		return
	}
	s.found.Entries = append(s.found.Entries, Entry{Time: t, At: at, Line: string(b)})
}

// visit parses a line, and moves found.Back to its time if that is older. ok is false if the file was tampered with,
// which Verify reports.
func (s *search) visit(b []byte) (l line, t time.Time, ok bool) {
	l, ok = parseLine(b)
	if !ok {
		return l, t, false
	}
	when := string(timeText(l.content))
	t, err := time.Parse(timeFormat, when)
	if err == nil && (s.back == "" || when < s.back) {
		s.found.Back, s.back = t, when
	}
	return l, t, err == nil
}

// settleRejected lets found.Back cover the rejected lines. Parsing a line costs several times more than rejecting it.
// In the order of the file the oldest comes first, and then the others need no parsing.
func (s *search) settleRejected() {
	for _, b := range slices.Backward(s.rejected) {
		if s.back == "" || string(timeText(b)) < s.back {
			s.visit(b)
		}
	}
	s.rejected = s.rejected[:0]
}

// mayMatch is a prefilter that rejects most non-matching lines without decoding JSON, which is slow. Quotes inside
// strings are escaped, so searching for a quoted key cannot match inside a value. It can match a key of the nested
// "values" object if the line has no such top-level key; matchesExactly then rejects the line.
func (s *search) mayMatch(b []byte) bool {
	if s.Who != "" && !s.mayMatchCaller(firstString(b, `,"who":"`, 'w')) ||
		len(s.wantedHashes) > 0 && !s.wantedHashes[string(firstString(b, `,"match":"`, 'm'))] && !s.matchesAbout(b) {
		return false
	}
	if len(s.Outcomes) == 0 {
		return true
	}

	const key = `,"outcome":"`
	for rest := after(b, key, 'u'); rest != nil; rest = after(rest, key, 'u') {
		outcome := untilQuote(rest)
		if slices.ContainsFunc(s.Outcomes, func(o string) bool { return o == string(outcome) }) {
			return true
		}
	}
	return false
}

// matchesAbout reports whether the line's "about" array contains one of the hashes in Query.Matches.
func (s *search) matchesAbout(b []byte) bool {
	list, _, _ := bytes.Cut(after(b, `,"about":["`, '['), []byte(`"]`))
	for id := range bytes.SplitSeq(list, []byte(`","`)) {
		if s.wantedHashes[string(id)] {
			return true
		}
	}
	return false
}

// mayMatchCaller reports whether a caller's name, still JSON-escaped, may contain Query.Who.
func (s *search) mayMatchCaller(written []byte) bool {
	if string(written) != s.lastCaller { // most lines have the caller of their neighbour
		s.lastCaller = string(written)
		s.lastCallerMayMatch = strings.Contains(s.lastCaller, `\`) ||
			strings.Contains(strings.ToLower(s.lastCaller), s.Who)
	}
	return s.lastCallerMayMatch
}

// after returns what follows the first key in b, or nil. rare is a byte of key that a line has seldom. bytes.Index
// would look for the first byte, and stop at each comma.
func after(b []byte, key string, rare byte) []byte {
	offset := strings.IndexByte(key, rare)
	for at := 0; at+len(key) <= len(b); at++ {
		skip := bytes.IndexByte(b[at+offset:], rare)
		if skip < 0 {
			break
		}
		at += skip
		if end := at + len(key); end <= len(b) && string(b[at:end]) == key {
			return b[end:]
		}
	}
	return nil
}

// firstString returns the string that follows the first key in b, still JSON-escaped and only up to an escaped quote.
func firstString(b []byte, key string, rare byte) []byte { return untilQuote(after(b, key, rare)) }

func untilQuote(b []byte) []byte {
	text, _, _ := bytes.Cut(b, []byte{'"'})
	return text
}

// matchesExactly decodes a line and reports whether it matches the query's caller, outcomes and fingerprints.
func (s *search) matchesExactly(content []byte) bool {
	var l struct {
		Who, Outcome, Match string
		About               []string
	}
	return json.Unmarshal(append(slices.Clone(content), '}'), &l) == nil &&
		(s.Who == "" || strings.Contains(strings.ToLower(l.Who), s.Who)) &&
		(len(s.Outcomes) == 0 || slices.Contains(s.Outcomes, l.Outcome)) &&
		(len(s.wantedHashes) == 0 || s.wantedHashes[l.Match] ||
			slices.ContainsFunc(l.About, func(id string) bool { return s.wantedHashes[id] }))
}

// timeText returns the time of a line as written, or nil.
func timeText(b []byte) []byte {
	rest := after(b, `","time":"`, 'm')
	if len(rest) < len(timeFormat) {
		return nil
	}
	return rest[:len(timeFormat)]
}

// eachChunkBackwards calls fn with the lines that end before the offset end, many at a time and the last ones first,
// until fn returns false. lines ends with a newline and is valid only during the call, and at is its offset. An
// incomplete last line is skipped: it is still being written, or was torn by a crash.
func eachChunkBackwards(ctx context.Context, f io.ReaderAt, end int64, fn func(lines []byte, at int64) bool) error {
	var b []byte // bytes from offset at that were read but not yet passed to fn
	at := end
	first := true
	for at > 0 {
		if err := ctx.Err(); err != nil {
			return err
		}

		n, held := int(min(at, searchChunkBytes)), len(b)
		at -= int64(n)
		b = slices.Grow(b, n)[:n+held]
		copy(b[n:], b[:held])
		read, err := f.ReadAt(b[:n], at)
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		clear(b[read:n]) // the file has been cut meanwhile, and the buffer has lines of the previous chunk
		if first {
			b = b[:bytes.LastIndexByte(b, '\n')+1]
			first = len(b) == 0
		}

		start := 0
		if at > 0 { // the beginning of the first line is still to be read
			start = bytes.IndexByte(b, '\n') + 1
		}
		if !fn(b[start:], at+int64(start)) {
			return nil
		}
		b = b[:start]
		if len(b) > maxLineBytes {
			// This is too long to be an audit line. Drop all but its newline, and go on to the lines before it.
			b = append(b[:0], '\n')
		}
	}
	return nil
}
