package app

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/shared/health"
)

const (
	// filePollInterval is how often the files are checked for changes. A change is applied only after two polls in a
	// row have seen the same content, because scp and editors write in place, and a half-written file may still parse.
	filePollInterval = 2 * time.Second
	// pollsBetweenRetries is the number of polls after which refused files are tried again although they have not
	// changed: the cause may be a full disk, or a certificate that is not valid yet.
	pollsBetweenRetries = 30
	// maxPolledFileBytes is the size in bytes above which a poll does not read a file. No valid file is that large.
	maxPolledFileBytes = 4 << 20
)

// applyFunc applies files that have been read and validated to the running server.
type applyFunc func(context.Context) error

// fileGroup is a set of files that only make sense together, such as a certificate and its key.
type fileGroup struct {
	flag  string          // names the group in messages
	paths func() []string // returns the paths of the files; empty strings are ignored
	// load reads and validates the files, but applies nothing. signaled is true after SIGHUP, when the files can be
	// assumed to be completely written.
	load func(signaled bool) (applyFunc, error)

	polledDigest, triedDigest string                 // digests of the files at the last poll, and at the last load
	lastError                 atomic.Pointer[string] // why the last load failed; nil if it did not

	firstSights map[string]firstSight  // by path; see findReplaced
	replaced    atomic.Pointer[string] // the path of a file whose successor cannot be seen; nil if there is none
}

func fixedPaths(list ...string) func() []string { return func() []string { return list } }

// digest returns a string of hashes that changes whenever the content of the files does. Comparing size and mtime would
// be cheaper, but would miss some changes. Pipes are not read, because they can be read only once.
func (g *fileGroup) digest() string {
	var sums []byte
	for _, path := range g.paths() {
		var text []byte
		info, err := os.Stat(path)
		if err == nil && info.Mode().IsRegular() && info.Size() <= maxPolledFileBytes {
			text, err = os.ReadFile(path)
		}
		sums = fmt.Appendf(sums, "%x %v\n", sha256.Sum256(text), err)
	}
	return string(sums)
}

// reloader applies changes of a server's configuration files while it runs.
type reloader struct {
	log    hclog.Logger
	groups []*fileGroup
	polls  int // number of polls so far
}

// newReloader returns a reloader that watches the groups for changes from their current content. It must be called
// before the server first reads the files, or a change between that read and this call would be missed.
func newReloader(log hclog.Logger, groups ...*fileGroup) *reloader {
	for _, g := range groups {
		g.triedDigest = g.digest()
		g.firstSights = map[string]firstSight{}
		g.findReplaced()
	}
	return &reloader{log: log, groups: groups}
}

// run polls the files until ctx is canceled, and reloads all of them whenever a signal arrives. After a successful
// reload by signal, it logs the key-value pairs that loaded returns.
func (r *reloader) run(ctx context.Context, signals <-chan os.Signal, loaded func() []any) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(filePollInterval):
			r.poll(ctx)
		case <-signals:
			if err := r.reloadAll(ctx); err != nil {
				r.log.Error("nothing was reloaded; the former settings stay in use", "error", err)
			} else {
				r.log.Info("reloaded", loaded()...)
			}
		}
	}
}

// poll reloads each group whose files have changed. An invalid group does not block the other groups, because their
// change may be urgent, such as the removal of a leaked key.
func (r *reloader) poll(ctx context.Context) {
	r.polls++
	for _, g := range r.groups {
		g.findReplaced()

		// Skip files that are still changing, and those that were already tried unless a retry is due.
		before := g.polledDigest
		g.polledDigest = g.digest()
		retry := g.lastError.Load() != nil && r.polls%pollsBetweenRetries == 0
		if g.polledDigest != before || g.polledDigest == g.triedDigest && !retry {
			continue
		}

		apply, err := g.load(false)
		if g.digest() != g.polledDigest { // the files changed during load, which may have read a partial write
			continue
		}
		if err == nil {
			err = apply(ctx)
		}
		if errors.Is(err, node.ErrNotReady) || ctx.Err() != nil { // the node is starting or stopping
			continue
		}

		g.triedDigest = g.polledDigest
		if err == nil {
			g.lastError.Store(nil)
			r.log.Info("changed files are in use", "flag", g.flag)
			continue
		}
		g.lastError.Store(new(err.Error()))
	}
}

// reloadAll reloads every group, whether or not it has changed. If any group fails to load, none is applied.
func (r *reloader) reloadAll(ctx context.Context) (err error) {
	changes := make([]applyFunc, len(r.groups))
	for i, g := range r.groups {
		g.polledDigest = g.digest()
		if changes[i], err = g.load(true); err != nil {
			return err
		}
	}

	for i, g := range r.groups {
		if err := changes[i](ctx); err != nil {
			return err
		}
		g.triedDigest = g.polledDigest
		g.lastError.Store(nil)
	}
	return nil
}

// conditions adds a health warning to l for each group whose changed files could not be seen, loaded or applied.
func (r *reloader) conditions(l *health.List) {
	for _, g := range r.groups {
		if why := g.lastError.Load(); why != nil {
			l.Add(health.FileRefused.New(g.flag).
				About(*why, "a changed file cannot be used, so its former content stays in use: %s", *why))
		}
		if path := g.replaced.Load(); path != nil {
			l.Add(health.FileReplaced.New(g.flag).About(*path, health.FileReplaced.Message, *path))
		}
	}
}
