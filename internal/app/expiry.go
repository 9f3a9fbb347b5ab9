package app

import (
	"context"
	"fmt"
	"time"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/shared/health"
)

// expiryConditions reports the certificates and tokens that expire within [access.EndsSoon].
func (a *agent) expiryConditions(l *health.List, now time.Time) {
	add := func(kind *health.Kind, what string, end time.Time) {
		when := fmt.Sprintf("expires in %d days", end.Sub(now)/(24*time.Hour))
		switch left := end.Sub(now); {
		case left <= 0:
			when = "has expired"
		case left < 48*time.Hour:
			when = fmt.Sprintf("expires within %d hours", 24*(1+left/(24*time.Hour)))
		}
		l.Add(kind.New().About(what, "%s %s, at %s", what, when, end.UTC().Format(time.RFC3339)))
	}

	if a.cfg.TLS.Cert != "" && a.tls.NotAfter().Sub(now) <= access.EndsSoon {
		add(health.CertificateEnding, "the node's TLS certificate or its CA", a.tls.NotAfter())
	}
	for id, end := range a.edge.Guard.Ending() {
		add(health.CredentialEnding, fmt.Sprintf("the token or certificate of %s (%s)", id.Name, id.Role), end)
	}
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
