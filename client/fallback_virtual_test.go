//go:build !race

package client_test

import (
	"errors"
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	. "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/view"
	"github.com/revokd/revokd/internal/testkit/rig"
)

// routeTo returns a placeholder address that leads to s.
func (h *heldStart) routeTo(s *rig.Server) (addr string) {
	const placeholder = "127.0.0.1:9"
	h.network.Routes.Store(placeholder, s.Addr)
	return placeholder
}

// A replica that has copied a node without a quorum may lack revocations. No kind of check asks it while the remote
// fallback is fresh, although its copy is complete.
func TestStaleReplicaDoesNotTakeOver(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		h := newHeldStart(t)
		after := WithAfter(t.Context(), logOutBob(t, h.server))
		alone := h.routeTo(newLoneNode(t))
		var moved atomic.Bool
		h.redirect = func(r *http.Request) string {
			if moved.Load() && isUpgrade(r) {
				return alone
			}
			return ""
		}
		h.open(t, Config{})
		WantStatus(t, h.Client, "good", revocation.Active)

		moved.Store(true)
		h.closeHeld()
		h.release()
		time.Sleep(8 * time.Second) // the copy of the empty node ends, and any fresh read times out

		for i := range 10 { // the replica may have got a few records before it has moved
			revoked := rig.AliceClaims(t, fmt.Sprint("old", largeTable-1-i))
			for call, check := range everyCheck(t.Context(), after, h.Client) {
				if v := check(revoked); v.Status != revocation.Revoked {
					t.Errorf("%s(revoked token) = %s (%s), want Revoked", call, v.Status, v.Cause)
				}
			}
			if v := clears(h.Client, revoked, view.CheckOptions{}); v.Status == revocation.Active {
				t.Error("Clears(revoked token) = Active, want another verdict")
			}
		}
	})
}

// divertFallback sends all calls but the copy and health checks to s, once the copy has begun.
func (h *heldStart) divertFallback(s *rig.Server) {
	addr := h.routeTo(s)
	var copying atomic.Bool
	h.redirect = func(r *http.Request) string {
		if isUpgrade(r) {
			copying.Store(true)
		} else if copying.Load() && !isHealthCheck(r) {
			return addr
		}
		return ""
	}
}

// A remote fallback that has reached another cluster knows none of the revocations, and accepts no token.
func TestFallbackAtAnotherClusterIsNotUsed(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		h := newHeldStart(t)
		h.divertFallback(rig.NewServerWith(t, rig.AnyPort, node.Config{Key: revocation.Key{9}}))
		h.open(t, Config{})
		if err := h.Allow(rig.AliceClaims(t, "old7999")); !errors.Is(err, ErrUnknown) {
			t.Errorf("Allow(revoked token) = %v, want ErrUnknown", err)
		}
	})
}

// A record may reach the replica while the remote fallback, whose node lacks it, still answers. OnRevoked calls back at
// the takeover.
func TestTakeoverRechecksRegistrations(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		h, k := newHeldStart(t), newCallbackCounter()
		h.divertFallback(rig.NewServer(t, rig.AnyPort))
		h.open(t, Config{})
		WantStatus(t, h.Client, "old7999", revocation.Active)
		h.OnRevoked(rig.AliceClaims(t, "old7999"), k.callback("old7999"))

		h.copyDelay = time.Millisecond // so that the record is handled well before the takeover
		h.release()
		k.waitFor(t, 1)
	})
}

// The copy lacks the writes that were made during it. The replica takes over only once it has them, so that no
// check misses a revocation by more than the delay of the link.
func TestTakeoverWaitsForLatestWrites(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		h := newHeldStart(t)
		h.copyDelay = 20 * time.Millisecond
		h.open(t, Config{})
		WantStatus(t, h.Client, "good", revocation.Active)
		h.release()

		const lag = 40 // writes: 400 ms, a few round trips of the slow link
		n := 0
		for left := lag; left > 0; n++ {
			h.server.Revoke(t, rig.DenyOldTokens(t, largeTable+n, 1)...)
			time.Sleep(10 * time.Millisecond) // the rate of the writes
			WantStatus(t, h.Client, fmt.Sprint("old", largeTable+n-lag), revocation.Revoked)
			if h.Status().Ready {
				left--
			}
		}
		if n < 3*lag {
			t.Errorf("the copy has lasted for only %d writes, too few for the test to prove anything", n-lag)
		}
	})
}

// A check whose lookups get no answer is decided by the replica as soon as that has taken over.
func TestWaitingCheckGetsVerdictAtTakeover(t *testing.T) {
	forEachMode(t, func(t *testing.T, mode Mode) {
		h := newHeldStart(t)
		h.noLookups.Store(true)
		h.open(t, Config{Mode: mode})
		time.AfterFunc(time.Second, h.release)
		WantStatus(t, h.Client, "good", revocation.Active)
	})
}
