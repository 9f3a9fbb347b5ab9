//go:build unix

package platform

import (
	"io/fs"
	"syscall"
)

// Unlinked reports whether no directory has the file any more. A path can still lead to it through a bind mount. info
// must come from package os.
func Unlinked(info fs.FileInfo) bool { return info.Sys().(*syscall.Stat_t).Nlink == 0 }
