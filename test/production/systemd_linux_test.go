//go:build long

package production_test

import (
	"bufio"
	"fmt"
	"io"
	"io/fs"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/revokd/revokd/test/internal/harness"
	"github.com/revokd/revokd/test/internal/netlab"
)

// datacenter is a network of machines that run the real systemd and sshd, each in namespaces of its own, and of a
// workstation whose root may log in to them.
type datacenter struct {
	t      *testing.T
	lab    *netlab.Lab
	common string // the files that every machine has
}

// newDatacenter returns a network in which the given names resolve. It has no machines yet.
func newDatacenter(t *testing.T, addrs map[string]string) *datacenter {
	t.Helper()
	d := &datacenter{t: t, lab: netlab.New(t), common: t.TempDir()}
	at := func(path string) string { return filepath.Join(d.common, path) }

	hosts := "127.0.0.1 localhost\n"
	for name, addr := range addrs {
		hosts += addr + " " + name + "\n"
	}
	harness.WritePublic(t, at("etc/hosts"), hosts)

	// One key serves as that of root and of every host.
	const key = "/etc/ssh/key"
	harness.WritePublic(t, at("etc/ssh/sshd_config"), "HostKey "+key+"\nAuthorizedKeysFile "+key+".pub\nUsePAM yes\n")
	harness.WritePublic(t, at("etc/pam.d/sshd"), "account required pam_permit.so\nsession required pam_permit.so\n")
	harness.WritePublic(t, at("etc/ssh/ssh_config"),
		"IdentityFile "+key+"\nBatchMode yes\nKexAlgorithms curve25519-sha256\n")
	harness.MustRun(t, "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", at(key))
	harness.WritePublic(t, at("etc/ssh/ssh_known_hosts"), "* "+harness.ReadFile(t, at(key+".pub")))
	return d
}

// boot starts a machine with the services that its packages would have enabled. Root's home has copies of files.
func (d *datacenter) boot(name, addr string, services []string, files ...string) {
	d.t.Helper()
	host := d.lab.AddAt(netip.MustParseAddr(addr))
	root, cmd := d.machine(name, host, files, "/lib/systemd/systemd", "--unit=up.target")
	harness.WritePublic(d.t, filepath.Join(root, "etc/systemd/system/up.target"),
		"[Unit]\nWants=systemd-journald.service timers.target ssh.service "+strings.Join(services, " ")+"\n")
	cmd.Stdout, cmd.Stderr = os.Stderr, os.Stderr
	d.start(cmd)
}

