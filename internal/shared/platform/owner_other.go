//go:build !unix

package platform

import "io/fs"

// Owner returns -1, -1, because files have no numeric owner and group on this system. [os.Getuid] returns -1 here too.
func Owner(fs.FileInfo) (uid, gid int) { return -1, -1 }
