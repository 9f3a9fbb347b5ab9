package audit

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/revokd/revokd/internal/journal"
)

// file is the file that is being written.
type file struct {
	journal.File
	size  int64
	began time.Time
}

const (
	filePrefix = "audit-"
	fileSuffix = ".jsonl"
)

func fileName(n uint64) string { return fmt.Sprintf("%s%016d%s", filePrefix, n, fileSuffix) }

func isAuditFile(name string) bool {
	number, ok := strings.CutPrefix(name, filePrefix)
	number, ok2 := strings.CutSuffix(number, fileSuffix)
	return ok && ok2 && len(number) >= 16 && strings.Trim(number, "0123456789") == ""
}

// compareFileNames orders audit file names by the number in them.
func compareFileNames(a, b string) int {
	if len(a) != len(b) {
		return len(a) - len(b)
	}
	return strings.Compare(a, b)
}

func isExistError(err error) bool { return errors.Is(err, fs.ErrExist) }

// fileNames returns the names of the audit files, oldest first.
func (l *Log) fileNames() ([]string, error) {
	all, err := l.cfg.FS.ReadDir(l.cfg.Dir)
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(name string) bool { return !isAuditFile(name) })
	slices.SortFunc(all, compareFileNames)
	return all, nil
}

// resumeChain continues the hash chain from the last complete line on disk, and opens the newest file for appending. If
// there is no file, it creates one. It is called at the start, and to recover from a failed write.
func (l *Log) resumeChain() error {
	l.fileMu.Lock()
	defer l.fileMu.Unlock()
	if l.file != nil {
		_ = l.file.Close() // the error does not matter: the last file is opened again below
		l.file = nil
	}

	names, err := l.fileNames()
	if err != nil {
		return err
	}
	l.fileCount.Store(int64(len(names)))
	if len(names) == 0 {
		return l.createFile(names, tornWrite{})
	}

	name := names[len(names)-1]
	f, err := l.cfg.FS.Open(l.path(name), true)
	if err != nil {
		return err
	}
	end, err := readFileEnd(f)
	if err == nil {
		err = l.resumeChainInFile(f, names, end)
	}
	if err != nil {
		return errors.Join(err, f.Close())
	}
	return nil
}

// resumeChainInFile continues the chain in f, the last file. After a failed fsync or a change of key, it closes f and
// starts a new file instead.
func (l *Log) resumeChainInFile(f journal.File, names []string, end fileEnd) error {
	head := end.last
	if head.n == 0 && len(names) > 1 {
		// The newest file has no complete line yet, so the last line of the chain is in the previous file.
		before, err := l.cfg.FS.Open(l.path(names[len(names)-2]), false)
		if err != nil {
			return err
		}
		other, err := readFileEnd(before)
		if err = errors.Join(err, before.Close()); err != nil {
			return err
		}
		head = other.last
		if head.n == 0 {
			return fmt.Errorf("%s: neither this file nor the next has a line: move both away to begin a new chain",
				names[len(names)-2])
		}
	}
	l.chain.n, l.chain.sum = head.n, head.hash

	if end.torn.bytes > 0 && !l.tornLogged {
		l.tornLogged = true
		l.log.Warn("the audit log ends with an incomplete line, which stays; the next line describes it",
			"file", names[len(names)-1], "bytes", end.torn.bytes)
	}

	// A file without a valid line still needs its "begin" line.
	now := l.cfg.Clock.Now()
	if end.last.n == 0 {
		return l.useFile(f, end, now, l.chain.beginContent(now, l.cfg.Node, end.torn))
	}

	// The "begin" line names the HMAC key for the whole file, so start a new file if the configured key has changed.
	first, err := readBeginLine(f)
	if err != nil {
		return err
	}
	if l.needsNewFile || first.Seal != l.chain.hasher.algorithm || first.Key != l.chain.hasher.keyID {
		return errors.Join(l.createFile(names, end.torn), f.Close())
	}

	var content []byte
	if end.torn.bytes > 0 {
		content = end.torn.content(now)
	}
	return l.useFile(f, end, first.Time, content)
}

// useFile makes f, which was started at began, the file that the log appends to. If content is not nil, useFile first
// writes a line with that content to f and fsyncs it.
func (l *Log) useFile(f journal.File, end fileEnd, began time.Time, content []byte) error {
	next := l.chain
	if content != nil {
		var b []byte
		if end.unterminated {
			b = append(b, '\n')
		}
		b = next.appendLine(b, content)
		if _, err := f.WriteAt(b, end.size); err != nil {
			return err
		}
		if err := f.Sync(); err != nil {
			l.needsNewFile = true
			return err
		}
		if err := l.cfg.FS.SyncDir(l.cfg.Dir); err != nil {
			return err
		}
		end.size += int64(len(b))
	}

	l.chain = next
	l.needsNewFile = false
	l.head.Store(&Head{next.n, next.sum})
	l.file = &file{File: f, size: end.size, began: began}
	return nil
}

