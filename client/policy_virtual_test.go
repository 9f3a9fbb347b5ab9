//go:build !race

package client_test

import (
	"fmt"
	"testing"
	"time"

	. "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/replica"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/rig"
)

// Replication does not carry changes of the policy, so a connected client polls for them.
func TestClientPollsForPolicyChanges(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		c := OpenReady(t, Config{Addrs: []string{s.Addr}})

		// A token that lives for 10 hours is Unknown if the policy's maximum lifetime is shorter.
		now := time.Now()
		payload := fmt.Appendf(nil, `{"sub":"x","iat":%d,"exp":%d}`, now.Unix(), now.Add(10*time.Hour).Unix())
		long, err := revocation.ParseClaims(payload)
		if err != nil {
			t.Fatalf("revocation.ParseClaims: %v", err)
		}

		for _, step := range []struct {
			lifetime time.Duration
			want     revocation.Status
		}{{time.Hour, revocation.Unknown}, {24 * time.Hour, revocation.Active}} {
			policy := revocation.Policy{Default: revocation.Settings{MaxTokenLifetime: step.lifetime}}
			if err := s.Node.SetPolicy(t.Context(), policy); err != nil {
				t.Fatalf("SetPolicy: %v", err)
			}
			what := fmt.Sprintf("the verdict %s with a maximum lifetime of %s", step.want, step.lifetime)
			WaitWithin(t, c, 61*time.Second, what, func() bool { return c.Check(long).Status == step.want })
		}
	})
}

// A replica tells of its tokens, and learns of a new policy, without a second connection.
func TestReportAndPolicyTravelInSession(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServerWith(t, rig.AnyPort, rig.OneIssuerConfig(24*time.Hour))
		n := &rig.Network{To: s.Addr}
		c := OpenReady(t, Config{Addrs: rig.ThreeNodes[:1], Dial: n.Dial})
		before := n.Dials()

		c.Check(rig.ClaimsWith(t, `"sub":"7","iat":$NOW`))
		if err := s.Node.SetPolicy(t.Context(), rig.OneIssuerConfig(48*time.Hour).Policy); err != nil {
			t.Fatalf("SetPolicy: %v", err)
		}
		WaitFor(t, c, "the report at the node", func() bool { return s.Node.Report().Seen != nil })
		WaitWithin(t, c, 61*time.Second, "the new policy", func() bool {
			return replica.Of(c).Policy().Default.MaxTokenLifetime == 48*time.Hour
		})

		if got := n.Dials() - before; got != 0 {
			t.Errorf("the replica has dialed %d more times, want 0", got)
		}
	})
}
