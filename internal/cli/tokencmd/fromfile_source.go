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

// listSource is the input of revoke --from-file, with the checkpoint from which an interrupted run resumes.
type listSource struct {
	name       string
	in         io.Reader
	file       *os.File      // nil for stdin
	size       int64         // 0 if unknown
	resumePath string        // path of the resume file; empty if the source cannot be resumed
	headHash   string        // SHA-256 of the first hashedHeadBytes, to detect a changed file
	resumeFrom bulk.Progress // the progress of an earlier run
	savedAt    time.Time     // when the last checkpoint was written
	verified   bool          // --verified
}

// resumeState is the content of the resume file.
type resumeState struct {
	Version    int    `json:"version"`
	Size       int64  `json:"size"`
	HeadSHA256 string `json:"head_sha256"`
	Verified   bool   `json:"verified,omitempty"`
	bulk.Progress
}

const (
	resumeVersion      = 1
	hashedHeadBytes    = 64 << 10
	checkpointInterval = 200 * time.Millisecond
)

func openSource(c *cmdutil.Env, f *bulkFlags, verified bool) (*listSource, error) {
	if f.file == "-" {
		return &listSource{name: "stdin", in: textfile.NewReader(c.Stdin)}, nil
	}

	file, err := os.Open(f.file)
	if err != nil {
		return nil, fmt.Errorf("--from-file: %w", err)
	}
	s := &listSource{
		name: f.file, in: textfile.NewReader(file), file: file, resumePath: f.resumeFile, verified: verified,
	}
	if s.resumePath == "" {
		s.resumePath = f.file + resumeSuffix
	}
	if err := s.prepareResume(f.restart); err != nil {
		return nil, errors.Join(err, file.Close())
	}

	if s.resumeFrom.Line > 0 {
		fmt.Fprintf(c.Stderr, "revokd: continuing after line %d, according to %s (--restart begins anew)\n",
			s.resumeFrom.Line, s.resumePath)
	}
	return s, nil
}

// prepareResume records the size and hash that identify the file, and loads its checkpoint unless restart is set.
func (s *listSource) prepareResume(restart bool) error {
	info, err := s.file.Stat()
	switch {
	case err != nil:
		return fmt.Errorf("--from-file: %w", err)
	case !info.Mode().IsRegular(): // a pipe can be read only once
		s.resumePath = ""
		return nil
	}

	s.size = info.Size()
	head, err := io.ReadAll(io.LimitReader(s.file, hashedHeadBytes))
	if err != nil {
		return fmt.Errorf("--from-file: %w", err)
	}
	sum := sha256.Sum256(head)
	s.headHash = hex.EncodeToString(sum[:])

	if !restart {
		if err := s.loadCheckpoint(); err != nil {
			return err
		}
	}
	if _, err := s.file.Seek(0, io.SeekStart); err != nil {
		return fmt.Errorf("--from-file: %w", err)
	}
	return nil
}

// loadCheckpoint reads the resume file of an earlier run, if it exists.
func (s *listSource) loadCheckpoint() error {
	b, err := os.ReadFile(s.resumePath)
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
		return fmt.Errorf("%s: malformed: not a resume file of this version; --restart begins anew", s.resumePath)
	case state.Size != s.size || state.HeadSHA256 != s.headHash:
		return fmt.Errorf("%s: conflict: it belongs to another version of %s; --restart begins anew", s.resumePath,
			s.name)
	// The user has stopped that run to follow the advice of its refusals. To resume would leave those tokens valid.
	case s.verified && !state.Verified && state.Refused > 0:
		return fmt.Errorf("%s: conflict: a run without --verified has refused lines; --restart begins anew",
			s.resumePath)
	}
	s.resumeFrom = state.Progress
	return nil
}

// maybeCheckpoint writes a checkpoint, at most once per checkpointInterval. After a crash the lines since the last
// checkpoint are sent again, which is safe.
func (s *listSource) maybeCheckpoint(p bulk.Progress, now time.Time) error {
	if s.resumePath == "" || now.Sub(s.savedAt) < checkpointInterval {
		return nil
	}
	s.savedAt = now
	return s.writeCheckpoint(p)
}

// writeCheckpoint writes p to the resume file.
func (s *listSource) writeCheckpoint(p bulk.Progress) error {
	b, err := json.Marshal(resumeState{
		Version: resumeVersion, Size: s.size, HeadSHA256: s.headHash, Verified: s.verified, Progress: p,
	})
	if err != nil {
		return err
	}
	if err := atomicfile.Write(s.resumePath, append(b, '\n')); err != nil {
		return fmt.Errorf("--resume-file: %w", err)
	}
	return nil
}

// removeCheckpoint deletes the resume file, if there is one.
func (s *listSource) removeCheckpoint() error {
	if s.resumePath == "" {
		return nil
	}
	if err := os.Remove(s.resumePath); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("--resume-file: %w", err)
	}
	return nil
}

func (s *listSource) close() {
	if s.file != nil {
		s.file.Close() // opened read-only, so the error does not matter
	}
}
