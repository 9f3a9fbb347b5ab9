package provider

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/revokd/revokd/internal/token"
)

// realm polls the admin events and the user events of one Keycloak realm. After a start, every node reads all events
// that can affect an unexpired token: applying one twice is harmless. A realm belongs to one goroutine.
type realm struct {
	realmState
	issuer      *token.Issuer
	api         *adminAPI
	searcher    *searcher
	refetchKeys func()
	room        func() int // returns how many more records the node can hold
	// revokeEarly revokes some of an event's targets before its search. It returns false if that should be retried.
	revokeEarly func([]target) bool

	settings        eventSettings
	lastPollFailed  bool             // the last poll could not read everything
	pending         []*realmEvent    // the events that were read and not yet applied, except those in searcher
	userCreatedAt   map[string]int64 // maps the id of each new user to the time of its creation
	incompleteUntil int64            // user events up to this time may have been deleted, or not saved
	typesChangedAt  int64            // the last change of the saved types before which no poll has seen them
	typesProbedAt   int64            // when [realm.probeTypes] last queried Keycloak
	// lastUnresolvedAt is the time of the last event for which Keycloak's login events may not have revealed all
	// affected sessions.
	lastUnresolvedAt int64
	allInvalidUntil  int64 // all tokens issued up to this time have expired or are revoked
	ages             realmSessions

	// The state of the current poll.
	now            int64 // when the poll began, in Unix milliseconds
	hasPostponed   bool  // an event was postponed with [errTooEarly]
	oldest         int64 // all tokens issued before this time have expired
	clientsListed  bool  // the list of clients was requested
	listClientsErr error // the error from requesting the list of clients
}

func newRealm(i *token.Issuer, s realmState) *realm {
	if s.Clients == nil {
		s.Clients = map[string]string{}
	}
	return &realm{
		realmState: s, issuer: i, api: newAdminAPI(i), searcher: newSearcher(), userCreatedAt: map[string]int64{},
		ages: realmSessions{oldRecordsOf: map[*realmEvent]int{}},
	}
}

// poll fetches Keycloak's new events into r.pending. It ignores those older than lifetime, whose tokens have all
// expired. It returns an error if events cannot be read, or if the realm does not save them.
func (r *realm) poll(ctx context.Context, now int64, lifetime time.Duration) error {
	firstPoll := r.Admin.recentEventTimes == nil
	oldest := now - lifetime.Milliseconds()
	resumed := firstPoll || r.lastPollFailed
	if r.lastPollFailed {
		r.Admin.lastPollOK, r.User.lastPollOK = false, false
	}

	// Reset the state of the poll. It counts as failed until both feeds have been read.
	r.now, r.oldest = now, oldest
	r.clientsListed = false
	r.lastPollFailed = true
	r.hasPostponed = false
	r.allInvalidUntil = max(r.allInvalidUntil, oldest)
	r.searcher.forget(oldest)
	r.ages.forget(oldest)
	if r.Gap.To < oldest {
		r.Gap = gap{}
	}

	// Check that the realm saves the needed events. A period in which it did not is recorded as a gap.
	settings := eventSettings{
		AdminEventsEnabled: new(false), AdminEventsDetailsEnabled: new(false), EventsEnabled: new(false),
		unsupportedTypes: r.settings.unsupportedTypes,
	}
	if err := r.api.get(ctx, "/events/config", &settings); err != nil {
		return err
	}
	r.settings = settings
	if !settings.saves("TOKEN_EXCHANGE") {
		r.ExchangesUnsavedAt = now
	}
	r.User.Retention = settings.EventsExpiration * 1000
	settingsErr := settings.checkNeededEventsSaved()
	if settingsErr != nil || r.Off {
		r.Gap.add(cmp.Or(r.Admin.Read, now), now, reasonEventsNotSaved)
	}
	r.Off = settingsErr != nil

	// Read the admin events.
	before := r.Admin
	events, err := r.readFeed(ctx, &r.Admin, "/admin-events?", oldest)
	if err != nil {
		return err
	}
	for _, e := range slices.Backward(events) {
		r.trackAdminEvent(e)
		// An administrator may have switched the saving of events off and on again since the last poll. The current
		// settings would not show that, so record a gap for any admin event that may have switched it off.
		route, _, _ := e.route()
		wrong := changesSettings(route) &&
			(!e.Representation.present || e.Representation.checkNeededEventsSaved() != nil)
		if wrong && before.Read != 0 && e.Time > before.Newest {
			r.Gap.add(min(e.Time, now), now, reasonEventsNotSaved)
		}
		if resumed && changesSettings(route) && e.Representation.EnabledEventTypes != nil {
			r.typesChangedAt = max(r.typesChangedAt, e.Time)
		}
		if changesSettings(route) && !e.Representation.saves("TOKEN_EXCHANGE") {
			r.ExchangesUnsavedAt = max(r.ExchangesUnsavedAt, min(e.Time, now))
		}
	}
	maps.DeleteFunc(r.userCreatedAt, func(_ string, at int64) bool { return now-at > signUpWindow.Milliseconds() })
	if firstPoll {
		r.listClients(ctx)
	}

	// Read the user events, of those types that Keycloak knows and saves.
	r.probeTypes(ctx, resumed)
	unsaved := func(name string) bool { return !r.settings.saves(name) || r.settings.isUnsupported(name) }
	types := slices.DeleteFunc(slices.Concat(requiredEventTypes, defaultEventTypes, optionalEventTypes), unsaved)
	if len(types) > 0 {
		_, err = r.readFeed(ctx, &r.User, "/events?type="+strings.Join(types, "&type=")+"&", oldest)
	}
	r.lastPollFailed = err != nil
	return cmp.Or(err, settingsErr)
}

