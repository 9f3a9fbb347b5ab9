//go:build long

package compat_test

import (
	"strings"
	"testing"
	"time"

	replica "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/test/internal/harness"
)

// TestPromisedDataRepeatedSession: release 0.4 has locked a user out by a session id that repeats. Today's program
// withdraws that revocation, and the withdrawal survives a restart.
func TestPromisedDataRepeatedSession(t *testing.T) {
	storedBy(t, func(t *testing.T, old *storingNode) {
		const claims = `"sub":"41","sid":"41"`
		earlier := agedToken(storedIssuer, time.Minute, claims)
		old.start("7d", storedIssuer)
		old.run("revoke", earlier, "--scope", "session")

		old.handOver(func(today *storingNode) {
			today.start("7d", storedIssuer)
			today.expect("a new login before the withdrawal", nextLogin(claims), harness.ExitRevoked)
			today.withdraw(earlier)
			later := nextLogin(claims)
			today.expect("a new login", later, harness.ExitActive)

			today.restart()
			today.expect("a new login after a restart", later, harness.ExitActive)
			today.expect("a token from before the withdrawal", earlier, harness.ExitRevoked)
		})
	}, "0.4")
}

// TestPromisedNodeBesideToday: beside today's nodes and Go client, a node of the promised release takes withdrawals,
// and spares the users who share a short session id.
func TestPromisedNodeBesideToday(t *testing.T) {
	old := harness.PromisedProgram(t, "")
	f, cli := harness.NewFleetOf(t, []string{old, "", ""}), harness.NewNode(t, "")
	cli.Program = old
	n := &storingNode{Node: cli, t: t, proc: f.Nodes[0].Proc}
	for _, mode := range []replica.Mode{replica.Full, replica.Filter} {
		harness.OpenReplica(t, replica.Config{Addrs: harness.Addrs(f.Nodes[0]), Mode: mode})
	}
	login := func(user, session, iat string) string {
		args := []string{"dev", "token", "--sub", user, "--sid", session, "--iat=" + iat, "--addr", n.proc.URL}
		return strings.TrimSpace(cli.Must(t, args...))
	}

	withdrawal := outcome{name: "the withdrawal", denied: login("41", "4171", "-1m")}
	n.run("revoke", withdrawal.denied, "--scope", "session")
	n.withdraw(withdrawal.denied)
	withdrawal.spared = login("41", "4171", "+20s")

	short := outcome{"the logout of a short session id", login("ann", "77", "-1m"), login("bob", "77", "-1m")}
	n.run("logout", short.denied)
	for _, m := range f.Nodes {
		awaitOutcomes(t, m.API, []outcome{withdrawal, short})
	}
}
