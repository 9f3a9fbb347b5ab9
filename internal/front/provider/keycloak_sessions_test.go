package provider

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/health"
)

const resetPassword = "ACTION USER users/u/reset-password"

// addUserEvent saves an event of the user u, given as "TYPE session client", and optionally the type of its refresh
// token.
func (w *watcher) addUserEvent(at int64, event string) {
	words := append(strings.Fields(event), "")
	details := fmt.Sprintf(`"refresh_token_type":%q`, words[3])
	if words[0] == "REVOKE_GRANT" {
		details += fmt.Sprintf(`,"revoked_client":%q,"refresh_token_id":%q`, words[2], words[3])
	}
	w.add(fmt.Sprintf(`{"time":%d,"userId":"u","type":%q,"sessionId":%q,"clientId":%q,"details":{%s}}`,
		at, words[0], words[1], words[2], details))
}

// revokedBy describes what event revokes after the comma-separated user events in before. event is an admin event if it
// has a path, and otherwise one more user event.
func (w *watcher) revokedBy(t *testing.T, event, before string) string {
	t.Helper()
	for earlier := range strings.SplitSeq(before, ", ") {
		w.addUserEvent(w.now, earlier)
		_, _ = w.pollAfter(t, time.Minute)
	}

	if strings.Contains(event, "/") {
		w.addAdminEvent(w.now, event, "")
	} else {
		w.addUserEvent(w.now, event)
	}
	list, err := w.pollAfter(t, pollInterval)
	if err != nil {
		t.Errorf("after %s, the poll of %s fails: %v", before, event, err)
	}
	return describeTargets(list)
}

// newSparingWatcher returns a watcher with the setting spare_unsaved_logins.
func newSparingWatcher(t *testing.T) *watcher {
	w := newWatcher(t, validSecret)
	w.issuer.Keycloak.SpareUnsavedLogins = true
	return w
}

// conditions returns the concatenated names of the health conditions that the last poll has raised.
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

// An event about a user also revokes the sessions that Keycloak ends with it, as found in the saved logins.
func TestEventRevokesSessionsThatKeycloakEndsWithIt(t *testing.T) {
	t.Parallel()
	const deleted, user, session = "DELETE USER users/u", "user:u; ", "session:s; "

	for _, c := range []struct{ before, event, want string }{
		{"LOGIN s web, CODE_TO_TOKEN s web, LOGIN t app", deleted, user + session + "session:t; "},
		{"IMPERSONATE s account", deleted, user + session},
		{"LOGIN_ERROR s web", deleted, user},
		{"LOGIN s web, LOGOUT s web", deleted, user},
		{"LOGIN s web, USER_SESSION_DELETED s web", deleted, user},
		{"LOGIN s web, LOGOUT s web, LOGIN s web", deleted, user + session},
		{"LOGIN s web, LOGIN s app Offline, LOGOUT s web", deleted, user + session},
	} {
		if got := newWatcher(t, validSecret).revokedBy(t, c.event, c.before); got != c.want {
			t.Errorf("after %s, the poll of %s revokes %q, want %q", c.before, c.event, got, c.want)
		}
	}
}

