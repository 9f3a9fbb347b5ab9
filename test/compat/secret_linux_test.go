//go:build long

package compat_test

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/test/internal/harness"
)

// TestPromisedSecret upgrades a cluster node by node, with the cluster secret, the applications' URL and the stored
// settings of the promised release.
func TestPromisedSecret(t *testing.T) {
	m := harness.NewMachines(t)
	today, old := m.Program, harness.PromisedProgram(t, "")
	m.Program = old
	write := func(name, text string) {
		if err := os.WriteFile(m.Path(name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	stdout := func(args ...string) string {
		out, err := m.CommandOn(".", nil, args...).Output()
		if err != nil {
			t.Fatalf("revokd %v: %v", args, err)
		}
		return strings.TrimSpace(string(out))
	}

	write("cluster.secret", stdout("secret", "new"))
	write("jwt", "a secret of an ordinary application\n")
	agent := func(name string) []string {
		return []string{
			"agent", "--cluster-secret-file=cluster.secret", "--jwt-secret-file=jwt", "--data-dir=" + name,
			"--node-name=" + name, "--first-voters=n1,n2,n3", "--join=" + strings.Join(m.Join, ","),
			"--api-addr=" + m.At(name) + ":7950", "--gossip-addr=" + m.At(name) + ":7956",
		}
	}
	start := func(name string) {
		args := append(append([]string{m.Program}, agent(name)...), "--user-claim=account")
		p, err := agentproc.Start(t.Context(), agentproc.Config{Args: args, Env: m.Env(), Dir: m.Home, Unready: true})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(p.Kill)
		m.Procs[name] = p
	}

	// The old release forms the cluster and makes the URLs.
	names, urls := []string{"n1", "n2", "n3"}, map[string][]string{}
	for _, name := range names {
		start(name)
		url := stdout("url", "--cluster-secret-file=cluster.secret", "--nodes", m.At(name))
		urls[name] = []string{"REVOKD_URL=" + url}
	}

	// logOutAt logs a new user out at one node. All nodes must then reject all tokens so far.
	var revoked []string
	logOutAt := func(name string) {
		token := stdout("dev", "token", "--jwt-secret-file=jwt", fmt.Sprintf("--claim=account=a%d", len(revoked)))
		m.Until(name+" accepts a token", func() error { return m.CommandOn(".", urls[name], "check", token).Run() })
		m.MustOn(".", urls[name], "logout", token, "--everywhere")
		revoked = append(revoked, token)
		for other, p := range m.Procs {
			for _, token := range revoked {
				m.Until(other+" rejects a token", func() error {
					check := m.CommandOn(".", urls[other], "check", token)
					if out, err := check.CombinedOutput(); check.ProcessState.ExitCode() != harness.ExitRevoked {
						return fmt.Errorf("%v: %s", err, out)
					}
					return nil
				})
			}
			if settingsDiffer.MatchString(p.Stderr()) {
				t.Errorf("%s warns that settings differ, want no warning:\n%s", other, p.Stderr())
			}
		}
	}
	logOutAt("n1")

	// Each upgraded node remembers its user claim, and works with the others.
	m.Program = today
	for _, name := range names {
		m.Kill(name)
		if out, err := m.Try(agent(name)...); err == nil || !strings.Contains(out, "--user-claim") {
			t.Fatalf("start of %s without --user-claim: %v, want an error that names the flag: %s", name, err, out)
		}
		start(name)
		logOutAt(name)
		if banner := m.Procs[name].Stdout(); !strings.Contains(banner, "\n  keys         1 HMAC secret\n") {
			t.Errorf("the start-up message does not name the key:\n%s", banner)
		}
	}
}
