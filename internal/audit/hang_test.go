package audit

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/shared/clock/clocktest"
)

// hangingFS is a file system whose writes, once hangs is set, block until the channel thawed is closed.
type hangingFS struct {
	journal.FS
	hangs  atomic.Bool
	thawed chan struct{}
}

type hangingFile struct {
	journal.File
	fs *hangingFS
}

func (h *hangingFS) Create(name string) (journal.File, error) {
	f, err := h.FS.Create(name)
	return hangingFile{f, h}, err
}

func (f hangingFile) WriteAt(b []byte, at int64) (int, error) {
	if f.fs.hangs.Load() {
		<-f.fs.thawed
	}
	return f.File.WriteAt(b, at)
}

// While the disk hangs, Append fails instead of blocking. The lines are still written when the disk answers.
func TestHangingDiskFailsAppendButLosesNoLine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := &hangingFS{FS: newMemFS(), thawed: make(chan struct{})}
		l := openAndRun(t, Config{Dir: "audit", FS: fs, Clock: clocktest.New(start)})
		defer l.shutDown(t)
		before := l.Stats().Lines

		fs.hangs.Store(true)
		for i := range 3 {
			if err := l.Append(t.Context(), event(i)); !errors.Is(err, ErrFailed) || !l.Stats().Failed {
				t.Errorf("Append(line %d) = %v with stats %+v, want ErrFailed and Failed", i, err, l.Stats())
			}
		}

		close(fs.thawed)
		time.Sleep(time.Second) // virtual time, in which the writer catches up
		if err := l.Append(t.Context(), event(3)); err != nil {
			t.Errorf("Append after the hang = %v, want nil", err)
		}
		if s := l.Stats(); s.Failed || s.Lost != 0 || s.Lines != before+4 {
			t.Errorf("Stats() after the hang = %+v, want %d lines, none lost and no failure", s, before+4)
		}
	})
}
