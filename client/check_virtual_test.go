//go:build !race

package client_test

import (
	"testing"
	"time"

	. "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/replica"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/view"
	"github.com/revokd/revokd/internal/testkit/rig"
)

// stalenessCase has the verdict for a valid token, by the freshness level, the limit and the replica's staleness.
type stalenessCase struct {
	name               string
	level              Freshness
	limit, quorum, all time.Duration
	want               revocation.Status
}

// forEachStaleness runs a subtest for each mode and case, with a client of the case's staleness whose node has a
// quorum. If configured is set, the client has the case's limits. after names a write that the client has.
func forEachStaleness(
	t *testing.T, configured bool, test func(t *testing.T, tt stalenessCase, c *Client, after string),
) {
	const s = time.Second
	for _, tt := range []stalenessCase{
		{"Quorum with a voter down", Quorum, 40 * s, 35 * s, 45 * s, revocation.Active},
		{"Quorum beyond the limit", Quorum, 10 * s, 11 * s, 11 * s, revocation.Unknown},
		{"All within the limit", All, 40 * s, 0, 35 * s, revocation.Active},
		{"All with a voter down", All, 10 * s, 0, 11 * s, revocation.Unknown},
		{"Any beyond the limit", Any, 10 * s, 35 * s, 35 * s, revocation.Active},
	} {
		t.Run(tt.name, func(t *testing.T) {
			forEachMode(t, func(t *testing.T, mode Mode) {
				cluster := rig.NewCluster(t, node.Config{})
				after := logOutBob(t, cluster.Servers[cluster.Addrs[0]])
				cfg := Config{Addrs: cluster.Addrs[:1], Mode: mode, AskTimeout: time.Minute}
				if configured {
					cfg.Freshness, cfg.MaxStaleness = tt.level, tt.limit
				}
				var sessions rig.Sessions
				c := OpenWrapped(t, cfg, sessions.Wrap)
				WaitFor(t, c, "all voters", func() bool { return c.Status().AllAge < s })

				cluster.Isolate(cluster.Addrs[2])
				time.Sleep(tt.all - tt.quorum) // the voter is down
				sessions.Hold()
				time.Sleep(tt.quorum) // the replica hears nothing
				test(t, tt, c, after)
			})
		})
	}
}

// Every kind of check obeys Config.Freshness and Config.MaxStaleness, even if a fresh node has answered its lookup.
func TestEveryCheckObeysConfiguredStaleness(t *testing.T) {
	t.Parallel()
	forEachStaleness(t, true, func(t *testing.T, tt stalenessCase, c *Client, after string) {
		for call, check := range replicaChecks(t, c, after) {
			for _, user := range []string{"ann", "bob"} {
				if v := check(rig.UserClaims(t, user, "good")); v.Status != tt.want {
					t.Errorf("%s(%s) = %s (%s), want %s", call, user, v.Status, v.Cause, tt.want)
				}
			}
		}
	})
}

// The staleness limits of a single check replace those of Config, whether they are stricter or not.
func TestCheckObeysItsOwnStaleness(t *testing.T) {
	t.Parallel()
	forEachStaleness(t, false, func(t *testing.T, tt stalenessCase, c *Client, _ string) {
		ann, bob := rig.UserClaims(t, "ann", "good"), rig.UserClaims(t, "bob", "good")
		o := CheckOptions{Freshness: tt.level, MaxStaleness: tt.limit}
		got := map[string]revocation.Verdict{
			"CheckFresh(ann)": c.CheckFresh(ann, o), "CheckFresh(bob)": c.CheckFresh(bob, o),
		}
		if c.Status().Filter == nil {
			f := view.CheckOptions{Freshness: view.Level(tt.level), MaxStaleness: tt.limit}
			got["CheckAfter"], got["Clears"] = replica.Of(c).CheckAfter(t.Context(), ann, f, nil), clears(c, ann, f)
		}

		for call, v := range got {
			if v.Status != tt.want {
				t.Errorf("%s = %s (%s), want %s", call, v.Status, v.Cause, tt.want)
			}
		}
	})
}

// A node that lags, but by less than MaxStaleness, does not hold up Ready once the replica has caught up with it.
func TestReadyAcceptsLaggingNode(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		cluster := rig.NewCluster(t, node.Config{})
		cluster.Isolate(cluster.Addrs[0])
		time.Sleep(10 * time.Second) // the node's lag

		began := time.Now()
		c := OpenReady(t, Config{Addrs: cluster.Addrs[:1], MaxStaleness: time.Hour})
		if took := time.Since(began); took >= time.Second || isFresh(c) {
			t.Errorf("Ready took %s, want no wait for a health check; status: %+v", took, c.Status())
		}
	})
}
