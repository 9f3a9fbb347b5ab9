//go:build long

package privileged_test

import (
	"bytes"
	"encoding/hex"
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/revokd/revokd/internal/shared/platform"
	"github.com/revokd/revokd/test/internal/harness"
)

const serviceUser, serviceGroup = 12345, 23456

// site is a directory in which root runs commands.
type site struct {
	*testing.T
	*harness.Node
}

func (s site) path(name string) string { return filepath.Join(s.Home, name) }

func (s site) check(errs ...error) {
	s.Helper()
	if err := errors.Join(errs...); err != nil {
		s.Fatal(err)
	}
}

// give makes a file, or a new directory, belong to a user and to the group of the service.
func (s site) give(name string, uid int, mode fs.FileMode) {
	s.Helper()
	if mode.IsDir() {
		s.check(os.Mkdir(s.path(name), 0o700))
	}
	s.check(os.Chown(s.path(name), uid, serviceGroup), os.Chmod(s.path(name), mode))
}

// want checks the owner of a file or of all that is in a directory, and the mode of each file.
func (s site) want(name string, uid, gid int, mode fs.FileMode) {
	s.Helper()
	s.check(filepath.Walk(s.path(name), func(path string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		if u, g := platform.Owner(info); u != uid || g != gid || !info.IsDir() && info.Mode() != mode {
			s.Errorf("%s has %d:%d %v, want %d:%d %v", path, u, g, info.Mode(), uid, gid, mode)
		}
		return nil
	}))
}

