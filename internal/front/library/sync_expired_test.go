package library_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/internal/token"
)

// An expired token is marked as retained only while the node would still hold a logout of it. So a token that was
// logged out never is, however late it comes back.
func TestSyncSaysIfAnExpiredTokensLogoutIsRetained(t *testing.T) {
	t.Parallel()
	const day, sid = 24 * time.Hour, `,"sid":"7c9e6679742540de-USER"`
	for _, c := range []struct {
		name, claims string
		issuer       token.Issuer
		retainedFor  time.Duration
	}{
		{name: "session", claims: sid, retainedFor: 10 * day},
		{name: "session id that repeats", claims: `,"sid":"WEB"`, retainedFor: 10 * day},
		{name: "short sessions", claims: sid, issuer: token.Issuer{MaxSessionLifetime: 3 * day}, retainedFor: 3 * day},
		{name: "no session"},
		{name: "no iat", claims: sid + `,"iat":null`, issuer: token.Issuer{LifetimeWithoutIAT: 2 * time.Hour}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			c.issuer.Name, c.issuer.MaxTokenLifetime = apitest.AppIssuer, 10*day
			f := apitest.WithIssuers(t, c.issuer)
			sign := func(user string) string {
				claims := `{"sub":"USER","jti":"0f8fad5bd9cb469f-USER"` + c.claims + `}`
				return apitest.Sign(t, strings.ReplaceAll(claims, "USER", user))
			}
			good, loggedOut := sign("ann"), sign("bob")
			if r := f.Post("Logout", `{"token":"`+loggedOut+`","noWait":true}`); r.Code != "ok" {
				t.Fatalf("Logout = %+v, want ok", r)
			}

			for age := day; age < 15*day; age += day {
				f.Advance(day)
				a := callSync(f, t, syncResponse{}, apitest.SyncTokens(good, loggedOut)).Answers
				if want := age < c.retainedFor; a[0].Verdict != "expired" || a[0].Retained != want || a[0].KeepMS != 0 {
					t.Errorf("sync after %s = %+v, want expired, retained %t and keep_ms 0", age, a[0], want)
				}
				if a[1].Verdict == "active" || a[1].Retained {
					t.Errorf("sync %s after the logout = %+v, want neither active nor retained", age, a[1])
				}
			}
		})
	}
}

// A node that may lack a logout does not vouch for an expired token, and does not send its user to the login either.
func TestSyncOfExpiredSessionIsUnknownWhileNodeLags(t *testing.T) {
	t.Parallel()
	raw := apitest.Sign(t, fmt.Sprintf(`{"sub":"ann","sid":"7c9e6679742540de944b","iat":%d,"exp":%d}`,
		apitest.Noon.Add(-2*time.Hour).Unix(), apitest.Noon.Add(-time.Hour).Unix()))

	unready := apitest.Start(t, func(s *apitest.Setup) { s.NoRun = true })
	if a := callSync(unready, t, syncResponse{}, apitest.SyncTokens(raw)).Answers[0]; a.Verdict != "unknown" {
		t.Errorf("sync at a node that is not ready = %+v, want unknown", a)
	}

	after := apitest.Start(t).Post("Revoke", `{"who":{"user":"ann"}}`).Field("receipt.after")
	members := fmt.Sprintf(`,"after":[%q]`, after) + apitest.SyncTokens(raw)
	if a := callSync(apitest.Start(t), t, syncResponse{}, members).Answers[0]; a.Cause != "after" || a.Retained {
		t.Errorf("sync at a node that lacks an awaited write = %+v, want the cause after", a)
	}
}