// readFeed returns the new events of a feed, and adds them to r.pending. It sorts that queue newest first, so that new
// events do not wait for a backlog. It records a gap if events were lost.
func (r *realm) readFeed(ctx context.Context, f *feed, query string, oldest int64) ([]*realmEvent, error) {
	from := f.Read
	events, lost, err := f.read(ctx, r.api, query, oldest, r.now)
	if lost {
		r.Gap.add(from, r.now, reasonEventsDeleted)
		r.incompleteUntil = max(r.incompleteUntil, r.now)
	}
	if len(events) > 0 {
		r.pending = slices.Concat(events, r.pending)
		slices.SortStableFunc(r.pending, func(a, b *realmEvent) int { return cmp.Compare(b.Time, a.Time) })
	}
	return events, err
}

func changesSettings(route string) bool {
	return route == "UPDATE REALM " || route == "UPDATE REALM events/config"
}

// trackAdminEvent records the new users, client names and settings changes that an admin event reports, and annotates
// the event with what earlier ones have reported. It must be called for the oldest event first.
func (r *realm) trackAdminEvent(e *realmEvent) {
	sent := &e.Representation
	switch route, id, _ := e.route(); {
	case route == "CREATE USER users/*":
		r.userCreatedAt[id] = e.Time
	case strings.Contains(route, "users/*") && e.Time-r.userCreatedAt[id] <= signUpWindow.Milliseconds():
		e.userCreatedAt = r.userCreatedAt[id]
	case changesSettings(route):
		r.incompleteUntil = max(r.incompleteUntil, e.Time)
		if sent.sessionLimits != (sessionLimits{}) {
			r.ages.changedAt = max(r.ages.changedAt, e.Time)
		}
	case e.ResourceType == "COMPONENT": // the changed component may be a signing key
		r.refetchKeys()
	case strings.HasSuffix(route, " clients/*") && (e.ResourceType == "CLIENT" || e.ResourceType == "REALM"):
		e.client = cmp.Or(sent.ClientID, r.Clients[id])
		if former := r.Clients[id]; former != e.client {
			e.formerClient = former
		}
		if e.OperationType == "DELETE" {
			delete(r.Clients, id)
		} else if e.client != "" {
			r.Clients[id] = e.client
		}
	}
}

