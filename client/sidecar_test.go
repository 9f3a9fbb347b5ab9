package client_test

import (
	"context"
	"errors"
	"testing"
	"time"

	. "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/nodepool"
	"github.com/revokd/revokd/internal/replica"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/rig"
)

// Libraries use cached verdicts for as long as FreshFor says. That ends when the replica becomes too stale, and at once
// if it is incomplete or has another table.
func TestFeedIsFreshNoLongerThanReplica(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		var sessions rig.Sessions
		s, clk := rig.NewServer(t, rig.AnyPort), &rig.ShiftedMonoClock{Clock: rig.Clock()}
		hooks := replica.Hooks{Clock: clk, Transport: sessions.Wrap}
		feed := replica.Of(OpenReadyWith(t, Config{Addrs: []string{s.Addr}, MaxStaleness: time.Hour}, hooks)).Feed()

		sessions.Hold()
		clk.Offset.Store(int64(40 * time.Minute))
		if got := feed.FreshFor(); got <= 0 || got > 20*time.Minute {
			t.Errorf("FreshFor after 40 of 60 minutes = %s, want the rest", got)
		}
		clk.Offset.Store(int64(2 * time.Hour))
		if got := feed.FreshFor(); got != 0 {
			t.Errorf("FreshFor of a stale replica = %s, want 0", got)
		}

		c, _, _ := openIncomplete(t, Config{})
		if got := replica.Of(c).Feed().FreshFor(); got != 0 {
			t.Errorf("FreshFor of an incomplete replica = %s, want 0", got)
		}

		// The first contact with a node replaces the table.
		n := &rig.Network{To: s.Addr}
		n.Down.Store(rig.OneAddress[0], true)
		c = OpenWithoutWaiting(t, Config{Addrs: rig.OneAddress, Dial: n.Dial, OnUnknown: Allow()}, replica.Hooks{})
		feed = replica.Of(c).Feed()
		n.Down.Clear()
		WaitFor(t, c, "an Active verdict", func() bool { return accepts(t, c) })
		if got, holds := feed.FreshFor(), feed.Holds(t.Context(), nil); got != 0 || holds {
			t.Errorf("FreshFor and Holds of a replaced table = %s and %t, want 0 and false", got, holds)
		}
	})
}

// No call of a sidecar vouches for a write that its replica lacks.
func TestSidecarNoticesMissingWrite(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		held := []string{s.Revoke(t, rig.DenyOldTokens(t, 0, 1)...)}
		var sessions rig.Sessions
		c := OpenWrapped(t, Config{Addrs: []string{s.Addr}}, sessions.Wrap)
		sessions.Hold()
		missing := []string{s.Revoke(t, rig.DenyOldTokens(t, 1, 1)...)}

		ctx, cancel := context.WithCancel(t.Context()) // spares the waits
		cancel()
		in, feed := replica.Of(c), replica.Of(c).Feed()
		if !in.Holds(ctx, held) || !feed.Holds(ctx, held) {
			t.Error("Holds(a write that has arrived) = false, want true")
		}
		if in.Holds(ctx, missing) || feed.Holds(ctx, missing) {
			t.Error("Holds(a missing write) = true, want false")
		}
		v := in.CheckAfter(ctx, rig.AliceClaims(t, "old1"), in.Options(), missing)
		if v.Cause != revocation.CauseAfter {
			t.Errorf("CheckAfter(a missing write) = %s (%s), want CauseAfter", v.Status, v.Cause)
		}
		if err := in.Await(ctx, nodepool.Node{Addr: s.Addr}, nil, missing); !errors.Is(err, ErrUnavailable) {
			t.Errorf("Await(a missing write) = %v, want ErrUnavailable", err)
		}
		if err := in.ReadNow(ctx); !errors.Is(err, ErrUnavailable) {
			t.Errorf("ReadNow without a session = %v, want ErrUnavailable", err)
		}
	})
}
