//go:build long

package compat_test

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/test/internal/harness"
)

// secretCluster is three nodes with a cluster secret and a stored setting. Its commands are those of Machines.Program.
type secretCluster struct {
	*harness.Machines
	urls     map[string][]string // by node, the environment of an application that knows only this node
	verdicts map[string]int      // by token, the exit code of revokd check
}

var secretNodes = []string{"n1", "n2", "n3"}

// newSecretCluster has a program make the secret and the applications' URLs, and form the cluster.
func newSecretCluster(m *harness.Machines, program string) *secretCluster {
	c := &secretCluster{Machines: m, urls: map[string][]string{}, verdicts: map[string]int{}}
	c.Program = program
	for name, text := range map[string]string{"cluster.secret": c.stdout("secret", "new"), "jwt": storedSecret} {
		if err := os.WriteFile(c.Path(name), []byte(text), 0o600); err != nil {
			c.Fatal(err)
		}
	}
	for _, name := range secretNodes {
		c.start(name, program)
		url := c.stdout("url", "--cluster-secret-file=cluster.secret", "--nodes", c.At(name))
		c.urls[name] = []string{"REVOKD_URL=" + url}
	}
	return c
}

func (c *secretCluster) stdout(args ...string) string {
	c.Helper()
	out, err := c.CommandOn(".", nil, args...).Output()
	if err != nil {
		c.Fatalf("revokd %v: %v", args, err)
	}
	return strings.TrimSpace(string(out))
}

// agent returns the arguments of a node, except for the user claim.
func (c *secretCluster) agent(name string) []string {
	return []string{
		"agent", "--cluster-secret-file=cluster.secret", "--jwt-secret-file=jwt", "--data-dir=" + name,
		"--node-name=" + name, "--first-voters=n1,n2,n3", "--join=" + strings.Join(c.Join, ","),
		"--api-addr=" + c.APIAddr(name), "--gossip-addr=" + c.GossipAddr(name),
	}
}

func (c *secretCluster) start(name, program string) {
	c.Helper()
	args := append(append([]string{program}, c.agent(name)...), "--user-claim=account")
	p, err := agentproc.Start(c.Context(), agentproc.Config{Args: args, Env: c.Env(), Dir: c.Home, Unready: true})
	if err != nil {
		c.Fatal(err)
	}
	c.Cleanup(p.Kill)
	c.Procs[name] = p
}

// upgrade starts today's program on the data of a stopped node. It must remember the user claim.
func (c *secretCluster) upgrade(name string) {
	c.Helper()
	today := *c.Machines
	today.Program = harness.Program(c.T, "")
	if out, err := today.Try(c.agent(name)...); err == nil || !strings.Contains(out, "--user-claim") {
		c.Fatalf("start of %s without --user-claim: %v, want an error that names the flag: %s", name, err, out)
	}
	c.start(name, today.Program)
}

// logOutAt has a node log out a session, a user everywhere and a user's other devices, and block a user. All nodes have
// stored that when it returns.
func (c *secretCluster) logOutAt(name string) {
	c.Helper()
	c.Until("all nodes acknowledge a write at "+name, func() error {
		return c.CommandOn(".", c.urls[name], "block", "--user=nobody", "--ack=all").Run()
	})

	now, round := time.Now().Unix(), len(c.verdicts)
	token := func(user, device string, want int) string {
		raw := harness.SignHS256(storedSecret,
			fmt.Sprintf(`{"account":"%s%d","sid":"5d0c7f3a91e84b26-%[1]s%[2]d-%s","iat":%d,"exp":%d}`,
				user, round, device, now-60, now+3600))
		c.await(name, raw, harness.ExitActive)
		c.verdicts[raw] = want
		return raw
	}
	const active, revoked = harness.ExitActive, harness.ExitRevoked

	token("ann", "laptop", active)
	token("bob", "laptop", revoked)
	token("carl", "laptop", revoked)
	token("dora", "laptop", revoked)
	for _, args := range [][]string{
		{"logout", token("ann", "phone", revoked)},
		{"logout", token("bob", "phone", revoked), "--everywhere"},
		{"logout", token("carl", "phone", active), "--other-devices"},
		{"block", fmt.Sprint("--user=dora", round)},
	} {
		c.MustOn(".", c.urls[name], append(args, "--ack=all")...)
	}
}

// await waits until revokd check exits with want, with the applications' URL of a node.
func (c *secretCluster) await(name, token string, want int) {
	c.Helper()
	c.Until(fmt.Sprintf("check at %s exits with %d", name, want), func() error {
		check := c.CommandOn(".", c.urls[name], "check", token)
		if out, err := check.CombinedOutput(); check.ProcessState.ExitCode() != want {
			return fmt.Errorf("%v: %s", err, out)
		}
		return nil
	})
}

// awaitAgreement waits until all nodes give the right verdict on all tokens so far.
func (c *secretCluster) awaitAgreement() {
	c.Helper()
	for name, p := range c.Procs {
		for token, want := range c.verdicts {
			c.await(name, token, want)
		}
		if strings.Contains(p.Stderr(), settingsDiffer) {
			c.Errorf("%s warns that settings differ, want no warning:\n%s", name, p.Stderr())
		}
	}
}

// TestPromisedSecret upgrades a cluster node by node, with the cluster secret, the applications' URL, the stored
// settings and the commands of the promised release.
func TestPromisedSecret(t *testing.T) {
	old := harness.PromisedProgram(t, "")
	c := newSecretCluster(harness.NewMachines(t), old)
	c.logOutAt("n1")
	for _, name := range secretNodes {
		c.Kill(name)
		c.upgrade(name)
		c.logOutAt(name)
		c.awaitAgreement()
		if banner := c.Procs[name].Stdout(); !strings.Contains(banner, "\n  keys         1 HMAC secret\n") {
			t.Errorf("the start-up message does not name the key:\n%s", banner)
		}
	}
}

// TestPromisedDataCluster: three nodes of a release with a cluster secret stop, and today's start on their directories.
// No node lacks anything, and the applications' URLs still work.
func TestPromisedDataCluster(t *testing.T) {
	forEachRelease(t, func(t *testing.T, version string) {
		old := harness.ReleaseProgram(t, version, "") // before NewMachines, which calls t.Parallel
		c := newSecretCluster(harness.NewMachines(t), old)
		for _, name := range secretNodes {
			c.logOutAt(name)
		}
		c.Kill(secretNodes...)
		c.Program = harness.Program(t, "")

		// Each node runs alone first, because the others would make up for what it lacks.
		for _, name := range secretNodes {
			c.upgrade(name)
			for token, want := range c.verdicts {
				if want == harness.ExitRevoked {
					c.await(name, token, want)
				}
			}
			c.Kill(name)
		}

		for _, name := range secretNodes {
			c.start(name, c.Program)
		}
		c.logOutAt("n1")
		c.awaitAgreement()
	}, harness.ReleasesSince(t, "0.4")...)
}