// A revoked grant ends the whole session with its last known client. With spare_unsaved_logins it ends only the clients
// that exchanged a token, because another client may have joined by a login that is not saved.
func TestRevokedGrantEndsSessionWithItsLastClient(t *testing.T) {
	t.Parallel()
	const (
		revoked, offline = "REVOKE_GRANT s web Refresh", "REVOKE_GRANT s web Offline"
		consent          = "ACTION USER users/u/consents/web"
		session, api     = "session:s; ", "session:s client:api; "
	)

	// want is what the event revokes besides the tokens of the client web, and sparing the same with the setting.
	for _, c := range []struct{ before, event, want, sparing string }{
		{"LOGIN s web", revoked, session, ""},
		{"LOGIN s web, TOKEN_EXCHANGE s api", revoked, session, api},
		{"LOGIN s web, LOGIN s app, TOKEN_EXCHANGE s api", revoked, "", ""},
		{"LOGIN s web, TOKEN_EXCHANGE s api Refresh", revoked, "", ""},
		{"LOGIN s web, LOGIN s app, TOKEN_EXCHANGE s api, REVOKE_GRANT s app Refresh", revoked, session, api},
		{"LOGIN s web, LOGIN s app, TOKEN_EXCHANGE s api, REVOKE_GRANT t app", revoked, session, api},
		{"LOGIN s web, LOGIN s app Offline, TOKEN_EXCHANGE s api", revoked, api, api},

		{"LOGIN s web Offline", offline, session, ""},
		{"LOGIN s web, CODE_TO_TOKEN s web Offline, TOKEN_EXCHANGE s api", offline, session, api},
		{"LOGIN s web Offline, LOGIN s app Offline", offline, "", ""},
		{"TOKEN_EXCHANGE s api", offline, api, api},

		{"LOGIN s web", consent, "", ""},
		{"LOGIN s web Offline", consent, session, ""},
		{"LOGIN s web Offline, TOKEN_EXCHANGE s api", consent, session, api},
	} {
		own := "session:s client:web; "
		if c.event == consent {
			own = "user:u client:web; " + own
		}

		if got := newWatcher(t, validSecret).revokedBy(t, c.event, c.before); got != own+c.want {
			t.Errorf("after %s, the poll of %s revokes %q, want %q", c.before, c.event, got, own+c.want)
		}
		if got := newSparingWatcher(t).revokedBy(t, c.event, c.before); got != own+c.sparing {
			t.Errorf("after %s, a sparing poll of %s revokes %q, want %q", c.before, c.event, got, own+c.sparing)
		}
	}
}

// A token's iat has whole seconds, so it cannot tell a login just after a password reset from one just before. The
// reset is therefore postponed until its second is over, and then exempts the sessions that began after it. A user's
// deletion is applied at once.
func TestPasswordResetExemptsLaterLoginInSameSecond(t *testing.T) {
	t.Parallel()
	for _, ahead := range []int64{0, 30_000} { // how many milliseconds Keycloak's clock is ahead
		w := newWatcher(t, validSecret)
		var list []target
		poll := func() {
			_ = w.r.poll(t.Context(), w.now, w.lifetime)
			w.apply(t, func(more []target, _ error) bool { list = append(list, more...); return true })
			w.now += pauseAfterPostponing.Milliseconds()
		}

		w.addAdminEvent(w.now+ahead, resetPassword, "")
		w.addAdminEvent(w.now+ahead, "DELETE USER users/other", "")
		poll()
		if describeTargets(list) != "user:other; " {
			t.Errorf("the first poll revokes %q, want only the deleted user", describeTargets(list))
		}

		// The user logs in with the new password, within the same second.
		w.addUserEvent(w.now+ahead, "LOGIN new web")
		for range maxPostponements {
			poll()
		}
		// The targets are the deleted user, u before the second of the reset, and u up to the reset except for "new".
		if len(list) != 3 || list[2].exemptSessions != [revocation.MaxKeeps]string{"new"} || w.r.hasPostponed {
			t.Errorf("%d ms ahead: the polls revoke %+v, want 3 targets, the last exempting \"new\"", ahead, list)
		}
	}
}

// An inferred session is one that an event does not name, but that was found in Keycloak's saved logins. It may go on
// after the event, so only its tokens up to a cutoff time are revoked. That holds even if Keycloak's clock is an hour
// ahead, which would get a named session revoked entirely.
func TestInferredSessionGetsCutoff(t *testing.T) {
	t.Parallel()
	_, policy := verifier(t, issuer("https://id.example"))
	e := &realmEvent{Time: noon.Add(time.Hour).UnixMilli()}
	l, err := (&session{id: "s"}).target(e, "").logout("https://id.example", policy, noon.UnixMilli())
	if err != nil || !l.ClockAhead || l.Requests[0].IssuedBefore == 0 {
		t.Errorf("logout = %+v, %v, want a cutoff and ClockAhead", l, err)
	}
}

