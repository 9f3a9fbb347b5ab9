package edge_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/testkit/apitest"
)

// wantFailing wants one cause to be shown with its remedy, or none if remedy is empty.
func wantFailing(f *apitest.Fixture, cause, remedy string) {
	f.Helper()
	_, health := f.Get("/readyz")
	_, page := f.Get("/metrics")
	failing := remedy != ""
	if strings.Contains(health, "logouts fail") != failing || !strings.Contains(health, remedy) ||
		strings.Contains(page, `revokd_logouts_failing{cause="`+cause+`"} 1`) != failing {
		f.Errorf("want %s with %q, and the readiness is %s", cause, remedy, health)
	}
	f.NoSecrets("the readiness", health)
}

func TestHealthShowsAnExhaustedQuota(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) {
		c.API.Dev, c.API.Credentials, c.API.Now = nil, apitest.Tokens(t), func() time.Time { return apitest.Noon }
		c.Node.IssuerRecords = 1
	})
	revoke := func(role string) apitest.Reply {
		f.UseToken(apitest.TokenOf(role))
		return f.Post("Revoke", `{"token":"`+f.Mint(devissuer.Params{Sub: "canary"})+`"}`)
	}
	revoke("writer")
	wantFailing(f, "limit", "")
	revoke("writer")
	wantFailing(f, "limit", "--issuer-records")
	revoke("admin")
	wantFailing(f, "limit", "")
}

func TestHealthShowsRefusedLogouts(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t)
	logOut := func(times int, token string) {
		for range times {
			f.Post("Logout", `{"token":"`+token+`"}`)
		}
	}
	good := f.Mint(devissuer.Params{Sub: "canary"})
	other := f.Mint(devissuer.Params{Sub: "canary-other"})
	forged := good[:strings.LastIndexByte(good, '.')] + other[strings.LastIndexByte(other, '.'):]
	logOut(10, "") // no setting would help these
	logOut(10, "canary")
	logOut(4, forged)
	wantFailing(f, "refused", "")
	logOut(1, forged)
	wantFailing(f, "refused", "--jwt-secret-file")
	_, status := f.Send(http.MethodPost, "/revokd.v1.RevocationService/Status", "application/json", "{}")
	if !strings.Contains(status, `"logouts_failing"`) {
		t.Errorf("the status has no note: %s", status)
	}
	logOut(1, good)
	wantFailing(f, "refused", "")

	// The key has verified a token now, so these are a visitor's.
	logOut(25, forged)
	wantFailing(f, "refused", "")
	if _, page := f.Get("/readyz"); strings.Contains(page, "warnings") || !strings.Contains(page, "foreign_tokens") {
		t.Errorf("/readyz = %s, want only the note foreign_tokens", page)
	}
}
