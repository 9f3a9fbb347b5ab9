package service

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sync/errgroup"

	"github.com/revokd/revokd/internal/audit"
	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/journal"
	"github.com/revokd/revokd/node"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/token"
)

// failingFS is a file system whose files refuse writes while full is set.
type failingFS struct {
	journal.FS
	full atomic.Bool
}

type failingFile struct {
	journal.File
	fs *failingFS
}

func (f *failingFS) Create(name string) (journal.File, error) {
	file, err := f.FS.Create(name)
	return failingFile{file, f}, err
}

func (f *failingFS) Open(name string, write bool) (journal.File, error) {
	file, err := f.FS.Open(name, write)
	return failingFile{file, f}, err
}

func (f failingFile) WriteAt(b []byte, off int64) (int, error) {
	if f.fs.full.Load() {
		return 0, syscall.ENOSPC
	}
	return f.File.WriteAt(b, off)
}

// start returns the Writer of a ready node, with its journal and its audit on these file systems.
func start(t *testing.T, disk, audits journal.FS) *Writer {
	t.Helper()
	dev, err := devissuer.New()
	if err != nil {
		t.Fatalf("devissuer.New: %v", err)
	}
	v, err := token.NewVerifier(token.Config{Issuers: []token.Issuer{dev.TokenIssuer()}})
	if err != nil {
		t.Fatalf("token.NewVerifier: %v", err)
	}
	n, err := node.New(node.Config{
		Name: "n1", Durability: node.DurabilityDisk, Dir: t.TempDir(), FS: disk, Key: revocation.Key{1}, Policy: v.Policy(),
	})
	if err != nil {
		t.Fatalf("node.New: %v", err)
	}
	log, err := audit.Open(audit.Config{Dir: t.TempDir(), FS: audits})
	if err != nil {
		t.Fatalf("audit.Open: %v", err)
	}
	var running errgroup.Group
	running.Go(func() error { return n.Run(t.Context()) })
	running.Go(func() error { return log.Run(t.Context()) })
	t.Cleanup(func() {
		if err := errors.Join(running.Wait(), n.Close()); err != nil {
			t.Error(err)
		}
	})
	for len(n.Ready()) > 0 {
		time.Sleep(time.Millisecond) // between polls
	}
	checker := NewChecker(OnNode(n, clock.System()), v, hclog.NewNullLogger())
	return NewWriter(checker, WriterConfig{Deadline: time.Minute, Audit: log, Panicked: func(_ string, p any) { t.Error(p) }})
}

// share revokes ids in one write, one for each client, and returns what the clients learn.
func share(ctx context.Context, w *Writer, until int64, ids ...string) (errs []error) {
	var list []*queued
	for _, id := range ids {
		q := &queued{job: &job{by: new(Call), orders: []WriteRequest{(&IDs{JTI: id}).WriteRequest()}}}
		q.orders[0].ExpiresAt = until
		q.done.Add(1)
		list = append(list, q)
	}
	w.writeShared(ctx, list, func() {})
	for _, q := range list {
		q.done.Wait()
		errs = append(errs, cmp.Or(q.err, q.results[0].Err))
	}
	return errs
}

// Each client learns what became of its own id, although the write that they share has failed.
func TestSharedWriteFails(t *testing.T) {
	disk, audits := &failingFS{FS: journal.OS()}, &failingFS{FS: journal.OS()}
	w, ctx, until := start(t, disk, audits), t.Context(), time.Now().Add(time.Hour).UnixMilli()
	if errs := share(ctx, w, until, "old"); errs[0] != nil {
		t.Fatal(errs)
	}
	refused := func(err error) bool { return refusal.Of(err).Field == "match.jti" }
	disk.full.Store(true)
	errs := share(ctx, w, until, "new", "old", "undefined")
	if !errors.Is(errs[0], journal.ErrFull) || errs[1] != nil || !refused(errs[2]) {
		t.Errorf("the disk is full: %v", errs)
	}
	disk.full.Store(false)
	audits.full.Store(true)
	defer audits.full.Store(false)
	if errs := share(ctx, w, until, "old", "undefined"); !errors.Is(errs[0], refusal.ErrUnaudited) || !refused(errs[1]) {
		t.Errorf("the audit cannot be written: %v", errs)
	}
}

// A stranger whose request has timed out gets no more lines than other strangers.
func TestStrangersAfterTimeout(t *testing.T) {
	w := start(t, journal.OS(), journal.OS())
	const calls = 20 * strangersAtOnce
	for range calls {
		if _, _, err := w.Write(ended, Call{Untrusted: true}, []WriteRequest{{Err: refusal.ErrSlow}}, Options{}); err == nil {
			t.Fatal("no error")
		}
	}
	if lines := w.cfg.Audit.Stats().Lines; lines < strangersAtOnce/2 || lines >= calls { // half is for credentials
		t.Errorf("%d lines for %d calls", lines, calls)
	}
}
