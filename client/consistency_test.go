package client_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	. "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/replica"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/rig"
)

// WithAfter adds each consistency token to the context once, however often it is given.
func TestWithAfterCollectsDistinctTokens(t *testing.T) {
	a, b := strings.Repeat("a", 40), strings.Repeat("b", 40) // long enough to pass for consistency tokens
	ctx := t.Context()

	// A header may list several tokens, with blanks and quotes.
	first := WithAfter(ctx, a)
	both := WithAfter(first, a, ` "`+b+`",`+a)
	if got := After(first); got != a {
		t.Errorf("After(first) = %q, want %q", got, a)
	}
	if got, want := After(both), a+", "+b; got != want {
		t.Errorf("After(both) = %q, want %q", got, want)
	}
	if WithAfter(both, After(both)) != both {
		t.Error("WithAfter with known tokens returned a new context, want the same one")
	}

	if got := After(WithAfter(ctx, strings.Repeat(a+"x,", 1<<16))); len(got) > 100 {
		t.Errorf("After(one token repeated many times) has %d bytes, want at most 100", len(got))
	}
}

// WithAfter ignores text that is too short to be a consistency token, and then returns the same context.
func TestWithAfterIgnoresUnusableTokens(t *testing.T) {
	ctx := t.Context()
	if WithAfter(ctx) != ctx || WithAfter(ctx, "", "short") != ctx {
		t.Error("WithAfter without a usable token returned a new context, want the same one")
	}
	if got := After(ctx); got != "" {
		t.Errorf("After(context without tokens) = %q, want it empty", got)
	}
}

// With a consistency token, CheckContext waits for the write that the token names. If the write does not arrive, the
// verdict is Unknown, and not even the policy Allow accepts the token.
func TestCheckContextWaitsForNamedWrites(t *testing.T) {
	t.Parallel()
	expires := time.Now().Add(time.Hour).UnixMilli()

	// run gives a subtest a client that follows s. The other node has the same key, so its consistency tokens are
	// readable, but its writes never reach the client.
	run := func(name string, test func(t *testing.T, c *Client, s, other *rig.Server)) {
		t.Run(name, func(t *testing.T) {
			rig.InVirtualTime(t, func(t *testing.T) {
				s, other := rig.NewServer(t, rig.AnyPort), rig.NewServer(t, rig.AnyPort)
				test(t, OpenReady(t, Config{Addrs: []string{s.Addr}, OnUnknown: Allow()}), s, other)
			})
		})
	}

	run("a check right after a write never misses it", func(t *testing.T, c *Client, s, _ *rig.Server) {
		for i := range 100 {
			jti := "t" + string(rune('a'+i%26)) + string(rune('a'+i/26))
			after := s.Revoke(t, revocation.Request{Match: rig.ParseMatch(t, "iss=i,jti="+jti), ExpiresAt: expires})
			ctx := WithAfter(t.Context(), after)
			v := c.CheckContext(ctx, rig.AliceClaims(t, jti))
			for v.Cause == revocation.CauseAfter { // the wait may time out on a slow machine
				v = c.CheckContext(ctx, rig.AliceClaims(t, jti))
			}
			if v.Status != revocation.Revoked {
				t.Fatalf("CheckContext after write %d = %s (%s), want Revoked", i, v.Status, v.Cause)
			}
		}
	})

	run("the token of RevokeAll names its writes", func(t *testing.T, c *Client, s, other *rig.Server) {
		s.Revoke(t, rig.DenyOldTokens(t, 0, 100)...) // earlier writes
		WaitCaughtUp(t, c, s)

		// The client builds this consistency token itself, from the receipts of two chunks.
		bulk, err := c.RevokeAll(t.Context(), TokenItems(0, 1<<14+1), nil)
		if err != nil {
			t.Fatalf("RevokeAll: %v", err)
		}
		bulkAfter := []string{bulk.Receipt.After}
		if !replica.Of(c).Holds(t.Context(), bulkAfter) {
			t.Error("Holds(token of RevokeAll) on the client = false, want true")
		}
		if !s.Node.Holds(t.Context(), bulkAfter) {
			t.Error("Holds(token of RevokeAll) on the node that took the writes = false, want true")
		}
		if other.Node.Holds(t.Context(), bulkAfter) {
			t.Error("Holds(token of RevokeAll) on the other node = true, want false")
		}
	})

	run("a missing write makes the verdict Unknown", func(t *testing.T, c *Client, s, other *rig.Server) {
		s.Revoke(t, rig.DenyOldTokens(t, 0, 100)...) // earlier writes
		WaitCaughtUp(t, c, s)

		receipt, err := c.Revoke(t.Context(), Match{"iss": "i", "jti": "own"}, ExpiresAt(time.Now().Add(time.Hour)))
		if err != nil || receipt.After == "" {
			t.Fatalf("Revoke = %+v, %v, want a consistency token", receipt, err)
		}

		// known names a write that the client has, and lost also one that it never gets. foreign has a consistency
		// token that this cluster has not made, and oversized exceeds the limit on the size of all of them.
		known := WithAfter(t.Context(), receipt.After)
		lostWrite := revocation.Request{Match: rig.ParseMatch(t, "iss=i,jti=lost"), ExpiresAt: expires}
		lost := WithAfter(known, other.Revoke(t, lostWrite))
		foreign := WithAfter(t.Context(), strings.Repeat("1", 60))
		oversized := WithAfter(t.Context(), strings.Repeat(strings.Repeat("1", 2000)+",", 2)+strings.Repeat("2", 2000))
		for _, tt := range []struct {
			name, jti string
			ctx       context.Context
			status    revocation.Status
			cause     revocation.Cause
		}{
			{"revoked by a write that has arrived", "own", known, revocation.Revoked, revocation.CauseNone},
			{"untouched by a write that has arrived", "x", known, revocation.Active, revocation.CauseNone},
			{"revoked by a missing write", "lost", lost, revocation.Unknown, revocation.CauseAfter},
			{"untouched by a missing write", "x", lost, revocation.Unknown, revocation.CauseAfter},
			{"a denied token needs no wait", "own", lost, revocation.Revoked, revocation.CauseNone},
			{"a consistency token of no known cluster", "x", foreign, revocation.Active, revocation.CauseNone},
			{"too many consistency tokens", "x", oversized, revocation.Unknown, revocation.CauseAfter},
		} {
			v := c.CheckContext(tt.ctx, rig.AliceClaims(t, tt.jti))
			if v.Status != tt.status || v.Cause != tt.cause {
				t.Errorf("%s: CheckContext = %s (%s), want %s (%s)", tt.name, v.Status, v.Cause, tt.status, tt.cause)
			}
		}
		if err := c.AllowContext(lost, rig.AliceClaims(t, "lost")); !errors.Is(err, ErrUnknown) {
			t.Errorf("AllowContext with a missing write = %v, want ErrUnknown despite the policy Allow", err)
		}
	})
}

