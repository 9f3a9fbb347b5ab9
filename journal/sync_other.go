//go:build !linux

package journal

import "os"

// On darwin Sync of [os.File] uses F_FULLFSYNC, because fsync alone does not reach the medium.
func fdatasync(f *os.File) error { return f.Sync() }

func links(*os.File) (n uint32, ok bool) { return 0, false }
