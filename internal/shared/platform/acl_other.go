//go:build !linux

package platform

import "os"

// ACL returns nil, because access control lists are read only on Linux.
func ACL(string) []byte { return nil }

// SetACL does nothing.
func SetACL(*os.File, []byte) error { return nil }
