package revokdauth_test

import (
	"context"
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
	"github.com/revokd/revokd/revokdtest"
)

// ownSecret is the application's secret, which the node does not have.
var ownSecret = []byte("a secret that the node has never seen")

// ownToken returns a token of ann with its own session. more may override its claims.
func ownToken(secret []byte, session string, more jwt.MapClaims) string {
	now := time.Now().Unix()
	claims := jwt.MapClaims{"sub": "ann", "sid": "3f2a9c41d7e8b605-" + session, "iat": now - 120, "exp": now + 3600}
	maps.Copy(claims, more)
	return must(jwt.NewWithClaims(jwt.SigningMethodHS256, claims).SignedString(secret))
}

// Behind each middleware, the logouts work although the node cannot verify the tokens.
func TestLogoutsNeedNoKeyAtTheNode(t *testing.T) {
	for name, protect := range protections {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := protect(revokdtest.New(t).Client, revokdauth.Config{Secret: ownSecret})
				a, b, d := ownToken(ownSecret, "a", nil), ownToken(ownSecret, "b", nil), ownToken(ownSecret, "d", nil)

				c(a, "", func(ctx context.Context) { must(revokdauth.Logout(ctx)) })
				c.expect(t, "after Logout", a, 401)
				c(b, "", func(ctx context.Context) { must(revokdauth.LogoutOtherDevices(ctx)) })
				c.expect(t, "another device", d, 401)
				c.expect(t, "this device", b, 200)
				c(b, "", func(ctx context.Context) { must(revokdauth.LogoutEverywhere(ctx)) })
				c.expect(t, "after LogoutEverywhere", b, 401)
			})
		})
	}
}

// A refresh token from a cookie counts only if the service's verifier accepts its signature. It never becomes an access
// token by that.
func TestLogoutVerifiesTheRefreshToken(t *testing.T) {
	for name, tt := range map[string]struct {
		secret  []byte
		expiry  time.Duration
		check   bool // the service's own middleware has verified the access token
		status  int
		session int // the status of an access token of the refresh token's session, afterwards
	}{
		"good":         {ownSecret, time.Hour, false, 204, 401},
		"expired":      {ownSecret, -time.Minute, false, 204, 401},
		"forged":       {[]byte("a guess"), time.Hour, false, 500, 200},
		"behind Check": {ownSecret, time.Hour, true, 500, 200},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := revokdtest.New(t)
				protect := must(revokdhttp.Protect(n.Client, revokdauth.Config{Secret: ownSecret}))
				access := ownToken(ownSecret, "a", nil)
				exp := time.Now().Add(tt.expiry).Unix()
				refresh := ownToken(tt.secret, "r", jwt.MapClaims{"typ": "refresh", "exp": exp})
				withRefresh := func(ctx context.Context, _ ...client.Option) (client.Receipt, error) {
					return revokdauth.Logout(ctx, client.RefreshToken(refresh))
				}
				logout := revokdhttp.LogoutHandler(withRefresh)

				w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/logout", nil)
				r.Header.Set("Authorization", "Bearer "+access)
				if !tt.check {
					protect(logout).ServeHTTP(w, r)
				} else if r, ok := revokdhttp.Check(w, r, n.Client, access); ok {
					logout.ServeHTTP(w, r)
				}
				if w.Code != tt.status {
					t.Errorf("the logout has the status %d, want %d", w.Code, tt.status)
				}

				c := overHTTP(protect)
				c.expect(t, "the access token", access, 401)
				c.expect(t, "the refresh token as an access token", refresh, 401)
				c.expect(t, "its session", ownToken(ownSecret, "r", nil), tt.session)
			})
		})
	}
}
