package provider

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/revokd/revokd/token"
)

// The events are those of Keycloak 26.7.3.
func TestAdminEvents(t *testing.T) {
	_, policy := verifier(t, issuer("https://id.example"))
	const user = "sub:u -1m0s"
	for _, c := range [][5]string{
		{"DELETE", "USER_SESSION", "sessions/s", `{"offline":false}`, "sid:s -1m0s"},
		{"ACTION", "USER", "users/u/logout", "", user},
		{"ACTION", "USER", "users/u/reset-password", "", user},
		{"UPDATE", "USER", "users/u", `{"enabled":false}`, user},
		{"DELETE", "USER", "users/u", `{"id":"u"}`, user},
		{"ACTION", "REALM", "logout-all", `{"successRequests":[]}`, " -1m0s"},
		{"UPDATE", "REALM", "", `{"realm":"shop","notBefore":HOUR}`, " -1h0m0s"},
		{"UPDATE", "REALM", "", `{"notBefore":4000000000}`, " -1m0s"},

		{"UPDATE", "REALM", "", `{"realm":"shop","notBefore":0}`, ""},
		{"UPDATE", "REALM", "events/config", `{"enabled":false}`, ""},
		{"ACTION", "REALM", "push-revocation", `{"successRequests":[]}`, ""},
		{"UPDATE", "CLIENT", "clients/c", `{"notBefore":HOUR}`, ""},
		{"UPDATE", "USER", "users/u", `{"enabled":true}`, ""},
		{"UPDATE", "USER", "users/u", `{}`, ""},
		{"UPDATE", "USER", "users/u", "", ""},
		{"DELETE", "USER", "users/u/federated-identity/github", "", ""},
		{"ACTION", "USER", "users/u/execute-actions-email", "", ""},
	} {
		e := adminEvent{"id", noon.Add(-time.Minute).UnixMilli() + 250, c[0], c[1], c[2], hourAgo.Replace(c[3])}
		l, err := e.logout("https://id.example", policy, noon.UnixMilli())
		if got := describe(t, l, err); got != c[4] {
			t.Errorf("%q: %q", c, got)
		}
	}
}

func TestActions(t *testing.T) {
	v, policy := verifier(t, issuer("https://id.example/realms/shop"))
	start := fmt.Sprintf(`{"id":"1","expiration":%d,"resource":"shop",`, noon.Unix()+30)
	for rest, want := range map[string]string{
		`"action":"LOGOUT","notBefore":HOUR}`:                           "client_id:shop -1h0m0s",
		`"action":"PUSH_NOT_BEFORE","notBefore":HOUR}`:                  "client_id:shop -1h0m0s",
		`"action":"PUSH_NOT_BEFORE","notBefore":0}`:                     "",
		`"action":"LOGOUT","notBefore":0,"keycloakSessionIds":["s"]}`:   "sid:s 0s",
		`"action":"TEST_AVAILABILITY"}`:                                 "action: malformed",
		`"action":"LOGOUT","notBefore":HOUR,"iss":"https://a.example"}`: "action: malformed",
	} {
		raw := sign(`{"alg":"HS256","typ" : "JWT","kid" : "k"}`, hourAgo.Replace(start+rest))
		report, err := v.VerifyAction(t.Context(), raw)
		if err != nil {
			t.Fatal(err)
		}
		report.Issuer = "https://id.example" // which describe leaves out
		l, err := action(report, policy, noon.UnixMilli())
		if got := describe(t, l, err); got != want && (err == nil || want == "" || !strings.HasPrefix(got, want)) {
			t.Errorf("%s: %q, want %q", rest, got, want)
		}
	}
}

// fakeRealm answers as Keycloak does. It calls meanwhile before each page.
type fakeRealm struct {
	events    []adminEvent
	logins    int // only the token of the last login is valid
	pages     int
	details   bool
	meanwhile func()
}

