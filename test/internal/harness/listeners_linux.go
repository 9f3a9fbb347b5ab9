package harness

import (
	"bufio"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/revokd/revokd/internal/testkit/agentproc"
)

// Sockets returns the addresses of a process's TCP listeners and unconnected UDP sockets, as /proc shows them.
func Sockets(t *testing.T, pid int) (found []netip.AddrPort) {
	t.Helper()
	inodes := map[string]bool{}
	fds, err := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid))
	if err != nil || len(fds) == 0 {
		t.Fatalf("found no open files of process %d: %v", pid, err)
	}
	for _, fd := range fds {
		if to, err := os.Readlink(fd); err == nil && strings.HasPrefix(to, "socket:[") {
			inodes[strings.Trim(to, "socket:[]")] = true
		}
	}

	// The kernel's tables cover the whole network namespace, so select the process's sockets by inode.
	const listening, unconnected = "0A", "07"
	for file, state := range map[string]string{"tcp": listening, "tcp6": listening, "udp": unconnected, "udp6": unconnected} {
		f, err := os.Open(fmt.Sprintf("/proc/%d/net/%s", pid, file))
		if errors.Is(err, os.ErrNotExist) && strings.HasSuffix(file, "6") {
			continue // a kernel without IPv6
		}
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		for lines := bufio.NewScanner(f); lines.Scan(); {
			fields := strings.Fields(lines.Text())
			if len(fields) < 10 || fields[3] != state || !inodes[fields[9]] {
				continue
			}
			found = append(found, kernelAddr(t, fields[1]))
		}
	}
	return found
}

// kernelAddr parses an address of /proc/net: hexadecimal words of four bytes, which it takes to be little-endian.
func kernelAddr(t *testing.T, text string) netip.AddrPort {
	t.Helper()
	host, port, _ := strings.Cut(text, ":")
	b, err := hex.DecodeString(host)
	if err != nil {
		t.Fatal(err)
	}
	for word := range slices.Chunk(b, 4) {
		slices.Reverse(word)
	}

	ip, ok := netip.AddrFromSlice(b)
	n, err := strconv.ParseUint(port, 16, 16)
	if !ok || err != nil {
		t.Fatalf("cannot parse the socket address %q", text)
	}
	return netip.AddrPortFrom(ip.Unmap(), uint16(n))
}

// PlainArgs writes key files to n.Home, and returns the flags for an agent that uses them, without --dev or TLS.
func PlainArgs(n *Node, t *testing.T) []string {
	t.Helper()
	put := func(name, text string) string {
		path := filepath.Join(n.Home, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	return []string{
		"--jwt-secret-file", put("secret", "a secret of more than thirty-two characters"),
		"--key-file", put("key", "000102030405060708090a0b0c0d0e0f"), "--node-name", "n1", "--data-dir", filepath.Join(n.Home, "data"),
	}
}

// StartAgent starts revokd agent with exactly these arguments, and waits until it is ready. With sys, which may put the
// agent into a network namespace that the test cannot reach, it only waits until the agent listens.
func StartAgent(t *testing.T, n *Node, sys *syscall.SysProcAttr, args ...string) *agentproc.Process {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), Patience)
	defer cancel()
	p, err := agentproc.Start(ctx, agentproc.Config{
		Args: append([]string{n.Program, "agent"}, args...), Env: n.Env, Dir: n.Home, Sys: sys, Unready: sys != nil,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)
	return p
}
