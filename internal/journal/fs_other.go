//go:build !unix && !windows

package journal

import (
	"errors"
	"fmt"
	"os"
)

// flock fails, so the journal is unsupported on this system: without a lock two processes could write to one directory.
func flock(*os.File) error { return fmt.Errorf("lock the journal: %w", errors.ErrUnsupported) }

func openFile(name string, flag int) (*os.File, error) { return os.OpenFile(name, flag, 0o600) }

func linked(*os.File) (bool, error) { return true, nil }
