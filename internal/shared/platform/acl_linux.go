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

// SetACL gives f an access control list, unless acl is empty or the file system refuses it.
func SetACL(f *os.File, acl []byte) {
	if len(acl) > 0 {
		_ = unix.Fsetxattr(int(f.Fd()), aclAttribute, acl, 0)
	}
}