// The tokens that events name directly are revoked before the first lookup of logins.
func TestNamedTokensDoNotWaitForLookups(t *testing.T) {
	t.Parallel()
	w := newWatcher(t, validSecret)

	// w.now is a whole second, in milliseconds. All three events fall within that second.
	at := w.now + 300
	w.addAdminEvent(at, resetPassword, "")
	w.addAdminEvent(at-1, "DELETE USER users/other", "")
	w.addUserEvent(at-2, "REVOKE_GRANT s web Refresh")

	var revokedEarly []target
	w.r.revokeEarly = func(list []target) bool {
		if w.lookups == 0 {
			revokedEarly = append(revokedEarly, list...)
		}
		return true
	}
	// The password reset is at first applied only up to the previous second, because u may log in again in this one.
	want := []target{
		{until: w.now - 1, user: "u"}, {until: at - 1, user: "other"}, {until: at - 2, session: "s", client: "web"},
	}
	if _, err := w.pollAfter(t, pollInterval); !slices.Equal(revokedEarly, want) || err != nil {
		t.Errorf("revoked before the first lookup: %+v, %v, want %+v", revokedEarly, err, want)
	}
}

// If an access token is revoked, the clients that got tokens in exchange for it leave the user's online sessions,
// although the event names no session. Offline sessions are not affected.
func TestRevokedAccessTokenDetachesClients(t *testing.T) {
	t.Parallel()
	w := newSparingWatcher(t)

	// The client api joins the online session s by token exchange, and has the offline session t. Then the exchanged
	// token is revoked.
	for n, event := range []string{"LOGIN s web", "TOKEN_EXCHANGE s api Refresh", "LOGIN t api Offline"} {
		w.addUserEvent(w.now-9+int64(n), event)
	}
	w.add(fmt.Sprintf(`{"time":%d,"type":"REVOKE_GRANT","userId":"u",
		"details":{"token_id":"j","token_exchange_revoked_clients":"api"}}`, w.now))
	if list, _ := w.pollAfter(t, pollInterval); strings.Contains(describeTargets(list), "session:t; ") {
		t.Errorf("the poll revokes %q, want the offline session t kept", describeTargets(list))
	}

	// The client web is now the last one in session s, so the session ends with its refresh token.
	w.addUserEvent(w.now-1, "TOKEN_EXCHANGE s reports")
	w.addUserEvent(w.now, "REVOKE_GRANT s web Refresh")
	if list, _ := w.pollAfter(t, pollInterval); !strings.Contains(describeTargets(list), "client:reports; ") {
		t.Errorf("the poll revokes %q, want the session's exchanged token", describeTargets(list))
	}
}

// The node reports logins_unsaved if some sessions of a deleted user may be missing from Keycloak's saved logins.
func TestIncompleteSavedLoginsAreReported(t *testing.T) {
	t.Parallel()
	floodWith := func(kind string) func(*watcher) {
		return func(w *watcher) {
			for n := range int64(3 * maxLookupEvents) {
				w.addUserEvent(w.now-n, fmt.Sprint(kind, " s", n, " web"))
			}
		}
	}
	// The default maximum session lifetime is 30 days, so keeping events for 29 is too short.
	keepEventsForDays := func(days int) func(*watcher) {
		return func(w *watcher) { w.settings["eventsExpiration"] = days * 86400 }
	}

	for _, c := range []struct {
		name   string
		before func(*watcher)
		want   string
	}{
		{"events outlast sessions", keepEventsForDays(30), ""},
		{"a stranger guesses passwords", floodWith("LOGIN_ERROR"), ""},
		{"a new user", func(w *watcher) { w.user = nil; w.addAdminEvent(w.now-1, "CREATE USER users/u", "") }, ""},
		{"sessions outlast events", keepEventsForDays(29), "logins_unsaved"},
		{"thousands of logins", floodWith("LOGIN"), "logins_unsaved"},
		{"no login", func(w *watcher) { w.user = nil }, "logins_unsaved"},
	} {
		for _, end := range []string{"expiry", "not-before"} {
			w := newWatcher(t, validSecret)
			w.addUserEvent(w.now-time.Hour.Milliseconds(), "LOGIN s web")
			c.before(w)
			w.addAdminEvent(w.now, "DELETE USER users/u", "")
			_, err := w.pollAfter(t, pollInterval)
			if got := w.conditions(); got != c.want || err != nil || w.lookups != 1 ||
				w.eventsServed > maxLookupEvents+1 {
				t.Errorf("%s: conditions %q, %v, after %d events in %d lookups; want %q after one limited lookup",
					c.name, got, err, w.eventsServed, w.lookups, c.want)
			}

			// The warning ends when all tokens from before the event have expired or are revoked.
			if end == "expiry" {
				w.lifetime = time.Second
			} else {
				w.addAdminEvent(w.now, "ACTION REALM logout-all", "")
			}
			if _, err := w.pollAfter(t, pollInterval); err != nil || w.conditions() != "" {
				t.Errorf("%s, after %s: conditions %q, %v, want none", c.name, end, w.conditions(), err)
			}
		}
	}
}

