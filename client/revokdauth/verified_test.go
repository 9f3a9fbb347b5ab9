package revokdauth_test

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/client"
	"github.com/revokd/revokd/client/revokdauth"
	"github.com/revokd/revokd/client/revokdhttp"
	"github.com/revokd/revokd/internal/token"
	"github.com/revokd/revokd/revokdtest"
)

// ownSecret is the application's secret, which the node does not have.
var ownSecret = []byte("a secret that the node has never seen")

// ownToken returns a token of ann with its own session. more may override its claims.
func ownToken(secret []byte, session string, more jwt.MapClaims) string {
	now := time.Now().Unix()
	claims := jwt.MapClaims{
		"sub": "ann", "aud": "shop", "sid": "3f2a9c41d7e8b605-" + session, "iat": now - 120, "exp": now + 3600,
	}
	maps.Copy(claims, more)
	return must(jwt.NewWithClaims(jwt.SigningMethodHS256, claims).SignedString(secret))
}

// keylessClient returns a client of a node without a key.
func keylessClient(t *testing.T) *client.Client {
	return revokdauth.ClientOfNode(t, token.Issuer{NoKeys: true})
}

// Behind each middleware, the logouts work although the node has no key.
func TestLogoutsNeedNoKeyAtTheNode(t *testing.T) {
	for name, protect := range protections {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := protect(keylessClient(t), revokdauth.Config{Secret: ownSecret})
			a, b, d := ownToken(ownSecret, "a", nil), ownToken(ownSecret, "b", nil), ownToken(ownSecret, "d", nil)

			c(a, "", func(ctx context.Context) { must(revokdauth.Logout(ctx)) })
			c.expect(t, "after Logout", a, 401)
			c(b, "", func(ctx context.Context) { must(revokdauth.LogoutOtherDevices(ctx)) })
			c.expect(t, "another device", d, 401)
			c.expect(t, "this device", b, 200)

			e, saved := ownToken(ownSecret, "e", jwt.MapClaims{"iat": time.Now().Unix()}), false
			c.expect(t, "the next login", e, 200)
			c(b, "", func(ctx context.Context) {
				must(revokdauth.ChangePassword(ctx, func() error { saved = true; return nil }))
			})
			if !saved {
				t.Error("ChangePassword has not called save")
			}
			c.expect(t, "another device after ChangePassword", e, 401)
			c.expect(t, "this device after ChangePassword", b, 200)

			c(b, "", func(ctx context.Context) { must(revokdauth.LogoutEverywhere(ctx)) })
			c.expect(t, "after LogoutEverywhere", b, 401)
		})
	}
}

// A node's key that rejects the tokens is overruled only by the option Verified. Without it they may be forged, a
// partner's or a gateway's.
func TestLogoutBesideAnotherKey(t *testing.T) {
	for name, protect := range protections {
		synctest.Test(t, func(t *testing.T) {
			n := revokdtest.New(t)
			c := protect(n.Client, revokdauth.Config{Secret: ownSecret})
			raw, refresh := ownToken(ownSecret, "a", nil), ownToken(ownSecret, "r", nil)
			for _, logout := range []func(context.Context, ...client.Option) (client.Receipt, error){
				revokdauth.Logout, revokdauth.LogoutOtherDevices, revokdauth.LogoutEverywhere,
			} {
				c(raw, "", func(ctx context.Context) {
					if _, err := logout(ctx, client.RefreshToken(refresh)); err == nil {
						t.Errorf("%s: a logout without Verified succeeded, want a refusal", name)
					}
				})
			}
			c.expect(t, name+": the refused token", raw, 200)
			c.expect(t, name+": the refused refresh token", refresh, 200)

			c(raw, "", func(ctx context.Context) {
				must(revokdauth.Logout(ctx, client.RefreshToken(refresh), client.Verified(raw, refresh)))
			})
			c.expect(t, name+": the verified token", raw, 401)
			c.expect(t, name+": the verified refresh token", refresh, 401)
		})
	}
}

