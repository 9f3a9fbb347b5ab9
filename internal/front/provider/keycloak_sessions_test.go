package provider

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/shared/health"
	"github.com/revokd/revokd/revocation"
)

const resetPassword = "ACTION USER users/u/reset-password"

// save saves an event of the user u, given as "TYPE session client", and optionally the type of its refresh token.
func (w *watcher) save(at int64, event string) {
	words := append(strings.Fields(event), "")
	details := fmt.Sprintf(`"refresh_token_type":%q`, words[3])
	if words[0] == "REVOKE_GRANT" {
		details += fmt.Sprintf(`,"revoked_client":%q,"refresh_token_id":%q`, words[2], words[3])
	}
	w.add(fmt.Sprintf(`{"time":%d,"userId":"u","type":%q,"sessionId":%q,"clientId":%q,"details":{%s}}`,
		at, words[0], words[1], words[2], details))
}

// conditions returns the names of the conditions after a poll.
func (w *watcher) conditions() (names string) {
	s := newLogoutStats(nil, time.Now, hclog.NewNullLogger())
	s.recordPoll(w.issuer.Name, nil, w.r.status())
	var l health.List
	s.Conditions(&l)
	for _, c := range l {
		names += c.Name
	}
	return names
}

func TestEventEndsSessions(t *testing.T) {
	t.Parallel()
	const (
		deleted, revoked = "DELETE USER users/u", "REVOKE_GRANT s web Refresh"
		consent, offline = "ACTION USER users/u/consents/web", "REVOKE_GRANT s web Offline"
		user, session    = "user:u; ", "session:s; "
		web, api         = "session:s client:web; ", "session:s client:api; "
	)
	for _, c := range []struct{ before, event, want string }{
		{"LOGIN s web, CODE_TO_TOKEN s web, LOGIN t app", deleted, user + session + "session:t; "},
		{"IMPERSONATE s account", deleted, user + session},
		{"LOGIN_ERROR s web", deleted, user},
		{"LOGIN s web, LOGOUT s web", deleted, user},
		{"LOGIN s web, USER_SESSION_DELETED s web", deleted, user},
		{"LOGIN s web, LOGOUT s web, LOGIN s web", deleted, user + session},
		{"LOGIN s web, LOGIN s app Offline, LOGOUT s web", deleted, user + session},

		{"LOGIN s web, TOKEN_EXCHANGE s api", revoked, web + session},
		{"LOGIN s web, LOGIN s app, TOKEN_EXCHANGE s api", revoked, web},
		{"LOGIN s web, TOKEN_EXCHANGE s api Refresh", revoked, web},
		{"LOGIN s web, LOGIN s app, REVOKE_GRANT s app Refresh", revoked, web + session},
		{"LOGIN s web, LOGIN s app, REVOKE_GRANT t app", revoked, web + session},
		{"LOGIN s web, LOGIN s app Offline, TOKEN_EXCHANGE s api", revoked, web + api},
		{"LOGIN s web, CODE_TO_TOKEN s web Offline", offline, web + session},
		{"LOGIN s web Offline, LOGIN s app Offline", offline, web},
		{"TOKEN_EXCHANGE s api", offline, web + api},
		{"LOGIN s web", consent, "user:u client:web; " + web},
		{"LOGIN s web Offline", consent, "user:u client:web; " + web + session},
	} {
		w := newWatcher(t, "right")
		for event := range strings.SplitSeq(c.before, ", ") {
			w.save(w.now, event)
			_, _ = w.step(t, time.Minute)
		}
		if strings.Contains(c.event, "/") {
			w.change(w.now, c.event, "")
		} else {
			w.save(w.now, c.event)
		}
		if list, err := w.step(t, pollInterval); describeTargets(list) != c.want || err != nil {
			t.Errorf("%s, then %s: %q, %v, want %q", c.before, c.event, describeTargets(list), err, c.want)
		}
	}
}

// A poll may come between a new password and its login. A disabled user does not have to wait.
func TestEventWaitsForItsSecond(t *testing.T) {
	t.Parallel()
	for _, ahead := range []int64{0, 30_000} { // Keycloak's clock
		w := newWatcher(t, "right")
		var list []target
		poll := func() {
			_ = w.r.poll(t.Context(), w.now, w.lifetime)
			w.r.apply(t.Context(), func(more []target, _ error) bool { list = append(list, more...); return true })
			w.now += pauseAfterPostponing.Milliseconds()
		}
		w.change(w.now+ahead, resetPassword, "")
		w.change(w.now+ahead, "DELETE USER users/other", "")
		poll()
		if describeTargets(list) != "user:other; " {
			t.Errorf("the first poll ends %q", describeTargets(list))
		}

		w.save(w.now+ahead, "LOGIN new web")
		for range maxPostponements {
			poll()
		}
		if len(list) != 3 || list[2].exemptSessions != [revocation.MaxKeeps]string{"new"} || w.r.hasPostponed {
			t.Errorf("%d ms ahead: %+v", ahead, list)
		}
	}
}

