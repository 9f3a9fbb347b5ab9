package provider

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/token"
)

// The pauses between two polls of a realm.
const (
	pollEvery    = 2 * time.Second
	afterFailure = 10 * time.Second
)

// watched is what makes a realm another one when the issuers file is read again.
type watched struct {
	issuer  string
	account token.Keycloak
}

// Run reads the admin events of Keycloak until ctx ends. It begins when ready returns true.
func (f *Front) Run(ctx context.Context, ready func() bool) {
	var running sync.WaitGroup
	defer running.Wait()
	stops := map[watched]context.CancelFunc{}
	for ; ctx.Err() == nil; pause(ctx, pollEvery/4) {
		wanted := map[watched]bool{}
		for _, i := range f.checker.IssuerSettings() {
			if i.Keycloak == nil {
				continue
			}
			w := watched{i.Name, *i.Keycloak}
			if wanted[w] = true; stops[w] == nil && ready() {
				watching, stop := context.WithCancel(ctx)
				stops[w] = stop
				running.Go(func() { f.watch(watching, i) })
			}
		}
		for w, stop := range stops {
			if !wanted[w] {
				stop()
				delete(stops, w)
			}
		}
	}
}

func (f *Front) watch(ctx context.Context, i *token.Issuer) {
	defer f.forget(i.Name)
	now, _ := f.checker.Clocks()
	r := newRealm(i, now-(f.checker.Policy().Settings(i.Name).MaxTokenLifetime+maxAge).Milliseconds())
	for ctx.Err() == nil {
		now, _ = f.checker.Clocks()
		err := r.poll(ctx, now, func(e adminEvent) bool { return ctx.Err() == nil && f.applyAdminEvent(ctx, i, e) })
		if ctx.Err() != nil {
			return
		}
		if f.read(i.Name, err); err != nil {
			pause(ctx, afterFailure)
		} else {
			pause(ctx, pollEvery)
		}
	}
}

// applyAdminEvent returns false if another try may do more.
func (f *Front) applyAdminEvent(ctx context.Context, i *token.Issuer, e adminEvent) bool {
	l, err := f.checker.ReadEvent(i, func(p *revocation.Policy, now int64) (service.Logout, error) {
		return e.logout(i.Name, p, now)
	})
	if err == nil && len(l.Orders) > 0 {
		// Like a stranger's, a repeat gets no line in the audit: every node reads the event, and again after a start.
		by := service.Call{Caller: access.Issuer(i.Name), Stranger: true, Method: "keycloak-events"}
		err = f.applyLogout(ctx, by, l, http.Header{})
	}
	if err == nil || ctx.Err() != nil {
		return err == nil
	}
	f.refused(err)
	status, _ := classify(err)
	return status != http.StatusServiceUnavailable
}

func pause(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}
