package client

import (
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/rig"
)

// A dry run reports what the write would do, including how many of the node's recent checks it would refuse, but does
// not carry it out.
func TestDryRunReportsEffectWithoutWriting(t *testing.T) {
	t.Parallel()
	before := time.Now().Add(-time.Minute)
	ends := time.Now().Add(2 * time.Hour).Truncate(time.Second)

	// run gives a subtest its own node and client, and checks that its dry run has stored nothing.
	run := func(name string, dryRun func(*testing.T, *Client)) {
		t.Run(name, func(t *testing.T) {
			rig.InVirtualTime(t, func(t *testing.T) {
				s := rig.NewServer(t, rig.AnyPort)
				c := OpenReady(t, Config{Addrs: []string{s.Addr}})

				// Give the node two recent checks of alice's tokens.
				for _, jti := range []string{"a", "b"} {
					if v := s.Node.Check(rig.AliceClaims(t, jti)); v.Status != revocation.Active {
						t.Fatalf("Check(%s) on the node = %+v, want Active", jti, v)
					}
				}

				dryRun(t, c)
				dryRun(t, c) // the first run must not have changed the recent checks

				if n := s.Node.Status().Table.Items; n != 0 {
					t.Errorf("the node has %d records after the dry run, want 0", n)
				}
				WantStatus(t, c, "a", revocation.Active)
			})
		})
	}

	run("revoking a token would refuse one check", func(t *testing.T, c *Client) {
		// ShapeLive and ShapeRecords are about other revocations by the same claims (see [revocation.Shape]).
		one, err := c.RehearseRevoke(t.Context(), Match{"iss": "i", "jti": "a"},
			ExpiresAt(ends), Because(revocation.ReasonLogout), Comment("a drill"))
		if err != nil || one.Outcome != "revoked" || !one.ExpiresAt.Equal(ends) {
			t.Errorf("RehearseRevoke(token) = %+v, %v, want revoked until %s", one, err, ends)
		}
		if one.ShapeLive || one.ShapeRecords != 0 {
			t.Errorf("RehearseRevoke(token) = %+v, want no live records of its shape", one)
		}
		if one.Checks != 2 || one.WouldRefuse != 1 || one.AlreadyRefused != 0 {
			t.Errorf("RehearseRevoke(token) = %+v, want 2 checks, 1 newly refused and none already refused", one)
		}
		if one.Since.Before(before) {
			t.Errorf("RehearseRevoke(token).Since = %s, want %s or later", one.Since, before)
		}
	})

	run("revoking the user would refuse both checks", func(t *testing.T, c *Client) {
		all, err := c.RehearseRevoke(t.Context(), Match{"iss": "i", "sub": "alice"})
		if err != nil || all.Outcome != "revoked" || all.WouldRefuse != 2 {
			t.Errorf("RehearseRevoke(user) = %+v, %v, want revoked with 2 checks refused", all, err)
		}
		if all.UsableAfter.Before(before) || all.ExpiresAt.Before(all.UsableAfter) {
			t.Errorf("RehearseRevoke(user) = %+v, want a recent UsableAfter, and no earlier ExpiresAt", all)
		}
	})

	run("a cutoff from before both tokens would refuse none", func(t *testing.T, c *Client) {
		anHourAgo := IssuedBefore(time.Now().Add(-time.Hour))
		past, err := c.RehearseRevoke(t.Context(), Match{"iss": "i", "sub": "alice"}, anHourAgo)
		if err != nil || past.Outcome != "revoked" || past.WouldRefuse != 0 {
			t.Errorf("RehearseRevoke(user, an hour ago) = %+v, %v, want revoked with no check refused", past, err)
		}
	})

	run("blocking the user would refuse both checks", func(t *testing.T, c *Client) {
		block, err := c.RehearseBlock(t.Context(), Match{"iss": "i", "sub": "alice"}, ExpiresAt(ends))
		if err != nil || block.Outcome != "revoked" || block.WouldRefuse != 2 {
			t.Errorf("RehearseBlock(user) = %+v, %v, want revoked with 2 checks refused", block, err)
		}
		if !block.ExpiresAt.Equal(ends) {
			t.Errorf("RehearseBlock(user).ExpiresAt = %s, want %s", block.ExpiresAt, ends)
		}
	})
}

// The dry run of a revocation that already exists reports it as covered. ShapeLive says that there are revocations by
// the same claims (see [revocation.Shape]).
func TestDryRunFindsEarlierWrite(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		c := OpenReady(t, Config{Addrs: []string{s.Addr}})
		ends := time.Now().Add(2 * time.Hour).Truncate(time.Second)

		if _, err := c.Revoke(t.Context(), Match{"iss": "i", "jti": "a"}, ExpiresAt(ends)); err != nil {
			t.Fatalf("Revoke: %v", err)
		}
		again, err := c.RehearseRevoke(t.Context(), Match{"iss": "i", "jti": "a"}, ExpiresAt(ends))
		if err != nil || again.Outcome != "covered" || !again.ShapeLive {
			t.Errorf("RehearseRevoke after the write = %+v, %v, want covered, with a live shape", again, err)
		}
	})
}

// A dry run fails where the write would fail.
func TestDryRunFailsForInvalidWrite(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		c := OpenReady(t, Config{Addrs: []string{s.Addr}})

		// The client rejects some writes itself, and those errors have no Connect code: CodeUnknown.
		for what, call := range map[string]struct {
			fn   func() (Rehearsal, error)
			code connect.Code
		}{
			"a value that is too long": {func() (Rehearsal, error) {
				return c.RehearseRevoke(t.Context(), Match{"iss": "i", "sub": strings.Repeat("x", 600)})
			}, connect.CodeInvalidArgument},
			"a block that ends too late": {func() (Rehearsal, error) {
				tooLate := ExpiresAt(time.Now().Add(1000 * 24 * time.Hour))
				return c.RehearseBlock(t.Context(), Match{"iss": "i", "sub": "x"}, tooLate)
			}, connect.CodeInvalidArgument},
			"a revocation with a float value": {func() (Rehearsal, error) {
				return c.RehearseRevoke(t.Context(), Match{"sub": 1.5})
			}, connect.CodeUnknown},
			"a block with a float value": {func() (Rehearsal, error) {
				return c.RehearseBlock(t.Context(), Match{"sub": 1.5})
			}, connect.CodeUnknown},
			"a revocation with an unknown reason": {func() (Rehearsal, error) {
				return c.RehearseRevoke(t.Context(), Match{"iss": "i", "jti": "x"}, Because(99))
			}, connect.CodeUnknown},
			"a block with an unknown reason": {func() (Rehearsal, error) {
				return c.RehearseBlock(t.Context(), Match{"iss": "i", "jti": "x"}, Because(99))
			}, connect.CodeUnknown},
		} {
			if r, err := call.fn(); err == nil || connect.CodeOf(err) != call.code || r != (Rehearsal{}) {
				t.Errorf("%s: the dry run = %+v, %v, want no result and the code %s", what, r, err, call.code)
			}
		}
	})
}
