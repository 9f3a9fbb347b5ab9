package provider

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

// liveWatcher runs a realm's polls and searches in virtual time, as [Front.watchRealm] does.
type liveWatcher struct {
	*watcher
	ctx       context.Context
	until     map[string]int64     // by the same keys: the latest issue time that is revoked
	revokedAt map[string]time.Time // when each target, as describeTargets formats it, was first revoked
}

// inVirtualTime runs a test with a realm in which a search for a user's events takes as long as lookupTime says.
func inVirtualTime(t *testing.T, lookupTime func(user string) time.Duration, test func(*testing.T, *liveWatcher)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		w := &liveWatcher{watcher: newWatcher(t, validSecret), ctx: ctx, revokedAt: map[string]time.Time{}}
		w.until = map[string]int64{}
		w.now, w.lookupTime = time.Now().UnixMilli(), lookupTime
		w.r.revokeEarly = func(list []target) bool { return w.revoke(list, nil) }
		test(t, w)
		cancel()
		w.r.searcher.running.Wait()
	})
}

func (w *liveWatcher) revoke(list []target, err error) bool {
	for _, t := range list {
		name := describeTargets([]target{t})
		w.until[name] = max(w.until[name], t.until)
		if w.revokedAt[name].IsZero() {
			w.revokedAt[name] = time.Now()
		}
	}
	return err == nil || !isTemporary(err)
}

func (w *liveWatcher) runFor(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); w.now = time.Now().UnixMilli() {
		_ = w.r.poll(w.ctx, w.now, w.lifetime)
		w.r.apply(w.ctx, w.revoke)
		w.r.pause(w.ctx, pollInterval, w.revoke)
	}
	synctest.Wait() // the searches stand still now, so the test may read and change the fake realm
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

// While searches by user hang, every event still revokes at once what it names, and other searches go on. The hanging
// ones are given up except for a rare one, which catches up when they work again.
func TestHangingSearchesDelayNoEventAndAreGivenUp(t *testing.T) {
	inVirtualTime(t, always(time.Hour), func(t *testing.T, w *liveWatcher) {
		const users = 30
		for n := range users {
			name := fmt.Sprint("u", n)
			w.deleteUser(name)
			w.add(fmt.Sprintf(`{"time":%d,"type":"LOGOUT","sessionId":"other%d"}`, w.now, n))
			for _, kind := range []string{`"CODE_TO_TOKEN"`, `"CODE_TO_TOKEN_ERROR","error":"invalid_code"`} {
				w.add(fmt.Sprintf(`{"time":%d,"type":%s,"sessionId":"reused%d","clientId":"web"}`, w.now, kind, n))
			}
			w.wantAtOnce(t, "user:"+name+"; ", fmt.Sprintf("session:other%d; ", n),
				fmt.Sprintf("session:reused%d client:web; ", n))
		}

		w.runFor(30 * time.Minute)
		before := w.lookups
		w.runFor(retryPeriod)
		if w.lookups-before > 1 || w.mostOpenLookups > 2 || w.conditions() != "slow_search" {
			t.Errorf("Keycloak got %d more searches, and ran %d at once, conditions %q; want 1, 2 and slow_search",
				w.lookups-before, w.mostOpenLookups, w.conditions())
		}

		w.lookupTime = nil
		w.runFor(retryPeriod + pollInterval)
		for n := range users {
			if w.revokedAt[fmt.Sprintf("session:u%d; ", n)].IsZero() || w.conditions() != "" {
				t.Errorf("with the index, session %d is not revoked, or the conditions are %q", n, w.conditions())
			}
		}
	})
}

