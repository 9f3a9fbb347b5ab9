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

	"github.com/revokd/revokd/revocation"
)

// dropping loses one write before it reaches the node.
type dropping struct {
	http.RoundTripper
	op   string // the operation that fails
	drop atomic.Bool
}

func dropWrite(c *Client, op string) *dropping {
	d := &dropping{RoundTripper: c.http.Transport, op: op}
	d.drop.Store(true)
	c.http.Transport = d
	return d
}

func (d *dropping) RoundTrip(r *http.Request) (*http.Response, error) {
	if strings.Contains(r.URL.Path, "/Revoke") && d.drop.Swap(false) {
		return nil, errors.Join(&net.OpError{Op: d.op, Err: errors.New("the node is gone")}, r.Body.Close())
	}
	return d.RoundTripper.RoundTrip(r)
}

// A second attempt revokes all that the first would have, however the issuer is written.
func TestSecondAttemptRevokesNoLess(t *testing.T) {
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
				open(t, Config{Addrs: []string{s.addr}}) // waits until the node is ready
				policy := revocation.Policy{Issuers: map[string]revocation.Settings{issuer: {SessionClaim: "family", Skew: test.skew}}}
				if err := s.node.SetPolicy(t.Context(), policy); err != nil {
					t.Fatal(err)
				}
				c := open(t, Config{Addrs: []string{s.addr}, MinBackoff: time.Millisecond})
				transport := dropWrite(c, "read")

				iat := time.Now().Add(test.issued).Unix()
				if err := test.revoke(c, written); err != nil || transport.drop.Load() {
					t.Fatalf("%v; the first attempt was lost: %v", err, !transport.drop.Load())
				}
				token, err := revocation.ParseClaims(fmt.Appendf(nil, `{"iss":%q,"sub":"7","family":"7","iat":%d,"exp":%d}`, issuer, iat, iat+3600))
				if err != nil {
					t.Fatal(err)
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
	c := open(t, Config{Addrs: []string{newServer(t, "127.0.0.1:0").addr}})
	dropWrite(c, "read")
	token := claims(t, "t")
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
	s := newServer(t, "127.0.0.1:0")
	c := open(t, Config{Addrs: []string{s.addr}})
	if err := s.node.SetPolicy(t.Context(), revocation.Policy{Default: revocation.Settings{SessionClaim: "family"}}); err != nil {
		t.Fatal(err)
	}
	dropWrite(c, "dial")
	if r, err := c.Revoke(t.Context(), Match{"iss": "i", "family": "7"}); err != nil || !r.UsableAfter.IsZero() {
		t.Errorf("the session is usable after %s: %v", r.UsableAfter, err)
	}
}
