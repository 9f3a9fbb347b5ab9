// Package modetest compares the permissions of files in tests.
package modetest

import (
	"io/fs"
	"runtime"
)

// Has reports whether a file has exactly the permissions want. Windows keeps only the owner's write bit, so only that
// is compared there.
func Has(info fs.FileInfo, want fs.FileMode) bool {
	if runtime.GOOS == "windows" {
		return info.Mode()&0o200 == want&0o200
	}
	return info.Mode().Perm() == want
}
