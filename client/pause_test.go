package client

import (
	"fmt"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
)

// After the machine was paused, jump-filtered time (see [node.Node.Now]) lags behind the wall clock on the node and its
// replicas. A new token without iat is dated by its exp minus the token lifetime. It must still be Active, and not seem
// to come from the future.
func TestLoginAfterMachinePauseIsActive(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		clk := &shiftedWallClock{Clock: testClock()}

		// OneDate accepts tokens that have exp but no iat. Freshness Any keeps the pause from making checks stale.
		policy := revocation.Policy{Default: revocation.Settings{LifetimeWithoutIAT: time.Hour, OneDate: true}}
		s := newServerWith(t, anyPort, node.Config{Key: testKey, Clock: clk, Policy: policy})
		c := openReady(t, Config{Addrs: []string{s.addr}, clock: clk, Freshness: Any})
		if err := c.Ready(t.Context()); err != nil {
			t.Fatalf("Ready: %v", err)
		}

		// The machine resumes after 8 hours. Tokens live for 1 hour, so one that expires in 2 hours is from the future.
		clk.offset.Store(int64(8 * time.Hour))
		for hours, want := range map[int64]revocation.Status{1: revocation.Active, 2: revocation.Unknown} {
			payload := fmt.Appendf(nil, `{"sub":"ann","exp":%d}`, clk.Now().Unix()+hours*3600)
			login, err := revocation.ParseClaims(payload)
			if err != nil {
				t.Fatalf("revocation.ParseClaims: %v", err)
			}
			if v := s.node.Check(login); v.Status != want {
				t.Errorf("Check(token that expires in %d h) on the node = %+v, want %s", hours, v, want)
			}
			if v := c.Check(login); v.Status != want {
				t.Errorf("Check(token that expires in %d h) on the client = %+v, want %s", hours, v, want)
			}
		}
	})
}
