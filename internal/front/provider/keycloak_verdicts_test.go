package provider_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/testkit/apitest"
	"github.com/revokd/revokd/internal/testkit/wait"
	"github.com/revokd/revokd/internal/token"
)

// A user logs in just before and just after an event, within one second. The first login is revoked, whatever its sub.
// The second stays active, unless the user was disabled or deleted.
func TestEventTellsLoginsInSameSecondApart(t *testing.T) {
	t.Parallel()
	second := apitest.Noon.Add(-time.Minute).Unix()
	for event, laterLoginVerdict := range map[string]string{
		"ACTION users/u/reset-password": "ACTIVE",
		"ACTION users/u/logout":         "ACTIVE",
		"ACTION users/u/consents/web":   "ACTIVE",
		"UPDATE users/u":                "REVOKED", // the login has raced with the event
		"DELETE users/u":                "REVOKED",
	} {
		t.Run(event, func(t *testing.T) {
			t.Parallel()
			issuer := serveRealm(t, event, second)
			f := apitest.WithIssuers(t, token.Issuer{Name: issuer, Keycloak: &token.Keycloak{}})
			wait.ForSuccess(t, 20*time.Second, "the event is applied twice, as by two nodes", func() error {
				notes := f.Post("Status", `{}`).Field("notes")
				if !strings.Contains(notes, "2 carried out, 0 not") {
					return fmt.Errorf("the status notes are %s, want '2 carried out, 0 not'", notes)
				}
				return nil
			})

			checkVerdict := func(verdict, sub, sid string, iat int64) {
				claims := fmt.Sprintf(`{"iss":%q,"azp":"web","sub":%s,"sid":%q,"iat":%d}`, issuer, sub, sid, iat)
				got := f.Post("Check", `{"token":"`+apitest.Sign(t, claims)+`"}`).Field("verdict")
				if got != "VERDICT_"+verdict {
					t.Errorf("Check(%s) = %s, want %s", claims, got, verdict)
				}
			}

			// A token's sub may be the user's id, a pseudonym for one client ("pairwise"), or absent. The sessions
			// "before" and "after" began before and after the event.
			for _, sub := range []string{`"u"`, `"pairwise"`, `null`} {
				checkVerdict("REVOKED", sub, "before", second)
				checkVerdict("ACTIVE", sub, "before", second+1)
				checkVerdict(laterLoginVerdict, sub, "after", second)
			}

			// A session whose login Keycloak has not saved is revoked by its user.
			checkVerdict("REVOKED", `"u"`, "unsaved", second)
			// Even in the exempt session, a token from before the event's second is revoked.
			checkVerdict("REVOKED", `"u"`, "after", second-1)
			checkVerdict("ACTIVE", `"other"`, "other", second)
		})
	}
}

// serveRealm starts a fake Keycloak realm and returns its issuer URL. Within the given Unix second, the realm has the
// login of the session "before" at 100 ms, two copies of event at 200 ms, and the login of "after" at 300 ms.
func serveRealm(t *testing.T, event string, second int64) string {
	operation, resource, _ := strings.Cut(event, " ")
	admin := fmt.Sprintf(`"time":%d200,"operationType":%q,"resourceType":"USER","resourcePath":%q,"representation":%q`,
		second, operation, resource, `{"enabled":false}`)
	answers := map[string]string{
		"token":        `{"access_token":"a"}`,
		"config":       `{"eventsEnabled":true,"adminEventsEnabled":true,"adminEventsDetailsEnabled":true}`,
		"admin-events": `[{"id":"1",` + admin + `},{"id":"2",` + admin + `}]`,
		"events":       `[]`,
		"events of u": fmt.Sprintf(`[{"time":%d300,"type":"LOGIN","clientId":"web","sessionId":"after"},
			{"time":%[1]d100,"type":"LOGIN","clientId":"web","sessionId":"before"}]`, second),
	}

	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		page := path.Base(r.URL.Path)
		if user := r.FormValue("user"); user != "" {
			page += " of " + user
		}
		fmt.Fprint(w, answers[page])
	}))
	t.Cleanup(server.Close)
	return server.URL + "/realms/shop"
}
