//go:build long

package compat_test

import (
	"crypto/rand"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/test/internal/harness"
)

// The tokens of these tests name their user by userID and their session by sessionId. For such claims, releases up to
// 0.9 store each record of a logout twice, under sub or sid and under the token's own name. Today's program does not.

// fallbackClaims returns the claims of a new token of a user on a device.
func fallbackClaims(user, device string) string {
	return fmt.Sprintf(`"userID":%q,"sessionId":"5d0c7f3a91e84b26-%s","jti":%q`, user, user+device, rand.Text())
}

func fallbackToken(user, device string) string {
	return agedToken(storedIssuer, time.Minute, fallbackClaims(user, device))
}

// logOutWithFallbacks makes each kind of logout at a node. No token of an outcome has been sent to that node.
func (n *storingNode) logOutWithFallbacks() []outcome {
	n.t.Helper()
	// A node stores the copies only for claims that it has seen.
	n.expect("a token before the logouts", fallbackToken("ann", "phone"), harness.ExitActive)
	n.run("logout", fallbackToken("ann", "phone"))
	n.run("logout", fallbackToken("bob", "phone"), "--everywhere")
	n.run("logout", fallbackToken("carl", "phone"), "--other-devices")
	n.run("logout", "--user=dora")
	return []outcome{
		{"the logout of a session", fallbackToken("ann", "phone"), fallbackToken("ann", "laptop")},
		{"the logout everywhere", fallbackToken("bob", "laptop"), nextLogin(fallbackClaims("bob", "tablet"))},
		{"the logout of other devices", fallbackToken("carl", "laptop"), fallbackToken("carl", "phone")},
		{"the logout by id", fallbackToken("dora", "laptop"), fallbackToken("emil", "laptop")},
	}
}

// TestPromisedDataFallbackCopies: today's program gives the verdicts of 0.9 on logouts that have copies. A withdrawal
// by either program takes back the copy too.
func TestPromisedDataFallbackCopies(t *testing.T) {
	storedBy(t, func(t *testing.T, old *storingNode) {
		old.start("unlimited", storedIssuer)
		all := old.logOutWithFallbacks()

		// lockOut revokes a session, and logs out a user whose tokens have no iat. Both reject later logins too.
		lockOut := func(user string) (withdraw func(*storingNode) []outcome) {
			session, other := fallbackToken(user, "phone"), user+"2"
			undated := tokenWithoutExp(fallbackClaims(other, "key"))
			old.run("revoke", session, "--scope=session")
			old.run("revoke", "--user", other)
			for token, rule := range map[string]string{session: "sessionId}", undated: "userID}"} {
				if _, out := old.Try(t, "explain", token, "--addr", old.proc.URL); !strings.Contains(out, rule) {
					t.Fatalf("the revocation has no copy, so this shows nothing about them: %s", out)
				}
			}

			return func(n *storingNode) []outcome {
				later := nextLogin(fallbackClaims(user, "phone"))
				n.expect("a new login before the withdrawal", later, harness.ExitRevoked)
				n.expect("a token without iat before the withdrawal", undated, harness.ExitRevoked)
				n.withdraw(session)
				n.withdraw(undated)
				return []outcome{
					{"the withdrawn session of " + user, session, nextLogin(fallbackClaims(user, "phone"))},
					{"the withdrawn logout of " + other, fallbackToken(other, "phone"), undated},
				}
			}
		}
		all = append(all, lockOut("fred")(old)...)
		withdrawLater := lockOut("gina")
		awaitOutcomes(t, harness.Client(t, old.proc.URL), all)

		old.handOver(func(today *storingNode) {
			today.start("unlimited", storedIssuer)
			awaitOutcomes(today.t, harness.Client(today.t, today.proc.URL), all)
			withdrawn := withdrawLater(today)
			today.restart()
			awaitOutcomes(today.t, harness.Client(today.t, today.proc.URL), append(withdrawn, all...))
		})
	}, "0.9")
}

// TestPromisedFallbackLogouts: the nodes and the Go client of the promised release enforce the logouts that today's
// node writes without copies.
func TestPromisedFallbackLogouts(t *testing.T) {
	old, cli := harness.PromisedProgram(t, ""), &storingNode{Node: harness.NewNode(t, ""), t: t}
	cli.write("secret", []byte(storedSecret))
	cli.write("issuers.json",
		fmt.Appendf(nil, `{"issuers":[{"issuer":%q,"secret_file":"secret","max_token_lifetime":"7d"}]}`, storedIssuer))
	f := harness.NewFleetOf(t, []string{"", old, old}, "--issuers", filepath.Join(cli.Home, "issuers.json"))
	services := []*service{startService(t, f.Nodes[0]), startService(t, f.Nodes[1])}

	cli.proc = f.Nodes[0].Proc
	all := cli.logOutWithFallbacks()
	for _, m := range f.Nodes {
		awaitOutcomes(t, m.API, all)
	}
	for _, s := range services {
		s.awaitOutcomes(all)
	}
}
