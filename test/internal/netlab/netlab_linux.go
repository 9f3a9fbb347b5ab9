// Package netlab builds networks of Linux network namespaces for tests, and injects network faults into them.
package netlab

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"
)

// Lab is a virtual network. Each host is a network namespace with one interface, eth0, that is attached to a bridge in
// a further namespace. The test's own namespace is not changed.
type Lab struct {
	T     *testing.T
	name  string // the names of its namespaces begin with it
	hub   string // the namespace of the bridge
	Hosts []*Host
}

// Host is one machine of a [Lab].
type Host struct {
	T    *testing.T
	NS   string // the name of its network namespace
	Addr netip.Addr
}

// namespaces is where iproute2 keeps the names of network namespaces.
const namespaces = "/run/netns"

// labs counts the calls of New, so that parallel tests get different namespaces.
var labs atomic.Int32

// New returns a network without hosts. It skips the test if root, iproute2 or nftables is missing.
func New(t *testing.T) *Lab {
	t.Helper()
	for _, tool := range []string{"ip", "nft"} {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skipf("network namespaces need %s (Debian: iproute2, nftables): %v", tool, err)
		}
	}
	if os.Geteuid() != 0 {
		t.Skip("network namespaces need root")
	}

	sweepNamespaces()
	name := fmt.Sprintf("revokd-%d-%d", os.Getpid(), labs.Add(1))
	l := &Lab{T: t, name: name, hub: name + "-hub"}
	if out, err := exec.Command("ip", "netns", "add", l.hub).CombinedOutput(); err != nil {
		t.Skipf("this machine makes no network namespaces: %v: %s", err, out)
	}
	t.Cleanup(func() { _ = exec.Command("ip", "netns", "del", l.hub).Run() })
	l.IP("-n", l.hub, "link", "add", "br0", "type", "bridge")
	l.IP("-n", l.hub, "link", "set", "br0", "up")
	return l
}

// sweepNamespaces deletes the namespaces that killed test processes have left behind.
func sweepNamespaces() {
	names, _ := filepath.Glob(filepath.Join(namespaces, "revokd-*"))
	for _, path := range names {
		name := filepath.Base(path)
		pid, err := strconv.Atoi(strings.Split(name, "-")[1])
		if err == nil && errors.Is(unix.Kill(pid, 0), unix.ESRCH) {
			_ = exec.Command("ip", "netns", "del", name).Run()
		}
	}
}

// IP runs the ip command, and ends the test if it fails.
func (l *Lab) IP(args ...string) {
	l.T.Helper()
	if out, err := exec.Command("ip", args...).CombinedOutput(); err != nil {
		l.T.Fatalf("ip %s: %v: %s", strings.Join(args, " "), err, out)
	}
}

// Add adds a host with the next address: 10.77.0.1, 10.77.0.2 and so on.
func (l *Lab) Add() *Host {
	l.T.Helper()
	return l.AddAt(netip.AddrFrom4([4]byte{10, 77, 0, byte(len(l.Hosts) + 1)}))
}

// AddAt adds a host with the given address in a /24 subnet.
func (l *Lab) AddAt(addr netip.Addr) *Host {
	l.T.Helper()
	n := len(l.Hosts) + 1
	h := &Host{T: l.T, NS: fmt.Sprintf("%s-h%d", l.name, n), Addr: addr}
	l.IP("netns", "add", h.NS)
	l.T.Cleanup(func() { _ = exec.Command("ip", "netns", "del", h.NS).Run() })

	port := fmt.Sprint("p", n)
	l.IP("-n", l.hub, "link", "add", port, "type", "veth", "peer", "name", "eth0", "netns", h.NS)
	l.IP("-n", l.hub, "link", "set", port, "master", "br0", "up")
	l.IP("-n", h.NS, "addr", "add", h.Addr.String()+"/24", "dev", "eth0")
	l.IP("-n", h.NS, "link", "set", "eth0", "up")
	l.IP("-n", h.NS, "link", "set", "lo", "up")
	l.Hosts = append(l.Hosts, h)
	return h
}

// At returns the host's address as ip:port.
func (h *Host) At(port uint16) string { return netip.AddrPortFrom(h.Addr, port).String() }

// Command returns the prefix for a command line that is to run on the host. The prefix execs the program, so the
// process id is the program's.
func (h *Host) Command() []string { return []string{"ip", "netns", "exec", h.NS} }

