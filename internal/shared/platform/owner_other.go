//go:build !unix

package platform

import "io/fs"

// Owner returns -1 for the user and the group of a file, as [os.Getuid] does here.
func Owner(fs.FileInfo) (uid, gid int) { return -1, -1 }
