package client

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"
	"github.com/golang-jwt/jwt/v5"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/revokd/revokd/internal/shared/clientapi"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/token"
)

// The clock is real here, because the test is that a token issued right after the call is accepted.
func TestLogout(t *testing.T) {
	t.Parallel()
	const secret = "0123456789abcdef0123456789abcdef"
	s := newServer(t, "127.0.0.1:0")
	c, ctx := openReady(t, Config{Addrs: []string{s.addr}}), t.Context()
	type call func(access, refresh, user string) (Receipt, error)
	cases := map[string]struct {
		call
		revoked string // of A, its refresh token R, and O on another device
	}{
		"session": {func(a, r, _ string) (Receipt, error) {
			return c.Logout(ctx, a, RefreshToken(r), Reason("typo"))
		}, "AR"},
		"everywhere": {func(a, _, _ string) (Receipt, error) {
			return c.LogoutEverywhere(ctx, a, Because(revocation.ReasonPasswordChanged))
		}, "ARO"},
		"others": {func(a, r, _ string) (Receipt, error) { return c.LogoutOtherDevices(ctx, a, RefreshToken(r)) }, "O"},
		"user": {func(_, _, u string) (Receipt, error) {
			return c.LogoutUser(ctx, Who{Issuer: "i", User: u})
		}, "ARO"},
	}
	ended := make(chan struct{})
	for user, tt := range cases {
		go func() { // not subtests, of which too few run in parallel to share the wait
			defer func() { ended <- struct{}{} }()
			tokens := map[rune]string{}
			for _, name := range "ARO" {
				tokens[name] = signToken(t, secret, jwt.MapClaims{"sub": user, "jti": user + string(name)})
			}
			if r, err := tt.call(tokens['A'], tokens['R'], user); err != nil || r.Outcome != "revoked" {
				t.Errorf("%s: %+v, %v", user, r, err)
			}
			tokens['N'] = signToken(t, secret, jwt.MapClaims{"sub": user, "iat": time.Now().Unix()})
			for name, raw := range tokens {
				want := revocation.Active
				if strings.ContainsRune(tt.revoked, name) {
					want = revocation.Revoked
				}
				if claims, err := token.ParseUnverified(raw); err != nil || c.Check(claims).Status != want {
					t.Errorf("%s: %c is not %s: %v", user, name, want, err)
				}
			}
		}()
	}
	for range cases {
		<-ended
	}
	raw := signToken(t, secret, jwt.MapClaims{"jti": "partial"})
	_, err := c.Logout(ctx, raw, RefreshToken("opaque"))
	if kindOf(err) != "malformed" || c.Check(aliceClaims(t, "partial")).Status != revocation.Revoked {
		t.Errorf("an opaque refresh token: %v", err)
	}
	if _, err := c.LogoutUser(ctx, Who{Tenant: "t"}); kindOf(err) != "missing" {
		t.Errorf("an empty user: %v", err)
	}
	if _, err := c.Logout(ctx, "\xff"); kindOf(err) != "malformed" {
		t.Errorf("a damaged token: %v", err)
	}
	if _, err := c.LogoutEverywhere(ctx, "a.b.c", Keep("a.b.c")); !errors.Is(err, ErrConfig) {
		t.Errorf("an option that would be lost: %v", err)
	}
	if _, err := c.RevokeToken(ctx, "a.b.c", RefreshToken("a.b.c")); !errors.Is(err, ErrConfig) {
		t.Errorf("a refresh token that would be lost: %v", err)
	}
}

// With TLS or credentials, earlier releases refuse a method that they lack much as they refuse a wrong role.
func TestLogoutAtEarlierNodeWithCredentials(t *testing.T) {
	t.Parallel()
	s := newServer(t, "127.0.0.1:0")
	for limit, lacks := range map[string]bool{"no role": true, "one of the roles writer, admin, node": false} {
		earlier := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			refused := connect.NewError(connect.CodePermissionDenied, errors.New("the caller's role may not do this"))
			detail, _ := connect.NewErrorDetail(&revokdv1.ErrorDetail{Kind: "not_allowed", Limit: limit})
			refused.AddDetail(detail)
			_ = connect.NewErrorWriter().Write(w, r, refused)
		}))
		earlier.Config.Protocols = new(http.Protocols)
		earlier.Config.Protocols.SetUnencryptedHTTP2(true)
		earlier.Start()
		defer earlier.Close()
		c := openReady(t, Config{Addrs: []string{s.addr}, MaxBackoff: time.Millisecond, MinBackoff: time.Millisecond})
		o := callLogout(t.Context(), c, func(ctx context.Context, _ string) (any, error) {
			api := c.service(earlier.Listener.Addr().String())
			return api.Logout(ctx, connect.NewRequest(&revokdv1.LogoutRequest{}))
		})
		if errors.Is(o.err, clientapi.ErrNoLogout) != lacks || (kindOf(o.err) == "not_allowed") == lacks {
			t.Errorf("%s: %v", limit, o.err)
		}
	}
}

func TestLogoutSkipsEarlierNodes(t *testing.T) {
	t.Parallel()
	a, b := newServer(t, "127.0.0.1:0"), newServer(t, "127.0.0.1:0")
	c := openReady(t, Config{Addrs: []string{a.addr, b.addr}})
	for _, earlier := range []int32{1, 1000} {
		var calls atomic.Int32
		o := callLogout(t.Context(), c, func(ctx context.Context, addr string) (any, error) {
			if calls.Add(1) > earlier {
				return nil, nil
			}
			// A node answers an unknown method as one of an earlier release answers Logout.
			return connect.NewClient[emptypb.Empty, emptypb.Empty](c.http,
				c.url(addr)+"/revokd.v1.RevocationService/Later").
				CallUnary(ctx, connect.NewRequest(new(emptypb.Empty)))
		})
		failed := errors.Is(o.err, ErrUnavailable) && strings.Contains(o.err.Error(), "upgrade")
		if failed != (earlier > 1) ||
			!failed && o.err != nil {
			t.Errorf("%d earlier nodes: %v", earlier, o.err)
		}
	}
}

// A second logout would move the cutoff past the login that follows the first.
func TestWaitingHedgeIsNotSentAfterLogout(t *testing.T) {
	for _, addrs := range [][]string{{"127.0.0.1:1"}, {"127.0.0.1:1", "127.0.0.1:2"}} {
		synctest.Test(t, func(t *testing.T) {
			c := unopenedClient(t, Config{})
			c.cfg.Addrs = addrs
			if err := c.initPlaceholder(); err != nil {
				t.Fatalf("initPlaceholder: %v", err)
			}
			defer c.data.Load().table.Close()
			var sent atomic.Int32
			o := callLogout(t.Context(), c, func(context.Context, string) (any, error) {
				sent.Add(1)
				time.Sleep(writeRetries.hedgeDelay + time.Millisecond) // virtual time, until a hedge waits for its turn
				return nil, nil
			})
			if o.err != nil || sent.Load() != 1 {
				t.Errorf("%d addresses: %d logouts were sent, want 1; error: %v", len(addrs), sent.Load(), o.err)
			}
		})
	}
}