// During an outage the policy Allow accepts tokens, but not if the caller's consistency token names a write that the
// replica lacks.
func TestFailOpenRefusesWhenNamedWriteIsMissing(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s, other := rig.NewServer(t, rig.AnyPort), rig.NewServer(t, rig.AnyPort)
		c := OpenReady(t, Config{
			Addrs: []string{s.Addr}, MaxStaleness: 300 * time.Millisecond, MaxBackoff: 100 * time.Millisecond,
			OnUnknown: Allow(),
		})
		r := revocation.Request{
			Match: rig.ParseMatch(t, "iss=i,jti=dead"), ExpiresAt: time.Now().Add(time.Hour).UnixMilli(),
		}
		held, lost := WithAfter(t.Context(), s.Revoke(t, r)), WithAfter(t.Context(), other.Revoke(t, r))
		WaitCaughtUp(t, c, s)

		s.Stop()
		WaitWithin(t, c, 10*time.Second, "a verdict with CauseStale", func() bool {
			return c.Check(rig.AliceClaims(t, "x")).Cause == revocation.CauseStale
		})

		if err := c.AllowContext(held, rig.AliceClaims(t, "x")); err != nil {
			t.Errorf("AllowContext with a write that the replica has = %v, want nil", err)
		}
		if err := c.AllowContext(lost, rig.AliceClaims(t, "x")); !errors.Is(err, ErrUnknown) {
			t.Errorf("AllowContext with a missing write = %v, want ErrUnknown", err)
		}

		c, _, _ = openIncomplete(t, Config{})
		if err := c.AllowContext(lost, rig.AliceClaims(t, "x")); !errors.Is(err, ErrUnknown) {
			t.Errorf("AllowContext with a missing write during the first sync = %v, want ErrUnknown", err)
		}
	})
}

// In Filter mode a check with a consistency token does not trust the lookup of a node that lacks the named write.
func TestFilterIgnoresNodeThatLacksNamedWrite(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s, behind := rig.NewServer(t, rig.AnyPort), rig.NewServer(t, rig.AnyPort)
		// An unrelated write, which also waits until that node is ready.
		behind.Revoke(t, rig.DenyOldTokens(t, 1000, 1)...)
		after := WithAfter(t.Context(), s.Revoke(t, rig.DenyOldTokens(t, 0, 10)...))
		var redirect atomic.Bool
		c := openIntercepted(t, Config{Addrs: []string{s.Addr}, Mode: Filter, AskTimeout: 10 * time.Second},
			func(r *http.Request, next http.RoundTripper) (*http.Response, error) {
				if redirect.Load() && calls(r, "Lookup") {
					r = sentTo(behind.Addr, r)
				}
				return next.RoundTrip(r)
			})

		if v := c.CheckContext(after, rig.AliceClaims(t, "old1")); v.Status != revocation.Revoked {
			t.Errorf("CheckContext(revoked token) = %s (%s), want Revoked", v.Status, v.Cause)
		}
		if v := c.CheckContext(after, rig.AliceClaims(t, "valid")); v.Status != revocation.Active {
			t.Errorf("CheckContext(valid token) = %s (%s), want Active", v.Status, v.Cause)
		}

		// Lookups now go to the node that lacks the write. Only a check without the consistency token believes it.
		redirect.Store(true)
		if v := c.Check(rig.AliceClaims(t, "old2")); v.Status != revocation.Active {
			t.Fatalf("Check at the node that lacks the write = %s (%s), want Active", v.Status, v.Cause)
		}
		v := c.CheckContext(after, rig.AliceClaims(t, "old2"))
		if v.Status != revocation.Unknown || v.Cause != revocation.CauseAfter {
			t.Errorf("CheckContext at that node = %s (%s), want Unknown with CauseAfter", v.Status, v.Cause)
		}
	})
}