// A search that needs longer than the first attempt succeeds in the second. It is reported until one is quick again.
func TestSlowSearchSucceedsAndIsReported(t *testing.T) {
	inVirtualTime(t, always(100*time.Second), func(t *testing.T, w *liveWatcher) {
		w.deleteUser("ann")
		w.runFor(6 * time.Minute)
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

// The retries for one user with very many events hold up no other search, even one that was queued behind the first.
func TestSlowUserDelaysNoOtherSearch(t *testing.T) {
	onlyBot := func(user string) time.Duration { return map[string]time.Duration{"bot": time.Hour}[user] }
	inVirtualTime(t, onlyBot, func(t *testing.T, w *liveWatcher) {
		w.deleteUser("behind")
		w.now++
		w.deleteUser("bot")
		w.runFor(firstSearchTimeout + 2*pollInterval)
		if w.revokedAt["session:behind; "].IsZero() || w.conditions() != "slow_search" {
			t.Errorf("revoked: %v, conditions %q; want the other session, and slow_search", w.revokedAt, w.conditions())
		}

		for n := range 30 {
			w.deleteUser(fmt.Sprint("u", n))
			w.wantAtOnce(t, fmt.Sprintf("session:u%d; ", n))
		}
	})
}

// The search that tells a sign-up from a password reset neither waits for those of sessions, nor fails with them.
func TestSignUpDoesNotDependOnOtherSearches(t *testing.T) {
	onlyBot := func(user string) time.Duration { return map[string]time.Duration{"bot": time.Hour}[user] }
	inVirtualTime(t, onlyBot, func(t *testing.T, w *liveWatcher) {
		w.deleteUser("bot")
		w.addUserEvent(w.now-5000, "LOGIN s web")
		for _, name := range []string{"new", "u"} {
			w.addAdminEvent(w.now-9000, "CREATE USER users/"+name, "{}")
			w.addAdminEvent(w.now-3000, "ACTION USER users/"+name+"/reset-password", "")
		}
		reset := w.now - 3000
		w.wantAtOnce(t, "user:u; ")
		w.runFor(time.Minute)
		if old, fresh := w.until["user:u; "], w.until["user:new; "]; old != reset || fresh/1000 >= reset/1000 {
			t.Errorf("the users are revoked up to %d and %d, want %d and an earlier second", old, fresh, reset)
		}
	})
}

// A password reset revokes the tokens of earlier seconds at once, while its search waits behind an import. The imported
// users cost no record.
func TestPasswordResetDoesNotWaitForImport(t *testing.T) {
	inVirtualTime(t, always(time.Second), func(t *testing.T, w *liveWatcher) {
		reset := w.now - 3000
		w.addAdminEvent(reset-9000, "CREATE USER users/u", "{}")
		w.addAdminEvent(reset, "ACTION USER users/u/reset-password", "")
		for n := range 30 {
			w.addAdminEvent(reset+1, fmt.Sprint("CREATE USER users/new", n), "{}")
			w.addAdminEvent(reset+2, fmt.Sprint("ACTION USER users/new", n, "/reset-password"), "")
		}
		w.wantAtOnce(t, "user:u; ")
		w.runFor(time.Minute)
		if want := reset/1000*1000 - 1; len(w.until) != 1 || w.until["user:u; "] != want {
			t.Errorf("revoked: %v, want only the user u, up to %d", w.until, want)
		}
	})
}

// If the tokens that an event names cannot be revoked, that is retried after each poll, not only after a slow search.
func TestFailedWriteDoesNotWaitForSearch(t *testing.T) {
	inVirtualTime(t, always(time.Hour), func(t *testing.T, w *liveWatcher) {
		working := w.r.revokeEarly
		w.r.revokeEarly = func([]target) bool { return false }
		w.deleteUser("ann")
		w.runFor(firstSearchTimeout + time.Minute)
		clear(w.revokedAt)
		w.r.revokeEarly = working
		w.wantAtOnce(t, "user:ann; ")
	})
}

// The realms whose users match no token are those that depend on the search.
func TestRefusalDoesNotHideFailedSearch(t *testing.T) {
	t.Parallel()
	if !needsRetry(errSessionMatchesNoToken, errLookupFailed) || needsRetry(errSessionMatchesNoToken, nil) {
		t.Error("want a retry of a refused event if, and only if, its search has failed")
	}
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
		if w.revokedAt["session:new; "].IsZero() || w.mostOpenLookups != 1 {
			t.Errorf("the new user's session is revoked at %v, with %d searches at once; want a time and 1",
				w.revokedAt["session:new; "], w.mostOpenLookups)
		}
	})
}

// Searches that are each in time are reported while an event has waited too long for them.
func TestBacklogOfSearchesIsReported(t *testing.T) {
	inVirtualTime(t, always(4*time.Second), func(t *testing.T, w *liveWatcher) {
		w.now -= time.Hour.Milliseconds() // as after a restart, the events are old before they begin to wait
		for n := range 100 {
			w.deleteUser(fmt.Sprint("u", n))
		}
		w.now += time.Hour.Milliseconds()

		for _, step := range []struct {
			run  time.Duration
			want string
		}{
			{50 * time.Second, ""},
			{20 * time.Second, "slow_search"},
			{4 * time.Minute, "slow_search"},
			{2 * time.Minute, ""},
		} {
			w.runFor(step.run)
			if got := w.conditions(); got != step.want {
				t.Errorf("conditions after %d searches = %q, want %q", w.lookups, got, step.want)
			}
		}
	})
}

// Once all tokens of the realm are revoked, the earlier events that still wait do not matter.
func TestRealmLogoutEndsReportOfBacklog(t *testing.T) {
	inVirtualTime(t, always(4*time.Second), func(t *testing.T, w *liveWatcher) {
		for n := range 100 {
			w.deleteUser(fmt.Sprint("u", n))
		}
		w.runFor(2 * time.Minute)
		w.addAdminEvent(w.now, "ACTION REALM logout-all", "")
		w.runFor(pollInterval)
		if got := w.conditions(); got != "" {
			t.Errorf("conditions = %q, want none", got)
		}
	})
}

// An event that is searched again and again because its write fails is no sign of slow searches.
func TestFailingWriteIsNoSlowSearch(t *testing.T) {
	inVirtualTime(t, nil, func(t *testing.T, w *liveWatcher) {
		w.deleteUser("ann")
		fail := func([]target, error) bool { return false }
		for ; w.lookups < 60; w.now = time.Now().UnixMilli() {
			_ = w.r.poll(w.ctx, w.now, w.lifetime)
			w.r.apply(w.ctx, fail)
			if got := w.conditions(); got != "" {
				t.Fatalf("conditions after %d searches = %q, want none", w.lookups, got)
			}
			w.r.pause(w.ctx, pollInterval, fail)
		}
	})
}

// While searches fail at once, a few are repeated between pauses. That is reported, and they catch up.
func TestFailingSearchesPause(t *testing.T) {
	inVirtualTime(t, nil, func(t *testing.T, w *liveWatcher) {
		const users, pauses, requestsPerPause = 100, 40, 2 * failuresBeforePause
		w.lookupFails = func(string) bool { return true }
		for n := range users {
			w.deleteUser(fmt.Sprint("u", n))
		}
		w.runFor(pollInterval)
		before := w.lookups
		w.runFor(pauses * pollInterval)
		if got := w.lookups - before; got > pauses*requestsPerPause || w.conditions() != "slow_search" {
			t.Errorf("Keycloak got %d more requests, conditions %q; want at most %d, and slow_search",
				got, w.conditions(), pauses*requestsPerPause)
		}

		// A new event does not wait for the pauses of the others.
		w.addUserEvent(w.now-5000, "LOGIN s web")
		w.addAdminEvent(w.now, resetPassword, "")
		w.r.revokeEarly = func([]target) bool { return true }
		w.runFor(2 * pollInterval)
		if w.revokedAt["user:u; "].IsZero() {
			t.Error("the password reset is not applied")
		}

		w.lookupFails = nil
		w.runFor(2 * pollInterval)
		for n := range users {
			if w.revokedAt[fmt.Sprintf("session:u%d; ", n)].IsZero() || w.conditions() != "" {
				t.Fatalf("after the fault, session %d is not revoked, or the conditions are %q", n, w.conditions())
			}
		}
	})
}

// Failures between successes cause no pause, so a Keycloak that fails every other search is soon caught up with.
func TestScatteredFailuresCauseNoPause(t *testing.T) {
	inVirtualTime(t, nil, func(t *testing.T, w *liveWatcher) {
		const users = 100
		attempts := map[string]int{}
		w.lookupFails = func(user string) bool {
			attempts[user]++
			return attempts[user] <= 1+int(user[len(user)-1]%2)
		}
		for n := range users {
			w.deleteUser(fmt.Sprint("u", n))
		}

		w.runFor(10 * pollInterval)
		for n := range users {
			if w.revokedAt[fmt.Sprintf("session:u%d; ", n)].IsZero() {
				t.Fatalf("session %d is not revoked after ten polls", n)
			}
		}
	})
}

// A search that always fails neither starves an older one that has failed once, nor delays a new one.
func TestFailingUserStarvesNoOtherSearch(t *testing.T) {
	inVirtualTime(t, nil, func(t *testing.T, w *liveWatcher) {
		w.lookupFails = func(string) bool { return true }
		w.deleteUser("behind")
		w.now++
		w.deleteUser("bot")
		w.runFor(pollInterval)

		w.lookupFails = func(user string) bool { return user == "bot" }
		w.runFor(2 * pollInterval)
		if w.revokedAt["session:behind; "].IsZero() {
			t.Errorf("revoked: %v, want the older session", w.revokedAt)
		}
		for n := range 10 {
			w.deleteUser(fmt.Sprint("u", n))
			w.wantAtOnce(t, fmt.Sprintf("session:u%d; ", n))
		}
	})
}

// A single failure causes no pause, and a failed write does not wait for the pause after several.
func TestPauseDelaysNeitherFirstRepeatNorWrite(t *testing.T) {
	inVirtualTime(t, nil, func(t *testing.T, w *liveWatcher) {
		w.lookupFails = func(string) bool { return true }
		w.deleteUser("ann")
		w.runFor(pollInterval)
		w.lookupFails = func(user string) bool { return user != "ann" }
		w.wantAtOnce(t, "session:ann; ")

		working := w.r.revokeEarly
		w.r.revokeEarly = func([]target) bool { return false }
		for n := range 10 {
			w.deleteUser(fmt.Sprint("u", n))
		}
		w.runFor(3 * pollInterval)
		clear(w.revokedAt)
		w.r.revokeEarly = working
		w.wantAtOnce(t, "user:u0; ", "user:u9; ")
	})
}

// A request that is lost in a short fault is repeated soon.
func TestLostRetryIsRepeatedSoon(t *testing.T) {
	inVirtualTime(t, always(time.Hour), func(t *testing.T, w *liveWatcher) {
		const fault = 30 * time.Second
		w.deleteUser("ann")
		w.runFor(fault)
		w.lookupTime = nil
		w.runFor(fault)
		if w.revokedAt["session:ann; "].IsZero() {
			t.Errorf("revoked: %v, want the session", w.revokedAt)
		}
	})
}

// One lost request neither turns a sign-up into a password reset, nor counts as a slow search.
func TestLostSearchIsRepeated(t *testing.T) {
	lost := false
	onlyFirst := func(string) (takes time.Duration) {
		if !lost {
			lost, takes = true, time.Hour
		}
		return takes
	}
	inVirtualTime(t, onlyFirst, func(t *testing.T, w *liveWatcher) {
		for _, name := range []string{"ann", "bob"} {
			w.addAdminEvent(w.now-9000, "CREATE USER users/"+name, "{}")
			w.addAdminEvent(w.now-3000, "ACTION USER users/"+name+"/reset-password", "")
		}
		second := (w.now - 3000) / 1000
		for range 30 {
			w.runFor(pollInterval)
			if max(w.until["user:ann; "], w.until["user:bob; "])/1000 >= second || w.conditions() != "" {
				t.Fatalf("revoked: %v, conditions %q; want only earlier seconds, and none", w.until, w.conditions())
			}
		}
	})
}

// After a fault of any length, the node catches up within the limit of a retry, or within one rest if it has given up.
func TestSearchesCatchUpAfterFault(t *testing.T) {
	for fault := time.Minute; fault < 3*retryPeriod; fault += 2 * time.Minute {
		t.Run(fault.String(), func(t *testing.T) {
			inVirtualTime(t, always(time.Hour), func(t *testing.T, w *liveWatcher) {
				w.deleteUser("ann")
				w.runFor(fault)
				w.lookupTime = nil
				limit := retryPeriod
				if fault < retryPeriod {
					limit = min(fault, maxRetryTimeout)
				}
				w.runFor(limit + 2*pollInterval)
				if w.revokedAt["session:ann; "].IsZero() {
					t.Errorf("the session is not revoked %v after the fault", limit)
				}
			})
		})
	}
}

// A postponed event does not shorten the pause while searches are queued, because they begin only in a pause.
func TestPostponedEventLeavesTimeForSearches(t *testing.T) {
	const users = 10
	inVirtualTime(t, always(pollInterval/(2*users)), func(t *testing.T, w *liveWatcher) {
		for n := range users {
			w.deleteUser(fmt.Sprint("u", n))
		}
		w.addAdminEvent(w.now+1, resetPassword, "")
		w.runFor(time.Millisecond)
		synctest.Wait()
		if w.lookups != users+1 {
			t.Errorf("Keycloak got %d searches in one pause, want %d", w.lookups, users+1)
		}
	})
}

// Sign-ups that come faster than their searches do not hold up the password reset of another new user.
func TestSignUpsDoNotStarvePasswordReset(t *testing.T) {
	inVirtualTime(t, always(time.Second), func(t *testing.T, w *liveWatcher) {
		setPassword := func(name string, at int64) {
			w.addAdminEvent(at-9000, "CREATE USER users/"+name, "{}")
			w.addAdminEvent(at, "ACTION USER users/"+name+"/reset-password", "")
		}
		w.addUserEvent(w.now-5000, "LOGIN s web")
		reset := w.now - 3000
		setPassword("u", reset)
		for round := range 5 {
			for n := range 3 {
				setPassword(fmt.Sprint("new", round, "-", n), w.now-2000)
			}
			w.runFor(pollInterval)
		}
		if w.until["user:u; "] != reset {
			t.Errorf("revoked: %v, want the user u up to %d", w.until, reset)
		}
	})
}

// The queues stay bounded while events come faster than their searches.
func TestSearchesOfExpiredEventsAreDropped(t *testing.T) {
	inVirtualTime(t, always(time.Hour), func(t *testing.T, w *liveWatcher) {
		w.lifetime = time.Minute
		for n := range 200 {
			w.deleteUser(fmt.Sprint("u", n))
			w.runFor(pollInterval)
		}

		q := w.r.searcher
		if queued := len(q.first[searchSessions].queue) + len(q.retries[searchSessions].queue); queued > 31 {
			t.Errorf("%d searches are queued, want only those of the last minute", queued)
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
		w.r.revokeEarly = func([]target) bool { return true }
		w.addAdminEvent(w.now, resetPassword, "")
		w.runFor(firstSearchTimeout + pollInterval)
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
