package client

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/internal/nodepool"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/rig"
	"github.com/revokd/revokd/internal/token"
)

// Each kind of logout revokes exactly the tokens of its scope. No scope includes a token issued right after the call.
func TestLogoutRevokesExactlyItsScope(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		c, ctx := OpenReady(t, Config{Addrs: []string{s.Addr}}), t.Context()

		// Each case has its own user with four tokens: the access token A and the refresh token R of this device, O on
		// another device, and N from the next login.
		type call func(access, refresh, user string) (Receipt, error)
		cases := map[string]struct {
			call
			revoked string // the letters of the tokens that must be revoked
		}{
			"session": {func(a, r, _ string) (Receipt, error) {
				return c.Logout(ctx, a, RefreshToken(r), Because(99))
			}, "AR"},
			"everywhere": {func(a, _, _ string) (Receipt, error) {
				return c.LogoutEverywhere(ctx, a, Because(revocation.ReasonPasswordChanged))
			}, "ARO"},
			"others": {func(a, r, _ string) (Receipt, error) {
				return c.LogoutOtherDevices(ctx, a, RefreshToken(r))
			}, "O"},
			"user": {func(_, _, u string) (Receipt, error) {
				return c.LogoutUser(ctx, Who{Issuer: "i", User: u})
			}, "ARO"},
		}

		// The cases run at the same time, so that they share the wait for the next whole second.
		ended := make(chan struct{})
		for user, tt := range cases {
			go func() {
				defer func() { ended <- struct{}{} }()
				tokens := map[rune]string{}
				for _, name := range "ARO" {
					claims := jwt.MapClaims{"sub": user, "jti": user + string(name)}
					tokens[name] = rig.SignToken(t, rig.IssuerSecret, claims)
				}
				if r, err := tt.call(tokens['A'], tokens['R'], user); err != nil || r.Outcome != "revoked" {
					t.Errorf("%s: the logout = %+v, %v, want the outcome revoked", user, r, err)
				}

				tokens['N'] = rig.SignToken(t, rig.IssuerSecret, jwt.MapClaims{"sub": user, "iat": time.Now().Unix()})
				for name, raw := range tokens {
					want := revocation.Active
					if strings.ContainsRune(tt.revoked, name) {
						want = revocation.Revoked
					}
					if claims, err := token.ParseUnverified(raw); err != nil {
						t.Errorf("ParseUnverified: %v", err)
					} else if got := c.Check(claims).Status; got != want {
						t.Errorf("%s: Check(%c) = %s, want %s", user, name, got, want)
					}
				}
			}()
		}
		for range cases {
			<-ended
		}
	})
}

// A refresh token that is not a JWT fails the call, but the access token is revoked nevertheless.
func TestLogoutWithOpaqueRefreshTokenRevokesAccessToken(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		c, ctx := OpenReady(t, Config{Addrs: []string{s.Addr}}), t.Context()

		raw := rig.SignToken(t, rig.IssuerSecret, jwt.MapClaims{"jti": "partial"})
		_, err := c.Logout(ctx, raw, RefreshToken("opaque"))
		if nodepool.KindOf(err) != "malformed" {
			t.Errorf("Logout with an opaque refresh token = %v, want the kind malformed", err)
		}

		// Check the very token that was logged out: one with so short a jti is revoked only together with its times.
		claims, err := token.ParseUnverified(raw)
		if err != nil {
			t.Fatalf("ParseUnverified: %v", err)
		}
		if v := c.Check(claims); v.Status != revocation.Revoked {
			t.Errorf("Check(access token of that logout) = %s, want Revoked", v.Status)
		}
	})
}

// A logout that names no user, or whose token is malformed, fails with an error whose kind says so.
func TestLogoutRefusesInvalidTarget(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		c, ctx := OpenReady(t, Config{Addrs: []string{s.Addr}}), t.Context()

		if _, err := c.LogoutUser(ctx, Who{Tenant: "t"}); nodepool.KindOf(err) != "missing" {
			t.Errorf("LogoutUser without a user = %v, want the kind missing", err)
		}
		if _, err := c.Logout(ctx, "\xff"); nodepool.KindOf(err) != "malformed" {
			t.Errorf("Logout(invalid UTF-8) = %v, want the kind malformed", err)
		}
	})
}

// An option that does not apply to the call gives ErrConfig, instead of a write that silently does something else.
func TestOptionThatCallWouldIgnoreIsRefused(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		s := rig.NewServer(t, rig.AnyPort)
		c, ctx := OpenReady(t, Config{Addrs: []string{s.Addr}}), t.Context()

		if _, err := c.LogoutEverywhere(ctx, "a.b.c", Keep("a.b.c")); !errors.Is(err, ErrConfig) {
			t.Errorf("LogoutEverywhere with Keep = %v, want ErrConfig", err)
		}
		if _, err := c.RevokeToken(ctx, "a.b.c", RefreshToken("a.b.c")); !errors.Is(err, ErrConfig) {
			t.Errorf("RevokeToken with RefreshToken = %v, want ErrConfig", err)
		}
	})
}
