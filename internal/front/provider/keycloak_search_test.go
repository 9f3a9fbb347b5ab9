package provider

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"testing"
	"testing/synctest"
	"time"
)

// liveWatcher runs a realm's polls and searches in virtual time, as [Front.watchRealm] does.
type liveWatcher struct {
	*watcher
	ctx       context.Context
	revokedAt map[string]time.Time // when each target, as describeTargets formats it, was first revoked
	failures  error
}

// inVirtualTime runs a test with a realm in which a search for a user's events takes as long as lookupTime says.
func inVirtualTime(t *testing.T, lookupTime func(user string) time.Duration, test func(*testing.T, *liveWatcher)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		w := &liveWatcher{watcher: newWatcher(t, validSecret), ctx: ctx, revokedAt: map[string]time.Time{}}
		w.now, w.lookupTime = time.Now().UnixMilli(), lookupTime
		w.r.revokeEarly = func(list []target) { w.revoke(list, nil) }
		test(t, w)
		cancel()
		w.r.searcher.running.Wait()
	})
}

func (w *liveWatcher) revoke(list []target, err error) bool {
	for _, t := range list {
		if name := describeTargets([]target{t}); w.revokedAt[name].IsZero() {
			w.revokedAt[name] = time.Now()
		}
	}
	if err == nil {
		return true
	}
	w.failures = errors.Join(w.failures, err)
	status, _ := statusAndMessage(err)
	return status != http.StatusServiceUnavailable
}

func (w *liveWatcher) runFor(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); w.now = time.Now().UnixMilli() {
		_ = w.r.poll(w.ctx, w.now, w.lifetime)
		w.r.apply(w.ctx, w.revoke)
		w.r.pause(w.ctx, pollInterval, w.revoke)
	}
}

// deleteUser saves a login of the user, whose session has the same name, and the user's deletion.
func (w *liveWatcher) deleteUser(name string) {
	w.add(fmt.Sprintf(`{"time":%d,"type":"LOGIN","userId":%q,"sessionId":%[2]q}`, w.now-1, name))
	w.addAdminEvent(w.now, "DELETE USER users/"+name, "")
}

// wantAtOnce polls once, and checks that this revokes the targets without any wait.
func (w *liveWatcher) wantAtOnce(t *testing.T, targets ...string) {
	t.Helper()
	began := time.Now()
	w.runFor(pollInterval)
	if took := time.Since(began); took > pollInterval+pauseAfterPostponing {
		t.Errorf("a poll and its pause took %v, want %v", took, pollInterval)
	}
	for _, name := range targets {
		if at := w.revokedAt[name]; !at.Equal(began) {
			t.Errorf("%q is revoked at %v, want %v", name, at, began)
		}
	}
}

func always(d time.Duration) func(string) time.Duration {
	return func(string) time.Duration { return d }
}

// While searches hang, every event still revokes at once what it names. Each search is given up after two attempts.
func TestHangingSearchesDelayNoEventAndAreGivenUp(t *testing.T) {
	inVirtualTime(t, always(time.Hour), func(t *testing.T, w *liveWatcher) {
		const users = 10
		for n := range users {
			name := fmt.Sprint("u", n)
			w.deleteUser(name)
			w.add(fmt.Sprintf(`{"time":%d,"type":"LOGOUT","sessionId":"other%d"}`, w.now, n))
			w.wantAtOnce(t, "user:"+name+"; ", fmt.Sprintf("session:other%d; ", n))
		}

		w.runFor(users*2*slowSearchTimeout + time.Minute)
		lookups := w.lookups
		w.runFor(time.Hour)
		// An attempt is repeated once after a new login. The users that were still queued skip their first attempt.
		if want := 2 * (maxQuickSearches + users); lookups != want || w.lookups != want {
			t.Errorf("Keycloak got %d searches, and %d an hour later; want %d", lookups, w.lookups, want)
		}
		if !errors.Is(w.failures, errSearchTooSlow) || w.conditions() != "slow_search" {
			t.Errorf("failures %v, conditions %q; want errSearchTooSlow and slow_search", w.failures, w.conditions())
		}

		// The tokens that may have been missed are still valid, so a quick search does not end the report.
		w.lookupTime = nil
		w.deleteUser("later")
		w.wantAtOnce(t, "session:later; ")
		if w.conditions() != "slow_search" {
			t.Errorf("conditions after a quick search = %q, want slow_search", w.conditions())
		}
		w.lifetime = time.Minute
		w.runFor(pollInterval)
		if w.conditions() != "" {
			t.Errorf("conditions after the tokens have expired = %q, want none", w.conditions())
		}
	})
}