func (k *fakeRealm) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	var answer any
	switch path := strings.TrimPrefix(r.URL.String(), "http://keycloak/auth"); {
	case path == "/realms/shop/protocol/openid-connect/token" && r.FormValue("client_secret") == "right" &&
		r.FormValue("client_id") == "revokd":
		k.logins++
		answer = map[string]string{"access_token": fmt.Sprint(k.logins)}
	case r.Header.Get("Authorization") != fmt.Sprint("Bearer ", k.logins):
		w.WriteHeader(http.StatusUnauthorized)
	case path == "/admin/realms/shop/events/config":
		answer = map[string]bool{"adminEventsEnabled": true, "adminEventsDetailsEnabled": k.details}
	case strings.HasPrefix(path, "/admin/realms/shop/admin-events?"):
		k.pages++
		k.meanwhile()
		slices.SortStableFunc(k.events, func(a, b adminEvent) int { return int(b.Time - a.Time) })
		first, _ := strconv.Atoi(r.FormValue("first"))
		size, _ := strconv.Atoi(r.FormValue("max"))
		answer = k.events[min(first, len(k.events)):min(first+size, len(k.events))]
	}
	err := json.NewEncoder(w).Encode(answer)
	return w.Result(), err
}

func newFakeRealm(t *testing.T, secret string, since int64) (*fakeRealm, *realm) {
	k := &fakeRealm{details: true, meanwhile: func() {}}
	account := &token.Keycloak{SecretFile: secretFile(t, secret+"\r\n"), URL: "http://keycloak/auth/"}
	r := newRealm(&token.Issuer{Name: "https://id.example/realms/shop", Keycloak: account}, since)
	r.client.Transport = k
	return k, r
}

// Each event is carried out once, although events come late, in bursts and between pages, writes fail, and tokens end.
func TestPoll(t *testing.T) {
	for seed := range uint64(3) {
		random, now := rand.New(rand.NewPCG(seed, 1)), noon.UnixMilli()
		k, r := newFakeRealm(t, "right", now-time.Hour.Milliseconds())
		add := func(n int, age time.Duration) {
			for range n {
				at := now - random.Int64N(age.Milliseconds())
				k.events = append(k.events, adminEvent{ID: fmt.Sprint(len(k.events)), Time: at})
			}
		}
		add(250, time.Hour)
		k.meanwhile = func() { add(random.IntN(3), settle/2) }
		applied, calm := map[string]int{}, false
		for round := range 40 {
			if calm = round >= 30; calm {
				k.meanwhile, k.pages = func() {}, 0
			} else if random.IntN(10) == 0 {
				add(100, settle/2)
				k.logins++
			}
			err := r.poll(t.Context(), now, func(e adminEvent) bool {
				if !calm && random.IntN(50) == 0 {
					return false
				}
				applied[e.ID]++
				return true
			})
			if now += settle.Milliseconds() / 3; err != nil {
				t.Fatal(err)
			}
		}
		for _, e := range k.events {
			if applied[e.ID] != 1 {
				t.Fatalf("seed %d: %+v was carried out %d times", seed, e, applied[e.ID])
			}
		}
		if k.pages != 1 || len(r.done) > 1 {
			t.Errorf("seed %d: a poll without news reads %d pages, and %d events are remembered", seed, k.pages, len(r.done))
		}
	}
}

func TestPollSaysWhatIsWrong(t *testing.T) {
	all := func(adminEvent) bool { return true }
	_, r := newFakeRealm(t, "canary", 0)
	err := r.poll(t.Context(), noon.UnixMilli(), all)
	if fmt.Sprint(err) != "the login of the service account has failed: status 401" {
		t.Errorf("a wrong secret: %v", err)
	}
	k, r := newFakeRealm(t, "right", 0)
	if k.details = false; !errors.Is(r.poll(t.Context(), noon.UnixMilli(), all), errEventsOff) {
		t.Error("events without their representation are taken for enough")
	}
	if k.details = true; r.poll(t.Context(), noon.UnixMilli(), all) != nil {
		t.Error("the new setting is not noticed")
	}
}
