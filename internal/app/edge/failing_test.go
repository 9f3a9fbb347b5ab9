package edge_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/devissuer"
	"github.com/revokd/revokd/internal/testkit/apitest"
)

// wantFailing checks that /readyz and /metrics report failing logouts with this cause and remedy. If remedy is empty,
// it checks that they report none.
func wantFailing(f *apitest.Fixture, cause, remedy string) {
	f.Helper()
	_, health := f.Get("/readyz")
	_, page := f.Get("/metrics")
	failing := remedy != ""
	if strings.Contains(health, "logouts fail") != failing || !strings.Contains(health, remedy) ||
		strings.Contains(page, `revokd_logouts_failing{cause="`+cause+`"} 1`) != failing {
		f.Errorf("/readyz = %s, want it and /metrics to show the cause %s and the remedy %q: %v",
			health, cause, remedy, failing)
	}
	f.NoSecrets("the readiness", health)
}

// The node reports failing logouts from when a quota refuses a write until a write succeeds again.
func TestHealthShowsAnExhaustedQuota(t *testing.T) {
	t.Parallel()
	f := apitest.Start(t, func(c *apitest.Setup) {
		c.API.Dev = nil
		c.API.Credentials = apitest.Tokens(t)
		c.API.Now = func() time.Time { return apitest.Noon }
		c.Node.IssuerRecords = 1
	})
	revoke := func(role string) apitest.Reply {
		f.UseToken(apitest.TokenOf(role))
		return f.Post("Revoke", `{"token":"`+f.Mint(devissuer.Params{Sub: "canary"})+`"}`)
	}

	revoke("writer") // uses up the quota
	wantFailing(f, "limit", "")

	revoke("writer") // is refused
	wantFailing(f, "limit", "--issuer-records")

	revoke("admin") // has no quota
	wantFailing(f, "limit", "")
}

// After five logouts with a bad signature, the node reports that its key may be wrong. Once the key has verified a
// token it pages nobody, but warns if the rejections go on.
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

	logOut(10, "") // malformed tokens do not count, because no key would help
	logOut(10, "canary")
	logOut(4, forged)
	wantFailing(f, "refused", "")

	logOut(1, forged)
	wantFailing(f, "refused", "--jwt-secret-file")
	_, status := f.Send(http.MethodPost, "/revokd.v1.RevocationService/Status", "application/json", "{}")
	if !strings.Contains(status, `"logouts_failing"`) {
		t.Errorf("Status = %s, want the note logouts_failing", status)
	}

	logOut(1, good)
	wantFailing(f, "refused", "")

	// The key has been right, so a few bad signatures are the callers' fault.
	logOut(19, forged)
	wantFailing(f, "refused", "")
	if _, page := f.Get("/readyz"); strings.Contains(page, "warnings") || !strings.Contains(page, "foreign_tokens") {
		t.Errorf("/readyz = %s, want only the note foreign_tokens", page)
	}

	// Twenty in a row may mean that the issuer has a new key. A logout by id then no longer speaks against that.
	byID := func() { f.Post("Logout", `{"who":{"user":"canary"},"scope":"LOGOUT_SCOPE_EVERYWHERE"}`) }
	wantTicket := func(after string, want bool) {
		t.Helper()
		wantFailing(f, "refused", "")
		_, page := f.Get("/readyz")
		if strings.Contains(page, `{"kind":"logouts_rejected","severity":"ticket"}`) != want {
			t.Errorf("/readyz = %s after %s, want logouts_rejected: %t", page, after, want)
		}
	}
	byID()
	logOut(19, forged)
	wantTicket("a logout by id amid 38 rejections", false)
	logOut(1, forged)
	wantTicket("20 rejections", true)
	byID()
	wantTicket("a later logout by id", true)
	logOut(1, other)
	wantTicket("a good token", false)
}
