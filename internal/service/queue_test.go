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
	"github.com/revokd/revokd/internal/journal"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/token"
)

// failingFS is a file system whose files refuse writes while full is set.
type failingFS struct {
	journal.FS
	full atomic.Bool
}

// failingFile is a file of a failingFS.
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

// startWriter returns the Writer of a ready node that keeps its journal on disk and its audit log on auditDisk.
func startWriter(t *testing.T, disk, auditDisk journal.FS) *Writer {
	t.Helper()
	dev, err := devissuer.New()
	if err != nil {
		t.Fatalf("devissuer.New: %v", err)
	}
	v, err := token.NewVerifier(token.Config{Issuers: []token.Issuer{dev.TokenIssuer()}})
	if err != nil {
		t.Fatalf("token.NewVerifier: %v", err)
	}

	cfg := node.Config{Durability: node.DurabilityDisk, Dir: t.TempDir(), FS: disk, Clock: clock.System()}
	return startWriterWith(t, v, cfg, auditDisk)
}

// startWriterWith is like startWriter for a given verifier. cfg has the node's storage and clock.
func startWriterWith(t *testing.T, v *token.Verifier, cfg node.Config, auditDisk journal.FS) *Writer {
	t.Helper()
	cfg.Name, cfg.Key, cfg.Policy = "n1", revocation.Key{1}, v.Policy()
	n, err := node.New(cfg)
	if err != nil {
		t.Fatalf("node.New: %v", err)
	}
	log, err := audit.Open(audit.Config{Dir: t.TempDir(), FS: auditDisk})
	if err != nil {
		t.Fatalf("audit.Open: %v", err)
	}

	var running errgroup.Group
	running.Go(func() error { return n.Run(t.Context()) })
	running.Go(func() error { return log.Run(t.Context()) })
	t.Cleanup(func() {
		if err := errors.Join(running.Wait(), n.Close()); err != nil {
			t.Errorf("stopping the node and the audit log: %v", err)
		}
	})
	for len(n.Ready()) > 0 {
		time.Sleep(time.Millisecond) // between polls
	}

	checker := NewChecker(NewNodeReplica(n, cfg.Clock), v, hclog.NewNullLogger())
	return NewWriter(checker, WriterConfig{
		WriteTimeout: time.Minute,
		Audit:        log,
		OnPanic:      func(_ string, p any) { t.Errorf("a shared write panicked: %v", p) },
	})
}

// revokeInSharedWrite revokes each jti in ids for a client of its own, all in one shared write. It returns the error
// that each client gets.
func revokeInSharedWrite(ctx context.Context, w *Writer, expiresAt int64, ids ...string) (errs []error) {
	var list []*queuedJob
	for _, id := range ids {
		q := &queuedJob{job: &job{by: new(Call), requests: []WriteRequest{(&IDs{JTI: id}).WriteRequest()}}}
		q.requests[0].ExpiresAt = expiresAt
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

// invalidJTI is a jti that every write refuses, because it looks like a missing JavaScript value.
const invalidJTI = "undefined"

// isInvalidJTIError reports whether err is the refusal that a write of invalidJTI gets.
func isInvalidJTIError(err error) bool { return refusal.Of(err).Field == "match.jti" }

// When a shared write fails, each client still gets the result of its own request. One client's failure must not be
// reported to another, nor hide why another's request was refused.
func TestFailedSharedWriteGivesEachClientItsOwnResult(t *testing.T) {
	disk, auditDisk := &failingFS{FS: journal.OS()}, &failingFS{FS: journal.OS()}
	w := startWriter(t, disk, auditDisk)
	expiresAt := time.Now().Add(time.Hour).UnixMilli()

	// Revoke the jti "old" while the disks work. Revoking it again needs an audit line, but no new record.
	if errs := revokeInSharedWrite(t.Context(), w, expiresAt, "old"); errs[0] != nil {
		t.Fatalf("revoking on a healthy disk = %v, want nil", errs[0])
	}

	t.Run("a full journal fails only the request that needs a new record", func(t *testing.T) {
		disk.full.Store(true)
		defer disk.full.Store(false)

		errs := revokeInSharedWrite(t.Context(), w, expiresAt, "new", "old", invalidJTI)
		if !errors.Is(errs[0], journal.ErrFull) {
			t.Errorf("revoking a new jti = %v, want %v", errs[0], journal.ErrFull)
		}
		if errs[1] != nil {
			t.Errorf("revoking a revoked jti = %v, want nil", errs[1])
		}
		if !isInvalidJTIError(errs[2]) {
			t.Errorf("revoking an invalid jti = %v, want a refusal of match.jti", errs[2])
		}
	})

	t.Run("a full audit log fails the valid request but leaves the invalid one its own error", func(t *testing.T) {
		auditDisk.full.Store(true)
		defer auditDisk.full.Store(false)

		errs := revokeInSharedWrite(t.Context(), w, expiresAt, "old", invalidJTI)
		if !errors.Is(errs[0], refusal.ErrUnaudited) {
			t.Errorf("revoking a revoked jti = %v, want %v", errs[0], refusal.ErrUnaudited)
		}
		if !isInvalidJTIError(errs[1]) {
			t.Errorf("revoking an invalid jti = %v, want a refusal of match.jti", errs[1])
		}
	})
}

// The rate limit on audit lines also applies to unauthenticated calls whose context has ended. Otherwise anybody could
// fill the disk with requests that time out.
func TestTimedOutUnauthenticatedCallsAreAuditedWithinRateLimit(t *testing.T) {
	w := startWriter(t, journal.OS(), journal.OS())

	// Make far more calls than the rate limit allows lines. Each has a request that could not be read in time.
	const calls = 20 * refusalLinesBurst
	for range calls {
		_, _, err := w.Write(canceledCtx, Call{Untrusted: true}, []WriteRequest{{Err: refusal.ErrSlow}}, Options{})
		if err == nil {
			t.Fatal("Write(canceled context) = nil, want an error")
		}
	}

	// Some calls must have got no line. At least half of the burst must have got one: that is the share of such
	// refusals, because the other half is reserved for bad credentials.
	if lines := w.cfg.Audit.Stats().Lines; lines < refusalLinesBurst/2 || lines >= calls {
		t.Errorf("the audit log has %d lines, want at least %d and fewer than the %d calls",
			lines, refusalLinesBurst/2, calls)
	}
}