// If the realm does not save token exchanges, only the whole session reaches their tokens. The node asks for that type.
func TestWholeSessionEndsIfExchangesAreNotSaved(t *testing.T) {
	t.Parallel()
	w := newSparingWatcher(t)
	w.settings["enabledEventTypes"] = slices.DeleteFunc(w.settings["enabledEventTypes"].([]string),
		func(name string) bool { return name == "TOKEN_EXCHANGE" })
	w.addUserEvent(w.now, "LOGIN s web")
	w.addUserEvent(w.now+1, "REVOKE_GRANT s web Refresh")
	list, err := w.pollAfter(t, pollInterval)
	if got := describeTargets(list); !strings.Contains(got, "session:s; ") || w.conditions() != "events_unsaved" {
		t.Errorf("the poll revokes %q, %v, conditions %q; want the session, and events_unsaved",
			got, err, w.conditions())
	}

	// Once the type is saved, tokens of earlier exchanges stay valid for a while, also after a restart.
	file := stateFile(t.TempDir(), w.issuer.Name)
	if err := w.r.realmState.write(file); err != nil {
		t.Fatal(err)
	}
	w.start(readState(file))
	w.settings["enabledEventTypes"] = append(w.settings["enabledEventTypes"].([]string), "TOKEN_EXCHANGE")
	for n, want := range []bool{true, false} {
		session := fmt.Sprint("later", n)
		w.addUserEvent(w.now, "LOGIN "+session+" web")
		w.addUserEvent(w.now+1, "REVOKE_GRANT "+session+" web Refresh")
		list, _ := w.pollAfter(t, pollInterval)
		if got := strings.Contains(describeTargets(list), "session:"+session+"; "); got != want {
			t.Errorf("%d token lifetimes later the whole session is revoked: %t, want %t", n, got, want)
		}
		w.now += w.lifetime.Milliseconds()
	}
}

// If the saved types have changed while no poll saw them, a session from before that may have unsaved exchanges.
func TestWholeSessionEndsIfItPrecedesUnseenChangeOfTypes(t *testing.T) {
	t.Parallel()
	for change, want := range map[string]bool{`{"enabledEventTypes":[]}`: true, `{"displayName":"Shop"}`: false} {
		w := newSparingWatcher(t)
		w.addUserEvent(w.now-3, "LOGIN before web")
		w.addAdminEvent(w.now-2, "UPDATE REALM ", change)
		w.addUserEvent(w.now-1, "LOGIN after web")
		w.addUserEvent(w.now+1, "REVOKE_GRANT before web Refresh")
		w.addUserEvent(w.now+2, "REVOKE_GRANT after web Refresh")

		list, err := w.pollAfter(t, pollInterval)
		got := describeTargets(list)
		if err != nil || strings.Contains(got, "session:before; ") != want || strings.Contains(got, "session:after; ") {
			t.Errorf("after %s the poll revokes %q, %v; want the earlier session: %t, and not the later one",
				change, got, err, want)
		}
	}
}