// Sessions go on after a new password, so a wrong clock must not revoke their later tokens.
func TestInferredSessionGetsCutoff(t *testing.T) {
	t.Parallel()
	_, policy := verifier(t, issuer("https://id.example"))
	e := &realmEvent{Time: noon.Add(time.Hour).UnixMilli()}
	l, err := (&session{id: "s"}).target(e, "").logout("https://id.example", policy, noon.UnixMilli())
	if err != nil || !l.ClockAhead || l.Requests[0].IssuedBefore == 0 {
		t.Errorf("%+v, %v", l, err)
	}
}

func TestUserIsRevokedWhileLookupsHang(t *testing.T) {
	t.Parallel()
	w := newWatcher(t, "right")
	w.lookupErr = context.DeadlineExceeded
	for n := range 10 {
		w.change(w.now, fmt.Sprint("DELETE USER users/", n), "")
	}
	if list, err := w.step(t, pollInterval); len(list) != 10 || !errors.Is(err, errLookup) || w.lookups != 2 {
		t.Errorf("%q, %v after %d lookups", describeTargets(list), err, w.lookups)
	}
}

func TestNamedTokensDoNotWaitForLookups(t *testing.T) {
	t.Parallel()
	w := newWatcher(t, "right")
	at := w.now + 300
	w.change(at, resetPassword, "")
	w.change(at-1, "DELETE USER users/other", "")
	w.save(at-2, "REVOKE_GRANT s web Refresh")

	var ahead []target
	w.r.revokeEarly = func(list []target) {
		if w.lookups == 0 {
			ahead = append(ahead, list...)
		}
	}
	want := []target{
		{until: w.now - 1, user: "u"}, {until: at - 1, user: "other"}, {until: at - 2, session: "s", client: "web"},
	}
	if _, err := w.step(t, pollInterval); !slices.Equal(ahead, want) || err != nil {
		t.Errorf("before the first lookup: %+v, %v", ahead, err)
	}
}

// The event for an access token names the clients that have exchanged it, and no session.
func TestRevokedAccessTokenDetachesClients(t *testing.T) {
	t.Parallel()
	w := newWatcher(t, "right")
	for n, event := range []string{"LOGIN s web", "TOKEN_EXCHANGE s api Refresh", "LOGIN t api Offline"} {
		w.save(w.now-9+int64(n), event)
	}
	w.add(fmt.Sprintf(`{"time":%d,"type":"REVOKE_GRANT","userId":"u",
		"details":{"token_id":"j","token_exchange_revoked_clients":"api"}}`, w.now))
	if list, _ := w.step(t, pollInterval); strings.Contains(describeTargets(list), "session:t; ") {
		t.Errorf("the offline session ends: %s", describeTargets(list))
	}

	w.save(w.now, "REVOKE_GRANT s web Refresh")
	if list, _ := w.step(t, pollInterval); !strings.Contains(describeTargets(list), "session:s; ") {
		t.Errorf("the session outlives its last client: %s", describeTargets(list))
	}
}

func TestNewEventOvertakesSlowLookups(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWatcher(t, "right")
		w.lookupTime = pollInterval * 2 / 3
		for n := range int64(5) {
			w.change(w.now-n, fmt.Sprint("DELETE USER users/", n), "")
		}
		_ = w.r.poll(t.Context(), w.now, w.lifetime)
		more := w.r.apply(t.Context(), func([]target, error) bool { return true })

		w.change(w.now+1, "DELETE USER users/new", "")
		waited := 0
		w.r.revokeEarly = func([]target) { waited = w.lookups }
		list, err := w.step(t, pollInterval)
		if !more || waited != 2 || len(list) != 4 || err != nil {
			t.Errorf("more: %t; the new event waited for %d lookups; %q, %v", more, waited, describeTargets(list), err)
		}
	})
}

