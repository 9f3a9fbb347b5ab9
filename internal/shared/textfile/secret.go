package textfile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
)

// ReadSecret is like [Read], for a file that holds a secret. Its errors pass through [HideName].
func ReadSecret(path string, limit int64) ([]byte, error) {
	b, err := Read(path, limit)
	return b, HideName(err)
}

// HideName removes the file name from an error of the file system, because it may be the secret itself, passed by
// mistake. The error still names the directories that exist, and still matches errors such as [fs.ErrNotExist].
//
// Any text can be a secret, so its form proves nothing. The name stays only if the file system shows that it is one:
// the file exists, a file beside it has almost that name, or [Join] has recognized it.
func HideName(err error) error {
	failed, ok := errors.AsType[*fs.PathError](err)
	if !ok {
		return err
	}
	if _, known := knownPaths.Load(failed.Path); known || exists(failed.Path) || isMistyped(failed.Path) {
		return err
	}

	dir, where := existingParent(failed.Path), " in "
	if dir != filepath.Dir(failed.Path) {
		where = " in a directory below "
	}
	where = strings.TrimSuffix(where+dir, " in .")
	return fmt.Errorf("cannot read the file%s: %w (its name is not shown, because it may be the secret itself)",
		where, failed.Err)
}

// knownPaths is the set of the results of [Join] that are no secrets. The path alone cannot tell that later, because it
// does not show which of its directories the user has written.
var knownPaths sync.Map

// keyFileExtensions end the usual names of key files. ".key" and ".secret" are missing, because secrets end so too.
var keyFileExtensions = []string{".pem", ".txt", ".json", ".crt", ".token"}

// Join returns the path of a file that a setting names. A relative name is relative to dir, unless that is empty.
//
// Errors may show that path if name exists, if only in the working directory, or if it leads through a directory that
// exists and has the extension of a key file. The directory alone proves nothing: a template may have added it.
func Join(dir, name string) string {
	path := name
	if dir != "" && !filepath.IsAbs(name) {
		path = filepath.Join(dir, name)
	}

	// Neither dir nor the root counts: the user has not written the former, and base64 may begin with a slash.
	parent := existingParent(path)
	hasDir := parent != filepath.Dir(parent) && (filepath.IsAbs(name) || parent != filepath.Clean(dir))
	if exists(name) || hasDir && slices.Contains(keyFileExtensions, filepath.Ext(name)) {
		knownPaths.Store(path, true)
	}
	return path
}

// existingParent returns the nearest directory above path that exists.
func existingParent(path string) string {
	dir := filepath.Dir(path)
	for !exists(dir) && dir != filepath.Dir(dir) {
		dir = filepath.Dir(dir)
	}
	return dir
}

// isMistyped reports whether the directory of path has a file whose name differs in at most two adjacent bytes.
func isMistyped(path string) bool {
	files, _ := os.ReadDir(filepath.Dir(path))
	return slices.ContainsFunc(files, func(f fs.DirEntry) bool {
		a, b := f.Name(), filepath.Base(path)
		for a != "" && b != "" && a[0] == b[0] {
			a, b = a[1:], b[1:]
		}
		for a != "" && b != "" && a[len(a)-1] == b[len(b)-1] {
			a, b = a[:len(a)-1], b[:len(b)-1]
		}
		return !f.IsDir() && max(len(a), len(b)) <= 2
	})
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}
