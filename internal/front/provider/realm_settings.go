package provider

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// eventSettings says which events a realm saves. In an update, nil means unchanged.
type eventSettings struct {
	AdminEventsEnabled, AdminEventsDetailsEnabled, EventsEnabled *bool

	EnabledEventTypes []string // if empty, Keycloak's default types are saved
	EventsExpiration  int64    // how many seconds user events are kept; 0 means forever

	unsupportedTypes []string // the event types that this version of Keycloak does not know; see [realm.probeTypes]
}

func (s *eventSettings) isUnsupported(userEvent string) bool {
	return slices.Contains(s.unsupportedTypes, userEvent)
}

func (s *eventSettings) saves(userEvent string) bool {
	byDefault := len(s.EnabledEventTypes) == 0 && !slices.Contains(optionalEventTypes, userEvent)
	return !isFalse(s.EventsEnabled) && (byDefault || slices.Contains(s.EnabledEventTypes, userEvent))
}

var (
	errAdminEventsOff = errors.New("switch on Save events and Include representation in the Admin events settings")
	errUserEventsOff  = errors.New("switch on Save events in the User events settings")
)

// checkNeededEventsSaved returns an error if the realm does not save all events that are needed. That would otherwise
// look like a realm in which nothing happens.
func (s *eventSettings) checkNeededEventsSaved() error {
	missing := slices.DeleteFunc(slices.Clone(requiredEventTypes), s.saves)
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

// unsavedTypes lists the useful, but not required, types of user events that Keycloak knows and the realm does not
// save.
func (s *eventSettings) unsavedTypes() string {
	types := slices.DeleteFunc(slices.Concat(defaultEventTypes, optionalEventTypes, lookupEventTypes), s.isUnsupported)
	return strings.Join(slices.DeleteFunc(types, s.saves), ", ")
}

// probeTypes finds out which of newerEventTypes this Keycloak does not support. It has to query each one, because a
// realm's settings can list an unsupported type. Keycloak logs a failed query as an error, so probes are rare. They run
// if resumed is true, which means the first poll or the one after a failure. They also run once per maxEventDelay while
// the settings list an unsupported type.
func (r *realm) probeTypes(ctx context.Context, resumed bool) {
	if !resumed && (!eventDelayPassed(r.typesProbedAt, r.now) ||
		!slices.ContainsFunc(r.settings.unsupportedTypes, r.settings.saves)) {
		return
	}

	var lacking []string
	for _, name := range newerEventTypes {
		// A date in the future keeps the query cheap. Keycloak answers an unknown type with 500, but any error status
		// counts, because a proxy may change it.
		err := r.api.get(ctx, "/events?max=1&dateFrom=2999-01-01&type="+name, new([]struct{}))
		if errors.As(err, new(statusError)) {
			lacking = append(lacking, name)
		} else if r.settings.isUnsupported(name) { // the type has become available, so read its past events too
			r.User.rewind()
		}
	}
	r.settings.unsupportedTypes = lacking
	r.typesProbedAt = r.now
}