// TestRootKeepsOwners: commands that root runs leave files that the service can use, and give it no others.
func TestRootKeepsOwners(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root can give files away")
	}
	for name, test := range map[string]func(s site){
		"agent, backup, restore and repair": func(s site) {
			s.give(".local", serviceUser, fs.ModeDir|0o700)
			p, api := s.Start(s.T)
			s.check(harness.Revoke(s.Context(), api, "a", nil), harness.Revoke(s.Context(), api, "b", nil))
			s.Must(s.T, "backup", ".local/b", "--addr", p.URL)
			p.Kill()
			s.want(".local", serviceUser, serviceGroup, 0o600)

			journal := filepath.Join(s.Dir(), "journal")
			s.check(os.RemoveAll(journal))
			s.Must(s.T, "restore", ".local/b")
			s.want(".local", serviceUser, serviceGroup, 0o600)

			segments, _ := filepath.Glob(filepath.Join(journal, "wal", "*.wal"))
			s.check(os.WriteFile(segments[0], bytes.Repeat([]byte("x"), 1000), 0))
			s.check(os.Remove(filepath.Join(journal, "LOCK")))
			if out := s.Must(s.T, "journal", "repair"); !strings.Contains(out, "repaired") {
				s.Fatalf("journal repair: %s, want a repair", out)
			}
			s.want(".local", serviceUser, serviceGroup, 0o600)

			// The lock is the one file that is opened for writing if it exists.
			s.check(os.WriteFile(s.path("private"), nil, 0o600), os.RemoveAll(journal))
			s.give(".local/state/revokd/dev/journal", serviceUser, fs.ModeDir|0o700)
			s.check(os.Symlink(s.path("private"), filepath.Join(journal, "LOCK")))
			s.Must(s.T, "restore", ".local/b")
			s.want("private", 0, 0, 0o600)

			s.check(os.RemoveAll(journal), os.Mkdir(s.path("roots"), 0o700), os.Symlink(s.path("roots"), journal))
			s.check(os.Lchown(journal, serviceUser, serviceGroup))
			s.Must(s.T, "restore", ".local/b")
			s.want("roots", 0, 0, 0o600)
		},
		"setup and certificates": func(s site) {
			s.give("etc", serviceUser, fs.ModeDir|0o700)
			s.Must(s.T, "setup", "--node", "n1", "--out", "etc/c")
			s.Must(s.T, "setup", "--node", "n2", "--out", "etc/c")
			s.Must(s.T, "credentials", "new", "--name", "a", "--role", "reader", "--out", "etc/token")
			s.want("etc", serviceUser, serviceGroup, 0o600)

			const cert, key = "etc/c/nodes/n1/n1.crt", "etc/c/nodes/n1/n1.key"
			s.give(cert, 0, 0o644)
			s.give(key, 0, 0o644)
			s.Must(s.T, "ca", "renew", "etc/c", "--ca", "etc/c/ca")
			s.want(cert, 0, serviceGroup, 0o644)
			reissue := strings.Fields("ca issue node n1 --host n1 --ca etc/c/ca --out etc/c/nodes/n1 --force")
			s.Must(s.T, reissue...)
			s.want(cert, 0, serviceGroup, 0o644)
			s.want(key, 0, serviceGroup, 0o640)

			s.check(os.WriteFile(s.path("other"), nil, 0o644), os.Chown(s.path("other"), 1, 1))
			s.check(os.Remove(s.path(key)), os.Symlink(s.path("other"), s.path(key)))
			s.Must(s.T, reissue...)
			s.want(key, serviceUser, serviceGroup, 0o600)
			s.want("other", 1, 1, 0o644)
		},
		"a directory for all": func(s site) {
			s.give("tmp", serviceUser, fs.ModeDir|fs.ModeSticky|0o777)
			s.Must(s.T, "credentials", "new", "--name", "a", "--role", "reader", "--out", "tmp/token")
			s.want("tmp/token", 0, 0, 0o600)
		},
		"a secret that root rotates": func(s site) {
			rotate := func(dir string, uid int) {
				s.Must(s.T, "secret", "init", "--cluster-secret-file", dir+"/secret")
				s.give(dir+"/secret", uid, 0o444)
				s.Must(s.T, "secret", "rotate", "begin", "--cluster-secret-file", dir+"/secret")
			}
			s.give("etc", 0, fs.ModeDir|0o755)
			rotate("etc", serviceUser)
			s.want("etc/secret", serviceUser, serviceGroup, 0o444)

			// Where all may write, the file of a third user may have been planted.
			s.give("tmp", serviceUser, fs.ModeDir|fs.ModeSticky|0o777)
			rotate("tmp", serviceUser)
			s.want("tmp/secret", serviceUser, serviceGroup, 0o444)
			s.check(os.Remove(s.path("tmp/secret")))
			rotate("tmp", 1)
			s.want("tmp/secret", 0, 0, 0o600)
		},
		"a secret with an ACL": func(s site) {
			// user::rw-, user:1:r--, group::---, mask::r--, other::---
			acl, err := hex.DecodeString("02000000" + "01000600ffffffff" + "0200040001000000" + "04000000ffffffff" +
				"10000400ffffffff" + "20000000ffffffff")
			s.Must(s.T, "secret", "init", "--cluster-secret-file", "secret")
			s.check(err, syscall.Setxattr(s.path("secret"), "system.posix_acl_access", acl, 0))

			s.Must(s.T, "secret", "rotate", "begin", "--cluster-secret-file", "secret")
			if got := platform.ACL(s.path("secret")); string(got) != string(acl) {
				s.Errorf("the ACL after secret rotate is %x, want %x", got, acl)
			}
		},
		"a secret that another user rotates": func(s site) {
			// The user cannot reach the program where it was built, and gets a copy.
			s.give("etc", serviceUser, fs.ModeDir|0o700)
			program, err := os.ReadFile(s.Program)
			s.check(err, os.WriteFile(s.path("etc/revokd"), program, 0o700))
			s.give("etc/revokd", serviceUser, 0o700)
			s.Must(s.T, "secret", "init", "--cluster-secret-file", "etc/secret")
			s.give("etc/secret", serviceUser, 0o640)
			s.check(os.Chmod(filepath.Dir(s.Home), 0o711), os.Chmod(s.Home, 0o711))
			rotate := func(step string, groups ...uint32) (warned bool) {
				cmd := exec.Command("./revokd", "secret", "rotate", step, "--cluster-secret-file", "secret")
				cmd.Dir = s.path("etc")
				user := &syscall.Credential{Uid: serviceUser, Gid: 1, Groups: groups}
				cmd.SysProcAttr = &syscall.SysProcAttr{Credential: user}
				out, err := cmd.CombinedOutput()
				s.check(err)
				return strings.Contains(string(out), "make sure that the node can read it")
			}

			if rotate("begin", serviceGroup) {
				s.Error("secret rotate by a member of the file's group warns, want no warning")
			}
			s.want("etc/secret", serviceUser, serviceGroup, 0o640)

			// The user's own group must not gain what the file's group loses.
			if !rotate("switch") {
				s.Error("secret rotate by another user does not warn, want a warning")
			}
			s.want("etc/secret", serviceUser, 1, 0o600)
		},
		"redirection to a file of the service's group": func(s site) {
			f, err := os.Create(s.path("key"))
			s.check(err)
			defer f.Close()
			s.give("key", 0, 0o640)
			cmd := exec.Command(s.Program, "keys", "generate")
			cmd.Stdout = f
			s.check(cmd.Run())
			s.want("key", 0, serviceGroup, 0o640)
		},
	} {
		t.Run(name, func(t *testing.T) { test(site{t, harness.NewNode(t, "")}) })
	}
}
