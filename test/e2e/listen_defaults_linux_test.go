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

// TestDefaultsListenOnLoopback: the real program, started with nothing said about addresses, can be reached from this machine only.
func TestDefaultsListenOnLoopback(t *testing.T) {
	t.Parallel()
	for name, args := range map[string]func(*harness.Node) []string{
		"dev":       func(*harness.Node) []string { return []string{"--dev", "--api-addr", "127.0.0.1:0"} }, // the default port may be taken here
		"dev, host": func(*harness.Node) []string { return []string{"--dev", "--api-addr", "localhost:0"} },
		"alone":     func(n *harness.Node) []string { return append(harness.PlainArgs(n, t), "--api-addr", "127.0.0.1:0") },
		"a cluster": func(n *harness.Node) []string {
			return append(harness.PlainArgs(n, t), "--api-addr", "127.0.0.1:0", "--gossip-addr", "127.0.0.1:0", "--bootstrap-expect", "1")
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
				t.Fatal("it listens nowhere")
			}
			for _, at := range found {
				if !at.Addr().IsLoopback() {
					t.Errorf("it listens at %s", at)
				}
			}
			// The one that it says it listens at is among them: the list is the right one.
			_, port, err := net.SplitHostPort(strings.TrimPrefix(p.URL, "http://"))
			if err != nil || !slices.ContainsFunc(found, func(at netip.AddrPort) bool { return strconv.Itoa(int(at.Port())) == port }) {
				t.Errorf("%s is not among %v", p.URL, found)
			}
		})
	}
	// The ports that stand in the help are of loopback, too.
	help := command(t, harness.NewNode(t, ""), "agent", "--help")
	for _, m := range regexp.MustCompile(`\(default "?([0-9a-z.:\[\]]+:[0-9]+)`).FindAllStringSubmatch(help, -1) {
		if at, err := netip.ParseAddrPort(m[1]); err != nil || !at.Addr().IsLoopback() {
			t.Errorf("the default %s: %v", m[1], err)
		}
	}
}

// TestBeyondLoopbackIsRefused: every flag that opens an address refuses one that others can reach unless what protects it is there, and says what to do.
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
		t.Errorf("flags of addresses: %v", flags)
	}
	for _, f := range flags {
		if _, ok := rows[f[1]]; !ok {
			t.Errorf("%s has no row", f[1])
		}
	}
	for flag, row := range rows {
		for _, addr := range append(own(t), "0.0.0.0:0", "[::]:0", ":0") {
			args := append(append(append([]string{"agent"}, harness.PlainArgs(n, t)...), row.with...), flag, addr)
			out, code := commandFails(t, n, args...)
			if flag == "--gossip-addr" && addr == ":0" {
				continue // it wants an ip
			}
			if code == 0 || !strings.Contains(out, flag) || !strings.Contains(out, row.says) {
				t.Errorf("%s %s: exit code %d: %s", flag, addr, code, out)
			}
		}
	}
}

// own is an address of this machine that is not of loopback, if it has one.
func own(t *testing.T) (addrs []string) {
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
	out, code := commandFails(t, n, args...)
	if code != 0 {
		t.Fatalf("%v: %s", args, out)
	}
	return out
}

// commandFails runs the program for at most a few seconds: an agent that starts after all is ended.
func commandFails(t *testing.T, n *harness.Node, args ...string) (out string, code int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	cmd := exec.CommandContext(ctx, n.Program, args...)
	cmd.Env, cmd.Dir = n.Env, n.Home
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) } // which an agent takes as its end, with 0
	b, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		t.Fatal(err)
	}
	return string(b), cmd.ProcessState.ExitCode()
}
