//go:build long

package secret_test

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// Machines with two interfaces start before their names resolve. They wait, stop when they are told to, and form their
// cluster once the names are there. Later two of them start although the name of the third is gone.
func TestPartitionFromDNS(t *testing.T) {
	l := newSecretLab(t)
	l.copySecret(l.must("secret new"), false)
	etc := func(m *machine) string { return filepath.Join("/etc/netns", m.NS) } // ip netns exec mounts its files
	publish := func(named ...*machine) {
		hosts := "127.0.0.1 localhost\n"
		for _, m := range named {
			hosts += fmt.Sprintln(m.Addr, m.name)
		}
		for _, m := range l.nodes {
			l.write(etc(m), "hosts", hosts)
		}
	}

	for i, m := range l.nodes {
		if err := os.MkdirAll(etc(m), 0o755); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { os.RemoveAll(etc(m)) })
		l.write(etc(m), "nsswitch.conf", "hosts: files\n")
		l.write(etc(m), "resolv.conf", "nameserver 127.0.0.1\n")
		// The machine's first address is in a network that the others are not on.
		l.lab.IP("-n", m.NS, "addr", "add", fmt.Sprintf("10.%d.0.15/32", i+1), "dev", "lo")
	}
	const flags = "--cluster-secret-file cluster.secret --jwt-secret-file jwt.txt --join n1,n2,n3"

	// waiting starts a node, and returns once it logs that it waits for the names.
	waiting := func(m *machine) (stop func()) {
		args := slices.Concat(m.Command(), []string{m.program, "agent", "--node-name", m.name}, strings.Fields(flags))
		log, err := os.Create(filepath.Join(m.dir, "log"))
		if err != nil {
			t.Fatal(err)
		}
		defer log.Close()
		cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
		cmd.Dir, cmd.Env, cmd.Stderr = m.dir, []string{"HOME=" + m.dir}, log
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		l.until(m.name+" says what it waits for", func() error {
			if text, _ := os.ReadFile(log.Name()); !strings.Contains(string(text), "waiting until a name of --join") {
				return fmt.Errorf("log: %s", text)
			}
			return nil
		})
		return func() {
			if err := errors.Join(cmd.Process.Signal(syscall.SIGTERM), cmd.Wait()); err != nil {
				t.Fatalf("%s after SIGTERM: %v", m.name, err)
			}
		}
	}

	publish()
	waiting(l.nodes[0])()
	stops := []func(){waiting(l.nodes[0]), waiting(l.nodes[1]), waiting(l.nodes[2])}
	publish(l.nodes...)
	l.awaitHealthy("")
	for _, stop := range stops {
		stop()
	}

	// Two nodes start without the name of the third.
	left := l.nodes[:2]
	publish(left...)
	for _, m := range left {
		l.start(m, flags)
	}
	for _, m := range left {
		l.until(m.name+" is ready", func() error {
			_, err := l.try(l.office, "health --addr "+m.Addr.String(), asAdmin)
			return err
		})
	}
}
