package client

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/rig"
)

// RevokeWho, BlockWho and UnblockWho find a user whose id is in user_id instead of sub. The client's checks see each
// write as soon as it returns.
func TestWhoFindsUserOutsideSub(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		c := OpenReady(t, Config{Addrs: []string{s.Addr}})

		// token returns a token that was issued age ago. A negative age stands for a later login.
		token := func(user string, age time.Duration) *revocation.Claims {
			t.Helper()
			iat := time.Now().Add(-age).Unix()
			payload := fmt.Appendf(nil, `{"user_id":%s,"iat":%d,"exp":%d}`, user, iat, iat+3600)
			claims, err := revocation.ParseClaims(payload)
			if err != nil {
				t.Fatalf("revocation.ParseClaims: %v", err)
			}
			return claims
		}
		check := func(when string, claims *revocation.Claims, want revocation.Status) {
			t.Helper()
			if v := c.Check(claims); v.Status != want {
				t.Errorf("%s: Check = %s (%s), want %s", when, v.Status, v.Cause, want)
			}
		}

		// The tokens have no iss, hence NoIssuer. No setting names user_id: it is one of the default user claims.
		receipt, err := c.RevokeWho(t.Context(), Who{Issuer: NoIssuer, User: "7"},
			Because(revocation.ReasonPasswordChanged))
		if err != nil || receipt.Outcome != "revoked" || receipt.UsableAfter.IsZero() {
			t.Fatalf("RevokeWho = %+v, %v, want the outcome revoked and a UsableAfter", receipt, err)
		}
		check("logged out", token("7", time.Minute), revocation.Revoked)
		check("another user", token("8", time.Minute), revocation.Active)
		check("logged in again", token("7", -2*time.Second), revocation.Active)

		if _, err := c.BlockWho(t.Context(), Who{Issuer: NoIssuer, User: "8"}); err != nil {
			t.Fatalf("BlockWho: %v", err)
		}
		check("blocked", token("8", -2*time.Second), revocation.Revoked)

		if _, err := c.UnblockWho(t.Context(), Who{Issuer: NoIssuer, User: "8"}); err != nil {
			t.Fatalf("UnblockWho: %v", err)
		}
		check("lifted", token("8", -2*time.Second), revocation.Active)
	})
}

// A write that would revoke every token, or block a whole issuer, is carried out only if the caller's Confirm callback
// agrees to the effect that the node describes.
func TestBroadWritesNeedConfirmation(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		c := OpenReady(t, Config{Addrs: []string{s.Addr}})

		// Without a callback, or with one that declines, nothing is written.
		if _, err := c.Revoke(t.Context(), Match{}); connect.CodeOf(err) != connect.CodeFailedPrecondition {
			t.Errorf("Revoke(everything) without Confirm = %v, want FailedPrecondition", err)
		}
		var asked []Confirmation
		answer := false
		ask := Confirm(func(c Confirmation) bool {
			asked = append(asked, c)
			return answer
		})
		_, err := c.Block(t.Context(), Match{"iss": "i"}, ask)
		if connect.CodeOf(err) != connect.CodeFailedPrecondition {
			t.Errorf("Block(issuer) with a declining Confirm = %v, want FailedPrecondition", err)
		}
		if n := s.Node.Status().Table.Items; n != 0 {
			t.Errorf("the node has %d records after unconfirmed writes, want 0", n)
		}

		// With a callback that agrees, both writes succeed.
		answer = true
		for i, call := range []func() (Receipt, error){
			func() (Receipt, error) { return c.Revoke(t.Context(), Match{}, ask) },
			func() (Receipt, error) { return c.Block(t.Context(), Match{"iss": "i"}, ask) },
		} {
			if r, err := call(); err != nil || r.Outcome != "revoked" {
				t.Errorf("confirmed write %d = %v, %v, want the outcome revoked", i, r, err)
			}
		}

		// The callback was asked about the declined block, the revocation and the confirmed block, in that order.
		if len(asked) != 3 {
			t.Fatalf("Confirm was asked %+v, want 3 questions", asked)
		}
		if want := "every token of the issuer, old or new, until it is unblocked"; asked[0].Effect != want {
			t.Errorf("the effect of the block = %q, want %q", asked[0].Effect, want)
		}

		// Held counts the node's records. The cutoff took two: its main record and a part (see
		// [revocation.Record.IsPart]).
		if asked[2].Held != 2 {
			t.Errorf("Held in the last question = %d, want 2: the confirmed cutoff and its part", asked[2].Held)
		}
	})
}

// writeDropper is a transport that loses the first revocation before it reaches the node.
type writeDropper struct {
	http.RoundTripper
	op   string      // the Op of the net.OpError that it returns: "dial" or "read"
	drop atomic.Bool // true until the first revocation has been dropped
}

// dropWrite returns a writeDropper that fails with op. After "dial" the client knows that no node got the write, and
// after "read" it does not.
func dropWrite(op string) *writeDropper {
	d := &writeDropper{op: op}
	d.drop.Store(true)
	return d
}

func (d *writeDropper) wrap(next http.RoundTripper) http.RoundTripper {
	d.RoundTripper = next
	return d
}

func (d *writeDropper) RoundTrip(r *http.Request) (*http.Response, error) {
	if strings.Contains(r.URL.Path, "/Revoke") && d.drop.Swap(false) {
		return nil, errors.Join(&net.OpError{Op: d.op, Err: errors.New("the node is gone")}, r.Body.Close())
	}
	return d.RoundTripper.RoundTrip(r)
}

