package textfile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// ReadSecret is like [Read], for a file that holds a secret. If the file does not exist, the error leaves out its name,
// which may be the secret itself, passed by mistake.
func ReadSecret(path string, limit int64) ([]byte, error) {
	b, err := Read(path, limit)
	return b, HideName(err)
}

// HideName removes the file name from an error of the file system, unless that file exists. A name that does not exist
// may be the secret itself, passed by mistake. The error still names the directories that exist, and still matches
// errors such as [fs.ErrNotExist].
func HideName(err error) error {
	failed, ok := errors.AsType[*fs.PathError](err)
	if !ok || exists(failed.Path) {
		return err
	}

	dir, where := filepath.Dir(failed.Path), " in "
	for !exists(dir) && dir != filepath.Dir(dir) {
		dir, where = filepath.Dir(dir), " in a directory below "
	}
	where = strings.TrimSuffix(where+dir, " in .")
	return fmt.Errorf("cannot read the file%s: %w (its name is not shown, because it may be the secret itself)",
		where, failed.Err)
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}