// maxEventsPerRound is the most events that are applied between two polls.
const maxEventsPerRound = 500

// revokeFunc revokes the targets of an event, and gets the error from resolving it. If it returns false, the event is
// retried after the next poll.
type revokeFunc func([]target, error) bool

// apply passes up to maxEventsPerRound pending events to [realm.applyEvent]. more is true if further events are ready,
// so that the caller should not pause.
func (r *realm) apply(ctx context.Context, revoke revokeFunc) (more bool) {
	round := slices.Clone(r.pending[:min(len(r.pending), maxEventsPerRound)])
	clear(r.pending[:len(round)]) // otherwise the queue's array would keep these events from being collected
	r.pending = r.pending[len(round):]
	later := len(r.pending)

	for _, e := range round {
		r.applyEvent(ctx, e, revoke)
	}
	return later > 0 && len(r.pending) == later
}

// applyEvent resolves an event and revokes its targets. If that is not possible yet, the event goes to the searcher, or
// back to r.pending.
func (r *realm) applyEvent(ctx context.Context, e *realmEvent, revoke revokeFunc) {
	list, err := r.resolveTargets(ctx, e)
	if errors.Is(err, errSearching) {
		r.searcher.add(e, r.now)
		return
	}

	e.failedAtOnce = e.failedAtOnce || errors.Is(err, errLookupFailed) && !e.timedOut
	e.searchState = searchState{} // a retry needs fresh results
	early := errors.Is(err, errTooEarly)
	retry := early || errors.Is(err, errNotWritten) || ctx.Err() != nil
	if retry || (len(list) > 0 || err != nil) && !revoke(list, err) {
		r.pending = append(r.pending, e)
		r.hasPostponed = r.hasPostponed || early
		return
	}

	// A target with only a time revokes all older tokens of the realm. Events that were lost before that time no longer
	// matter, so their gap can be forgotten.
	if at := slices.IndexFunc(list, func(t target) bool { return t == target{until: t.until} }); at >= 0 {
		r.allInvalidUntil = max(r.allInvalidUntil, list[at].until+999)
		if r.allInvalidUntil >= r.Gap.To {
			r.Gap = gap{}
		}
	}
}

// pause waits for d until the next poll. Meanwhile it runs searches, and applies their events. It ends sooner once an
// event is postponed, unless searches are queued: they begin only here.
func (r *realm) pause(ctx context.Context, d time.Duration, revoke revokeFunc) {
	over := time.After(d)
	var postponed <-chan time.Time
	due := false
	for {
		r.searcher.start(ctx, r.api, r.now)
		if due && !r.searcher.hasBacklog() {
			return
		}
		if r.hasPostponed && !r.lastPollFailed && postponed == nil {
			postponed = time.After(pauseAfterPostponing)
		}

		select {
		case s := <-r.searcher.finished:
			for _, e := range r.searcher.finish(s, r.now, r.lastPollFailed) {
				r.applyEvent(ctx, e, revoke)
			}
		case <-over:
			return
		case <-postponed:
			due = true
		case <-ctx.Done():
			return
		}
	}
}

// status returns the realm's status after a poll, for the node's health conditions.
func (r *realm) status() sourceStatus {
	behind := !r.lastPollFailed && r.searcher.isBehind(r.allInvalidUntil, r.now) // an outage has its own condition
	return sourceStatus{
		gap: r.Gap, unsavedTypes: r.settings.unsavedTypes(),
		oldKeycloak:   r.settings.isUnsupported(sessionDeletedEvent) && !r.lastPollFailed,
		loginsMissing: r.lastUnresolvedAt > r.allInvalidUntil,
		slowSearch:    behind || r.searcher.isSlow(r.allInvalidUntil),
		oldSessions:   r.ages.oldRecords > 0 && r.ages.limits == sessionLimits{},
	}
}