// When the first attempt of a write is lost, the retry revokes every token that the first would have revoked. That
// includes tokens from an issuer whose clock is ahead, and holds however the caller writes the issuer's name.
func TestSecondAttemptRevokesNoLess(t *testing.T) {
	t.Parallel()
	const issuer = "https://id.example/"
	type revokeFunc func(ctx context.Context, c *Client, iss string) error
	byMatch := func(claim string) revokeFunc {
		return func(ctx context.Context, c *Client, iss string) error {
			_, err := c.Revoke(ctx, Match{"iss": iss, claim: "7"})
			return err
		}
	}
	byWho := func(who Who) revokeFunc {
		return func(ctx context.Context, c *Client, iss string) error {
			who.Issuer = iss
			_, err := c.RevokeWho(ctx, who)
			return err
		}
	}
	inBulk := func(ctx context.Context, c *Client, iss string) error {
		_, err := c.RevokeAll(ctx, slices.Values([]Item{{Match: Match{"iss": iss, "sub": "7"}}}), nil)
		return err
	}
	confirmed := func(ctx context.Context, c *Client, iss string) error {
		_, err := c.Revoke(ctx, Match{"iss": iss}, Confirm(func(Confirmation) bool { return true }))
		return err
	}

	for _, test := range []struct {
		name   string
		skew   time.Duration // the issuer's clock skew in the policy
		issued time.Duration // the token's iat, counted from the start of the call
		revoke revokeFunc
	}{
		// A session is revoked whatever the iat of its tokens. The policy below makes "family" the session claim.
		{"session claim", 0, 30 * time.Second, byMatch("family")},
		{"session", 0, 30 * time.Second, byWho(Who{Session: "7"})},
		// A user's cutoff lies ahead by the skew, so it covers a token that seems to be issued a little later.
		{"subject", 3 * time.Second, 2 * time.Second, byMatch("sub")},
		{"user", 3 * time.Second, 2 * time.Second, byWho(Who{User: "7"})},
		{"large skew", 30 * time.Second, 29 * time.Second, byMatch("sub")},
		{"large skew in bulk", 30 * time.Second, 29 * time.Second, inBulk},
		// The revocation of a whole issuer needs a confirmation too.
		{"confirmed", 0, -time.Second, confirmed},
	} {
		for form, written := range map[string]string{
			"exact": issuer, "no slash": "https://id.example", "pasted": ` "` + issuer + "\"\n",
		} {
			t.Run(test.name+"/"+form, func(t *testing.T) {
				rig.InVirtualTime(t, func(t *testing.T) {
					s := rig.NewServer(t, rig.AnyPort)
					OpenReady(t, Config{Addrs: []string{s.Addr}}) // waits until the node is ready
					policy := revocation.Policy{
						Issuers: map[string]revocation.Settings{issuer: {SessionClaim: "family", Skew: test.skew}},
					}
					if err := s.Node.SetPolicy(t.Context(), policy); err != nil {
						t.Fatalf("SetPolicy: %v", err)
					}
					transport := dropWrite("read")
					c := OpenWrapped(t, Config{Addrs: []string{s.Addr}, MinBackoff: time.Millisecond}, transport.wrap)

					iat := time.Now().Add(test.issued).Unix()
					if err := test.revoke(t.Context(), c, written); err != nil {
						t.Fatalf("the write = %v, want success", err)
					}
					if transport.drop.Load() {
						t.Fatal("the transport has dropped no attempt, want the first one dropped")
					}

					const format = `{"iss":%q,"sub":"7","family":"7","iat":%d,"exp":%d}`
					token, err := revocation.ParseClaims(fmt.Appendf(nil, format, issuer, iat, iat+3600))
					if err != nil {
						t.Fatalf("revocation.ParseClaims: %v", err)
					}
					if v := c.Check(token); v.Status != revocation.Revoked {
						t.Errorf("Check after the retry = %s, want Revoked", v.Status)
					}
				})
			})
		}
	}
}

// The items of RevokeAll may be produced slowly. When their chunk is retried, each item still revokes the tokens that
// were issued before that item was produced.
func TestRetriedChunkCoversTokensIssuedBeforeLateItem(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		c := OpenWrapped(t, Config{Addrs: []string{rig.NewServer(t, rig.AnyPort).Addr}}, dropWrite("read").wrap)
		token := rig.AliceClaims(t, "t")

		_, err := c.RevokeAll(t.Context(), func(yield func(Item) bool) {
			if yield(Item{Match: Match{"iss": "i", "sub": "bob"}}) {
				time.Sleep(20 * time.Millisecond) // so that the token is younger than the first item
				token.SetIssuedAt(time.Now().UnixMilli() - 1)
				yield(Item{Match: Match{"iss": "i", "sub": "alice"}})
			}
		}, nil)
		if v := c.Check(token); err != nil || v.Status != revocation.Revoked {
			t.Errorf("RevokeAll = %v, then Check = %s, want success and Revoked", err, v.Status)
		}
	})
}

// After an attempt that reached no node, the next node plans the write by its own policy, which may be newer than the
// client's.
func TestRetryAfterFailedDialUsesNodesPolicy(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		c := OpenWrapped(t, Config{Addrs: []string{s.Addr}}, dropWrite("dial").wrap)

		// Only the node knows that family names a session, which is denied for good and so has no UsableAfter.
		policy := revocation.Policy{Default: revocation.Settings{SessionClaim: "family"}}
		if err := s.Node.SetPolicy(t.Context(), policy); err != nil {
			t.Fatalf("SetPolicy: %v", err)
		}
		if r, err := c.Revoke(t.Context(), Match{"iss": "i", "family": "7"}); err != nil || !r.UsableAfter.IsZero() {
			t.Errorf("Revoke(session) has UsableAfter %s and the error %v, want neither", r.UsableAfter, err)
		}
	})
}