// A replica that holds a block does not answer Revoked while a write that the caller names is missing, because that
// write may be the unblock.
func TestCheckContextWaitsForUnblock(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		for _, mode := range []Mode{Full, Filter} {
			s, other := rig.NewServer(t, rig.AnyPort), rig.NewServer(t, rig.AnyPort)
			r := revocation.Request{Action: revocation.Block, Match: rig.ParseMatch(t, "iss=i,jti=x")}
			s.Revoke(t, r)
			other.Revoke(t, r)
			c := OpenReady(t, Config{Addrs: []string{s.Addr}, Mode: mode, AskTimeout: 10 * time.Second})
			if v := c.Check(rig.AliceClaims(t, "x")); v.Status != revocation.Revoked {
				t.Fatalf("mode %v: Check(blocked token) = %s (%s), want Revoked", mode, v.Status, v.Cause)
			}

			// The unblock is written on a node that the client does not follow.
			r.Action = revocation.Unblock
			if mode == Full { // in Filter mode the check would wait for its lookup
				hurried, cancel := context.WithCancel(WithAfter(t.Context(), other.Revoke(t, r)))
				cancel()
				if v := c.CheckContext(hurried, rig.AliceClaims(t, "x")); v.Cause != revocation.CauseAfter {
					t.Errorf("CheckContext without the named unblock = %s (%s), want CauseAfter", v.Status, v.Cause)
				}
			}

			// The unblock is written on the client's node.
			ctx := WithAfter(t.Context(), s.Revoke(t, r))
			v := c.CheckContext(ctx, rig.AliceClaims(t, "x"))
			for v.Cause == revocation.CauseAfter { // the wait may time out on a slow machine
				v = c.CheckContext(ctx, rig.AliceClaims(t, "x"))
			}
			if v.Status != revocation.Active {
				t.Errorf("mode %v: CheckContext after the unblock = %s (%s), want Active", mode, v.Status, v.Cause)
			}
		}
	})
}

// CheckNow sees every write that was acknowledged before the call. Without a node, AllowNow refuses tokens even with
// the policy Allow.
func TestCheckNowSeesEveryAcknowledgedWrite(t *testing.T) {
	t.Parallel()
	for name, mode := range map[string]Mode{"full": Full, "filter": Filter} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			rig.InVirtualTime(t, func(t *testing.T) {
				s := rig.NewServer(t, rig.AnyPort)
				s.Revoke(t, rig.DenyOldTokens(t, 0, 1)...)
				c := OpenReady(t, Config{
					Addrs: []string{s.Addr}, Mode: mode, OnUnknown: Allow(), AskTimeout: 20 * time.Second,
				})

				// Revoke tokens on the node itself, and check each one at once.
				for i := range 50 {
					token := rig.AliceClaims(t, fmt.Sprint("old", i+1))
					if err := c.AllowNow(t.Context(), token); err != nil {
						t.Fatalf("AllowNow: %v", err)
					}
					s.Revoke(t, rig.DenyOldTokens(t, i+1, 1)...)
					if v := c.CheckNow(t.Context(), token); v.Status != revocation.Revoked {
						t.Fatalf("CheckNow after write %d = %+v, want Revoked", i, v)
					}
				}
				if v := c.CheckNow(t.Context(), rig.AliceClaims(t, "old0")); v.Status != revocation.Revoked {
					t.Errorf("CheckNow(token revoked before Open) = %+v, want Revoked", v)
				}

				// Without a node the client cannot learn of the latest writes, so the policy Allow must not apply.
				s.Stop()
				ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
				defer cancel()
				if err := c.AllowNow(ctx, rig.AliceClaims(t, "good")); !errors.Is(err, ErrUnknown) {
					t.Errorf("AllowNow(valid token) without a node = %v, want ErrUnknown", err)
				}
				if err := c.AllowNow(ctx, rig.AliceClaims(t, "old1")); !errors.Is(err, ErrRevoked) {
					t.Errorf("AllowNow(revoked token) without a node = %v, want ErrRevoked", err)
				}
			})
		})
	}
}

// In Filter mode CheckNow does not believe a node that had last caught up before the call, although Check would.
func TestCheckNowAsksAgainAfterLaggingLookup(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		c := openWithForgedLookups(t, 10*time.Second)
		if v := c.CheckNow(t.Context(), rig.AliceClaims(t, "old0")); v.Status != revocation.Revoked {
			t.Errorf("CheckNow(revoked token) = %s (%s), want Revoked", v.Status, v.Cause)
		}
	})
}
