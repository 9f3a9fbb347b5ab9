package atomicfile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/revokd/revokd/internal/shared/platform"
)

// Inherit gives a file or directory that root has just created the owner and group of its directory, so that a service
// can use what an administrator leaves for it. It does nothing for other users.
func Inherit(f *os.File) { inheritOwner(f, "", 0) }

// inheritOwner implements [Inherit]. old is the name of the file in the same directory that f is about to replace, or
// "". If old is a regular file, f gets its owner and group instead of the directory's, and its permission bits masked
// by keep. Only if keep is [fs.ModePerm] does that also apply to users other than root.
//
// The directory's owner may have planted symbolic links, and may rename files at any time. So inheritOwner never takes
// the owner from a link, changes only the open file, and first checks that this file is in the directory that it has
// opened. If chown fails, as on NFS, root remains the owner.
//
// The owner of a world-writable directory such as /tmp need not be the file's intended user, and anybody may have
// planted old there. So f inherits nothing there, except with fs.ModePerm from a file of this user or of that owner.
func inheritOwner(f *os.File, old string, keep fs.FileMode) {
	if os.Geteuid() != 0 && keep != fs.ModePerm {
		return
	}
	dir, err := os.OpenRoot(filepath.Dir(filepath.Clean(f.Name())))
	if err != nil {
		return
	}
	defer dir.Close()

	opened, _ := f.Stat() // after an error the info is nil, and os.SameFile below returns false
	named, _ := dir.Lstat(filepath.Base(f.Name()))
	model, err := dir.Stat(".")
	if err != nil || !os.SameFile(opened, named) {
		return
	}

	public := model.Mode()&0o002 != 0
	replaced, err := dir.Lstat(old)
	regular := err == nil && replaced.Mode().IsRegular()
	switch {
	case regular && keep == fs.ModePerm && (!public || sameOwner(replaced, opened) || sameOwner(replaced, model)):
		copyAccess(f, replaced, platform.ACL(filepath.Join(dir.Name(), old)))
	case public || os.Geteuid() != 0:
	case regular:
		_ = f.Chmod(0o600 | replaced.Mode()&keep)
		_ = f.Chown(platform.Owner(replaced))
	default:
		_ = f.Chown(platform.Owner(model))
	}
}

func sameOwner(a, b fs.FileInfo) bool {
	x, _ := platform.Owner(a)
	y, _ := platform.Owner(b)
	return x == y
}

// copyAccess gives f the group, the mode and the owner of model, and its access control list acl. The owner comes last,
// because a process may be allowed to change only its own files.
func copyAccess(f *os.File, model fs.FileInfo, acl []byte) {
	uid, gid := platform.Owner(model)
	mode := model.Mode().Perm()

	// If f has another group, or the group bits were only the mask of acl, the group gets no more than everybody has.
	// Root fails only in a restricted container. It keeps the bits, because a node may read the file by them.
	if err := errors.Join(f.Chown(-1, gid), platform.SetACL(f, acl)); err != nil && os.Geteuid() != 0 {
		mode &= 0o707 | mode<<3
	}
	_ = f.Chmod(mode)
	_ = f.Chown(uid, -1)
}

// Mkdir creates a directory with mode 0700, and the owner that [Inherit] gives it.
func Mkdir(dir string) error {
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	Inherit(f)
	return f.Close()
}

// MkdirAll is like [Mkdir], but also creates missing parents, and succeeds if the directory exists.
func MkdirAll(dir string) error {
	parent := filepath.Dir(filepath.Clean(dir))
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) && parent != dir && MkdirAll(parent) == nil {
		// Another process may have created dir meanwhile, which is fine. os.MkdirAll reports any other failure.
		_ = Mkdir(dir)
	}
	return os.MkdirAll(dir, 0o700)
}
