package tokencmd

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/revokd/revokd/internal/cli/bulk"
	"github.com/revokd/revokd/internal/cli/cmdutil"
	"github.com/revokd/revokd/internal/shared/atomicfile"
	"github.com/revokd/revokd/internal/shared/textfile"
)

// source is the input of revoke --from-file, with the checkpoint from which an interrupted run resumes.
type source struct {
	name   string
	in     io.Reader
	file   *os.File      // nil for stdin
	size   int64         // 0 if unknown
	resume string        // path of the resume file; empty if the source cannot be resumed
	head   string        // SHA-256 of the first headBytes, to detect a changed file
	start  bulk.Progress // the progress of an earlier run
	saved  time.Time     // when the last checkpoint was written
}

// resumeState is the content of the resume file.
type resumeState struct {
	Version    int    `json:"version"`
	Size       int64  `json:"size"`
	HeadSHA256 string `json:"head_sha256"`
	bulk.Progress
}

const (
	resumeVersion = 1
	headBytes     = 64 << 10
	saveEvery     = 200 * time.Millisecond
)

func openSource(c *cmdutil.Env, f *bulkFlags) (*source, error) {
	if f.file == "-" {
		return &source{name: "stdin", in: textfile.NewReader(c.Stdin)}, nil
	}

	file, err := os.Open(f.file)
	if err != nil {
		return nil, fmt.Errorf("--from-file: %w", err)
	}
	s := &source{name: f.file, in: textfile.NewReader(file), file: file, resume: f.resume}
	if s.resume == "" {
		s.resume = f.file + resumeSuffix
	}
	if err := s.open(f.restart); err != nil {
		return nil, errors.Join(err, file.Close())
	}

	if s.start.Line > 0 {
		fmt.Fprintf(c.Stderr, "revokd: continuing after line %d, according to %s (--restart begins anew)\n", s.start.Line, s.resume)
	}
	return s, nil
}

// open records the size and hash that identify the file, and loads its checkpoint unless restart is set.
func (s *source) open(restart bool) error {
	info, err := s.file.Stat()
	switch {
	case err != nil:
		return fmt.Errorf("--from-file: %w", err)
	case !info.Mode().IsRegular(): // a pipe can be read only once
		s.resume = ""
		return nil
	}

	s.size = info.Size()
	head, err := io.ReadAll(io.LimitReader(s.file, headBytes))
	if err != nil {
		return fmt.Errorf("--from-file: %w", err)
	}
	sum := sha256.Sum256(head)
	s.head = hex.EncodeToString(sum[:])

	if !restart {
		if err := s.load(); err != nil {
			return err
		}
	}
	if _, err := s.file.Seek(0, io.SeekStart); err != nil {
		return fmt.Errorf("--from-file: %w", err)
	}
	return nil
}

// load reads the resume file of an earlier run, if it exists.
func (s *source) load() error {
	b, err := os.ReadFile(s.resume)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("--resume-file: %w", err)
	}

	var state resumeState
	dec := json.NewDecoder(bytes.NewReader(b))
	dec.DisallowUnknownFields()
	switch err := dec.Decode(&state); {
	case err != nil || state.Version != resumeVersion || state.Offset < 0 || state.Offset > s.size || state.Line < 0:
		return fmt.Errorf("%s: malformed: not a resume file of this version; --restart begins anew", s.resume)
	case state.Size != s.size || state.HeadSHA256 != s.head:
		return fmt.Errorf("%s: conflict: it belongs to another version of %s; --restart begins anew", s.resume, s.name)
	}
	s.start = state.Progress
	return nil
}

// save writes a checkpoint, at most once per saveEvery. After a crash the lines since the last checkpoint are sent
// again, which is safe.
func (s *source) save(p bulk.Progress, now time.Time) error {
	if s.resume == "" || now.Sub(s.saved) < saveEvery {
		return nil
	}
	s.saved = now
	return s.write(p)
}

// write writes p to the resume file.
func (s *source) write(p bulk.Progress) error {
	b, err := json.Marshal(resumeState{Version: resumeVersion, Size: s.size, HeadSHA256: s.head, Progress: p})
	if err != nil {
		return err
	}
	if err := atomicfile.Write(s.resume, append(b, '\n')); err != nil {
		return fmt.Errorf("--resume-file: %w", err)
	}
	return nil
}

// remove deletes the resume file, if there is one.
func (s *source) remove() error {
	if s.resume == "" {
		return nil
	}
	if err := os.Remove(s.resume); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("--resume-file: %w", err)
	}
	return nil
}

func (s *source) close() {
	if s.file != nil {
		s.file.Close() // opened read-only, so the error does not matter
	}
}
