package client_test

import (
	"fmt"
	"testing"
	"time"

	. "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/replica"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/rig"
)

// After the machine was paused, jump-filtered time (see [node.Node.Now]) lags behind the wall clock on the node and its
// replicas. A new token without iat is dated by its exp minus the token lifetime. It must still be Active, and not seem
// to come from the future.
func TestLoginAfterMachinePauseIsActive(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		clk := &rig.ShiftedWallClock{Clock: rig.Clock()}

		// OneDate accepts tokens that have exp but no iat. Freshness Any keeps the pause from making checks stale.
		policy := revocation.Policy{Default: revocation.Settings{LifetimeWithoutIAT: time.Hour, OneDate: true}}
		s := rig.NewServerWith(t, rig.AnyPort, node.Config{Key: rig.Key, Clock: clk, Policy: policy})
		c := OpenReadyWith(t, Config{Addrs: []string{s.Addr}, Freshness: Any}, replica.Hooks{Clock: clk})
		if err := c.Ready(t.Context()); err != nil {
			t.Fatalf("Ready: %v", err)
		}

		// The machine resumes after 8 hours. Tokens live for 1 hour, so one that expires in 2 hours is from the future.
		clk.Offset.Store(int64(8 * time.Hour))
		for hours, want := range map[int64]revocation.Status{1: revocation.Active, 2: revocation.Unknown} {
			payload := fmt.Appendf(nil, `{"sub":"ann","exp":%d}`, clk.Now().Unix()+hours*3600)
			login, err := revocation.ParseClaims(payload)
			if err != nil {
				t.Fatalf("revocation.ParseClaims: %v", err)
			}
			if v := s.Node.Check(login); v.Status != want {
				t.Errorf("Check(token that expires in %d h) on the node = %+v, want %s", hours, v, want)
			}
			if v := c.Check(login); v.Status != want {
				t.Errorf("Check(token that expires in %d h) on the client = %+v, want %s", hours, v, want)
			}
		}
	})
}
