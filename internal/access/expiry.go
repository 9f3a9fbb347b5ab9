package access

import (
	"sync"
	"time"

	"github.com/revokd/revokd/internal/shared/pki"
)

// EndsSoon is how long before the expiry of a certificate or token the warnings begin.
const EndsSoon = 30 * 24 * time.Hour

// The metrics show client credentials that expire within EndsSoon, if the client has called within recentUseWindow.
const (
	recentUseWindow       = time.Hour
	maxTrackedCredentials = 64 // the most credentials that are tracked at a time
)

// expiryTracker tracks the client certificates and tokens that expire soon. An entry is dropped once its credential has
// not been used for recentUseWindow.
type expiryTracker struct {
	mu         sync.Mutex
	byIdentity map[pki.Identity]expiringCredential
}

// expiringCredential holds when a credential expires, and when it was last used.
type expiringCredential struct{ expires, lastUsed time.Time }

// recordUse records that the credential id, which expires at end, was used now. It ignores nodes, and credentials that
// do not expire within EndsSoon.
func (e *expiryTracker) recordUse(id pki.Identity, end, now time.Time) {
	if id.Role == pki.RoleNode || end.IsZero() || end.Sub(now) > EndsSoon {
		return
	}
	id.Cluster = "" // bearer tokens have no cluster, and the metrics are labeled only by name and role

	e.mu.Lock()
	defer e.mu.Unlock()
	if _, known := e.byIdentity[id]; !known && len(e.byIdentity) >= maxTrackedCredentials {
		return
	}
	if e.byIdentity == nil {
		e.byIdentity = map[pki.Identity]expiringCredential{}
	}
	e.byIdentity[id] = expiringCredential{end, now}
}

func (e *expiryTracker) reset() {
	e.mu.Lock()
	defer e.mu.Unlock()
	clear(e.byIdentity)
}

// EndingCertificates returns the expiry times of the recently used client certificates and tokens that expire soon.
func (g *Guard) EndingCertificates() map[pki.Identity]time.Time {
	e := &g.expiringCredentials
	now := g.cfg.Now()
	e.mu.Lock()
	defer e.mu.Unlock()

	list := map[pki.Identity]time.Time{}
	for id, c := range e.byIdentity {
		if now.Sub(c.lastUsed) > recentUseWindow {
			delete(e.byIdentity, id)
			continue
		}
		list[id] = c.expires
	}
	return list
}

// Ending is like [Guard.EndingCertificates], but also lists unused bearer tokens that expire soon. An unused token is
// left out if it has been replaced, that is, if another token with the same name expires later.
func (g *Guard) Ending() map[pki.Identity]time.Time {
	list := g.EndingCertificates()
	now := g.cfg.Now()

	// For each name, find the token that expires last.
	last := map[string]*Caller{}
	if known := g.Credentials(); known != nil {
		for i := range known.tokens {
			c := &known.tokens[i].caller
			if other := last[c.Name]; !c.fromClusterSecret && (other == nil || c.Expires.After(other.Expires)) {
				last[c.Name] = c
			}
		}
	}

	for _, c := range last {
		id := pki.Identity{Role: c.Role, Name: c.Name}
		if _, used := list[id]; !used && !c.expired(now) && c.Expires.Sub(now) <= EndsSoon {
			list[id] = c.Expires
		}
	}
	return list
}
