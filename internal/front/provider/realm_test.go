package provider

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/revokd/revokd/internal/token"
)

// validSecret is the client secret that a fakeRealm accepts.
const validSecret = "right"

// fakeRealm is an [http.RoundTripper] that imitates the admin API of a Keycloak realm.
type fakeRealm struct {
	admin, user     []fakeEvent
	settings        map[string]any
	clients         string // the list of clients as JSON; if empty, a request for it gets 403
	listStatus      int    // if not 0, the status of a request for the list of clients
	down            bool
	unsupportedType string // a type of user events that this release does not have
	realmJSON       string // the realm's settings; if empty, a request for them gets 403
	logins          int    // counts the service account's logins; each one's token is its number
	expiredLogins   int    // the tokens up to this number are invalid
	eventsServed    int    // counts the events that were returned
	beforePage      func() // called before each page of admin events

	// Of the queries for a user's events: how many were made, are running, and have run at once.
	lookups, openLookups, mostOpenLookups int
	// Unless it is nil, lookupTime returns how long such a query takes.
	lookupTime func(user string) time.Duration
	// Unless it is nil, lookupFails reports whether such a query ends with the status 500.
	lookupFails func(user string) bool

	mu sync.Mutex // held by add and RoundTrip, which may run beside a search
}

type fakeEvent struct {
	Time                   int64
	Type, UserID, ClientID string
	raw                    string
}

// add saves an event, given as JSON.
func (k *fakeRealm) add(raw string) {
	e := fakeEvent{raw: raw}
	if err := json.Unmarshal([]byte(raw), &e); err != nil {
		panic(err)
	}

	k.mu.Lock()
	defer k.mu.Unlock()
	list := &k.user
	if e.Type == "" {
		list = &k.admin
	}
	at, _ := slices.BinarySearchFunc(*list, e, func(a, b fakeEvent) int { return cmp.Compare(b.Time, a.Time) })
	*list = slices.Insert(*list, at, e)
}

// addAdminEvent saves an admin event such as "DELETE USER users/u".
func (k *fakeRealm) addAdminEvent(at int64, what, representation string) {
	words := strings.SplitN(what, " ", 3)
	k.add(fmt.Sprintf(`{"time":%d,"operationType":%q,"resourceType":%q,"resourcePath":%q,"representation":%q}`,
		at, words[0], words[1], words[2], representation))
}

func (k *fakeRealm) RoundTrip(r *http.Request) (*http.Response, error) {
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	if user := r.URL.Query().Get("user"); user != "" {
		if err := k.search(r.Context(), user); err != nil {
			return nil, err
		}
	}
	if strings.HasSuffix(r.URL.Path, "/admin-events") {
		k.beforePage()
	}

	k.mu.Lock()
	defer k.mu.Unlock()
	w := httptest.NewRecorder()
	page := func(list []fakeEvent) {
		q := r.URL.Query()
		skip, _ := strconv.Atoi(q.Get("first"))
		size, _ := strconv.Atoi(q.Get("max"))
		var found []string
		for _, e := range list {
			if q.Has("type") && !slices.Contains(q["type"], e.Type) || q.Has("user") && q.Get("user") != e.UserID ||
				q.Has("client") && q.Get("client") != e.ClientID {
				continue
			}
			skip--
			if skip < 0 && len(found) < size {
				found = append(found, e.raw)
			}
		}
		k.eventsServed += len(found)
		fmt.Fprint(w, "["+strings.Join(found, ",")+"]")
	}

	switch path := strings.TrimPrefix(r.URL.Host+r.URL.Path, "keycloak/auth"); {
	case k.down:
		w.WriteHeader(http.StatusBadGateway)
	case path == "/realms/shop/protocol/openid-connect/token" && r.FormValue("client_secret") == validSecret &&
		r.FormValue("client_id") == "revokd":
		k.logins++
		fmt.Fprintf(w, `{"access_token":"%d"}`, k.logins)
	case bearerNumber(r) <= k.expiredLogins:
		w.WriteHeader(http.StatusUnauthorized)
	case path == "/admin/realms/shop/events/config":
		_ = json.NewEncoder(w).Encode(k.settings)
	case path == "/admin/realms/shop/admin-events":
		page(k.admin)
	case path == "/admin/realms/shop" && k.realmJSON != "":
		fmt.Fprint(w, k.realmJSON)
	case slices.Contains(r.URL.Query()["type"], k.unsupportedType),
		r.URL.Query().Has("user") && k.lookupFails != nil && k.lookupFails(r.URL.Query().Get("user")):
		w.WriteHeader(http.StatusInternalServerError)
	case path == "/admin/realms/shop/events":
		page(k.user)
	case path == "/admin/realms/shop/clients" && k.listStatus != 0:
		w.WriteHeader(k.listStatus)
	case path == "/admin/realms/shop/clients" && k.clients != "":
		fmt.Fprint(w, k.clients)
	default:
		w.WriteHeader(http.StatusForbidden)
	}
	return w.Result(), nil
}

