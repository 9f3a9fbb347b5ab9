package access

import (
	"sync"
	"time"

	"github.com/revokd/revokd/internal/shared/pki"
)

// EndsSoon is how long before the expiry of a certificate or token the warnings begin.
const EndsSoon = 30 * 24 * time.Hour

// The metrics show client credentials that expire within EndsSoon, if the client has called within seenLately.
const (
	seenLately = time.Hour
	maxEndings = 64
)

// endings tracks the client certificates and tokens that expire soon. An entry is dropped once its credential has not
// been used for seenLately.
type endings struct {
	mu   sync.Mutex
	seen map[pki.Identity]ending
}

// ending holds when a credential expires, and when it was last used.
type ending struct{ end, seen time.Time }

// saw records that a credential which expires at end was used now.
func (e *endings) saw(id pki.Identity, end, now time.Time) {
	if id.Role == pki.RoleNode || end.IsZero() || end.Sub(now) > EndsSoon {
		return
	}
	id.Cluster = "" // bearer tokens have no cluster, and the metrics are labeled only by name and role

	e.mu.Lock()
	defer e.mu.Unlock()
	if _, known := e.seen[id]; !known && len(e.seen) >= maxEndings {
		return
	}
	if e.seen == nil {
		e.seen = map[pki.Identity]ending{}
	}
	e.seen[id] = ending{end, now}
}

func (e *endings) reset() {
	e.mu.Lock()
	defer e.mu.Unlock()
	clear(e.seen)
}

// EndingCertificates returns the expiry times of the recently used client certificates and tokens that expire soon.
func (g *Guard) EndingCertificates() map[pki.Identity]time.Time {
	e, now := &g.endings, g.cfg.Now()
	e.mu.Lock()
	defer e.mu.Unlock()

	list := map[pki.Identity]time.Time{}
	for id, c := range e.seen {
		if now.Sub(c.seen) > seenLately {
			delete(e.seen, id)
			continue
		}
		list[id] = c.end
	}
	return list
}

// Ending is like [Guard.EndingCertificates], and adds the tokens that expire soon whether or not they are in use. It
// leaves out an unused token that has a successor with the same name.
func (g *Guard) Ending() map[pki.Identity]time.Time {
	list, now := g.EndingCertificates(), g.cfg.Now()

	// For each name, find the token that expires last.
	last := map[string]*Caller{}
	if known := g.Credentials(); known != nil {
		for i := range known.tokens {
			c := &known.tokens[i].caller
			if other := last[c.Name]; !c.derived && (other == nil || c.Expires.After(other.Expires)) {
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
