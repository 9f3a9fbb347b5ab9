package provider

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/revokd/revokd/token"
)

// realm polls the admin events and the user events of one Keycloak realm. After a start, every node reads all events
// that can affect an unexpired token: applying one twice is harmless. A realm belongs to one goroutine.
type realm struct {
	realmState
	issuer      *token.Issuer
	api         *adminAPI
	refetchKeys func()

	settings   eventSettings
	failing    bool             // the last poll could not read everything
	pending    []*realmEvent    // read and not yet applied
	created    map[string]int64 // when new users were created, by id
	incomplete int64            // user events up to this time may have been deleted, or not saved

	// These hold for one poll.
	now     int64
	listed  bool                    // the clients have been asked for
	listErr error                   // of that request
	byType  map[string][]realmEvent // see [realm.latest]
}

func newRealm(i *token.Issuer, s realmState) *realm {
	if s.Clients == nil {
		s.Clients = map[string]string{}
	}
	return &realm{realmState: s, issuer: i, api: newAdminAPI(i), created: map[string]int64{}}
}

// eventSettings says which events a realm saves. In an update, nil means unchanged.
type eventSettings struct {
	AdminEventsEnabled, AdminEventsDetailsEnabled, EventsEnabled *bool
	EnabledEventTypes                                            []string // empty: Keycloak's defaults
	EventsExpiration                                             int64    // of user events, in seconds; 0: never
}

func (s *eventSettings) saves(userEvent string) bool {
	byDefault := len(s.EnabledEventTypes) == 0 && !slices.Contains(optionalTypes, userEvent)
	return !isFalse(s.EventsEnabled) && (byDefault || slices.Contains(s.EnabledEventTypes, userEvent))
}

var (
	errAdminEventsOff = errors.New("switch on Save events and Include representation in the Admin events settings")
	errUserEventsOff  = errors.New("switch on Save events in the User events settings")
)

// check returns an error if the realm does not save all events that are needed. That would otherwise look like a realm
// in which nothing happens.
func (s *eventSettings) check() error {
	missing := slices.DeleteFunc(slices.Clone(neededTypes), s.saves)
	switch {
	case isFalse(s.AdminEventsEnabled), isFalse(s.AdminEventsDetailsEnabled):
		return errAdminEventsOff
	case isFalse(s.EventsEnabled):
		return errUserEventsOff
	case len(missing) > 0:
		return fmt.Errorf("add these saved types in the User events settings: %s", strings.Join(missing, ", "))
	}
	return nil
}

// unsaved returns the other types of user events that are of use, and that the realm does not save.
func (s *eventSettings) unsaved() string {
	return strings.Join(slices.DeleteFunc(slices.Concat(usualTypes, optionalTypes, lookupTypes), s.saves), ", ")
}

// poll queues the new events that may concern a token of this lifetime. An error means that events are being missed.
func (r *realm) poll(ctx context.Context, now int64, lifetime time.Duration) error {
	started, oldest := r.Admin.seen == nil, now-lifetime.Milliseconds()
	if r.failing {
		r.Admin.following, r.User.following = false, false
	}
	r.now, r.listed, r.byType, r.failing = now, false, map[string][]realmEvent{}, true
	if r.Gap.To < oldest {
		r.Gap = gap{}
	}
	settings := eventSettings{
		AdminEventsEnabled: new(false), AdminEventsDetailsEnabled: new(false), EventsEnabled: new(false),
	}
	if err := r.api.get(ctx, "/events/config", &settings); err != nil {
		return err
	}
	r.settings, r.User.Retention = settings, settings.EventsExpiration*1000
	off := settings.check()
	if off != nil || r.Off {
		r.Gap.add(cmp.Or(r.Admin.Read, now), now, gapOff)
	}
	r.Off = off != nil

	before := r.Admin
	events, err := r.readFeed(ctx, &r.Admin, "/admin-events?", oldest)
	if err != nil {
		return err
	}
	for _, e := range slices.Backward(events) {
		r.remember(e)
		// The settings may be right again, and have been wrong between two polls or while the node was down.
		route, _, _ := e.route()
		wrong := changesSettings(route) && (!e.Representation.saved || e.Representation.check() != nil)
		if wrong && before.Read != 0 && e.Time > before.Newest {
			r.Gap.add(min(e.Time, now), now, gapOff)
		}
	}
	maps.DeleteFunc(r.created, func(_ string, at int64) bool { return now-at > newUser.Milliseconds() })
	if started {
		r.listClients(ctx)
	}

	// Ask only for types that the realm lists: an earlier release of Keycloak refuses one that it does not know.
	unsaved := func(name string) bool { return !settings.saves(name) }
	if types := slices.DeleteFunc(slices.Concat(neededTypes, usualTypes, optionalTypes), unsaved); len(types) > 0 {
		_, err = r.readFeed(ctx, &r.User, "/events?type="+strings.Join(types, "&type=")+"&", oldest)
	}
	r.failing = err != nil
	return cmp.Or(err, off)
}

// readFeed puts the new events of a feed at the head of the queue, so that they do not wait for a backlog.
func (r *realm) readFeed(ctx context.Context, f *feed, query string, oldest int64) ([]*realmEvent, error) {
	from := f.Read
	events, lost, err := f.read(ctx, r.api, query, oldest, r.now)
	if lost {
		r.Gap.add(from, r.now, gapDeleted)
		r.incomplete = max(r.incomplete, r.now)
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

// remember notes what an admin event says about later ones, and adds to it what earlier ones have said. It must see
// the events oldest first.
func (r *realm) remember(e *realmEvent) {
	sent := &e.Representation
	switch route, id, _ := e.route(); {
	case route == "CREATE USER users/*":
		r.created[id] = e.Time
	case strings.Contains(route, "users/*") && e.Time-r.created[id] <= newUser.Milliseconds():
		e.created = r.created[id]
	case changesSettings(route):
		r.incomplete = max(r.incomplete, e.Time)
	case e.ResourceType == "COMPONENT": // it may be a signing key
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

// maxRound is the most events that are applied between two polls.
const maxRound = 500

// apply passes the targets of pending events to revoke, with the error of [realm.targets]. If revoke returns false,
// the event stays pending. apply reports whether it should be called again without a pause.
func (r *realm) apply(ctx context.Context, revoke func([]target, error) bool) (more bool) {
	round := r.pending[:min(len(r.pending), maxRound)]
	r.pending = r.pending[len(round):]
	more = len(r.pending) > 0
	for _, e := range round {
		list, err := r.targets(ctx, e)
		if ctx.Err() != nil || (len(list) > 0 || err != nil) && !revoke(list, err) {
			r.pending, more = append(r.pending, e), false
			continue
		}
		// A cutoff for the whole realm also ends the tokens that lost events would have ended.
		closes := func(t target) bool { return t == target{until: t.until} && t.until+999 >= r.Gap.To }
		if slices.ContainsFunc(list, closes) {
			r.Gap = gap{}
		}
	}
	clear(round) // lets go of the events, which share an array with the rest of the queue
	return more
}