func bearerNumber(r *http.Request) int {
	n, _ := strconv.Atoi(strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer "))
	return n
}

// search counts a query for a user's events, and takes its time.
func (k *fakeRealm) search(ctx context.Context, user string) error {
	var takes time.Duration
	k.mu.Lock()
	k.lookups++
	k.openLookups++
	k.mostOpenLookups = max(k.mostOpenLookups, k.openLookups)
	if k.lookupTime != nil {
		takes = k.lookupTime(user)
	}
	k.mu.Unlock()

	sleepUnlessCanceled(ctx, takes)
	k.mu.Lock()
	defer k.mu.Unlock()
	k.openLookups--
	return ctx.Err()
}

// watcher polls a fakeRealm as a node would, with a clock that the test sets.
type watcher struct {
	*fakeRealm
	r        *realm
	issuer   *token.Issuer
	now      int64
	lifetime time.Duration
}

// newWatcher returns a watcher that logs in with secret. The fake realm accepts only validSecret.
func newWatcher(t *testing.T, secret string) *watcher {
	account := &token.Keycloak{SecretFile: secretFile(t, secret+"\r\n"), URL: "http://keycloak/auth/"}
	i := &token.Issuer{Name: "https://id.example/realms/shop", Keycloak: account}
	w := &watcher{now: noon.UnixMilli(), issuer: i}
	w.fakeRealm = &fakeRealm{beforePage: func() {}, settings: map[string]any{
		"adminEventsEnabled": true, "adminEventsDetailsEnabled": true, "eventsEnabled": true,
		"enabledEventTypes": slices.Concat(requiredEventTypes, defaultEventTypes, optionalEventTypes, lookupEventTypes),
	}}
	w.lifetime = 24 * time.Hour
	w.start(realmState{})
	return w
}

// start replaces the poller with a new one that begins from the saved state s.
func (w *watcher) start(s realmState) {
	w.r = newRealm(w.issuer, s)
	w.r.api.client.Transport, w.r.refetchKeys = w.fakeRealm, func() {}
	w.r.revokeEarly = func([]target) bool { return true }
	w.r.room = func() int { return 1e6 }
}

// restart imitates a restart of the node: only the saved state survives.
func (w *watcher) restart() {
	var s realmState
	b, _ := json.Marshal(w.r.realmState)
	_ = json.Unmarshal(b, &s)
	w.start(s)
}

// pollAfter lets time pass, polls, and returns the targets of the new events, and all errors.
func (w *watcher) pollAfter(t *testing.T, d time.Duration) (all []target, err error) {
	w.now += d.Milliseconds()
	err = w.r.poll(t.Context(), w.now, w.lifetime)
	for w.apply(t, func(list []target, unclear error) bool {
		all, err = append(all, list...), errors.Join(err, unclear)
		return true
	}) || w.r.hasPostponed && len(w.r.pending) > 0 {
	}
	return all, err
}

// apply is [realm.apply], but also waits for the searches, and applies their events.
func (w *watcher) apply(t *testing.T, revoke revokeFunc) (more bool) {
	more = w.r.apply(t.Context(), revoke)
	q := w.r.searcher
	for {
		q.start(t.Context(), w.r.api, w.now)
		lanes := slices.Concat(q.first[:], q.repeats[:], q.retries[:])
		if !slices.ContainsFunc(lanes, func(l lane) bool { return l.busy }) {
			return more
		}
		for _, e := range q.finish(<-q.finished, w.now, w.r.lastPollFailed) {
			w.r.applyEvent(t.Context(), e, revoke)
		}
	}
}

// Each admin event revokes the right tokens. These cases add to the real events of
// TestRecordedEventsRevokeWhatKeycloakRejects.
func TestAdminEventsRevokeAffectedTokens(t *testing.T) {
	t.Parallel()
	_, policy := verifier(t, issuer("https://id.example"))
	w := newWatcher(t, validSecret)
	// Each event happened a minute ago. want is the error, or each revocation's claims and its cutoff relative to now.
	for _, c := range []struct{ event, representation, want string }{
		{"DELETE USER_SESSION sessions/s", `{"offline":false}`, "sid:s -1m0s"},
		{"ACTION USER users/u/logout", "", "sub:u -1m0s"},
		{"ACTION USER users/f:1:a/b/logout", "", "sub:f:1:a/b -1m0s"},
		{"ACTION USER users/u/reset-password", "", "sub:u -1m0s"},
		{"ACTION USER users/u/consents/https://app/x", "", "client_id:https://app/x,,sub:u -1m0s"},
		{"ACTION REALM logout-all", `{"successRequests":[]}`, " -1m0s"},
		{"UPDATE REALM ", `{"realm":"shop","notBefore":HOUR}`, " -1h0m0s"},
		{"UPDATE REALM ", `{"notBefore":4000000000}`, " -1m0s"},
		{"UPDATE REALM users/u", `{"username":"Ann"}`, "preferred_username:ann -1m0s"},
		{"UPDATE CLIENT clients/c", `{"clientId":"web","notBefore":HOUR}`, "client_id:web -1h0m0s"},
		{"UPDATE CLIENT clients/listed", `{"enabled":false}`, "client_id:app -1m0s"},
		{"DELETE REALM_ROLE_MAPPING ui-ext/role-mapping-delete/users/u", "", "sub:u -1m0s"},
		{"DELETE GROUP_MEMBERSHIP users/u/groups/g", `{"realmRoles":["offline_access"]}`, "sub:u -1m0s"},

		// Paths with a trailing slash.
		{"UPDATE USER users/u/", `{"enabled":false}`, "sub:u -1m0s"},
		{"DELETE USER users/u/", "", "sub:u -1m0s"},
		{"DELETE USER scim/v2/Users/u/", "", "sub:u -1m0s"},
		{"DELETE USER_SESSION sessions/s/", "", "sid:s -1m0s"},
		{"ACTION USER users/f:1:a/b/logout/", "", "sub:f:1:a/b -1m0s"},
		{"ACTION REALM logout-all/", "", " -1m0s"},
		{"DELETE CLIENT clients/listed/", "", "client_id:app -1m0s"},
		{"DELETE USER users/f:1:a/", "", "sub:f:1:a -1m0ssub:f:1:a/ -1m0s"},
		{"ACTION USER users/u/consents/app/", "", "client_id:app,,sub:u -1m0sclient_id:app/,,sub:u -1m0s"},

		// Events that do not say which tokens they invalidate.
		{"DELETE USER s/SHOP/users/u", "", errUnknownEvent.Error()},
		{"UPDATE USER scim/v3/Users/u", `{"active":false}`, errUnknownEvent.Error()},
		{"ACTION USER users/u/suspend", "", errUnknownEvent.Error()},
		{"DELETE USER_SESSION users/u/sessions/s", "", errUnknownEvent.Error()},
		{"UPDATE CLIENT clients/c", `{"enabled":false}`, errUnknownClient.Error()},
		{"UPDATE ORGANIZATION organizations/o", `{"enabled":false}`, errUnknownUsers.Error()},
		{"DELETE ORGANIZATION organizations/o", "", errUnknownUsers.Error()},
		{
			"UPDATE COMPONENT components/c",
			`{"providerType":"org.keycloak.storage.UserStorageProvider","config":{"enabled":["false"]}}`,
			errUnknownUsers.Error(),
		},
		{
			"DELETE REALM_ROLE roles-by-id/r/composites", `[{"name":"offline_access"}]`,
			errUnknownOfflineSessions.Error(),
		},
		{"DELETE REALM_ROLE roles/offline_access", `{"name":"offline_access"}`, errUnknownOfflineSessions.Error()},
		{"DELETE IDENTITY_PROVIDER identity-provider/instances/up", "", errUnknownBrokeredSessions.Error()},

		// Events that revoke nothing.
		{"UPDATE REALM ", `{"realm":"shop","notBefore":0}`, ""},
		{"UPDATE REALM events/config", `{"enabled":false}`, ""},
		{"ACTION REALM push-revocation", `{"successRequests":[]}`, ""},
		{"UPDATE USER users/u", "", ""},
		{"UPDATE USER users/u", `{"enabled":true,"config":7}`, ""},
		{"DELETE USER users/u/federated-identity/github", "", ""},
		{"CREATE USER users/u", "", ""},
		{"ACTION USER users/u/credentials/c", "", ""},
		{"ACTION USER users/f:1:a/send-verify-email/", "", ""},
		{"DELETE USER users/u/vc/credentials/c", "", ""},
		{"ACTION USER users/u/execute-actions-email", "", ""},
		{"DELETE REALM_ROLE_MAPPING users/u/role-mappings/realm", `[{"name":"editor"}]`, ""},
		{"DELETE CLIENT clients/c/client-secret/rotated", "", ""},
		{"UPDATE CLIENT clients/c", `{"description":"d"}`, ""},
		{"UPDATE REALM clients/r", `{"name":"a role of a client"}`, ""},
		{"DELETE GROUP_MEMBERSHIP users/u/groups/g", `{"name":"staff"}`, ""},
		{"DELETE GROUP groups/g", `{"name":"staff"}`, ""},
		{"DELETE IDENTITY_PROVIDER_MAPPER identity-provider/instances/up/mappers/m", "", ""},
	} {
		w.admin, w.clients = nil, `[{"id":"listed","clientId":"app"}]`
		w.start(realmState{})
		w.addAdminEvent(noon.Add(-time.Minute).UnixMilli()+250, c.event, hourAgo.Replace(c.representation))

		list, err := w.pollAfter(t, 0)
		got := fmt.Sprint(cmp.Or(err, errors.New("")))
		for _, one := range list {
			l, err := one.logout("https://id.example", policy, w.now)
			got += describeLogout(t, l, err)
		}
		if got != c.want {
			t.Errorf("the event %q with %s revokes %q, want %q", c.event, c.representation, got, c.want)
		}
	}
}

// If an event does not say whose tokens it invalidates, the node finds them in the logins from before the event.
// Keycloak may have deleted older logins, so many cases also expect an error that warns the operator.
func TestAffectedSessionsAreFoundInLoginEvents(t *testing.T) {
	t.Parallel()
	const ann, bob = "session:ann-offline client:app; ", "session:bob-offline client:cli; "
	for _, c := range []struct {
		event, representation, want string
		wantErr                     error
	}{
		{
			event:   "DELETE IDENTITY_PROVIDER identity-provider/instances/up",
			want:    "session:brokered; ",
			wantErr: errUnknownBrokeredSessions,
		},
		{
			event:   "DELETE IDENTITY_PROVIDER identity-provider/instances/other",
			want:    "",
			wantErr: errUnknownBrokeredSessions,
		},
		{event: "UPDATE REALM ", representation: `{"rememberMe":false}`, want: "session:remembered; "},
		{event: "UPDATE REALM ", representation: `{"rememberMe":true}`, want: ""},
		{event: "DELETE GROUP_MEMBERSHIP users/ann/groups/g", representation: `{"name":"staff"}`, want: ann},
		{event: "DELETE GROUP_MEMBERSHIP users/cy/groups/g", representation: `{"name":"staff"}`, want: ""},
		{
			event:          "DELETE REALM_ROLE_MAPPING users/bob/role-mappings/realm",
			representation: `[{"name":"staff"}]`,
			want:           bob,
		},
		{
			event:          "DELETE CLIENT_ROLE_MAPPING users/bob/role-mappings/clients/c",
			representation: `[{"name":"staff"}]`,
			want:           bob,
		},
		{
			event:   "DELETE CLIENT_SCOPE_CLIENT_MAPPING clients/c/optional-client-scopes/s",
			want:    ann,
			wantErr: errUnknownOfflineSessions,
		},
		{
			event:   "DELETE REALM_ROLE ui-ext/role-mapping-delete/roles/r",
			want:    bob + ann,
			wantErr: errUnknownOfflineSessions,
		},
		{
			event:   "DELETE CLIENT_ROLE ui-ext/role-mapping-delete/roles/r",
			want:    bob + ann,
			wantErr: errUnknownOfflineSessions,
		},
		{
			event:          "DELETE CLIENT_ROLE_MAPPING ui-ext/role-mapping-delete/users/bob",
			representation: `[{"name":"staff"}]`,
			want:           bob,
		},
		{
			event:          "DELETE REALM_ROLE_MAPPING groups/g/role-mappings/realm",
			representation: `[{"name":"offline_access"}]`,
			want:           bob + ann,
			wantErr:        errUnknownOfflineSessions,
		},
		{
			event:   "DELETE REALM_ROLE_MAPPING ui-ext/role-mapping-delete/groups/g",
			want:    "",
			wantErr: errUnknownOfflineSessions,
		},
		{event: "DELETE REALM_ROLE roles-by-id/r", want: "", wantErr: errUnknownOfflineSessions},
		{
			event:          "DELETE GROUP groups/g",
			representation: `{"name":"staff"}`,
			want:           "",
			wantErr:        errUnknownOfflineSessions,
		},
		{event: "DELETE CLIENT_SCOPE client-scopes/s", want: "", wantErr: errUnknownOfflineSessions},
		{
			event:          "UPDATE REALM groups/g",
			representation: `{"name":"staff"}`,
			want:           "",
			wantErr:        errUnknownOfflineSessions,
		},
		{event: "DELETE GROUP default-groups/g", want: ""},
		{event: "UPDATE CLIENT clients/c", representation: `{"serviceAccountsEnabled":false}`, want: "user:former; "},
	} {
		// Every case has the same saved logins. "brokered" came through the external identity provider "up", and
		// "former" and "next" are service accounts of the client app.
		w := newWatcher(t, validSecret)
		w.clients = `[{"id":"c","clientId":"app"}]`
		for _, login := range []struct {
			after                                int64 // milliseconds after the event
			kind, user, client, session, details string
		}{
			{-1, "LOGIN", "cy", "app", "brokered", `"identity_provider":"up"`},
			{-1, "LOGIN", "cy", "app", "remembered", `"remember_me":"true"`},
			{-1, "CODE_TO_TOKEN", "ann", "app", "online", `"refresh_token_type":"Refresh"`},
			{-1, "CODE_TO_TOKEN", "ann", "app", "ann-offline", `"refresh_token_type":"Offline"`},
			{-1, "LOGIN", "bob", "cli", "bob-offline", `"refresh_token_type":"Offline"`},
			{-1, "LOGIN", "bob", "cli", "", `"refresh_token_type":"Offline","identity_provider":"up"`},
			{+1, "LOGIN", "bob", "cli", "later", `"refresh_token_type":"Offline","identity_provider":"up"`},
			{-1, "CLIENT_LOGIN", "former", "app", "", ""},
			{+1, "CLIENT_LOGIN", "next", "app", "", ""},
		} {
			w.add(fmt.Sprintf(`{"time":%d,"type":%q,"userId":%q,"clientId":%q,"sessionId":%q,"details":{%s}}`,
				w.now+login.after, login.kind, login.user, login.client, login.session, login.details))
		}

		w.addAdminEvent(w.now, c.event, c.representation)
		list, err := w.pollAfter(t, time.Second)
		if got := describeTargets(list); got != c.want || !errors.Is(err, c.wantErr) {
			t.Errorf("the event %q with %s revokes %q, %v, want %q, %v",
				c.event, c.representation, got, err, c.want, c.wantErr)
		}
	}
}

// describeTargets formats targets as in "user:u; session:s client:web; ".
func describeTargets(list []target) (text string) {
	for _, t := range list {
		parts := []string{"user:" + t.user, "session:" + t.session, "client:" + t.client}
		parts = slices.DeleteFunc(parts, func(p string) bool { return strings.HasSuffix(p, ":") })
		text += strings.Join(parts, " ") + "; "
	}
	return text
}

// Admin events name a client by an internal id, which the node looks up in Keycloak's list of clients. If that list
// cannot be read, the poll returns errLookupFailed, and the next poll retries the event. After 403 or 404, it returns
// the event's final error instead, and the event is dropped.
func TestClientListFailureIsTemporaryExceptFor403And404(t *testing.T) {
	t.Parallel()
	for event, final := range map[string]error{
		"DELETE CLIENT clients/c": errUnknownClient,
		"DELETE CLIENT_SCOPE_CLIENT_MAPPING clients/c/optional-client-scopes/s": errUnknownOfflineSessions,
	} {
		for status, want := range map[int]error{
			401: errLookupFailed, 429: errLookupFailed, 500: errLookupFailed, 503: errLookupFailed,
			403: final, 404: final,
		} {
			w := newWatcher(t, validSecret)
			w.listStatus = status
			w.addAdminEvent(w.now, event, "")
			// Unlike pollAfter, poll keeps a failed event if a node would.
			poll := func() (applied bool, err error) {
				w.now += time.Second.Milliseconds()
				err = w.r.poll(t.Context(), w.now, w.lifetime)
				w.apply(t, func(_ []target, resolveErr error) bool {
					applied, err = true, errors.Join(err, resolveErr)
					return resolveErr == nil || !needsRetry(resolveErr, resolveErr)
				})
				return applied, err
			}
			if _, err := poll(); !errors.Is(err, want) {
				t.Errorf("poll of %s while the client list gets %d = %v, want %v", event, status, err, want)
			}

			w.listStatus, w.clients = 0, `[{"id":"c","clientId":"app"}]`
			wantRetry := want != final
			if retried, err := poll(); retried != wantRetry || errors.Is(err, errLookupFailed) {
				t.Errorf("poll of %s after %d has ended = %v, retried: %t; want no failed lookup, retried: %t",
					event, status, err, retried, wantRetry)
			}
		}
	}
}

// A reused authorization code revokes the session's tokens at the client that presents it. If that client has none, it
// revokes those at all clients of the session.
func TestReusedAuthorizationCodeRevokesItsClient(t *testing.T) {
	t.Parallel()
	for by, want := range map[string]string{
		"web": "session:s client:web; ", "thief": "session:s client:app; session:s client:web; ",
	} {
		w := newWatcher(t, validSecret)

		// The session s has tokens at the clients web and app.
		for _, client := range []string{"web", "app"} {
			w.add(fmt.Sprintf(`{"time":%d,"type":"CODE_TO_TOKEN","sessionId":"s","clientId":%q}`, w.now, client))
		}

		// Keycloak reports the reuse of a code as this error.
		w.add(fmt.Sprintf(
			`{"time":%d,"type":"CODE_TO_TOKEN_ERROR","error":"invalid_code","sessionId":"s","clientId":%q}`, w.now, by))
		if list, err := w.pollAfter(t, time.Second); describeTargets(list) != want || err != nil {
			t.Errorf("a code reused by %s revokes %q, %v, want %q", by, describeTargets(list), err, want)
		}
	}
}

// A user event revokes nothing if it names no user or session, names a session that never existed, or reports something
// harmless. In particular, missing ids must not be taken to mean "all tokens".
func TestIncompleteOrHarmlessUserEventsRevokeNothing(t *testing.T) {
	t.Parallel()
	w := newWatcher(t, validSecret)
	for _, name := range slices.Concat(requiredEventTypes, defaultEventTypes, optionalEventTypes) {
		w.add(fmt.Sprintf(`{"time":%d,"type":%q}`, w.now, name))
	}
	for _, rest := range []string{
		`"type":"REVOKE_GRANT","details":{"revoked_client":"web"}`,
		`"type":"CODE_TO_TOKEN_ERROR","error":"invalid_code","clientId":"web","sessionId":"made-up"`,
		`"type":"REFRESH_TOKEN_ERROR","clientId":"web","sessionId":"s","details":{"reason":"Token is not active"}`,
		`"type":"USER_DISABLED_BY_TEMPORARY_LOCKOUT","userId":"u"`,
	} {
		w.add(fmt.Sprintf(`{"time":%d,%s}`, w.now, rest))
	}

	if list, err := w.pollAfter(t, 0); list != nil || err != nil {
		t.Errorf("the poll revokes %+v, %v, want nothing and no error", list, err)
	}
}

// Setting a new user's password or roles revokes nothing, but only if it is certain that the user has not logged in
// yet.
func TestSignUpStepsRevokeOnlyIfUserMayHaveLoggedIn(t *testing.T) {
	t.Parallel()

	// event returns a step that saves an event of the user, at milliseconds after the sign-up step.
	event := func(kind string, at int64, rest string) func(*watcher) {
		return func(w *watcher) { w.add(fmt.Sprintf(`{"time":%d,"type":%q,"userId":"u"%s}`, w.now+at, kind, rest)) }
	}

	for _, c := range []struct {
		name        string
		before      func(*watcher)
		wantRevoked bool
	}{
		{name: "no login", before: func(*watcher) {}, wantRevoked: false},
		{name: "a later login", before: event("LOGIN", 1, ""), wantRevoked: false},
		{
			name:        "a failed login",
			before:      event("LOGIN_ERROR", -1, `,"error":"invalid_user_credentials"`),
			wantRevoked: false,
		},
		{name: "an earlier login", before: event("LOGIN", -1, ""), wantRevoked: true},
		{name: "a login at the same time", before: event("LOGIN", 0, ""), wantRevoked: true},
		{name: "an impersonation", before: event("IMPERSONATE", -1, ""), wantRevoked: true},
		{name: "the creation is not known", before: func(w *watcher) { w.admin = nil }, wantRevoked: true},
		{name: "an old user", before: func(w *watcher) { w.now += signUpWindow.Milliseconds() }, wantRevoked: true},
		{
			name:        "logins are not saved",
			before:      func(w *watcher) { w.settings["enabledEventTypes"] = requiredEventTypes },
			wantRevoked: true,
		},
		{
			name:        "user events are off",
			before:      func(w *watcher) { w.settings["eventsEnabled"] = false },
			wantRevoked: true,
		},
		{
			name:        "user events may have been off",
			before:      func(w *watcher) { w.addAdminEvent(w.now-1, "UPDATE REALM events/config", "{}") },
			wantRevoked: true,
		},
		{
			name:        "logins may have expired",
			before:      func(w *watcher) { w.settings["eventsExpiration"] = 5 },
			wantRevoked: true,
		},
	} {
		// These are the steps of a sign-up that would otherwise revoke the user's tokens.
		for step, sent := range map[string]string{
			"ACTION USER users/u/reset-password":                    "",
			"DELETE REALM_ROLE_MAPPING users/u/role-mappings/realm": `[{"name":"default-roles-shop"}]`,
		} {
			w := newWatcher(t, validSecret)
			w.addAdminEvent(w.now-10_000, "CREATE USER users/u", "{}")
			c.before(w)
			w.addAdminEvent(w.now, step, sent)
			if list, _ := w.pollAfter(t, time.Second); (len(list) > 0) != c.wantRevoked {
				t.Errorf("%s: %s revokes %+v, want any target: %t", c.name, step, list, c.wantRevoked)
			}
		}
	}
}

// Each event is applied exactly once, although events arrive late, in bursts and between pages, writes fail, and the
// service account's token expires. Once idle, a poll reads only one page.
func TestPollAppliesEachEventOnce(t *testing.T) {
	t.Parallel()
	for seed := range uint64(3) {
		random, w := rand.New(rand.NewPCG(seed, 1)), newWatcher(t, validSecret)
		add := func(n int, age time.Duration) {
			for range n {
				w.addAdminEvent(w.now-random.Int64N(age.Milliseconds()), fmt.Sprint("DELETE USER users/", len(w.admin)),
					"")
			}
		}
		add(250, time.Hour)
		w.beforePage = func() { add(random.IntN(3), maxEventDelay/2) }

		// Poll for 30 rounds with new events and faults, and then for 10 calm rounds to catch up.
		applied, calm := map[string]int{}, false
		for round := range 40 {
			calm = round >= 30
			if calm {
				w.beforePage, w.eventsServed = func() {}, 0
			} else if random.IntN(10) == 0 {
				add(100, maxEventDelay/2)
				w.expiredLogins = w.logins // invalidates the service account's token
			}
			if err := w.r.poll(t.Context(), w.now, w.lifetime); err != nil {
				t.Fatal(err)
			}
			w.apply(t, func(list []target, _ error) bool {
				// Returning false reports a failed write, so the event must be offered again.
				if !calm && random.IntN(50) == 0 {
					return false
				}
				applied[list[0].user]++
				return true
			})
			w.now += maxEventDelay.Milliseconds() / 3
		}

		for n := range w.admin {
			if times := applied[fmt.Sprint(n)]; times != 1 {
				t.Fatalf("seed %d: event %d was applied %d times, want once", seed, n, times)
			}
		}
		if w.eventsServed != firstPageSize || len(w.r.Admin.recentEventTimes) > 1 {
			t.Errorf("seed %d: an idle poll reads %d events and remembers %d, want %d and at most 1",
				seed, w.eventsServed, len(w.r.Admin.recentEventTimes), firstPageSize)
		}
	}
}

// A large backlog of events is read once. Later polls read only the first page.
func TestBacklogIsReadOnce(t *testing.T) {
	t.Parallel()
	const backlog, polls = 1200, 70
	w := newWatcher(t, validSecret)
	for n := range int64(backlog) {
		w.add(fmt.Sprintf(`{"time":%d,"type":"LOGOUT","sessionId":"%d"}`, w.now-n*10_000, n))
	}

	applied := 0
	for range polls {
		list, _ := w.pollAfter(t, pollInterval)
		applied += len(list)
	}
	// The extra tenth allows for the overlap between pages.
	if applied != backlog || w.eventsServed > backlog*11/10+polls*firstPageSize {
		t.Errorf("the polls applied %d events and read %d, want %d applied and about one more page read per poll",
			applied, w.eventsServed, backlog)
	}
}

// A poll's error names a failed login, or the realm setting that must be changed. The period with a wrong setting is
// recorded as a gap: a time whose events may be lost.
func TestPollSaysWhatIsWrong(t *testing.T) {
	t.Parallel()
	_, err := newWatcher(t, "canary").pollAfter(t, 0)
	if fmt.Sprint(err) != "the login of the service account has failed: status 401" {
		t.Errorf("poll with a wrong secret = %v, want a failed login with status 401", err)
	}

	// Each key is a setting to break, and its value is what the error must call it.
	for setting, want := range map[string]string{
		"adminEventsEnabled": "Admin events", "adminEventsDetailsEnabled": "Include representation",
		"eventsEnabled": "User events", "enabledEventTypes": "LOGOUT",
	} {
		w := newWatcher(t, validSecret)
		right := w.settings[setting]
		w.settings[setting] = false
		if setting == "enabledEventTypes" {
			w.settings[setting] = []string{"LOGIN"}
		}
		if _, err := w.pollAfter(t, 0); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("poll with a wrong %s = %v, want an error with %q", setting, err, want)
		}

		w.settings[setting] = right
		if _, err := w.pollAfter(t, pollInterval); err != nil ||
			w.r.Gap != (gap{noon.UnixMilli(), w.now, reasonEventsNotSaved}) {
			t.Errorf("poll after fixing %s = %v with the gap %v, want nil and a gap from noon until now",
				setting, err, w.r.Gap)
		}
	}
}

