//go:build !unix

package journal

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
)

// flock fails, so the journal is unsupported on this system: without a lock two processes could write to one directory.
func flock(*os.File) error { return fmt.Errorf("lock the journal: %w", errors.ErrUnsupported) }

func linked(fs.FileInfo) bool { return true }
