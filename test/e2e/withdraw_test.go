//go:build unix

package e2e_test

import (
	"errors"
	"regexp"
	"strings"
	"testing"

	"github.com/revokd/revokd/test/internal/harness"
)

// A withdrawal needs only a quorum, like any write, also at a node that has not met the third voter since its start.
func TestWithdrawalWhileVoterIsDown(t *testing.T) {
	t.Parallel()
	f := harness.NewFleet(t, 3)
	cli, n1 := harness.NewNode(t, ""), f.Nodes[0]
	at := "--addr=" + n1.Proc.URL
	token := strings.TrimSpace(cli.Must(t, "dev", "token", "--sub", "alice", "--sid", "1", at))
	cli.Must(t, "revoke", "--session", "1", at)

	f.Kill(f.Nodes[2])
	f.Until("n2 has stopped gossiping about n3", func() error {
		members := cli.Must(t, "members", "--addr="+f.Nodes[1].Proc.URL)
		if !regexp.MustCompile(`(?m)^n3 +dead`).MatchString(members) {
			return errors.New(members)
		}
		return nil
	})
	f.Kill(n1)
	f.Start(n1)

	_, asked := cli.Try(t, "withdraw", "--session", "1", at)
	code := regexp.MustCompile(`--confirm (\S+)`).FindStringSubmatch(asked)
	if code == nil {
		t.Fatalf("withdraw = %q, want a confirmation code", asked)
	}
	cli.Must(t, "withdraw", "--session", "1", "--confirm", code[1], at)

	// The voter learns of the withdrawal when it is back.
	f.Start(f.Nodes[2])
	at = "--addr=" + f.Nodes[2].Proc.URL
	f.Until("a new login is active", func() error {
		next := strings.TrimSpace(cli.Must(t, "dev", "token", "--sub", "alice", "--sid", "1", at))
		if code, out := cli.Try(t, "check", next, at); code != 0 {
			return errors.New(out)
		}
		return nil
	})
	if code, out := cli.Try(t, "check", token, at); code != 3 {
		t.Errorf("check of the token from before the withdrawal = %d, %q; want 3, revoked", code, out)
	}
}
