package client

import (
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

	"github.com/revokd/revokd/revocation"
)

// A user is found wherever tokens have it, and the replica knows at once.
func TestRevokeWho(t *testing.T) {
	t.Parallel()
	s := newServer(t, "127.0.0.1:0")
	c := openReady(t, Config{Addrs: []string{s.addr}})
	token := func(user string, age time.Duration) *revocation.Claims {
		t.Helper()
		iat := time.Now().Add(-age).Unix()
		claims, err := revocation.ParseClaims(fmt.Appendf(nil, `{"user_id":%s,"iat":%d,"exp":%d}`, user, iat, iat+3600))
		if err != nil {
			t.Fatalf("revocation.ParseClaims: %v", err)
		}
		return claims
	}
	check := func(when string, claims *revocation.Claims, want revocation.Status) {
		t.Helper()
		if v := c.Check(claims); v.Status != want {
			t.Errorf("%s: %s (%s), want %s", when, v.Status, v.Cause, want)
		}
	}
	receipt, err := c.RevokeWho(t.Context(), Who{Issuer: NoIssuer, User: "7"}, Reason("password-changed"))
	if err != nil || receipt.Outcome != "revoked" || receipt.UsableAfter.IsZero() {
		t.Fatalf("%+v, %v", receipt, err)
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
}

// Sessions carry no policy: an open client reads it again.
func TestPolicyIsRenewed(t *testing.T) {
	t.Parallel()
	s := newServer(t, "127.0.0.1:0")
	c := openReady(t, Config{Addrs: []string{s.addr}, policyInterval: 10 * time.Millisecond})
	now := time.Now()
	long, err := revocation.ParseClaims(fmt.Appendf(nil, `{"sub":"x","iat":%d,"exp":%d}`, now.Unix(), now.Add(10*time.Hour).Unix()))
	if err != nil {
		t.Fatalf("revocation.ParseClaims: %v", err)
	}
	for _, step := range []struct {
		lifetime time.Duration
		want     revocation.Status
	}{{time.Hour, revocation.Unknown}, {24 * time.Hour, revocation.Active}} {
		if err := s.node.SetPolicy(t.Context(), revocation.Policy{Default: revocation.Settings{MaxTokenLifetime: step.lifetime}}); err != nil {
			t.Fatalf("SetPolicy: %v", err)
		}
		for end := time.Now().Add(20 * time.Second); c.Check(long).Status != step.want; time.Sleep(time.Millisecond) { // until the next reading
			if time.Now().After(end) {
				t.Fatalf("%s: %+v, want %s", step.lifetime, c.Check(long), step.want)
			}
		}
	}
}

// A call that would deny everything does so only if the caller, told what that is, agrees.
func TestConfirm(t *testing.T) {
	t.Parallel()
	s := newServer(t, "127.0.0.1:0")
	c := openReady(t, Config{Addrs: []string{s.addr}})
	if _, err := c.Revoke(t.Context(), Match{}); connect.CodeOf(err) != connect.CodeFailedPrecondition {
		t.Errorf("without a word: %v", err)
	}
	var asked []Confirmation
	answer := false
	ask := Confirm(func(c Confirmation) bool { asked = append(asked, c); return answer })
	if _, err := c.Block(t.Context(), Match{"iss": "i"}, ask); connect.CodeOf(err) != connect.CodeFailedPrecondition {
		t.Errorf("against the caller's will: %v", err)
	}
	if s.node.Status().Table.Items != 0 {
		t.Error("something was written")
	}
	answer = true
	for _, call := range []func() (Receipt, error){
		func() (Receipt, error) { return c.Revoke(t.Context(), Match{}, ask) },
		func() (Receipt, error) { return c.Block(t.Context(), Match{"iss": "i"}, ask) },
	} {
		if r, err := call(); err != nil || r.Outcome != "revoked" {
			t.Errorf("%v, %v", r, err)
		}
	}
	if len(asked) != 3 || asked[0].Effect != "every token of the issuer, old or new, until it is unblocked" || asked[2].Held != 2 { // the cutoff and its part
		t.Errorf("%+v", asked)
	}
}

// writeDropper loses one write before it reaches the node.
type writeDropper struct {
	http.RoundTripper
	op   string // the operation that fails
	drop atomic.Bool
}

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

// A second attempt revokes all that the first would have, however the issuer is written.
func TestSecondAttemptRevokesNoLess(t *testing.T) {
	t.Parallel()
	const issuer = "https://id.example/"
	byMatch := func(claim string) func(*Client, string) error {
		return func(c *Client, iss string) error {
			_, err := c.Revoke(t.Context(), Match{"iss": iss, claim: "7"})
			return err
		}
	}
	byWho := func(who Who) func(*Client, string) error {
		return func(c *Client, iss string) error {
			who.Issuer = iss
			_, err := c.RevokeWho(t.Context(), who)
			return err
		}
	}
	inBulk := func(c *Client, iss string) error {
		_, err := c.RevokeAll(t.Context(), slices.Values([]Item{{Match: Match{"iss": iss, "sub": "7"}}}), nil)
		return err
	}
	confirmed := func(c *Client, iss string) error {
		_, err := c.Revoke(t.Context(), Match{"iss": iss}, Confirm(func(Confirmation) bool { return true }))
		return err
	}
	for _, test := range []struct {
		name   string
		skew   time.Duration
		issued time.Duration // after the call began
		revoke func(c *Client, iss string) error
	}{
		{"session claim", 0, 30 * time.Second, byMatch("family")},
		{"session", 0, 30 * time.Second, byWho(Who{Session: "7"})},
		{"subject", 3 * time.Second, 2 * time.Second, byMatch("sub")},
		{"user", 3 * time.Second, 2 * time.Second, byWho(Who{User: "7"})},
		{"large skew", 30 * time.Second, 29 * time.Second, byMatch("sub")},
		{"large skew in bulk", 30 * time.Second, 29 * time.Second, inBulk},
		{"confirmed", 0, -time.Second, confirmed},
	} {
		for spelling, written := range map[string]string{"exact": issuer, "no slash": "https://id.example", "pasted": ` "` + issuer + "\"\n"} {
			t.Run(test.name+"/"+spelling, func(t *testing.T) {
				s := newServer(t, "127.0.0.1:0")
				openReady(t, Config{Addrs: []string{s.addr}}) // waits until the node is ready
				policy := revocation.Policy{Issuers: map[string]revocation.Settings{issuer: {SessionClaim: "family", Skew: test.skew}}}
				if err := s.node.SetPolicy(t.Context(), policy); err != nil {
					t.Fatalf("SetPolicy: %v", err)
				}
				transport := dropWrite("read")
				c := openWrapped(t, Config{Addrs: []string{s.addr}, MinBackoff: time.Millisecond}, transport.wrap)

				iat := time.Now().Add(test.issued).Unix()
				if err := test.revoke(c, written); err != nil || transport.drop.Load() {
					t.Fatalf("%v; the first attempt was lost: %v", err, !transport.drop.Load())
				}
				token, err := revocation.ParseClaims(fmt.Appendf(nil, `{"iss":%q,"sub":"7","family":"7","iat":%d,"exp":%d}`, issuer, iat, iat+3600))
				if err != nil {
					t.Fatalf("revocation.ParseClaims: %v", err)
				}
				if v := c.Check(token); v.Status != revocation.Revoked {
					t.Errorf("the token is %s", v.Status)
				}
			})
		}
	}
}

// Items may come slowly. The cutoff of each covers the tokens from before it came.
func TestSecondAttemptOfALateItem(t *testing.T) {
	t.Parallel()
	c := openWrapped(t, Config{Addrs: []string{newServer(t, "127.0.0.1:0").addr}}, dropWrite("read").wrap)
	token := aliceClaims(t, "t")
	_, err := c.RevokeAll(t.Context(), func(yield func(Item) bool) {
		if yield(Item{Match: Match{"iss": "i", "sub": "bob"}}) {
			time.Sleep(20 * time.Millisecond) // so that the token is younger than the first item
			token.SetIssuedAt(time.Now().UnixMilli() - 1)
			yield(Item{Match: Match{"iss": "i", "sub": "alice"}})
		}
	}, nil)
	if v := c.Check(token); err != nil || v.Status != revocation.Revoked {
		t.Errorf("the token is %s: %v", v.Status, err)
	}
}

// After an attempt that reached no node, the next node plans the write. Its policy may be newer than the client's.
func TestAttemptAfterADeadNode(t *testing.T) {
	t.Parallel()
	s := newServer(t, "127.0.0.1:0")
	c := openWrapped(t, Config{Addrs: []string{s.addr}}, dropWrite("dial").wrap)
	if err := s.node.SetPolicy(t.Context(), revocation.Policy{Default: revocation.Settings{SessionClaim: "family"}}); err != nil {
		t.Fatalf("SetPolicy: %v", err)
	}
	if r, err := c.Revoke(t.Context(), Match{"iss": "i", "family": "7"}); err != nil || !r.UsableAfter.IsZero() {
		t.Errorf("the session is usable after %s: %v", r.UsableAfter, err)
	}
}
