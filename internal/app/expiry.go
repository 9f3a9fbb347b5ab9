package app

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/shared/clock"
)

const expiryEvery = 10 * time.Second

// expiring describes the certificates and tokens that expire within [access.EndsSoon]. A description has the days that
// are left, so it changes once a day.
func (a *agent) expiring(now time.Time) (list []string) {
	add := func(what string, end time.Time, remedy string) {
		when := fmt.Sprintf("expires in %d days", end.Sub(now)/(24*time.Hour))
		switch left := end.Sub(now); {
		case left <= 0:
			when = "has expired"
		case left < 48*time.Hour:
			when = fmt.Sprintf("expires within %d hours", 24*(1+left/(24*time.Hour)))
		}
		list = append(list, fmt.Sprintf("%s %s, at %s: %s", what, when, end.UTC().Format(time.RFC3339), remedy))
	}
	if a.cfg.TLS.Cert != "" && a.tls.NotAfter().Sub(now) <= access.EndsSoon {
		add("the node's TLS certificate or its CA", a.tls.NotAfter(), "after that nobody can connect (revokd ca renew)")
	}
	for id, end := range a.edge.Guard.Ending() {
		add(fmt.Sprintf("the token or certificate of %s (%s)", id.Name, id.Role), end,
			"renew it with revokd ca renew, or revokd credentials new")
	}
	slices.Sort(list)
	return list
}

// logExpiring logs the results of [agent.expiring] that are not in warned, and returns the value for the next call.
func (a *agent) logExpiring(warned map[string]bool) map[string]bool {
	now := map[string]bool{}
	for _, text := range a.expiring(clock.System().Now()) {
		if !warned[text] {
			a.cfg.Logger.Warn("a credential is about to expire", "detail", text)
		}
		now[text] = true
	}
	return now
}

// watchExpiry logs what expires soon, until ctx ends.
func (a *agent) watchExpiry(ctx context.Context) {
	for warned := a.logExpiring(nil); sleep(ctx, expiryEvery); {
		warned = a.logExpiring(warned)
	}
}

// accessNotes adds the warnings about certificates, tokens, names and files to the status.
func (a *agent) accessNotes(add func(kind, format string, args ...any)) {
	for _, text := range a.expiring(clock.System().Now()) {
		add("expiry", "%s", text)
	}
	for _, text := range a.nearNames() {
		add("settings", "%s", text)
	}
	a.files.notes(add)
}

// sleep waits for d. It returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}
