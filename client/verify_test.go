package client

import (
	"testing"
	"time"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clientapi"
	"github.com/revokd/revokd/internal/testkit/rig"
)

// clears checks a token by its summary, as a verifier does for a token in its cache.
func clears(c *Client, claims *revocation.Claims, f clientapi.Freshness) revocation.Verdict {
	c.reports.sampler.Offer(claims) // Clears declines a kind of token that has not been sampled
	host := HostOf(c)
	return host.Clears(host.Summarize(claims, revocation.Summary{}), f)
}

// A summary does not clear a revoked token, even in Filter mode, where the table lacks the record.
func TestSummaryDoesNotClearRevokedToken(t *testing.T) {
	forEachMode(t, func(t *testing.T, mode Mode) {
		s := rig.NewServer(t, rig.AnyPort)
		s.Revoke(t, rig.DenyOldTokens(t, 0, 1)...)
		c := OpenReady(t, Config{Addrs: []string{s.Addr}, Mode: mode})
		stopReplication(c)

		if v := clears(c, rig.AliceClaims(t, "old0"), clientapi.Freshness{}); v.Status == revocation.Active {
			t.Error("Clears(revoked token) = Active, want another verdict")
		}
	})
}

// Limited is true only once a node has said that tokens have a maximum lifetime.
func TestLimitedFollowsNodesPolicy(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		c := unopenedClient(t, Config{})
		if err := c.initPlaceholder(); err != nil {
			t.Fatalf("initPlaceholder: %v", err)
		}
		if HostOf(c).Limited("i") {
			t.Error("Limited without a node = true, want false")
		}

		for lifetime, want := range map[time.Duration]bool{time.Hour: true, revocation.Unlimited: false} {
			s := rig.NewServerWith(t, rig.AnyPort, rig.OneIssuerConfig(lifetime))
			c := OpenReady(t, Config{Addrs: []string{s.Addr}})
			if got := HostOf(c).Limited("i"); got != want {
				t.Errorf("Limited with the lifetime %s = %t, want %t", lifetime, got, want)
			}
		}
	})
}

// Until a node has answered, the claim that names users is known only if Config has it.
func TestUserClaimWithoutANodeComesFromConfig(t *testing.T) {
	for claim, want := range map[string]bool{"": false, "uid": true} {
		c := unopenedClient(t, Config{UserClaim: claim})
		if err := c.initPlaceholder(); err != nil {
			t.Fatalf("initPlaceholder: %v", err)
		}
		if got, known := HostOf(c).UserClaim("i"); got != claim || known != want {
			t.Errorf("UserClaim = %q, %t, want %q, %t", got, known, claim, want)
		}
	}
}
