//go:build !race

package client_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	. "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/replica"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/rig"
)

// A check notices the time that has passed even if the client has done nothing since. A frozen process or a suspended
// machine moves the monotonic clock, by which records expire. A paused virtual machine moves only the wall clock.
func TestCheckNoticesPauseWithoutATick(t *testing.T) {
	t.Parallel()
	const pause = 31 * time.Second // just above the default MaxStaleness
	for name, blocked := range map[string]revocation.Status{
		"frozen": revocation.Active, "paused": revocation.Revoked,
	} {
		t.Run(name, func(t *testing.T) {
			rig.InVirtualTime(t, func(t *testing.T) {
				mono := &rig.ShiftedMonoClock{Clock: rig.Clock()}
				wall := &rig.ShiftedWallClock{Clock: mono}
				s := rig.NewServer(t, rig.AnyPort)
				blockFor(t, s, "blocked", 20*time.Second)
				n := &rig.Network{To: s.Addr}
				c := OpenReadyWith(t, Config{Addrs: rig.ThreeNodes, Dial: n.Dial}, replica.Hooks{Clock: wall})
				time.Sleep(2345 * time.Millisecond) // the client becomes idle, and is between two of its timers

				freezeAll(n)
				map[string]*atomic.Int64{"frozen": &mono.Offset, "paused": &wall.Offset}[name].Store(int64(pause))
				time.Sleep(2 * time.Millisecond) // the wall clock is read once a millisecond
				v := c.CheckFresh(rig.AliceClaims(t, "blocked"), CheckOptions{Freshness: Any})
				if v.Status != blocked || v.Age < pause {
					t.Errorf("CheckFresh = %+v, want %s and an age of %s", v, blocked, pause)
				}
				if v := c.Check(rig.AliceClaims(t, "good")); v.Cause != revocation.CauseStale || v.Age < pause {
					t.Errorf("Check = %+v, want CauseStale and an age of %s", v, pause)
				}
			})
		})
	}
}

// The time by which records expire follows that of the node, and is never ahead of it, which would end revocations
// early.
func TestExpiryTimeFollowsNode(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s, clk := rig.NewServer(t, rig.AnyPort), &rig.ShiftedMonoClock{Clock: rig.Clock()}
		c := OpenReadyWith(t, Config{Addrs: []string{s.Addr}}, replica.Hooks{Clock: clk})

		// The node's next answers correct a monotonic clock that has run fast.
		for i, fast := range []time.Duration{0, time.Hour} {
			clk.Offset.Store(int64(fast))
			time.Sleep(3 * time.Second) // the node answers a probe
			id := fmt.Sprint("blocked", i)
			blockFor(t, s, id, 3*time.Second)
			WaitCaughtUp(t, c, s)

			claims := rig.AliceClaims(t, id)
			WantStatus(t, c, id, revocation.Revoked)
			WaitFor(t, c, "the end of the block at the node", func() bool {
				here := c.Check(claims).Status
				there := s.Node.Check(claims).Status
				if here != revocation.Revoked && there == revocation.Revoked {
					t.Fatalf("Check = %s while the node still has the block", here)
				}
				return there == revocation.Active
			})
			time.Sleep(300 * time.Millisecond) // the replica's time lags a little
			WantStatus(t, c, id, revocation.Active)
		}
	})
}
