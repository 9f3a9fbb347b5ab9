package client

import (
	"fmt"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/node"
	"github.com/revokd/revokd/revocation"
)

// After a sleep of the machine guarded time lags, on the node and on its replicas. A new login is still not from the
// future.
func TestLoginAfterPause(t *testing.T) {
	t.Parallel()
	clk := &shiftedWallClock{Clock: clock.System()}
	policy := revocation.Policy{Default: revocation.Settings{LifetimeWithoutIAT: time.Hour, OneDate: true}}
	s := newServerWith(t, "127.0.0.1:0", node.Config{Key: testKey, Clock: clk, Policy: policy})
	c := openReady(t, Config{Addrs: []string{s.addr}, clock: clk, Freshness: Any})
	if err := c.Ready(t.Context()); err != nil {
		t.Fatalf("Ready: %v", err)
	}
	clk.offset.Store(int64(8 * time.Hour))
	for hours, want := range map[int64]revocation.Status{1: revocation.Active, 2: revocation.Unknown} {
		login, err := revocation.ParseClaims(fmt.Appendf(nil, `{"sub":"ann","exp":%d}`, clk.Now().Unix()+hours*3600))
		if err != nil {
			t.Fatalf("revocation.ParseClaims: %v", err)
		}
		if there, here := s.node.Check(login), c.Check(login); there.Status != want || here.Status != want {
			t.Errorf("a token of %d h: the node says %+v, and the replica %+v", hours, there, here)
		}
	}
}
