package app

import (
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"github.com/revokd/revokd/internal/shared/platform"
)

// A file that is mounted by itself stays the same inside the container when the host puts another in its place. This
// file notices that, so that the operator learns that the former content is still in use.

// firstSight is how a file looked when a path first led to it.
type firstSight struct {
	info   fs.FileInfo
	source string // where the file was on the host; empty if it is not mounted by itself
}

// findReplaced looks for a mounted file that the host has deleted, or has renamed, as editors do to keep a backup.
func (g *fileGroup) findReplaced() {
	mounts := sync.OnceValue(platform.Mounts) // most polls do not need the list, which can be long
	var replaced *string
	for _, path := range g.paths() {
		target, _ := filepath.EvalSymlinks(path) // empty for /dev/fd/N of a deleted file, which is no mount
		info, err := os.Stat(target)
		if err != nil || !info.Mode().IsRegular() { // an empty path leads to the working directory
			continue
		}

		source := func() string {
			target, _ := filepath.Abs(target) // empty on an error, and then no mount point
			return mounts()[target]
		}
		switch first, known := g.firstSights[path]; {
		case !known || !os.SameFile(first.info, info):
			g.firstSights[path] = firstSight{info, source()}
		// Some file systems count no links, so the file must have had one before.
		case platform.Unlinked(info) && !platform.Unlinked(first.info), first.source != "" && first.source != source():
			replaced = &path
		}
	}
	g.replaced.Store(replaced)
}
