package platform

import (
	"os"

	"golang.org/x/sys/unix"
)

const aclAttribute = "system.posix_acl_access"

// ACL returns the access control list of a file, in the form for [SetACL]. It is empty if there is none.
func ACL(path string) []byte {
	acl := make([]byte, 64<<10) // the limit of any extended attribute
	n, err := unix.Lgetxattr(path, aclAttribute, acl)
	if err != nil {
		return nil
	}
	return acl[:n]
}

// SetACL replaces the access control list that f may have inherited from its directory. acl may be empty.
func SetACL(f *os.File, acl []byte) error {
	if len(acl) == 0 {
		_ = unix.Fremovexattr(int(f.Fd()), aclAttribute) // fails if there is none
		return nil
	}
	return unix.Fsetxattr(int(f.Fd()), aclAttribute, acl, 0)
}
