//go:build long

package compat_test

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/test/internal/harness"
)

// TestPromisedLongLifetime: a revocation that lasts too long for release 0.4 is refused while a node or a replica that
// cannot hold it is present. A node of 0.4 that joins later answers Unknown.
func TestPromisedLongLifetime(t *testing.T) {
	const secret = "a-signing-secret-of-32-bytes-or-more"
	dir := t.TempDir()
	issuers := func(lifetime string) []string {
		text := `{"issuers":[{"issuer":"keys","secret_file":"secret","max_token_lifetime":"` + lifetime + `"}]}`
		for name, text := range map[string]string{"secret": secret, lifetime: text} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		return []string{"--issuers", filepath.Join(dir, lifetime)}
	}

	old, short, long := harness.ProgramOf(t, harness.FourthRelease, ""), issuers("1d"), issuers("unlimited")
	f, cli := harness.NewFleetOf(t, []string{old, "", ""}, short...), harness.NewNode(t, "")
	a, b := f.Nodes[0], f.Nodes[1]
	run := func(url, want string, args ...string) {
		t.Helper()
		f.Until(args[0]+" says "+want, func() error {
			if _, out := cli.Try(t, append(args, "--addr", url)...); !strings.Contains(out, want) {
				return fmt.Errorf("%s", out)
			}
			return nil
		})
	}
	restart := func(m *harness.Member) {
		f.Kill(m)
		m.Program, f.Args = "", long
		f.Start(m)
	}

	// A replica of 0.4 follows the third node. Its first line says that it is ready.
	service := serviceOf(t, harness.FourthRelease, f.Nodes[2].Proc.URL)
	in, err := service.StdinPipe()
	out, other := service.StdoutPipe()
	if err = cmp.Or(err, other, service.Start()); err != nil {
		t.Fatal(err)
	}
	answer := func() (word string) {
		_, _ = fmt.Fscanln(out, &word)
		return word
	}
	answer()

	// The old node prevents the revocation of a token without exp.
	key := harness.SignHS256(secret, `{"iss":"keys","sub":"ann"}`)
	block := []string{"block", "--user", "bob", "--issuer", "keys"}
	restart(b)
	run(b.Proc.URL, "upgrade n1, the Go services and sidecars that follow n3", "status")
	run(b.Proc.URL, "upgrade and start n1", "revoke", key)
	run(b.Proc.URL, "active", "check", key)

	// After its upgrade that works, but the old replica prevents a block until it is gone.
	restart(a)
	run(b.Proc.URL, "rule deny", "revoke", key, "--ack", "all")
	run(b.Proc.URL, "sidecars that follow n3", block...)
	f.Until("the old replica holds a long deny", func() error {
		_, _ = io.WriteString(in, "check "+key+"\n")
		if word := answer(); word != "revoked" {
			return fmt.Errorf("%s", word)
		}
		return nil
	})
	if err := cmp.Or(in.Close(), service.Wait()); err != nil {
		t.Fatal(err)
	}
	run(b.Proc.URL, "rule block", block...)

	// An old node that joins now refuses the records, and so never catches up.
	addr, err := agentproc.FreeAddr()
	if err != nil {
		t.Fatal(err)
	}
	late := exec.CommandContext(t.Context(), old, "agent", "--dev", short[0], short[1], "--node-name", "late",
		"--data-dir", f.Home, "--api-addr", addr, "--join", strings.TrimPrefix(b.Proc.URL, "http://"))
	late.Env = cli.Env
	if err := late.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = late.Wait() })
	run(b.Proc.URL, "upgrade late", "status")
	now := time.Now()
	bob := harness.SignHS256(secret, fmt.Sprintf(`{"iss":"keys","sub":"bob","iat":%d}`, now.Unix()))
	run(addr, "not_ready", "check", bob)
	for ; time.Since(now) < 15*time.Second; time.Sleep(time.Second) { // a node waits 10 s for its peers' policies
		if code, out := cli.Try(t, "check", bob, "--addr", addr); code != harness.ExitUnknown {
			t.Fatalf("check at the old node: exit code %d, want %d: %s", code, harness.ExitUnknown, out)
		}
	}
}
