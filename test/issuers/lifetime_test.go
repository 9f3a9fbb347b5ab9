//go:build long && unix

package issuers_test

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/test/internal/harness"
)

// The procedures "One node becomes three" and "All nodes are lost" of maintain.md keep long-lived keys valid, although
// the empty nodes have no --token-lifetime and start first.
func TestEmptyNodesFirst(t *testing.T) {
	const secret = "a-signing-secret-of-32-bytes-or-more"
	m, names := harness.NewMachinesOnFreePorts(t), []string{"n1", "n2", "n3"}
	save := func(name, text string) {
		if err := os.WriteFile(m.Path(name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	start := func(name string, flags ...string) {
		args := []string{m.Program, "agent", "--node-name", name, "--data-dir", name, "--api-addr", m.APIAddr(name)}
		args = append(append(args, "--jwt-secret-file=secret.txt"), flags...)
		p, err := agentproc.Start(t.Context(), agentproc.Config{Args: args, Env: m.Env(), Dir: m.Home, Unready: true})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(p.Kill)
		m.Procs[name] = p
	}
	says := func(want string, args ...string) {
		t.Helper()
		m.Until(args[0]+" says "+want, func() error {
			if out, _ := m.Try(args...); !strings.HasPrefix(out, want) {
				return fmt.Errorf("it says %s", out)
			}
			return nil
		})
	}
	key := func(user string) string {
		issued := time.Now().AddDate(0, 0, -200).Unix()
		return harness.SignHS256(secret, fmt.Sprintf(`{"sub":%q,"iat":%d}`, user, issued))
	}
	good, gone := key("good"), key("gone")
	const access = "--cluster-secret-file=cluster.secret"
	startAll := func(flagsOfFirst ...string) {
		t.Helper()
		join := func(name string, flags ...string) {
			flags = append(flags, access, "--gossip-addr", m.GossipAddr(name), "--join", strings.Join(m.Join, ","))
			start(name, flags...)
		}
		join("n2")
		join("n3")
		m.Until("the empty nodes have caught up with each other", func() error {
			for _, name := range names[1:] {
				if !strings.Contains(m.Procs[name].Stderr(), "node: ready") {
					return fmt.Errorf("%s has not", name)
				}
			}
			return nil
		})
		join("n1", flagsOfFirst...)

		for _, name := range names {
			says("revoked", "check", gone, access, "--addr", m.APIAddr(name))
			says("active", "check", good, access, "--addr", m.APIAddr(name))
		}
	}

	save("secret.txt", secret)
	start("n1", "--token-lifetime=10y")
	says("revoked", "revoke", gone, "--addr", m.APIAddr("n1"))
	m.Kill("n1")
	save("cluster.secret", m.Must("secret", "new", "--key-file", "n1/n1/fingerprint.key"))
	startAll("--token-lifetime=10y")

	m.Must("backup", "newest.backup", access, "--addr", m.APIAddr("n2"))
	m.Kill(names...)
	m.LoseData(names...)
	m.Must("restore", "newest.backup", "--node-name=n1", "--data-dir=n1", access)
	startAll()
}
