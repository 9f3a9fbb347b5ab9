package client_test

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	. "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/replica"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/view"
	"github.com/revokd/revokd/internal/testkit/rig"
)

// clears checks a token by its summary, as a verifier does for a token in its cache.
func clears(c *Client, claims *revocation.Claims, f view.CheckOptions) (v revocation.Verdict) {
	// Clears declines a kind of token that no check has sampled since the client last collected its samples. It does
	// that ten times a second at most, and so not between each of these checks and its Clears.
	host := replica.Of(c)
	for i := 0; i < 3 && v.Status == revocation.Unknown && v.Cause == revocation.CauseNone; i++ {
		c.Check(claims)
		v = host.Clears(host.Summarize(claims, revocation.Summary{}), f)
	}
	return v
}

// A summary does not clear a revoked token, even in Filter mode, where the table lacks the record.
func TestSummaryDoesNotClearRevokedToken(t *testing.T) {
	forEachMode(t, func(t *testing.T, mode Mode) {
		s := rig.NewServer(t, rig.AnyPort)
		s.Revoke(t, rig.DenyOldTokens(t, 0, 1)...)
		c := OpenReady(t, Config{Addrs: []string{s.Addr}, Mode: mode})

		if v := clears(c, rig.AliceClaims(t, "old0"), view.CheckOptions{}); v.Status == revocation.Active {
			t.Error("Clears(revoked token) = Active, want another verdict")
		}
	})
}

// Limited is true only once a node has said that tokens have a maximum lifetime.
func TestLimitedFollowsNodesPolicy(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		if replica.Of(openWithoutNode(t, Config{})).Limited("i") {
			t.Error("Limited without a node = true, want false")
		}

		for lifetime, want := range map[time.Duration]bool{time.Hour: true, revocation.Unlimited: false} {
			s := rig.NewServerWith(t, rig.AnyPort, rig.OneIssuerConfig(lifetime))
			c := OpenReady(t, Config{Addrs: []string{s.Addr}})
			if got := replica.Of(c).Limited("i"); got != want {
				t.Errorf("Limited with the lifetime %s = %t, want %t", lifetime, got, want)
			}
		}
	})
}

// Until a node has answered, the claim that names users is known only if Config has it.
func TestUserClaimWithoutANodeComesFromConfig(t *testing.T) {
	for claim, want := range map[string]bool{"": false, "uid": true} {
		c := openWithoutNode(t, Config{UserClaim: claim})
		if got, known := replica.Of(c).UserClaim("i"); got != claim || known != want {
			t.Errorf("UserClaim = %q, %t, want %q, %t", got, known, claim, want)
		}
	}
}

// openWithoutNode returns a client that has reached no node.
func openWithoutNode(t *testing.T, cfg Config) *Client {
	t.Helper()
	cfg.Addrs, cfg.OnUnknown, cfg.Logger = rig.OneAddress, Allow(), hclog.NewNullLogger()
	cfg.Dial = func(context.Context, string, string) (net.Conn, error) { return nil, errBlocked }
	return OpenWithoutWaiting(t, cfg, replica.Hooks{})
}
