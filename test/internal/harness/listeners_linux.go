//go:build unix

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

// Sockets returns the addresses at which a process listens or takes packets, from what the kernel says of its files.
func Sockets(t *testing.T, pid int) (found []netip.AddrPort) {
	t.Helper()
	inodes := map[string]bool{}
	fds, err := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid))
	if err != nil || len(fds) == 0 {
		t.Fatalf("no files of %d: %v", pid, err)
	}
	for _, fd := range fds {
		if to, err := os.Readlink(fd); err == nil && strings.HasPrefix(to, "socket:[") {
			inodes[strings.Trim(to, "socket:[]")] = true
		}
	}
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

// kernelAddr reads an address as the kernel prints it: words of four bytes, each in the order of the machine.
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
		t.Fatalf("%s is no address", text)
	}
	return netip.AddrPortFrom(ip.Unmap(), uint16(n))
}

// PlainArgs returns the arguments of a node that is not for development and has no TLS.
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

func StartAgent(t *testing.T, n *Node, apart *syscall.SysProcAttr, args ...string) *agentproc.Process {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), Patience)
	defer cancel()
	p, err := agentproc.Start(ctx, agentproc.Config{Args: append([]string{n.Program, "agent"}, args...), Env: n.Env, Dir: n.Home, Sys: apart, Unready: apart != nil})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)
	return p
}
