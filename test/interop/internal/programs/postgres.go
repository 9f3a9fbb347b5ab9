//go:build long

package programs

import (
	"cmp"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
)

// Postgres starts a PostgreSQL that listens on a socket of its own, and also on address unless that is empty. It
// returns the variables for its clients.
func Postgres(t *testing.T, address string) (env []string) {
	t.Helper()
	installed, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb")
	if len(installed) == 0 {
		t.Fatal("PostgreSQL is missing: .ci/postgres installs it")
	}
	dir, err := os.MkdirTemp("", "revokd-postgres") // that of t.TempDir is closed to other users
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })

	var as *syscall.Credential
	if os.Geteuid() == 0 { // PostgreSQL refuses root
		nobody, err := user.Lookup("nobody")
		if err != nil {
			t.Fatal(err)
		}
		uid, _ := strconv.Atoi(nobody.Uid)
		gid, _ := strconv.Atoi(nobody.Gid)
		if err := os.Chown(dir, uid, gid); err != nil {
			t.Fatal(err)
		}
		as = &syscall.Credential{Uid: uint32(uid), Gid: uint32(gid)}
	}

	control := func(args ...string) {
		t.Helper()
		cmd := exec.Command(filepath.Join(filepath.Dir(installed[0]), "pg_ctl"), append(args, "-D", "data")...)
		cmd.Dir, cmd.SysProcAttr = dir, &syscall.SysProcAttr{Credential: as}
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("pg_ctl %s: %v: %s", args[0], err, out)
		}
	}
	control("initdb", "-o", "-U app -A trust --no-sync --locale=C")
	host, port, _ := net.SplitHostPort(cmp.Or(address, ":5432"))
	control("start", "-l", "log", "-o", "-p "+port+" -c listen_addresses="+host+" -c fsync=off -k "+dir)
	t.Cleanup(func() { control("stop", "-m", "immediate") })
	return []string{"PGHOST=" + dir, "PGPORT=" + port, "PGUSER=app", "PGDATABASE=postgres"}
}
