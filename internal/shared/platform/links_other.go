//go:build !unix

package platform

import "io/fs"

// Unlinked returns false, because this system has no bind mounts of single files.
func Unlinked(fs.FileInfo) bool { return false }
