//go:build unix

package platform

import (
	"io/fs"
	"syscall"
)

// Owner returns the user and the group of a file. info must come from package os.
func Owner(info fs.FileInfo) (uid, gid int) {
	return int(info.Sys().(*syscall.Stat_t).Uid), int(info.Sys().(*syscall.Stat_t).Gid)
}