// With Keycloak's default settings, unsavedTypes names the two useful event types that are not saved.
func TestDefaultSettingsLeaveOptionalTypesUnsaved(t *testing.T) {
	t.Parallel()
	const want = "REFRESH_TOKEN_ERROR, USER_SESSION_DELETED"
	if got := new(eventSettings).unsavedTypes(); got != want {
		t.Errorf("unsavedTypes() = %q, want %q", got, want)
	}
}

// A gap is a period whose Keycloak events the node may have missed. One is recorded if events may have expired unread
// or were not saved, and not for a mere outage or restart, each of which lasts an hour here. want is its reason, or ""
// if there must be none.
func TestGapIsRecordedOnlyIfEventsMayBeLost(t *testing.T) {
	t.Parallel()
	outage := func(t *testing.T, w *watcher) {
		w.down = true
		_, _ = w.pollAfter(t, time.Hour)
		w.down = false
	}
	restart := func(_ *testing.T, w *watcher) { w.now += time.Hour.Milliseconds(); w.restart() }
	type action = func(*testing.T, *watcher)
	expireAdmin := func(_ *testing.T, w *watcher) { w.admin = nil }
	expireUser := func(_ *testing.T, w *watcher) { w.user = nil }
	poll := func(t *testing.T, w *watcher) { _, _ = w.pollAfter(t, time.Minute) }
	switchOff := func(_ *testing.T, w *watcher) {
		w.addAdminEvent(w.now+1, "UPDATE REALM ", `{"adminEventsEnabled":false}`)
	}
	changeWithoutDetails := func(_ *testing.T, w *watcher) {
		w.addAdminEvent(w.now+1, "UPDATE REALM events/config", "")
	}
	keepSeconds := func(seconds int) action {
		return func(_ *testing.T, w *watcher) { w.settings["eventsExpiration"] = seconds }
	}

	for _, c := range []struct {
		name, want string
		steps      []action
	}{
		{name: "an outage", want: "", steps: []action{outage}},
		{name: "a restart", want: "", steps: []action{restart}},
		{name: "events expire after they were read", want: "", steps: []action{expireAdmin, poll}},
		{name: "user events outlast an outage", want: "", steps: []action{keepSeconds(7200), expireUser, poll, outage}},
		{name: "admin events expire in an outage", want: reasonEventsDeleted, steps: []action{outage, expireAdmin}},
		{name: "user events expire in a restart", want: reasonEventsDeleted, steps: []action{restart, expireUser}},
		{
			name:  "admin events were seen to expire sooner",
			want:  reasonEventsDeleted,
			steps: []action{expireAdmin, poll, restart},
		},
		{
			name:  "user events are set to expire sooner",
			want:  reasonEventsDeleted,
			steps: []action{keepSeconds(60), expireUser, poll, restart},
		},
		{name: "off and on between two polls", want: reasonEventsNotSaved, steps: []action{switchOff}},
		{name: "off and on during a restart", want: reasonEventsNotSaved, steps: []action{restart, switchOff}},
		{
			name:  "representations off and on during a restart",
			want:  reasonEventsNotSaved,
			steps: []action{restart, changeWithoutDetails},
		},
	} {
		for _, end := range []string{"expiry", "not-before"} {
			w := newWatcher(t, validSecret)
			w.addAdminEvent(w.now, "DELETE USER users/u", "")
			w.add(fmt.Sprintf(`{"time":%d,"type":"LOGOUT","sessionId":"s"}`, w.now))
			for _, step := range slices.Concat([]action{poll}, c.steps, []action{poll}) {
				step(t, w)
			}

			// The gap survives a restart.
			found := w.r.Gap
			w.restart()
			if _, err := w.pollAfter(t, time.Second); err != nil || found.Why != c.want || w.r.Gap != found {
				t.Errorf("%s: poll = %v, gap %v, after a restart %v; want the same gap with the cause %q",
					c.name, err, found, w.r.Gap, c.want)
			}

			// It is forgotten when all tokens from its period have expired or are revoked.
			if end == "expiry" {
				w.lifetime = time.Second
			} else {
				w.addAdminEvent(w.now, "ACTION REALM logout-all", "")
			}
			if _, err := w.pollAfter(t, time.Second); err != nil || w.r.Gap != (gap{}) {
				t.Errorf("%s: poll after %s = %v with the gap %v, want neither", c.name, end, err, w.r.Gap)
			}
		}
	}
}

// A realm's state reads back from its file. An empty or damaged file, or one of another version, gives the zero state.
func TestStateFileRoundTrip(t *testing.T) {
	t.Parallel()
	path := stateFile(t.TempDir()+"/new", "https://id.example") // write must create the directory
	want := gap{From: 1, To: 2, Why: reasonEventsNotSaved}
	if err := (realmState{Gap: want}).write(path); err != nil || readState(path).Gap != want {
		t.Fatalf("write = %v, then readState = %v, want the gap %v", err, readState(path), want)
	}

	// The second text is damaged because "off" must be a boolean.
	for _, text := range []string{"", `{"version":1,"gap":{"to":2},"off":7}`, `{"version":2,"gap":{"to":2}}`} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil || readState(path).Gap != (gap{}) {
			t.Errorf("readState of %q = %v (writing it: %v), want the zero state", text, readState(path), err)
		}
	}
}