// A search that needs longer than the first attempt succeeds in the second. It is reported until one is quick again.
func TestSlowSearchSucceedsAndIsReported(t *testing.T) {
	inVirtualTime(t, always(100*time.Second), func(t *testing.T, w *liveWatcher) {
		w.deleteUser("ann")
		w.runFor(3 * time.Minute)
		if w.revokedAt["session:ann; "].IsZero() || w.conditions() != "slow_search" {
			t.Errorf("revoked: %v, conditions %q; want the session, and slow_search", w.revokedAt, w.conditions())
		}

		w.lookupTime = nil
		w.deleteUser("bob")
		w.wantAtOnce(t, "session:bob; ")
		if w.conditions() != "" {
			t.Errorf("conditions after a quick search = %q, want none", w.conditions())
		}
	})
}

// The searches for one user with very many events do not hold up those for others, in either attempt.
func TestSlowUserDelaysNoOtherSearch(t *testing.T) {
	onlyBot := func(user string) time.Duration { return map[string]time.Duration{"bot": time.Hour}[user] }
	inVirtualTime(t, onlyBot, func(t *testing.T, w *liveWatcher) {
		w.deleteUser("bot")
		for n := range 30 {
			w.deleteUser(fmt.Sprint("u", n))
			w.wantAtOnce(t, fmt.Sprintf("session:u%d; ", n))
		}
	})
}

// A new event's search goes before those of a backlog.
func TestNewSearchOvertakesBacklog(t *testing.T) {
	const takes = pollInterval * 2 / 3
	inVirtualTime(t, always(takes), func(t *testing.T, w *liveWatcher) {
		for n := range 100 {
			w.deleteUser(fmt.Sprint("u", n))
		}
		w.runFor(pollInterval)
		w.deleteUser("new")
		w.runFor(2 * takes)
		if w.revokedAt["session:new; "].IsZero() || w.mostOpenLookups != maxQuickSearches {
			t.Errorf("the new user's session is revoked at %v, with %d searches at once; want a time and %d",
				w.revokedAt["session:new; "], w.mostOpenLookups, maxQuickSearches)
		}
	})
}

// Once searches time out, a steady flow of events makes only two of them run at once, and their queue stays bounded.
func TestStalledDatabaseIsSpared(t *testing.T) {
	inVirtualTime(t, always(time.Hour), func(t *testing.T, w *liveWatcher) {
		w.lifetime = time.Minute
		for n := range 200 {
			if n == 30 {
				w.mostOpenLookups = 0
			}
			w.deleteUser(fmt.Sprint("u", n))
			w.runFor(pollInterval)
		}

		q := w.r.searcher
		if queued := len(q.quick.queue) + len(q.slow.queue); w.mostOpenLookups > 2 || queued > 31 {
			t.Errorf("%d searches ran at once, and %d are queued; want 2, and those of the last minute",
				w.mostOpenLookups, queued)
		}
	})
}

// A search that times out while all of Keycloak is unreachable is not too slow, and is never given up.
func TestSearchOutlastsOutage(t *testing.T) {
	inVirtualTime(t, always(time.Hour), func(t *testing.T, w *liveWatcher) {
		w.deleteUser("ann")
		w.runFor(pollInterval)
		w.down = true
		w.runFor(time.Hour)

		w.mu.Lock()
		w.down, w.lookupTime = false, nil
		w.mu.Unlock()
		w.runFor(3 * callTimeout)
		if w.revokedAt["session:ann; "].IsZero() || w.conditions() != "" {
			t.Errorf("revoked: %v, conditions %q; want the session, and no condition", w.revokedAt, w.conditions())
		}
	})
}

// The result of a search that began within the second of a password reset may lack a login of that second. So it does
// not decide which sessions are exempt, however late it arrives.
func TestLateResultOfEarlySearchIsNotFinal(t *testing.T) {
	inVirtualTime(t, always(5*time.Second), func(t *testing.T, w *liveWatcher) {
		w.addUserEvent(w.now-1, "LOGIN old web")
		w.addAdminEvent(w.now, resetPassword, "")
		w.runFor(20 * time.Second)
		if w.lookups != 2 {
			t.Errorf("Keycloak got %d searches, want one at once and one after the second", w.lookups)
		}
	})
}

// If the search for a password reset times out, the user's tokens from the second of the reset are revoked without it.
func TestResetCoversItsSecondIfSearchTimesOut(t *testing.T) {
	inVirtualTime(t, always(time.Hour), func(t *testing.T, w *liveWatcher) {
		w.r.revokeEarly = func([]target) {}
		w.addAdminEvent(w.now, resetPassword, "")
		w.runFor(2*callTimeout + pollInterval)
		if w.revokedAt["user:u; "].IsZero() {
			t.Errorf("revoked: %v, want the user", w.revokedAt)
		}
	})
}

// Events share a search that has not begun, so that a flood of made-up codes costs one query for each poll.
func TestEventsShareSearch(t *testing.T) {
	t.Parallel()
	w := newWatcher(t, validSecret)
	for n := range int64(50) {
		w.addAdminEvent(w.now-n, "DELETE USER users/u", "")
	}
	if list, err := w.pollAfter(t, pollInterval); len(list) != 50 || err != nil || w.lookups != 1 {
		t.Errorf("the poll revokes %d targets, %v, after %d searches; want 50 after one", len(list), err, w.lookups)
	}
}