// createFile starts a new file after the existing ones in names, and removes the oldest beyond Config.Files. The new
// file's first line describes t, the torn bytes at the end of the previous file.
func (l *Log) createFile(names []string, t tornWrite) error {
	name := fileName(l.chain.n + 1)
	f, err := l.cfg.FS.Create(l.path(name))
	if err != nil {
		return err
	}
	now := l.cfg.Clock.Now()
	if err := l.useFile(f, fileEnd{}, now, l.chain.beginContent(now, l.cfg.Node, t)); err != nil {
		return errors.Join(err, f.Close())
	}

	names = append(names, name)
	for len(names) > l.cfg.Files {
		if err := l.cfg.FS.Remove(l.path(names[0])); err != nil {
			l.log.Warn("an old file of the audit log cannot be removed", "file", names[0], "error", err)
			break
		}
		names = names[1:]
	}
	l.fileCount.Store(int64(len(names)))
	return nil
}

func (l *Log) path(name string) string { return l.cfg.Dir + "/" + name }

// rotationDue reports whether the log must rotate, by size or by age, before it writes the given number of bytes.
func (l *Log) rotationDue(more int64) bool {
	return l.file.size+more > l.cfg.FileBytes || l.cfg.Clock.Now().Sub(l.file.began) >= l.cfg.FileAge
}

// rotate fsyncs and closes the current file, and starts the next one.
func (l *Log) rotate() error {
	l.fileMu.Lock()
	defer l.fileMu.Unlock()
	l.unsynced.Store(false)
	if err := l.file.Sync(); err != nil {
		l.needsNewFile = true
		return err
	}
	err := l.file.Close()
	l.file = nil
	if err != nil {
		return err
	}

	names, err := l.fileNames()
	if err != nil {
		return err
	}
	if err := l.createFile(names, tornWrite{}); err != nil {
		return err
	}
	l.logHead("the audit log continues in a new file")
	return nil
}

// fileEnd describes how an existing file ends.
type fileEnd struct {
	size         int64
	last         line      // the last complete line; n is 0 if there is none
	torn         tornWrite // the bytes after last
	unterminated bool      // the last byte is not a newline
}

// readFileEnd finds the last complete line of f, by reading ever larger suffixes of the file.
func readFileEnd(f journal.File) (end fileEnd, err error) {
	end.size, err = f.Size()
	if err != nil || end.size == 0 {
		return end, err
	}

	for n := int64(64 << 10); ; n *= 4 {
		n = min(n, end.size)
		b := make([]byte, n)
		if _, err := f.ReadAt(b, end.size-n); err != nil && !errors.Is(err, io.EOF) {
			return end, err
		}
		end.unterminated = b[n-1] != '\n'

		// Try the lines of this suffix from the last to the first.
		rest := b
		for {
			cut := bytes.LastIndexByte(rest, '\n')
			if cut < 0 {
				break
			}
			start := bytes.LastIndexByte(rest[:cut], '\n') + 1
			if start == 0 && n < end.size {
				break // the line starts before this suffix
			}
			if l, ok := parseLine(rest[start:cut]); ok {
				l.content = nil
				l.event = nil
				end.last = l
				end.torn = newTornWrite(b[cut+1:], end.unterminated)
				return end, nil
			}
			rest = rest[:start]
			if start == 0 {
				break
			}
		}

		if n == end.size {
			end.torn = newTornWrite(b, end.unterminated)
			return end, nil
		}
	}
}

// newTornWrite returns the size and hash of b, the remains of an interrupted write. open means that b does not end in a
// newline. The log adds one before its next line, so the size and the hash then include that newline.
func newTornWrite(b []byte, open bool) tornWrite {
	if len(b) == 0 {
		return tornWrite{}
	}
	h := sha256.New()
	h.Write(b)
	t := tornWrite{bytes: int64(len(b))}
	if open {
		h.Write([]byte{'\n'})
		t.bytes++
	}
	h.Sum(t.sum[:0])
	return t
}

// controlLine holds the JSON members of the lines that the log writes about itself: "begin", "torn" and "lost".
type controlLine struct {
	Time   time.Time `json:"time"`
	Format int       `json:"format"`
	Node   string    `json:"node"`
	Prev   string    `json:"prev"`
	Seal   string    `json:"seal"`
	Key    string    `json:"key"`
	Count  uint64    `json:"count"`
	Torn   int64     `json:"torn"`
	Sum    string    `json:"torn_sha256"`
}

func (l *line) decodeControl() (s controlLine, err error) {
	return s, json.Unmarshal(append(slices.Clone(l.content), '}'), &s)
}

// readBeginLine decodes the first well-formed line of f. It returns an error unless that is a "begin" line.
func readBeginLine(f journal.File) (controlLine, error) {
	r := newLineReader(io.NewSectionReader(f, 0, 1<<62))
	for {
		b, whole, err := r.next()
		if err != nil {
			return controlLine{}, err
		}
		if l, ok := parseLine(b); ok && whole {
			if string(l.event) != "begin" {
				return controlLine{}, fmt.Errorf("the first line of the last file is not a begin line: " +
					"move the files away to begin a new chain")
			}
			return l.decodeControl()
		}
	}
}
