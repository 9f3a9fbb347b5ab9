package provider

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// A deleted user has logged in once a day for a year, and no event says that those sessions have timed out. Only the
// sessions that may still have a valid token are revoked. Tokens live for a day.
func TestDeadSessionsAreNotRevoked(t *testing.T) {
	t.Parallel()
	const day = 86400
	limits := func(session, rememberMe int) string {
		return fmt.Sprintf(`{"ssoSessionMaxLifespan":%d,"ssoSessionMaxLifespanRememberMe":%d}`, session, rememberMe)
	}
	for _, c := range []struct {
		name, realm string
		room        int    // for more records; 0 means plenty
		update      string // the representation of a recent update of the realm
		unsaved     string // a type of event that the realm does not save
		wantDays    int
		want        string // the conditions
	}{
		{name: "Keycloak's default", realm: limits(10*3600, 0), wantDays: 1},
		{name: "long sessions", realm: limits(90*day, 0), wantDays: 90},
		{name: "long sessions, little room", realm: limits(90*day, 0), room: 10, wantDays: 90},
		{name: "remember me", realm: limits(10*3600, 200*day), wantDays: 200},
		{name: "another setting has changed", realm: limits(10*3600, 0), update: `{"loginTheme":"a"}`, wantDays: 1},
		{name: "the limits may have been longer", realm: limits(10*3600, 0), update: limits(10*3600, 0), wantDays: 365},
		{
			name: "an exchange may have made an offline session", realm: limits(10*3600, 0), unsaved: "TOKEN_EXCHANGE",
			wantDays: 365, want: "events_unsaved",
		},
		{name: "no role", realm: `{"realm":"shop"}`, wantDays: 365, want: "old_sessions"},
		{name: "a proxy hides the realm", wantDays: 365, want: "old_sessions"},
		{name: "no role, enough room", realm: `{"realm":"shop"}`, room: 670, wantDays: 365, want: "old_sessions"},
		{name: "no role, little room", realm: `{"realm":"shop"}`, room: 669, wantDays: 30, want: "logins_unsaved"},
	} {
		w := newWatcher(t, validSecret)
		w.realmJSON, w.r.room = c.realm, func() int { return cmp.Or(c.room, 1e6) }
		w.settings["enabledEventTypes"] = slices.DeleteFunc(w.settings["enabledEventTypes"].([]string),
			func(name string) bool { return name == c.unsaved })
		if c.update != "" {
			w.addAdminEvent(w.now-1000, "UPDATE REALM ", c.update)
		}
		for n := range int64(365) {
			w.addUserEvent(w.now-(n+1)*day*1000-1000, fmt.Sprintf("LOGIN day%d web Refresh", n))
		}

		// These sessions are as old as the oldest, but may be alive.
		long := w.now - 365*day*1000
		w.addUserEvent(long, "LOGIN offline web Refresh")
		w.addUserEvent(long+1, "CODE_TO_TOKEN offline app Offline")
		w.addUserEvent(long, "LOGIN unknown web") // its CODE_TO_TOKEN, which may have been offline, is missing
		w.addUserEvent(long, "LOGIN device web")
		w.addUserEvent(long+1, "CODE_TO_TOKEN device web Refresh")
		w.addUserEvent(long+2, "LOGIN device cli") // likewise, although another client is known to be online
		w.addUserEvent(long, "LOGIN restarted web Refresh")
		w.addUserEvent(w.now-time.Hour.Milliseconds(), "LOGIN restarted web Refresh")

		w.addAdminEvent(w.now, "DELETE USER users/u", "")
		list, err := w.pollAfter(t, pollInterval)
		got := describeTargets(list)
		if days := strings.Count(got, "session:day"); days != c.wantDays || err != nil || w.conditions() != c.want {
			t.Errorf("%s: the sessions of %d days are revoked, %v, conditions %q; want %d and %q",
				c.name, days, err, w.conditions(), c.wantDays, c.want)
		}
		for _, name := range []string{"day0", "offline", "unknown", "device", "restarted"} {
			if !strings.Contains(got, "session:"+name+"; ") {
				t.Errorf("%s: the session %s is not revoked", c.name, name)
			}
		}
	}
}

// If the realm's limits are unknown, the old sessions of many users take at most half of the room. They count no longer
// once their records are evicted.
func TestOldSessionsLeaveRoom(t *testing.T) {
	t.Parallel()
	w := newWatcher(t, validSecret)
	for n := range int64(50) {
		w.addUserEvent(w.now-(100+n)*86400_000, fmt.Sprintf("LOGIN day%d web Refresh", n))
	}

	for range 2 {
		room := 1000
		w.r.room = func() int { return room }
		for range 20 {
			w.addAdminEvent(w.now, "DELETE USER users/u", "")
			list, _ := w.pollAfter(t, pollInterval)
			room -= recordsPerSession * strings.Count(describeTargets(list), "session:")
		}
		if room != 500 {
			t.Errorf("room for %d of 1000 records is left, want 500", room)
		}
		w.now += w.lifetime.Milliseconds()
	}
}