// Only an admin event shows that exchanges were not saved for a while between two polls.
func TestWholeSessionEndsIfExchangesWereUnsavedBetweenPolls(t *testing.T) {
	t.Parallel()
	for types, want := range map[string]bool{`["LOGIN"]`: true, `["LOGIN","TOKEN_EXCHANGE"]`: false, `[]`: false} {
		w := newSparingWatcher(t)
		if _, err := w.pollAfter(t, pollInterval); err != nil {
			t.Fatal(err)
		}
		w.addUserEvent(w.now+1, "LOGIN s web")
		w.addAdminEvent(w.now+2, "UPDATE REALM events/config", `{"enabledEventTypes":`+types+`}`)
		w.addUserEvent(w.now+3, "REVOKE_GRANT s web Refresh")

		list, err := w.pollAfter(t, pollInterval)
		if got := describeTargets(list); strings.Contains(got, "session:s; ") != want {
			t.Errorf("after the types %s the poll revokes %q, %v; want the session: %t", types, got, err, want)
		}
	}
}

// An exchange that races with the revocation of the session's last refresh token may be saved any time after it. The
// first poll reaches its token, with one search, whatever Keycloak's clock says.
func TestRevokedGrantEndsExchangeThatIsNotYetSaved(t *testing.T) {
	t.Parallel()
	for _, ahead := range []int64{-3000, 0, 30_000} {
		w := newWatcher(t, validSecret)
		revokedAt := w.now + ahead
		w.addUserEvent(revokedAt-1, "LOGIN s web")
		w.addUserEvent(revokedAt, "REVOKE_GRANT s web Refresh")

		list, err := w.pollAfter(t, 0)
		want := target{until: revokedAt, session: "s", inferred: true}
		if !slices.Contains(list, want) || w.lookups != 1 {
			t.Errorf("the poll revokes %+v, %v, after %d lookups; want %+v after one", list, err, w.lookups, want)
		}
	}
}

// With spare_unsaved_logins, an exchange that is saved after the revocation counts too, because it may have raced with
// it. But a client whose offline session survives keeps its tokens.
func TestSparingRealmEndsExchangeThatIsSavedLater(t *testing.T) {
	t.Parallel()
	w := newSparingWatcher(t)
	w.addUserEvent(w.now-2, "LOGIN s web")
	w.addUserEvent(w.now-1, "CODE_TO_TOKEN s sync Offline")
	w.addUserEvent(w.now, "REVOKE_GRANT s web Refresh")
	w.addUserEvent(w.now+700, "TOKEN_EXCHANGE s api")
	w.addUserEvent(w.now+1200, "TOKEN_EXCHANGE s sync")

	list, err := w.pollAfter(t, pollInterval)
	if got, want := describeTargets(list), "session:s client:web; session:s client:api; "; got != want {
		t.Errorf("the poll revokes %q, %v; want %q", got, err, want)
	}
}

// A backlog of logouts is applied without a pause, also behind a revoked grant.
func TestRevokedGrantDoesNotPauseBacklog(t *testing.T) {
	t.Parallel()
	const logouts = 2 * maxEventsPerRound
	w := newWatcher(t, validSecret)
	for i := range logouts {
		w.addUserEvent(w.now-logouts+int64(i), fmt.Sprintf("LOGOUT s%d web", i))
	}
	w.addUserEvent(w.now-1, "LOGIN s web")
	w.addUserEvent(w.now, "REVOKE_GRANT s web Refresh")

	list, err := w.pollAfter(t, 0)
	if got := len(slices.DeleteFunc(list, func(t target) bool { return t.session == "s" })); got != logouts {
		t.Errorf("%d logouts are applied before the first pause, %v; want %d", got, err, logouts)
	}
}