func TestSavedLoginsDoNotSuffice(t *testing.T) {
	t.Parallel()
	many := func(kind string) func(*watcher) {
		return func(w *watcher) {
			for n := range int64(3 * maxLookupEvents) {
				w.save(w.now-n, fmt.Sprint(kind, " s", n, " web"))
			}
		}
	}
	keep := func(days int) func(*watcher) {
		return func(w *watcher) { w.settings["eventsExpiration"] = days * 86400 }
	}
	for _, c := range []struct {
		name   string
		before func(*watcher)
		want   string
	}{
		{"events outlast sessions", keep(30), ""},
		{"a stranger guesses passwords", many("LOGIN_ERROR"), ""},
		{"a new user", func(w *watcher) { w.user = nil; w.change(w.now-1, "CREATE USER users/u", "") }, ""},
		{"sessions outlast events", keep(29), "logins_unsaved"},
		{"thousands of logins", many("LOGIN"), "logins_unsaved"},
		{"no login", func(w *watcher) { w.user = nil }, "logins_unsaved"},
	} {
		for _, end := range []string{"expiry", "not-before"} {
			w := newWatcher(t, "right")
			w.save(w.now-time.Hour.Milliseconds(), "LOGIN s web")
			c.before(w)
			w.change(w.now, "DELETE USER users/u", "")
			_, err := w.step(t, pollInterval)
			if got := w.conditions(); got != c.want || err != nil || w.lookups != 1 || w.served > maxLookupEvents+1 {
				t.Errorf("%s: %q, %v, after %d events in %d lookups", c.name, got, err, w.served, w.lookups)
			}

			if end == "expiry" {
				w.lifetime = time.Second
			} else {
				w.change(w.now, "ACTION REALM logout-all", "")
			}
			if _, err := w.step(t, pollInterval); err != nil || w.conditions() != "" {
				t.Errorf("%s, after %s: %q, %v", c.name, end, w.conditions(), err)
			}
		}
	}
}

// A realm can list a type that its Keycloak lacks.
func TestLackingTypeDoesNotStopPolling(t *testing.T) {
	t.Parallel()
	for lacks, want := range map[string]string{sessionDeleted: "old_keycloak", newerEventTypes[0]: ""} {
		w := newWatcher(t, "right")
		w.lacks = lacks
		all := w.settings["enabledEventTypes"].([]string)
		listed := slices.DeleteFunc(slices.Clone(all), func(name string) bool { return name == lacks && want != "" })
		for _, types := range [][]string{listed, all} {
			w.settings["enabledEventTypes"] = types
			w.save(w.now, "LOGIN s web")
			w.save(w.now+1, "REVOKE_GRANT s web Refresh")
			if list, err := w.step(t, pollInterval); len(list) != 2 || err != nil || w.conditions() != want {
				t.Errorf("without %s: %q, %v, %q", lacks, describeTargets(list), err, w.conditions())
			}
		}

		// The refusal may have been a fault, behind which events were saved.
		w.save(w.now, lacks+" hidden web")
		w.save(w.now+1, "LOGOUT later web")
		for range 3 {
			_, _ = w.step(t, maxEventDelay)
		}
		w.lacks = ""
		list, err := w.step(t, maxEventDelay)
		if !slices.ContainsFunc(list, func(t target) bool { return t.session == "hidden" || t.user == "u" }) ||
			err != nil || w.conditions() != "" {
			t.Errorf("with %s: %q, %v, %q", lacks, describeTargets(list), err, w.conditions())
		}
	}
}

// While an event waits for the logins of its second, the sessions from before it are revoked already.
func TestEarlierSessionsDoNotWaitForTheSecond(t *testing.T) {
	t.Parallel()
	w := newWatcher(t, "right")
	w.save(w.now+100, "LOGIN before web")
	w.change(w.now+200, resetPassword, "")
	w.save(w.now+300, "LOGIN after web")

	var ahead []target
	w.r.revokeEarly = func(list []target) { ahead = append(ahead, list...) }
	for range 2 {
		_ = w.r.poll(t.Context(), w.now+400, w.lifetime)
		w.r.apply(t.Context(), func([]target, error) bool { return true })
	}

	want := []target{{until: w.now - 1, user: "u"}, {until: w.now + 200, session: "before", inferred: true}}
	if !slices.Equal(ahead, want) || !w.r.hasPostponed || w.lookups != 1 {
		t.Errorf("two polls revoke %+v after %d lookups (waiting: %t), want %+v after one, and waiting",
			ahead, w.lookups, w.r.hasPostponed, want)
	}
}
