// Package platform hides how Windows differs from Unix in errors, files and sockets, and reads the heap's limit.
//
// Package syscall defines ECONNREFUSED and the like on Windows too, but no call there returns them. Compare errors
// with the constants of this package instead.
package platform

import (
	"io/fs"
	"runtime"
)

// OpenToOthers reports whether a file's mode gives access to anybody but its owner and its group. The group is
// trusted because Kubernetes opens every file of a volume to the pod's fsGroup. The result is false on Windows, where
// access control lists decide, and every writable file shows the mode 0666.
func OpenToOthers(mode fs.FileMode) bool { return runtime.GOOS != "windows" && mode.Perm()&0o007 != 0 }
