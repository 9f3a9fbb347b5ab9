package gateway_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/front/gateway"
	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/internal/token"
)

// statusWithCookie returns the status of a request with an access token and an unnamed cookie.
func statusWithCookie(f *apitest.Fixture, access, cookie string) int {
	return f.ServeFrom("GET", apitest.LocalAddr, "localhost", gateway.CheckPath, "",
		"Authorization", "Bearer "+access, "Cookie", "c="+cookie).Code
}

// A cookie whose times do not fit the issuer's lifetime is ignored without a warning, until it is revoked.
func TestLongLivedCookieCountsOnlyIfRevoked(t *testing.T) {
	year := fmt.Sprint(apitest.Noon.AddDate(1, 0, 0).Unix())
	old := fmt.Sprint(apitest.Noon.Add(-48 * time.Hour).Unix())
	for _, times := range []string{`"exp":` + year, `"iat":null,"exp":null`, `"iat":` + old + `,"exp":null`} {
		f := apitest.WithIssuers(t, token.Issuer{Name: apitest.AppIssuer})
		access, cookie := apitest.Sign(t, `{"sub":"ann"}`), apitest.Sign(t, `{"sub":"bob",`+times+`}`)
		if got := statusWithCookie(f, access, cookie); got != http.StatusOK {
			t.Errorf("check(cookie with %s) = %d, want 200", times, got)
		}
		if log := f.Logs.String(); strings.Contains(log, "cannot be checked") {
			t.Errorf("the cookie with %s causes a warning: %s", times, log)
		}

		if r := f.Post("Revoke", `{"who":{"user":"bob"}}`); r.Code != "ok" {
			t.Fatalf("Revoke = %s, want ok", r.Text)
		}
		if got := statusWithCookie(f, access, cookie); got != http.StatusUnauthorized {
			t.Errorf("check(revoked cookie with %s) = %d, want 401", times, got)
		}
	}
}

// The application may end the refresh token in an unnamed cookie by itself, so that is no reason to fail a logout.
func TestUnnamedCookiesDoNotFailLogouts(t *testing.T) {
	f := apitest.WithIssuers(t, token.Issuer{Name: apitest.AppIssuer})
	var access string
	for i := range 5 {
		access = apitest.Sign(t, fmt.Sprintf(`{"sub":"u%d","sid":"9f3b7c1e58d24a6b90c1d7e3%08[1]d"}`, i))
		refresh := apitest.Sign(t, fmt.Sprintf(`{"sub":"u%d","type":"refresh"}`, i))
		if got := statusWithCookie(f, access, refresh); got != http.StatusOK {
			t.Fatalf("check = %d, want 200", got)
		}
		f.Advance(time.Second)
	}
	if r := f.Post("Logout", `{"token":"`+access+`"}`); r.Code != "ok" {
		t.Errorf("Logout = %s, want ok", r.Text)
	}
}
