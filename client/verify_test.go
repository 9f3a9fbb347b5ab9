package client

import (
	"testing"
	"time"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clientapi"
)

// clears checks a token by its summary, as a verifier does for a token in its cache.
func clears(c *Client, claims *revocation.Claims, f clientapi.Freshness) revocation.Verdict {
	c.reports.sampler.Offer(claims) // Clears declines a kind of token that has not been sampled
	host := InsideHost(c)
	return host.Clears(host.Summarize(claims, revocation.Summary{}), f)
}

// A summary does not clear a revoked token, even in Filter mode, where the table lacks the record.
func TestSummaryDoesNotClearRevokedToken(t *testing.T) {
	forEachMode(t, func(t *testing.T, mode Mode) {
		s := newServer(t, anyPort)
		s.revoke(t, denyOldTokens(t, 0, 1)...)
		c := openReady(t, Config{Addrs: []string{s.addr}, Mode: mode})
		stopReplication(c)

		if v := clears(c, aliceClaims(t, "old0"), clientapi.Freshness{}); v.Status == revocation.Active {
			t.Error("Clears(revoked token) = Active, want another verdict")
		}
	})
}

// Limited is true only once a node has said that tokens have a maximum lifetime.
func TestLimitedFollowsNodesPolicy(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		c := unopenedClient(t, Config{})
		if err := c.initPlaceholder(); err != nil {
			t.Fatalf("initPlaceholder: %v", err)
		}
		if InsideHost(c).Limited("i") {
			t.Error("Limited without a node = true, want false")
		}

		for lifetime, want := range map[time.Duration]bool{time.Hour: true, revocation.Unlimited: false} {
			c := openReady(t, Config{Addrs: []string{newServerWith(t, anyPort, oneIssuerConfig(lifetime)).addr}})
			if got := InsideHost(c).Limited("i"); got != want {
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
		if got, known := InsideHost(c).UserClaim("i"); got != claim || known != want {
			t.Errorf("UserClaim = %q, %t, want %q, %t", got, known, claim, want)
		}
	}
}
