//go:build long

package operations_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/test/internal/harness"
)

// issuersWith writes an issuers file whose entry has further fields, and returns the flag that names it.
func issuersWith(m *harness.Machines, file, fields string) []string {
	m.Helper()
	text := `{"issuers":[{"issuer":"` + harness.Issuer + `",` + fields + `}]}`
	if err := os.WriteFile(m.Path(file), []byte(text), 0o600); err != nil {
		m.Fatal(err)
	}
	return []string{"--issuers", file}
}

const (
	usualKeys    = `"keys_file":"made/nodes/n1/jwks.json"`
	accountClaim = usualKeys + `,"user_claim":"account"`
)

// awaitAgreement waits until the nodes are ready and no longer warn of each other's settings.
func awaitAgreement(m *harness.Machines, names ...string) {
	m.Helper()
	for _, name := range names {
		m.Until(name+" agrees with the others", func() error {
			if ready, answer := m.Readiness(name); !ready || strings.Contains(answer, "between the nodes") {
				return errors.New(answer)
			}
			return nil
		})
	}
}

// Nodes warn while their issuer settings differ. A new node with other claim names than the voters stays unready.
func TestSettingsThatDiffer(t *testing.T) {
	t.Parallel()
	all, voters := []string{"n1", "n2", "n3"}, []string{"--first-voters", "n1,n2,n3"}

	t.Run("a claim name changes one node at a time", func(t *testing.T) {
		m := harness.NewMachines(t)
		m.Form()
		account := append(issuersWith(m, "account.json", accountClaim), voters...)
		restarter(m, "n1", false, account...)()
		m.AwaitAnswers(all...)
		for _, name := range all {
			awaitHealth(m, name, "settings differ between the nodes: user_claim")
		}
		if out := m.Must("health", "--addr", m.At("n2")+":7950"); !strings.Contains(out, "warning: settings differ") {
			t.Errorf("health = %s, want a warning that settings differ", out)
		}
		out := m.Must("status", "--addr", m.At("n2")+":7950")
		if !strings.Contains(out, "is sub here and account on n1") {
			t.Errorf("status = %s, want both claim names", out)
		}

		for _, name := range all[1:] {
			restarter(m, name, false, account...)()
			m.AwaitAnswers(all...)
		}
		awaitAgreement(m, all...)
	})

	t.Run("keys and lifetimes only warn, also on a new node and after a reload", func(t *testing.T) {
		m := harness.NewMachines(t)
		const secret = "a secret that must not be in any answer or log"
		if err := os.WriteFile(m.Path("jwt.txt"), []byte(secret), 0o600); err != nil {
			t.Fatal(err)
		}
		const oneDay = usualKeys + `,"max_token_lifetime":"1d"` // an omitted lifetime would follow the longer one
		stated := append(issuersWith(m, "stated.json", oneDay), voters...)
		m.Start("n1", stated...)
		m.Start("n2", stated...)
		longer := issuersWith(m, "n3.json", `"secret_file":"jwt.txt","max_token_lifetime":"2d"`)
		m.Start("n3", append(longer, voters...)...)
		awaitActive(m, all...)

		for _, name := range all {
			awaitHealth(m, name, "between the nodes: max_token_lifetime")
			awaitHealth(m, name, "the JWT keys")
			told := m.Must("status", "--addr", m.At(name)+":7950") + m.Procs[name].Stderr()
			if strings.Contains(told, secret) {
				t.Errorf("%s shows the secret: %s", name, told)
			}
		}

		issuersWith(m, "n3.json", oneDay)
		if err := m.Procs["n3"].Signal(syscall.SIGHUP); err != nil {
			t.Fatal(err)
		}
		awaitAgreement(m, all...)
	})

	t.Run("a new node stays unready, also after a restart", func(t *testing.T) {
		m := harness.NewMachines(t)
		m.Form()
		account := issuersWith(m, "account.json", accountClaim)
		m.Start("n4", account...)
		m.AwaitAnswers("n4") // checks do not depend on the names
		awaitHealth(m, "n4", "this new node has other claim names than the voters: user_claim")
		m.Until("n4 has noted that on disk", func() error {
			return hasText(m.Procs["n4"].Stderr(), "this node is new")
		})

		restarter(m, "n4", false, account...)()
		awaitHealth(m, "n4", "this new node has other claim names")
		out, err := m.Try("revoke", "--issuer", harness.Issuer, "--user", "7", "--addr", m.At("n4")+":7950")
		if err == nil || !strings.Contains(out, "not ready") {
			t.Errorf("revoke at the new node = %v: %s; want a failure with \"not ready\"", err, out)
		}

		m.Kill(all...)
		awaitHealth(m, "n4", "has not met one with its own since")
		for _, name := range all {
			m.Start(name)
		}

		restarter(m, "n4", false)()
		awaitAgreement(m, "n1", "n4")
		m.Until("n4 has no warning after the correction", func() error { // it warns until it has reached all voters
			if _, answer := m.Readiness("n4"); strings.Contains(answer, "warnings") {
				return errors.New(answer)
			}
			return nil
		})
	})
}

