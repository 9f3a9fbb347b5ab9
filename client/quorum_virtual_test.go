//go:build !race

package client_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	. "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/testkit/rig"
)

// One node without a quorum is no outage. A replica that starts on it accepts no revoked token while it looks for a
// healthy node, or copies that node's records.
func TestStartOnNodeWithoutQuorumDoesNotFailOpen(t *testing.T) {
	t.Parallel()
	for _, delay := range []time.Duration{0, 5 * time.Millisecond, 20 * time.Millisecond} {
		t.Run(delay.String(), func(t *testing.T) {
			rig.InVirtualTime(t, func(t *testing.T) {
				healthy, addrs := rig.NewServer(t, rig.AnyPort), rig.ThreeNodes[:2]
				healthy.Revoke(t, rig.DenyOldTokens(t, 0, largeTable)...)
				n := &rig.Network{To: healthy.Addr}
				n.Routes.Store(addrs[0], newLoneNode(t).Addr)
				n.Delays.Store(addrs[1], delay)

				// The healthy node is down only until the first attempt at a session.
				n.Down.Store(addrs[1], true)
				cfg := Config{Addrs: addrs, Dial: n.Dial, OnUnknown: Allow()}
				c := OpenWithoutWaiting(t, cfg, beforeSessions(func(context.Context) error {
					n.Down.Clear()
					return nil
				}))

				revoked := rig.AliceClaims(t, fmt.Sprint("old", largeTable-1))
				for began := time.Now(); time.Since(began) < 10*time.Second; {
					if v := c.Check(revoked); c.Decide(v) == nil {
						t.Fatalf("a revoked token is accepted after %s: %s (%s)", time.Since(began), v.Status, v.Cause)
					}
					time.Sleep(10 * time.Millisecond) // the rate of the checks
				}
				if !accepts(t, c) {
					t.Errorf("a good token is refused in the end; status: %+v", c.Status())
				}
			})
		})
	}
}
