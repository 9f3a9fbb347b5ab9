//go:build long

package compose_test

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/revokd/revokd/test/internal/netlab"
)

// container imitates a Docker container. Its programs run as the user of the image, with their own root directory,
// mounts, host name and network namespace.
type container struct {
	image    *image
	host     *netlab.Host
	name     string // the host name
	root     string
	readOnly bool
	mounts   []bindMount
	env      []string
	args     []string

	log  string // the file with the output of main
	main *process
}

type bindMount struct {
	from, to string
	readOnly bool
}

// process is a process in a container.
type process struct {
	cmd   *exec.Cmd
	ended chan struct{}
}

// spawn starts a program in the container. Each program gets the mounts in a namespace of its own, so they end with it.
func (c *container) spawn(args []string, output io.Writer) (*process, error) {
	p := &process{ended: make(chan struct{})}
	p.cmd = &exec.Cmd{
		Path: c.lookPath(args[0]), Args: args, Env: c.env, Dir: "/", Stdout: output, Stderr: output,
		SysProcAttr: &syscall.SysProcAttr{
			Chroot:     c.root,
			Credential: &syscall.Credential{Uid: c.image.uid, Gid: c.image.gid},
			Cloneflags: unix.CLONE_NEWPID, // the kernel treats the signals of process 1 differently
		},
	}

	err := netlab.In(c.host.Path(), func() error {
		if err := c.enter(); err != nil {
			return err
		}
		return p.cmd.Start()
	})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", args[0], err)
	}

	go func() {
		defer close(p.ended)
		_ = p.cmd.Wait() // wait returns the exit code
	}()
	return p, nil
}

// enter sets up the container's mounts, host name and privileges on the current thread, whose child processes inherit
// them. The thread must end afterwards.
func (c *container) enter() error {
	if err := unix.Unshare(unix.CLONE_NEWNS | unix.CLONE_NEWUTS); err != nil {
		return fmt.Errorf("unshare: %w", err)
	}
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("make mounts private: %w", err)
	}

	for _, m := range append([]bindMount{{c.root, "/", c.readOnly}, {"/proc", "/proc", true}}, c.mounts...) {
		to := filepath.Join(c.root, m.to)
		err := unix.Mount(m.from, to, "", unix.MS_BIND, "")
		if err == nil && m.readOnly {
			err = unix.Mount("", to, "", unix.MS_BIND|unix.MS_REMOUNT|unix.MS_RDONLY, "")
		}
		if err != nil {
			return fmt.Errorf("mount %s: %w", m.to, err)
		}
	}

	for capability := range uintptr(unix.CAP_LAST_CAP + 1) {
		// An older kernel does not know the last ones.
		if err := unix.Prctl(unix.PR_CAPBSET_DROP, capability, 0, 0, 0); err != nil && !errors.Is(err, unix.EINVAL) {
			return fmt.Errorf("drop capabilities: %w", err)
		}
	}
	return errors.Join(unix.Sethostname([]byte(c.name)), unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0))
}

// onMachine returns where a file of the container is stored.
func (c *container) onMachine(path string) string {
	for _, m := range c.mounts {
		if rest, ok := strings.CutPrefix(path, m.to+"/"); ok {
			return filepath.Join(m.from, rest)
		}
	}
	return filepath.Join(c.root, path)
}

// lookPath finds a program by the PATH of the container.
func (c *container) lookPath(program string) string {
	if filepath.IsAbs(program) {
		return program
	}
	for _, variable := range c.env {
		dirs, ok := strings.CutPrefix(variable, "PATH=")
		if !ok {
			continue
		}
		for _, dir := range filepath.SplitList(dirs) {
			if _, err := os.Stat(filepath.Join(c.root, dir, program)); err == nil {
				return filepath.Join(dir, program)
			}
		}
	}
	return filepath.Join("/not-in-PATH", program)
}

// run runs a program to its end, or kills it after the limit.
func (c *container) run(args []string, limit time.Duration) (code int, out string, err error) {
	var b strings.Builder
	p, err := c.spawn(args, &b)
	if err != nil {
		return 0, "", err
	}
	code = p.wait(limit)
	return code, b.String(), nil
}

// wait returns the exit code. After the limit it kills the process, and the code is -1.
func (p *process) wait(limit time.Duration) int {
	select {
	case <-p.ended:
	case <-time.After(limit):
		_ = p.cmd.Process.Kill() // it may have just ended
		<-p.ended
	}
	return p.cmd.ProcessState.ExitCode()
}

func (p *process) running() bool {
	select {
	case <-p.ended:
		return false
	default:
		return true
	}
}
