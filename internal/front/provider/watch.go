package provider

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"sync"
	"time"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/token"
)

// The pauses between two polls of a realm.
const (
	pollInterval         = 2 * time.Second
	pauseAfterFailure    = 10 * time.Second
	pauseAfterPostponing = (1000 + loginSaveDelayMillis) * time.Millisecond / maxPostponements
)

// realmKey identifies a polled realm. If a reload of the issuers file changes it, polling starts anew.
type realmKey struct {
	issuer     string
	account    token.Keycloak
	logoutUser bool
}

// Run polls the events of all configured Keycloak realms until ctx is canceled. Polling starts once ready returns true.
// Run also keeps the metrics and the status of stopped Shared Signals streams up to date.
func (f *Front) Run(ctx context.Context, ready func() bool) {
	var running sync.WaitGroup
	defer running.Wait()

	stops := map[realmKey]func(){}
	for ctx.Err() == nil {
		f.reclassifyUnmatched()
		f.reportStreams()

		wanted := map[realmKey]*token.Issuer{}
		for _, i := range f.checker.IssuerSettings() {
			if i.Keycloak == nil {
				continue
			}
			wanted[realmKey{i.Name, *i.Keycloak, i.LogoutUser}] = i
		}

		// The issuers file may have been reloaded. Stop polling removed or changed realms, and start polling new ones.
		for w, stop := range stops {
			if wanted[w] == nil {
				stop()
				delete(stops, w)
			}
		}
		for w, i := range wanted {
			if stops[w] == nil && ready() {
				watching, cancel := context.WithCancel(ctx)
				ended := make(chan struct{})
				// Stopping waits until the goroutine has saved the realm's state, because a replacement for the same
				// realm loads that state.
				stops[w] = func() { cancel(); <-ended }
				running.Go(func() { defer close(ended); f.watchRealm(watching, i) })
			}
		}

		sleepUnlessCanceled(ctx, pollInterval/4)
	}
}

// watchRealm polls the events of one realm and applies them, until ctx is canceled.
func (f *Front) watchRealm(ctx context.Context, i *token.Issuer) {
	defer f.forgetRealm(i.Name)
	file := stateFile(f.StateDir, i.Name)
	var saved int64
	r := newRealm(i, readState(file))
	r.refetchKeys = func() { f.checker.RefetchKeys(i.Name) }
	r.revokeEarly = func(list []target) bool { return f.revokeEarly(ctx, i, list) }
	r.room = f.checker.Room
	revoke := func(list []target, err error) bool { return f.applyEvent(ctx, i, list, err) }
	defer r.searcher.running.Wait()
	save := func() {
		if err := r.realmState.write(file); err != nil {
			f.log.Warn("the position in the events of Keycloak cannot be saved", "issuer", i.Name, "error", err)
		}
	}
	defer save()

	for ctx.Err() == nil {
		now, _ := f.checker.Clocks()
		before := r.Gap
		policy := f.checker.Policy()
		var lifetime time.Duration
		for _, name := range append(policy.OtherNames(i.Name), i.Name) {
			lifetime = max(lifetime, policy.Settings(name).Retained().MaxTokenLifetime)
		}
		err := r.poll(ctx, now, lifetime+maxMessageAge)
		more := r.apply(ctx, revoke)
		if ctx.Err() != nil {
			return
		}

		f.recordPoll(i.Name, err, r.status())
		if eventDelayPassed(saved, now) || r.Gap.From != before.From {
			save()
			saved = now
		}

		switch {
		case r.lastPollFailed:
			r.pause(ctx, pauseAfterFailure, revoke)
		case more:
			r.pause(ctx, 0, revoke)
		default:
			r.pause(ctx, pollInterval, revoke)
		}
	}
}

// applyEvent revokes the targets of an event. resolveErr is the error of [realm.resolveTargets]. It returns false if
// the event should be retried.
func (f *Front) applyEvent(ctx context.Context, i *token.Issuer, list []target, resolveErr error) bool {
	l, err := f.logoutForTargets(i, list)
	if err == nil && len(l.Requests) > 0 {
		err = f.applyLogout(ctx, eventCall(i), l, http.Header{})
	}

	err = cmp.Or(err, resolveErr)
	if err == nil || ctx.Err() != nil {
		return err == nil
	}
	f.recordFailure(err)
	return !needsRetry(err, resolveErr)
}

// needsRetry reports whether an event that failed with err is applied again. Even if what is known of it was refused
// for good, a failed lookup may still find sessions.
func needsRetry(err, resolveErr error) bool {
	return isTemporary(err) || errors.Is(resolveErr, errLookupFailed)
}

// revokeEarly revokes those targets of an event that are already known while the rest still needs lookups. It returns
// false after a temporary failure. It updates no statistics, because [Front.applyEvent] handles the whole event later.
func (f *Front) revokeEarly(ctx context.Context, i *token.Issuer, list []target) bool {
	l, err := f.logoutForTargets(i, list)
	if err == nil && len(l.Requests) > 0 {
		var results []service.Result
		results, err = f.write(ctx, eventCall(i), l, http.Header{})
		f.logIfNewRevocation(l, results)
	}
	return err == nil || !isTemporary(err)
}

func isTemporary(err error) bool {
	status, _ := statusAndMessage(err)
	return status == http.StatusServiceUnavailable
}

func (f *Front) logoutForTargets(i *token.Issuer, list []target) (service.ProviderLogout, error) {
	return f.checker.ReadEvent(i, func(p *revocation.Policy, now int64) (l service.ProviderLogout, err error) {
		for _, t := range list {
			one, err := t.logout(i.Name, p, now)
			if err != nil {
				return l, err
			}
			l.Add(one)
		}
		return l, nil
	})
}

// eventCall is the caller of an event's writes. Every node reads the event, and reads it again after a restart. Setting
// Untrusted keeps those repeated writes, which change nothing, out of the audit log.
func eventCall(i *token.Issuer) service.Call {
	return service.Call{Caller: access.Issuer(i.Name), Untrusted: true, Method: "keycloak-events"}
}

func sleepUnlessCanceled(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}