// Dial connects from the host. A connection to the host itself bypasses eth0, so no partition or packet loss affects
// it.
func (h *Host) Dial(ctx context.Context, network, addr string) (conn net.Conn, err error) {
	err = In(h.Path(), func() (err error) {
		conn, err = new(net.Dialer).DialContext(ctx, network, addr)
		return err
	})
	return conn, err
}

// Listen listens on the host.
func (h *Host) Listen(network, addr string) (ln net.Listener, err error) {
	err = In(h.Path(), func() (err error) {
		ln, err = net.Listen(network, addr)
		return err
	})
	return ln, err
}

// Path returns the file of the host's network namespace.
func (h *Host) Path() string { return filepath.Join(namespaces, h.NS) }

// In runs f in a network namespace. A socket belongs to the namespace of the thread that makes it.
func In(path string, f func() error) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()

	done := make(chan error, 1)
	go func() { // the thread ends with the goroutine, because it stays locked to it
		runtime.LockOSThread()
		if err := unix.Setns(int(file.Fd()), unix.CLONE_NEWNET); err != nil {
			done <- err
			return
		}
		done <- f()
	}()
	return <-done
}

// Drop drops the incoming packets on eth0 that match one of the nftables rules. It replaces the rules of an earlier
// call.
func (h *Host) Drop(rules ...string) {
	h.T.Helper()
	var b strings.Builder
	b.WriteString("table inet cut\ndelete table inet cut\ntable inet cut { chain in { type filter hook input priority 0;\n")
	for _, r := range rules {
		fmt.Fprintf(&b, "iifname \"eth0\" %s counter drop\n", r)
	}
	b.WriteString("}\n}\n")

	cmd := exec.Command("ip", "netns", "exec", h.NS, "nft", "-f", "-")
	cmd.Stdin = strings.NewReader(b.String())
	if out, err := cmd.CombinedOutput(); err != nil {
		h.T.Fatalf("nft: %v: %s", err, out)
	}
}

var counted = regexp.MustCompile(`counter packets (\d+)`)

// Heal removes the rules of [Host.Drop], and returns how many packets they dropped.
func (h *Host) Heal() (dropped int) {
	h.T.Helper()
	out, err := exec.Command("ip", "netns", "exec", h.NS, "nft", "list", "table", "inet", "cut").CombinedOutput()
	if err != nil {
		h.T.Fatalf("nft: %v: %s", err, out)
	}
	for _, m := range counted.FindAllSubmatch(out, -1) {
		n, _ := strconv.Atoi(string(m[1]))
		dropped += n
	}

	if out, err := exec.Command("ip", "netns", "exec", h.NS, "nft", "delete", "table", "inet", "cut").CombinedOutput(); err != nil {
		h.T.Fatalf("nft: %v: %s", err, out)
	}
	return dropped
}

// Sent returns how many bytes the host has sent, including the headers of all layers.
func (h *Host) Sent() int {
	h.T.Helper()
	out, err := exec.Command("ip", "netns", "exec", h.NS, "cat", "/proc/net/dev").Output()
	if err != nil {
		h.T.Fatal(err)
	}
	for line := range strings.Lines(string(out)) {
		if name, rest, ok := strings.Cut(strings.TrimSpace(line), ":"); ok && name == "eth0" {
			if fields := strings.Fields(rest); len(fields) > 8 {
				n, err := strconv.Atoi(fields[8])
				if err != nil {
					h.T.Fatal(err)
				}
				return n
			}
		}
	}
	h.T.Fatalf("no eth0 in %s", out)
	return 0
}

// Retransmitted returns how many TCP segments the host has retransmitted.
func (h *Host) Retransmitted() int { return h.counter("TcpRetransSegs") }

// Accepted returns how many TCP connections the host has accepted.
func (h *Host) Accepted() int { return h.counter("TcpPassiveOpens") }

func (h *Host) counter(name string) (n int) {
	h.T.Helper()
	out, err := exec.Command("ip", "netns", "exec", h.NS, "nstat", "-asz", name).Output()
	if err == nil {
		_, err = fmt.Sscanf(string(out), "#kernel\n"+name+" %d", &n)
	}
	if err != nil {
		h.T.Fatalf("nstat: %v: %s", err, out)
	}
	return n
}