func hasText(all, text string) error {
	if !strings.Contains(all, text) {
		return fmt.Errorf("no %q in %s", text, all)
	}
	return nil
}

// startAgent starts a node with only the given flags, besides its name, its address and its directory.
func startAgent(m *harness.Machines, name string, flags ...string) {
	m.Helper()
	ctx, cancel := context.WithTimeout(m.Context(), harness.Patience)
	defer cancel()
	args := []string{
		m.Program, "agent", "--node-name", name, "--data-dir", m.Path(name), "--api-addr", m.At(name) + ":7950",
	}
	p, err := agentproc.Start(ctx, agentproc.Config{
		Args: append(args, flags...), Env: m.Env(), Dir: m.Home, Unready: true,
	})
	if err != nil {
		m.Fatalf("starting %s: %v", name, err)
	}
	m.Cleanup(p.Kill)
	m.Procs[name] = p
}

// A single node with --user-claim grows to three with the cluster secret, and the flag is forgotten at first. Later two
// voters lose their disks. The nodes refuse to form a cluster in both cases. They take the first voters from --join.
func TestGuardsWithSecret(t *testing.T) {
	m := harness.NewMachines(t)
	put := func(name, text string) {
		if err := os.WriteFile(m.Path(name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	put("jwt.txt", "a secret of more than thirty-two bytes")
	tokenOf := func(account string) string {
		return strings.TrimSpace(m.Must("dev", "token", "--jwt-secret-file", "jwt.txt", "--iat", "-10m",
			"--sub", "login-"+account, "--claim", "account="+account))
	}
	var credential []string
	await := func(name, text string, args ...string) {
		t.Helper()
		m.Until(fmt.Sprint(name, args, " says ", text), func() error {
			out, _ := m.Try(slices.Concat(args, credential, []string{"--addr", m.At(name) + ":7950"})...)
			return hasText(out, text)
		})
	}

	jwt, claim := []string{"--jwt-secret-file", "jwt.txt"}, []string{"--user-claim", "account"}
	startAgent(m, "n1", slices.Concat(jwt, claim)...)
	await("n1", "revoked", "revoke", "--user", "1")
	m.Kill("n1")

	put("cluster.secret", m.Must("secret", "new", "--key-file", m.Path("n1/n1/fingerprint.key")))
	credential = []string{"--cluster-secret-file", "cluster.secret"}
	forgetful := slices.Concat(jwt, credential, []string{"--join", m.At("n1") + "," + m.At("n2") + "," + m.At("n3")})
	right := slices.Concat(forgetful, claim)
	args := []string{"agent", "--node-name", "n1", "--data-dir", m.Path("n1"), "--api-addr", m.At("n1") + ":7950"}
	if out, err := m.Try(append(args, forgetful...)...); err == nil ||
		!strings.Contains(out, "Set --user-claim to account") {
		t.Fatalf("agent without --user-claim = %v: %s; want a failure that names the flag", err, out)
	}

	startAgent(m, "n1", right...)
	startAgent(m, "n2", right...)
	startAgent(m, "n3", forgetful...)
	for _, name := range []string{"n1", "n2", "n3"} {
		await(name, "not ready: no voters yet: the nodes have different claim names: --user-claim", "health")
	}
	m.Kill("n3")
	startAgent(m, "n3", right...)
	await("n3", "list 1: n1, n2, n3;", "voters")
	await("n3", "confirmed n1, n2, n3", "revoke", "--user", "2", "--ack", "all")
	for _, account := range []string{"1", "2"} {
		await("n2", "revoked", "check", "--token", tokenOf(account))
	}

	m.Kill("n1", "n2", "n3")
	m.LoseData("n1", "n2")
	for _, name := range []string{"n1", "n2", "n4"} {
		startAgent(m, name, right...)
	}
	await("n1", "2 nodes, 0 client", "status")
	await("n1", "these are missing: "+m.At("n3")+":7956", "health")
	await("n1", "2 nodes are seen, 3 are expected", "health")
	await("n4", "not one of the first voters", "health")
	await("n2", "unknown", "check", "--token", tokenOf("2"))
}
