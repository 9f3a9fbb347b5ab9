//go:build !linux

package journal

import "os"

// fdatasync uses [os.File.Sync], which on darwin issues F_FULLFSYNC, because a plain fsync does not reach the medium
// there.
func fdatasync(f *os.File) error { return f.Sync() }

func linkCount(*os.File) (n uint32, ok bool) { return 0, false }