// A refresh token from a cookie counts only if the service's verifier accepts its signature. It never becomes an access
// token by that.
func TestLogoutVerifiesTheRefreshToken(t *testing.T) {
	refresh := jwt.MapClaims{"typ": "refresh"}
	for name, tt := range map[string]struct {
		protection string
		secret     []byte
		claims     jwt.MapClaims
		counts     bool
	}{
		"good":           {"http", ownSecret, refresh, true},
		"expired":        {"http", ownSecret, jwt.MapClaims{"exp": time.Now().Add(-time.Minute).Unix()}, true},
		"other audience": {"http", ownSecret, jwt.MapClaims{"aud": "renewals"}, true},
		"forged":         {"http", []byte("a guess"), refresh, false},
		"behind Check":   {"own middleware", ownSecret, refresh, false},
	} {
		t.Run(name, func(t *testing.T) {
			revoked, cfg := keylessClient(t), revokdauth.Config{Secret: ownSecret, Audience: []string{"shop"}}
			access, refresh := ownToken(ownSecret, "a", nil), ownToken(tt.secret, "r", tt.claims)
			c := protections[tt.protection](revoked, cfg)
			c(access, "", func(ctx context.Context) {
				if _, err := revokdauth.Logout(ctx, client.RefreshToken(refresh)); (err == nil) != tt.counts {
					t.Errorf("Logout = %v, want success: %t", err, tt.counts)
				}
			})

			c.expect(t, "the access token", access, 401)
			if tt.protection == "http" {
				c.expect(t, "the refresh token as an access token", refresh, 401)
			}
			want := 200
			if tt.counts {
				want = 401
			}
			c.expect(t, "the refresh token's session", ownToken(ownSecret, "r", nil), want)
		})
	}
}

// To forget the statement is a mistake in the service, and must not send its users back to the login.
func TestRotateWithoutStatementGives500(t *testing.T) {
	_, err := keylessClient(t).Rotate(t.Context(), ownToken(ownSecret, "a", nil))
	if status := revokdhttp.RefusalOf(err).Status; status != 500 {
		t.Errorf("Rotate at a node without a key = %v, with the status %d, want 500", err, status)
	}
}

// Token is the token that the middleware has verified, also from its cache, and never another one of the request.
func TestTokenIsTheVerifiedOne(t *testing.T) {
	t.Parallel()
	n := revokdtest.New(t) // its key is the application's former one
	cfg := revokdauth.Config{Secret: ownSecret}
	own, forged := ownToken(ownSecret, "a", nil), ownToken([]byte("a guess"), "b", nil)
	for name, protect := range protections {
		c := protect(n.Client, cfg)
		for range 3 {
			var got string
			c(own, "", func(ctx context.Context) { got = revokdauth.Token(ctx) })
			if got != own {
				t.Errorf("%s: Token() is not the request's token", name)
			}
		}
	}

	logOut := func(cookie string) (err error) {
		protect := must(revokdhttp.Protect(n.Client, cfg, revokdhttp.Cookie("session"), revokdhttp.Optional()))
		r := httptest.NewRequest(http.MethodPost, "/logout", nil)
		r.Header.Set("Authorization", "Bearer "+forged)
		r.AddCookie(&http.Cookie{Name: "session", Value: cookie})
		protect(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			ctx := r.Context()
			_, err = revokdauth.Logout(ctx, client.Verified(revokdauth.Token(ctx)), client.RefreshToken(forged))
		})).ServeHTTP(httptest.NewRecorder(), r)
		return err
	}
	if err := logOut(""); !errors.Is(err, revokdauth.ErrNoToken) {
		t.Errorf("Logout of a guest = %v, want ErrNoToken", err)
	}
	if err := logOut(own); err == nil {
		t.Error("Logout with a forged refresh token = nil, want a refusal")
	}

	c := protections["http"](n.Client, cfg)
	c.expect(t, "the cookie's token", own, 401)
	c.expect(t, "the session that the forged token names", ownToken(ownSecret, "b", nil), 200)
}
