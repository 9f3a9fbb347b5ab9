package audit

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/revokd/revokd/internal/shared/clock/clocktest"
	"github.com/revokd/revokd/journal"
)

// hangingFS lets writes wait for thawed while hangs is set.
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

// A log whose disk hangs counts as failed, lets nobody wait, and writes the lines when the disk answers.
func TestDiskHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := &hangingFS{FS: newMemFS(), thawed: make(chan struct{})}
		l := run(t, Config{Dir: "audit", FS: fs, Clock: clocktest.New(start)})
		defer l.end(t)
		before := l.Stats().Lines

		fs.hangs.Store(true)
		for i := range 3 {
			if err := l.Append(t.Context(), event(i)); !errors.Is(err, ErrFailed) || !l.Stats().Failed {
				t.Errorf("line %d: %v, %+v", i, err, l.Stats())
			}
		}

		close(fs.thawed)
		time.Sleep(time.Second) // virtual time
		if err := l.Append(t.Context(), event(3)); err != nil {
			t.Error(err)
		}
		if s := l.Stats(); s.Failed || s.Lost != 0 || s.Lines != before+4 {
			t.Errorf("afterwards: %+v", s)
		}
	})
}