// machine returns the command that runs program as process 1 of a new machine, and the directory with its files.
func (d *datacenter) machine(name string, h *netlab.Host, files []string, program ...string) (string, *exec.Cmd) {
	d.t.Helper()
	dir := d.t.TempDir()
	root := filepath.Join(dir, "root")
	harness.MustRun(d.t, "cp", "-a", d.common, root)
	harness.MustRun(d.t, "mkdir", filepath.Join(dir, "disk"), filepath.Join(root, "root"))
	for _, file := range files {
		harness.MustRun(d.t, "cp", file, filepath.Join(root, "root"))
	}

	args := []string{
		"--net=" + h.Path(), "unshare", "--pid", "--fork", "--kill-child", "--mount", "--uts", "--ipc", "--cgroup",
		"testdata/boot", dir, name,
	}
	cmd := exec.Command("nsenter", append(args, program...)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{UseCgroupFD: true, CgroupFD: d.cgroup(name), Pdeathsig: syscall.SIGKILL}
	return root, cmd
}

// start starts a machine, and kills it when the test ends.
func (d *datacenter) start(cmd *exec.Cmd) {
	d.t.Helper()
	started, ended := make(chan error), make(chan error)
	go func() {
		// Pdeathsig comes when the thread of the parent ends, and netlab ends the threads that it has used.
		runtime.LockOSThread()
		started <- cmd.Start()
		ended <- cmd.Wait()
	}()
	if err := <-started; err != nil {
		d.t.Fatal(err)
	}

	d.t.Cleanup(func() {
		_ = cmd.Process.Kill() // it may have ended
		<-ended
	})
}

// cgroup returns the descriptor of a new control group below that of the test, for a systemd to manage.
func (d *datacenter) cgroup(name string) int {
	d.t.Helper()
	mounts := harness.ReadFile(d.t, "/proc/self/mounts")
	mount := regexp.MustCompile(`(?m)^\S+ (\S+) cgroup2 `).FindStringSubmatch(mounts)
	own := regexp.MustCompile(`(?m)^0::(.*)$`).FindStringSubmatch(harness.ReadFile(d.t, "/proc/self/cgroup"))
	if mount == nil || own == nil {
		d.t.Fatal("systemd needs a mounted cgroup2")
	}

	path, err := os.MkdirTemp(filepath.Join(mount[1], own[1]), "revokd-"+name+"-")
	if err != nil {
		d.t.Fatalf("systemd needs a writable cgroup2, as in a privileged container: %v", err)
	}
	dir, err := os.Open(path)
	if err != nil {
		d.t.Fatal(err)
	}

	d.t.Cleanup(func() {
		dir.Close()
		harness.WaitFor(d.t, "the processes of "+name+" end", func() error { return removeCgroup(path) })
	})
	return int(dir.Fd())
}

// removeCgroup removes a control group and those below it. It fails while they have processes.
func removeCgroup(path string) error {
	entries, err := os.ReadDir(path)
	if err != nil {
		return err
	}
	for _, child := range slices.DeleteFunc(entries, func(e fs.DirEntry) bool { return !e.IsDir() }) {
		if err := removeCgroup(filepath.Join(path, child.Name())); err != nil {
			return err
		}
	}
	return os.Remove(path)
}

// terminal is root's shell on the workstation.
type terminal struct {
	*netlab.Host
	keys   io.Writer
	screen *os.File
	lines  *bufio.Scanner
}

// workstation starts the machine on which the operator types. It has the given revokd in its PATH.
func (d *datacenter) workstation(addr, program string, files ...string) *terminal {
	d.t.Helper()
	host := d.lab.AddAt(netip.MustParseAddr(addr))
	root, cmd := d.machine("workstation", host, files, "bash")
	harness.MustRun(d.t, "install", "-D", program, filepath.Join(root, "usr/local/bin/revokd"))

	keys, err := cmd.StdinPipe()
	if err != nil {
		d.t.Fatal(err)
	}
	screen, output, err := os.Pipe()
	if err != nil {
		d.t.Fatal(err)
	}
	defer output.Close()
	d.t.Cleanup(func() { screen.Close() })
	cmd.Stdout, cmd.Stderr = output, output
	d.start(cmd)

	// A loop ends with the status of its last command, so the trap notes the failures before it.
	term := &terminal{Host: host, keys: keys, screen: screen, lines: bufio.NewScanner(screen)}
	term.must("cd; umask 022; trap 'status=$?' ERR")
	return term
}

// run types a command, and returns what it has printed and its exit code.
func (term *terminal) run(command string) (out string, code int) {
	term.T.Helper()
	const end = "the command has ended with "
	if _, err := fmt.Fprintf(term.keys, "status=0; { %s\n} </dev/null; echo %s$status\n", command, end); err != nil {
		term.T.Fatal(err)
	}
	if err := term.screen.SetReadDeadline(time.Now().Add(4 * harness.Patience)); err != nil {
		term.T.Fatal(err)
	}

	for term.lines.Scan() {
		text, status, ended := strings.Cut(term.lines.Text(), end)
		if ended {
			code, _ = strconv.Atoi(status) // the shell has printed a number
			return out + text, code
		}
		out += text + "\n"
	}
	term.T.Fatalf("%s: does not end: %v\n%s", command, term.lines.Err(), out)
	return "", 0
}

// try is like run, but returns an error for an exit code other than 0.
func (term *terminal) try(command string) (string, error) {
	term.T.Helper()
	out, code := term.run(command)
	if code != 0 {
		return out, fmt.Errorf("%s: exit code %d, want 0:\n%s", command, code, out)
	}
	return out, nil
}

// must is like run, but ends the test if the command fails.
func (term *terminal) must(command string) string {
	term.T.Helper()
	out, err := term.try(command)
	if err != nil {
		term.T.Fatal(err)
	}
	return out
}

// save writes a file, as with an editor. Text ends with a line break.
func (term *terminal) save(path, text string) {
	term.T.Helper()
	term.must(fmt.Sprintf("mkdir -p %s && cat >%s <<'END OF FILE'\n%sEND OF FILE", filepath.Dir(path), path, text))
}
