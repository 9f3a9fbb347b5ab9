//go:build long && unix

package issuers_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/internal/token"
	"github.com/revokd/revokd/test/internal/harness"
)

// TestManyIssuers runs a cluster, a sidecar and a restore with the most issuers and the longest names.
// The policy then takes many values of the journal, and is too large for the first message of a session.
func TestManyIssuers(t *testing.T) {
	const count = token.MaxIssuers - 1 // --dev adds one
	name := func(i int) string { return fmt.Sprintf("https://id.example/%0493d", i) }
	secret := func(i int) string { return fmt.Sprintf("%03d is the issuer that signs with this secret", i) }
	claim := func(role string) string { return role + strings.Repeat("_", 128-len(role)) }

	dir := t.TempDir()
	write := func(file string, content []byte) {
		if err := os.WriteFile(filepath.Join(dir, file), content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var entries []map[string]any
	for i := range count {
		entry := map[string]any{"issuer": name(i), "secret_file": fmt.Sprint(i)}
		for _, role := range []string{"user", "session", "client", "tenant", "actor"} {
			entry[role+"_claim"] = claim(role)
		}
		if i >= count-256 {
			entry["user_pool"] = "the largest"
		}
		entries = append(entries, entry)
		write(fmt.Sprint(i), []byte(secret(i)))
	}
	text, err := json.Marshal(map[string]any{"issuers": entries})
	if err != nil {
		t.Fatal(err)
	}
	write("issuers.json", text)
	issuers := "--issuers=" + filepath.Join(dir, "issuers.json")

	cli, login := harness.NewNode(t, ""), time.Now().Unix()-60
	tokenOf := func(i int, user string) string {
		const claims = `{"iss":%q,%q:%q,"iat":%d,"exp":%d}`
		return harness.SignHS256(secret(i), fmt.Sprintf(claims, name(i), claim("user"), user, login, login+3600))
	}

	// With several issuers, a write must name one.
	single, err := agentproc.Start(t.Context(), agentproc.Config{Env: cli.Env, Args: []string{
		cli.Program, "agent", issuers, "--api-addr=127.0.0.1:0",
	}})
	if err != nil {
		t.Fatal(err)
	}
	_, refusal := cli.Try(t, "revoke", "--user=ann", "--addr", single.URL)
	single.Kill()
	if !strings.Contains(refusal, "say whose tokens are meant") {
		t.Errorf("revoke without an issuer = %.200q, want a request to name one", refusal)
	}

	f := harness.NewFleet(t, 3, issuers)
	a, b := f.Nodes[0], f.Nodes[1]
	sidecar, err := agentproc.Start(t.Context(), agentproc.Config{Env: cli.Env, Args: []string{
		cli.Program, "sidecar", issuers, "--api-addr=127.0.0.1:0", "--follow=127.0.0.1:" + b.Port,
	}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(sidecar.Kill)

	verdicts := func(url string) {
		t.Helper()
		for token, want := range map[string]int{
			tokenOf(0, "ann"): harness.ExitRevoked, tokenOf(1, "ann"): harness.ExitActive,
			tokenOf(count-256, "bob"): harness.ExitRevoked, tokenOf(count-257, "bob"): harness.ExitActive,
		} {
			f.Until("the verdict at "+url, func() error {
				if code, out := cli.Try(t, "check", token, "--addr", url); code != want {
					return fmt.Errorf("exit code %d, want %d: %s", code, want, out)
				}
				return nil
			})
		}
	}

	// A logout applies to its own issuer, or to all issuers of its user pool.
	cli.Must(t, "logout", tokenOf(0, "ann"), "--everywhere", "--addr", sidecar.URL)
	cli.Must(t, "logout", tokenOf(count-1, "bob"), "--everywhere", "--addr", a.Proc.URL)
	verdicts(sidecar.URL)
	for _, m := range f.Nodes {
		verdicts(m.Proc.URL)
	}
	if status := cli.Must(t, "status", "--addr", a.Proc.URL); !strings.Contains(status, name(count-1)) {
		t.Error("the status lacks the last issuer")
	}

	// A node records the token forms of a limited number of issuers. Exceed that, to maximize this data too.
	for i := range 40 {
		cli.Must(t, "check", tokenOf(i, "carl"), "--addr", a.Proc.URL)
	}
	cli.Must(t, "backup", "b", "--addr", a.Proc.URL)
	f.Kill(a)
	f.Start(a)
	verdicts(a.Proc.URL)

	for _, m := range f.Nodes {
		if log := m.Proc.Stderr(); strings.Contains(log, "not on disk") || strings.Contains(log, "have not sent") {
			t.Errorf("%s has not stored or fetched a policy", m.Name)
		}
		f.Kill(m)
	}

	// Lose all journals, and restore one node.
	for _, m := range f.Nodes {
		if err := os.RemoveAll(filepath.Join(f.Home, m.Name, "journal")); err != nil {
			t.Fatal(err)
		}
	}
	cli.Must(t, "restore", "b", "--data-dir", f.Home, "--node-name", a.Name)
	f.Args = append(f.Args, "--bootstrap-expect=1")
	f.Start(a)
	verdicts(a.Proc.URL)
}
