//go:build long

package compat_test

import (
	"cmp"
	"fmt"
	"strings"
	"testing"

	"github.com/revokd/revokd/test/internal/harness"
)

// TestPromisedWithdrawal: release 0.4 has locked a user out by a session id that repeats. The withdrawal waits for the
// upgrade and survives a restart. A downgraded node rejects the new login, and its own revocation counts.
func TestPromisedWithdrawal(t *testing.T) {
	old := harness.ProgramOf(t, harness.FourthRelease, "")
	f, cli := harness.NewFleetOf(t, []string{old, "", ""}), harness.NewNode(t, "")
	a, b := f.Nodes[0], f.Nodes[1]
	run := func(m *harness.Member, want string, args ...string) (out string) {
		t.Helper()
		f.Until(args[0]+" at "+m.Name+" says "+want, func() error {
			_, out = cli.Try(t, append(args, "--addr", m.Proc.URL)...)
			if !strings.Contains(out, want) {
				return fmt.Errorf("%s", out)
			}
			return nil
		})
		return out
	}
	login := func() string {
		return strings.TrimSpace(cli.Must(t, "dev", "token", "--sub", "41", "--sid", "41", "--addr", b.Proc.URL))
	}
	restart := func(program string) {
		f.Kill(a)
		a.Program = program
		f.Start(a)
	}

	// The old node revokes the session. While it runs, the withdrawal is refused.
	o := outcome{name: "the withdrawal", denied: login()}
	run(a, "rule deny", "revoke", o.denied, "--scope", "session", "--ack", "all")
	short := strings.TrimSpace(cli.Must(t, "dev", "token", "--sub", "ann", "--sid", "77", "--addr", b.Proc.URL))
	cli.Must(t, "logout", short, "--addr", b.Proc.URL)
	run(a, "deny {iss, sid}", "check", short) // the new node writes what the old one understands
	run(b, "not every node", "withdraw", o.denied)

	// After the upgrade the withdrawal works, and survives a restart.
	restart("")
	code := confirmation.FindStringSubmatch(run(b, "--confirm", "withdraw", o.denied))[1]
	run(b, "withdrawn  rule", "withdraw", o.denied, "--confirm", code)
	f.Until("a new login is accepted", func() error {
		o.spared = login()
		if code, out := cli.Try(t, "check", o.spared, "--addr", a.Proc.URL); code != harness.ExitActive {
			return fmt.Errorf("%s", out)
		}
		return nil
	})
	restart("")
	for _, m := range f.Nodes {
		awaitOutcomes(t, m.API, []outcome{o})
	}

	// After a downgrade the node rejects the new login, and can revoke it for the others too.
	restart(old)
	run(a, "rule deny", "check", o.spared)
	run(a, "rule deny", "revoke", o.spared, "--scope", "session")
	run(b, "rule deny", "check", o.spared)
}

// While a replica of 0.4 follows any node, all nodes write what it understands.
func TestPromisedShortSession(t *testing.T) {
	f, cli := harness.NewFleetOf(t, []string{"", "", ""}), harness.NewNode(t, "")
	at, session := f.Nodes[1].Proc.URL, 1
	writes := func(rule string) {
		f.Until("a logout writes "+rule, func() error {
			session++
			raw := cli.Must(t, "dev", "token", "--sub", "ann", "--sid", fmt.Sprint(session), "--addr", at)
			if out := cli.Must(t, "logout", strings.TrimSpace(raw), "--addr", at); !strings.Contains(out, rule) {
				return fmt.Errorf("%s", out)
			}
			return nil
		})
	}

	service := serviceOf(t, harness.FourthRelease, f.Nodes[0].Proc.URL)
	in, err := service.StdinPipe()
	if err = cmp.Or(err, service.Start()); err != nil {
		t.Fatal(err)
	}
	writes("deny {iss, sid}")
	if err := cmp.Or(in.Close(), service.Wait()); err != nil {
		t.Fatal(err)
	}
	writes("deny {iss, sid, sub}")
}
