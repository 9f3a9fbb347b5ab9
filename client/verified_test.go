package client

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"testing"

	"connectrpc.com/connect"
	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/clientapi"
	"github.com/revokd/revokd/internal/shared/wire"
	"github.com/revokd/revokd/internal/testkit/rig"
	"github.com/revokd/revokd/internal/token"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// callsWithTokens has each call that takes [Verified]. The access token a and the refresh token r are alice's.
var callsWithTokens = map[string]struct {
	call    func(ctx context.Context, c *Client, a, r string, o Option) error
	revoked string // the letters of the tokens that must be revoked afterwards; o is on another device
}{
	"Logout": {func(ctx context.Context, c *Client, a, r string, o Option) error {
		return errorOf(c.Logout(ctx, a, o, RefreshToken(r)))
	}, "ar"},
	"LogoutEverywhere": {func(ctx context.Context, c *Client, a, _ string, o Option) error {
		return errorOf(c.LogoutEverywhere(ctx, a, o))
	}, "aro"},
	"LogoutOtherDevices": {func(ctx context.Context, c *Client, a, r string, o Option) error {
		return errorOf(c.LogoutOtherDevices(ctx, a, RefreshToken(r), o))
	}, "o"},
	"RevokeToken": {func(ctx context.Context, c *Client, a, _ string, o Option) error {
		return errorOf(c.RevokeToken(ctx, a, o))
	}, "a"},
	"Keep": {func(ctx context.Context, c *Client, a, _ string, o Option) error {
		return errorOf(c.RevokeWho(ctx, Who{Issuer: "i", User: "alice"}, o, Keep(a)))
	}, "ro"},
	"Rotate": {func(ctx context.Context, c *Client, _, r string, o Option) error {
		return errorOf(c.Rotate(ctx, r, o))
	}, ""},
}

func errorOf[T any](_ T, err error) error { return err }

// testCallsWithTokens makes each call with tokens that secret has signed, and states that they are verified.
func testCallsWithTokens(t *testing.T, secret string, wrap func(http.RoundTripper) http.RoundTripper) {
	for name, tt := range callsWithTokens {
		t.Run(name, func(t *testing.T) {
			rig.InVirtualTime(t, func(t *testing.T) {
				c := OpenWrapped(t, Config{Addrs: []string{rig.NewServer(t, rig.AnyPort).Addr}}, wrap)
				tokens := map[rune]string{}
				for _, letter := range "aro" {
					tokens[letter] = rig.SignToken(t, secret, jwt.MapClaims{"jti": "7c9e6679742540de" + string(letter)})
				}

				a, r := tokens['a'], tokens['r']
				if err := tt.call(t.Context(), c, a, r, Verified(a, r)); err != nil {
					t.Fatalf("%s = %v, want nil", name, err)
				}
				for letter, raw := range tokens {
					claims, _ := token.ParseUnverified(raw)
					want := strings.ContainsRune(tt.revoked, letter)
					if got := c.Check(claims).Status == revocation.Revoked; got != want {
						t.Errorf("Check(%c) is Revoked: %t, want %t", letter, got, want)
					}
				}
			})
		})
	}
}

func TestVerifiedTokensNeedNoKeyAtTheNode(t *testing.T) {
	t.Parallel()
	unchanged := func(next http.RoundTripper) http.RoundTripper { return next }
	testCallsWithTokens(t, "a secret that the node lacks", unchanged)
}

// Verified counts only for the tokens that it names.
func TestVerifiedCoversNoOtherToken(t *testing.T) {
	t.Parallel()
	rig.InVirtualTime(t, func(t *testing.T) {
		c := OpenReady(t, Config{Addrs: []string{rig.NewServer(t, rig.AnyPort).Addr}})
		good := rig.SignToken(t, "the application's secret", jwt.MapClaims{"jti": "7c9e6679742540de"})
		forged := rig.SignToken(t, "a guess", jwt.MapClaims{"jti": "944be07fc1f90ae7"})

		errs := []error{
			errorOf(c.Logout(t.Context(), forged, Verified(good))),
			errorOf(c.Logout(t.Context(), good, Verified(good), RefreshToken(forged))),
			errorOf(c.RevokeToken(t.Context(), forged, Verified(good))),
			errorOf(c.Rotate(t.Context(), forged, Verified(good))),
		}
		for i, err := range errs {
			if connect.CodeOf(err) != connect.CodeInvalidArgument {
				t.Errorf("call %d with a forged token = %v, want invalid_argument", i, err)
			}
		}
		WantStatus(t, c, "7c9e6679742540de", revocation.Revoked)
		WantStatus(t, c, "944be07fc1f90ae7", revocation.Active)
	})
}

// A token that only the middleware has verified is listed for a node without a key, and is not stated outright. A token
// that nobody has verified is neither.
func TestLogoutStatesEachTokenAsItWasVerified(t *testing.T) {
	t.Parallel()
	loginWith := func(tokens ...string) clientapi.Login {
		return func(token string) bool { return slices.Contains(tokens, token) }
	}

	for name, c := range map[string]struct {
		refresh   string
		verified  []string
		login     clientapi.Login
		stated    [2]bool
		ifKeyless []string
	}{
		"by nobody":        {refresh: "r"},
		"by the caller":    {refresh: "r", verified: []string{"r"}, stated: [2]bool{false, true}},
		"by the login":     {refresh: "r", login: loginWith("a"), ifKeyless: []string{"token"}},
		"all by the login": {refresh: "r", login: loginWith("a", "r"), ifKeyless: []string{"token", "refreshToken"}},
		"by both":          {verified: []string{"a"}, login: loginWith("a"), stated: [2]bool{true, false}},
		"but empty":        {verified: []string{""}, login: loginWith("")},
	} {
		var w writeOptions
		Verified(c.verified...)(&w)
		req := &revokdv1.LogoutRequest{Target: &revokdv1.LogoutRequest_Token{Token: "a"}, RefreshToken: c.refresh}

		ifKeyless := w.stateLogout(req, c.login)
		stated := [2]bool{req.Verified, req.RefreshTokenVerified}
		if stated != c.stated || !slices.Equal(ifKeyless, c.ifKeyless) {
			t.Errorf("verified %s: stateLogout() = %q and states %v, want %q and %v",
				name, ifKeyless, stated, c.ifKeyless, c.stated)
		}
	}
}

// The header for a node without a key lists the given fields, and is left out if there are none.
func TestLogoutRequestListsTheFieldsInAHeader(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ fields, want []string }{
		{nil, nil},
		{[]string{"token"}, []string{"token"}},
		{[]string{"token", "refreshToken"}, []string{"token,refreshToken"}},
	} {
		got := logoutRequest(new(revokdv1.LogoutRequest), c.fields).Header().Values(wire.HeaderVerifiedIfKeyless)
		if !slices.Equal(got, c.want) {
			t.Errorf("logoutRequest(%q) has the header %q, want %q", c.fields, got, c.want)
		}
	}
}