// A search returns only the latest events, so it may miss an exchange. That is reported unless the whole session ends.
func TestRevokedGrantAfterTruncatedSearch(t *testing.T) {
	t.Parallel()
	for sparing, want := range map[bool]string{false: "", true: "logins_unsaved"} {
		w := newWatcher(t, validSecret)
		w.issuer.Keycloak.SpareUnsavedLogins = sparing
		for n := range int64(maxLookupEvents) {
			w.addUserEvent(w.now-1-n, "TOKEN_EXCHANGE s gateway")
		}
		w.addUserEvent(w.now, "LOGIN s web")
		w.addUserEvent(w.now+1, "REVOKE_GRANT s web Refresh")

		list, err := w.pollAfter(t, pollInterval)
		if got := describeTargets(list); strings.Contains(got, "session:s; ") == sparing || w.conditions() != want {
			t.Errorf("sparing: %t: the poll revokes %q, %v, conditions %q; want the session: %t, and %q",
				sparing, got, err, w.conditions(), !sparing, want)
		}
	}
}

// Polling goes on if Keycloak fails every query for one event type, even if the realm's settings list that type.
func TestUnsupportedEventTypeDoesNotStopPolling(t *testing.T) {
	t.Parallel()

	// Each key is the event type that Keycloak lacks, and its value is the health condition that the node must report.
	for lacks, want := range map[string]string{
		sessionDeletedEvent: "old_keycloak", "USER_DISABLED_BY_PERMANENT_LOCKOUT": "",
	} {
		w := newWatcher(t, validSecret)
		w.unsupportedType = lacks
		all := w.settings["enabledEventTypes"].([]string)
		// Poll with the type missing from the realm's settings, unless it is a required one, and then with all types
		// listed.
		listed := slices.DeleteFunc(slices.Clone(all), func(name string) bool { return name == lacks && want != "" })
		for _, types := range [][]string{listed, all} {
			w.settings["enabledEventTypes"] = types
			w.addUserEvent(w.now, "LOGIN s web")
			w.addUserEvent(w.now, "TOKEN_EXCHANGE s api")
			w.addUserEvent(w.now+1, "REVOKE_GRANT s web Refresh")
			if list, err := w.pollAfter(t, pollInterval); len(list) != 2 || err != nil || w.conditions() != want {
				t.Errorf("without %s: the poll revokes %q, %v, conditions %q; want 2 targets and %q",
					lacks, describeTargets(list), err, w.conditions(), want)
			}
		}

		// If queries for the type work again later, its events from the meantime are read.
		w.addUserEvent(w.now, lacks+" hidden web")
		w.addUserEvent(w.now+1, "LOGOUT later web")
		for range 3 {
			_, _ = w.pollAfter(t, maxEventDelay)
		}
		w.unsupportedType = ""
		list, err := w.pollAfter(t, maxEventDelay)
		if !slices.ContainsFunc(list, func(t target) bool { return t.session == "hidden" || t.user == "u" }) ||
			err != nil || w.conditions() != "" {
			t.Errorf("with %s: the poll revokes %q, %v, conditions %q; want the skipped event and no condition",
				lacks, describeTargets(list), err, w.conditions())
		}
	}
}

// A password reset is postponed until its second is over. Sessions that began before the reset are revoked at once
// nevertheless.
func TestPostponedEventRevokesEarlierSessionsAtOnce(t *testing.T) {
	t.Parallel()

	// Within one second, the user logs in, has the password reset, and logs in again. Times are in milliseconds.
	w := newWatcher(t, validSecret)
	w.addUserEvent(w.now+100, "LOGIN before web")
	w.addAdminEvent(w.now+200, resetPassword, "")
	w.addUserEvent(w.now+300, "LOGIN after web")

	var revokedEarly []target
	w.r.revokeEarly = func(list []target) bool { revokedEarly = append(revokedEarly, list...); return true }
	for range 2 {
		_ = w.r.poll(t.Context(), w.now+400, w.lifetime)
		w.apply(t, func([]target, error) bool { return true })
	}

	// The user is revoked up to the previous second, and the earlier session up to the reset. The second poll repeats
	// neither these revocations nor the lookup.
	want := []target{{until: w.now - 1, user: "u"}, {until: w.now + 200, session: "before", inferred: true}}
	if !slices.Equal(revokedEarly, want) || !w.r.hasPostponed || w.lookups != 1 {
		t.Errorf("two polls revoke %+v after %d lookups (waiting: %t), want %+v after one, and waiting",
			revokedEarly, w.lookups, w.r.hasPostponed, want)
	}
}
