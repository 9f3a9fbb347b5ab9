package access

import (
	"sync"
	"time"

	"github.com/revokd/revokd/internal/pki"
)

// The metrics show credentials of clients that end within endsSoon, if the client has called within seenLately.
const (
	endsSoon   = 30 * 24 * time.Hour
	seenLately = time.Hour
	maxEndings = 64
)

// endings has client certificates that end soon. A client is forgotten when it stops calling or has a new certificate.
type endings struct {
	mu   sync.Mutex
	seen map[pki.Identity]ending
}

type ending struct{ end, seen time.Time }

// saw notes the certificate or the token of a caller.
func (e *endings) saw(id pki.Identity, end, now time.Time) {
	if id.Role == pki.RoleNode || end.Sub(now) > endsSoon {
		return
	}
	id.Cluster = "" // a token has none, and the metrics have one series for a name and a role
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

// EndingCertificates returns the ends of the client certificates and tokens that end soon and were shown lately.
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
