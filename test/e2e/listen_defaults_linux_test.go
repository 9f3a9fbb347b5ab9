package e2e_test

import (
	"context"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/test/internal/harness"
)

// A node whose flags name only loopback addresses opens no other socket, and all default addresses are on loopback.
func TestDefaultsListenOnLoopback(t *testing.T) {
	t.Parallel()
	for name, args := range map[string]func(*harness.Node) []string{
		"dev":       func(*harness.Node) []string { return []string{"--dev", "--api-addr", "127.0.0.1:0"} }, // the default port may be taken here
		"dev, host": func(*harness.Node) []string { return []string{"--dev", "--api-addr", "localhost:0"} },
		"alone": func(n *harness.Node) []string {
			return append(harness.PlainArgs(n, t), "--api-addr", "127.0.0.1:0")
		},
		"a cluster": func(n *harness.Node) []string {
			return append(harness.PlainArgs(n, t),
				"--api-addr", "127.0.0.1:0", "--gossip-addr", "127.0.0.1:0", "--bootstrap-expect", "1")
		},
		"profiles": func(*harness.Node) []string {
			return []string{"--dev", "--api-addr", "127.0.0.1:0", "--pprof-addr", "127.0.0.1:0"}
		},
	} {
		t.Run(name, func(t *testing.T) {
			n := harness.NewNode(t, "")
			p := harness.StartAgent(t, n, nil, args(n)...)
			found := harness.Sockets(t, p.Pid())
			if len(found) == 0 {
				t.Fatal("found no socket of the node")
			}
			for _, at := range found {
				if !at.Addr().IsLoopback() {
					t.Errorf("the node listens at %s, want only loopback", at)
				}
			}

			// The API's port must be in the list, or Sockets has missed some.
			_, port, err := net.SplitHostPort(strings.TrimPrefix(p.URL, "http://"))
			if err != nil || !slices.ContainsFunc(found, func(at netip.AddrPort) bool { return strconv.Itoa(int(at.Port())) == port }) {
				t.Errorf("%s is not among %v", p.URL, found)
			}
		})
	}

	// The default addresses in the help are on loopback too.
	help := command(t, harness.NewNode(t, ""), "agent", "--help")
	for _, m := range regexp.MustCompile(`\(default "?([0-9a-z.:\[\]]+:[0-9]+)`).FindAllStringSubmatch(help, -1) {
		if at, err := netip.ParseAddrPort(m[1]); err != nil || !at.Addr().IsLoopback() {
			t.Errorf("the help has the default %s (%v), want a loopback address", m[1], err)
		}
	}
}

// Each address flag refuses an unprotected address beyond loopback, and names the remedy.
func TestBeyondLoopbackIsRefused(t *testing.T) {
	t.Parallel()
	n := harness.NewNode(t, "")
	rows := map[string]struct {
		with []string
		says string // what to do
	}{
		"--api-addr": {nil, "Use --cluster-secret-file (revokd secret new makes the file) or a loopback address " +
			"(127.0.0.1, ::1, localhost). Use --tls-cert, --tls-key and --tls-ca for certificates of your own. " +
			"--insecure allows it without TLS"},
		"--gossip-addr": {[]string{"--api-addr", "127.0.0.1:0"}, "--gossip-key-file"},
		"--redis-addr":  {[]string{"--api-addr", "127.0.0.1:0"}, "Use --tls-cert, --tls-key and --tls-ca"},
		"--pprof-addr":  {[]string{"--api-addr", "127.0.0.1:0"}, "on loopback (127.0.0.1, ::1, localhost)"},
	}

	// Whoever adds a flag that opens an address is reminded to add a row.
	flags := regexp.MustCompile(`(?m)^ +(--[a-z-]*addr) `).FindAllStringSubmatch(command(t, n, "agent", "--help"), -1)
	if len(flags) < len(rows) {
		t.Errorf("the help has the address flags %v, want at least %d", flags, len(rows))
	}
	for _, f := range flags {
		if _, ok := rows[f[1]]; !ok {
			t.Errorf("the flag %s is missing from this test's table", f[1])
		}
	}

	for flag, row := range rows {
		for _, addr := range append(externalAddrs(t), "0.0.0.0:0", "[::]:0", ":0") {
			args := append(append(append([]string{"agent"}, harness.PlainArgs(n, t)...), row.with...), flag, addr)
			out, code := runBriefly(t, n, args...)
			if flag == "--gossip-addr" && addr == ":0" {
				continue // this flag needs an IP address, so the error differs
			}
			if code == 0 || !strings.Contains(out, flag) || !strings.Contains(out, row.says) {
				t.Errorf("%s %s: exit code %d, %q; want a failure with the flag and %q",
					flag, addr, code, out, row.says)
			}
		}
	}
}

// externalAddrs returns one address of this machine beyond loopback, with port 0, or none if there is none.
func externalAddrs(t *testing.T) (addrs []string) {
	t.Helper()
	all, err := net.InterfaceAddrs()
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range all {
		if p, err := netip.ParsePrefix(a.String()); err == nil && !p.Addr().IsLoopback() && !p.Addr().IsLinkLocalUnicast() {
			return []string{netip.AddrPortFrom(p.Addr(), 0).String()}
		}
	}
	return nil
}

func command(t *testing.T, n *harness.Node, args ...string) string {
	t.Helper()
	out, code := runBriefly(t, n, args...)
	if code != 0 {
		t.Fatalf("revokd %v: exit code %d, want 0: %s", args, code, out)
	}
	return out
}

// runBriefly runs revokd, and interrupts it after ten seconds in case an agent starts that should have refused to.
func runBriefly(t *testing.T, n *harness.Node, args ...string) (out string, code int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	cmd := exec.CommandContext(ctx, n.Program, args...)
	cmd.Env, cmd.Dir = n.Env, n.Home
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) } // an agent then exits with code 0
	b, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		t.Fatalf("starting revokd %v: %v", args, err)
	}
	return string(b), cmd.ProcessState.ExitCode()
}
