package replication

import (
	"maps"
	"time"
)

// A lease lapses if it runs out without a release. The processes of one credential are one application, and end in the
// same way. So after a lapse all of them get short leases, and the next lapses cost little.
//
// A node tells the other nodes. A sidecar tells the sidecars with its own credential, by way of the nodes, whose own
// leases do not change for that.

const (
	// lapseFor is how long a lapse counts.
	lapseFor = 10 * time.Minute
	// A granter passes the lapses of a credential on once in tellEvery.
	tellEvery = time.Minute
	// maxCredentialBytes is the longest name of a credential that is passed on.
	maxCredentialBytes = 1 << 10
)

// lapse has the lapses of one credential.
type lapse struct {
	until      time.Duration
	youngUntil time.Duration // like until, for the processes that were young
	tellAt     time.Duration // the earliest time at which the next lapse is passed on
	last       *process      // nil if another granter has seen it
}

// lapseNews is the content of frameLapse.
type lapseNews struct {
	credential string
	young      bool
	// If atSidecar is true, the credential is one of libraries, and sidecars is that of their sidecars.
	atSidecar bool
	sidecars  string
}

// noteLapse notes that the lease of p has run out.
func (r *Replica) noteLapse(p *process) {
	g, now := &r.grants, r.steady()
	news := lapseNews{credential: p.credential, young: p.isYoung()}
	l := g.lapses[p.credential]
	if now >= l.tellAt || news.young && now >= l.youngUntil {
		l.tellAt = now + tellEvery
		r.sendLapse(r.nodePeers, news)
	}
	l.last = p
	r.takeLapse(l, news)
}

// takeLapse stores l, with the news added.
func (r *Replica) takeLapse(l lapse, news lapseNews) {
	now := r.steady()
	isFirst := now >= l.until
	l.until = now + lapseFor
	if news.young {
		l.youngUntil = l.until
	}
	r.grants.lapses[news.credential] = l
	if isFirst { // a crowd must not get even one round of short leases
		r.countAtRisk()
	}
}

func (r *Replica) sendLapse(to []*peer, news lapseNews) {
	if max(len(news.credential), len(news.sidecars)) > maxCredentialBytes {
		return
	}
	for _, p := range to {
		if p.gotHello {
			r.queueFrame(p, frameLapse, func(w *writer) {
				w.string(news.credential)
				w.flag(news.young)
				w.flag(news.atSidecar)
				w.string(news.sidecars)
			})
		}
	}
}

func (r *Replica) receiveLapse(p *peer, f *reader) {
	g := &r.grants
	news := lapseNews{f.string(maxCredentialBytes), f.flag(), f.flag(), f.string(maxCredentialBytes)}
	switch {
	case f.err != nil, len(g.lapses)+len(g.relayAt) >= maxHolders:
	case p.client: // it speaks only for the sidecars with its own credential
		news.atSidecar, news.sidecars = true, p.credential
		if r.relayLapse(news) {
			r.sendLapse(r.nodePeers, news)
		}
	case news.atSidecar && !r.cfg.Client:
		r.relayLapse(news)
	default:
		l := g.lapses[news.credential]
		if r.steady() >= l.tellAt { // its lapse is not the recent one
			l.last = nil
		}
		r.takeLapse(l, news)
	}
}

// relayLapse tells the sidecars that the news is for, unless they have had some recently.
func (r *Replica) relayLapse(news lapseNews) (told bool) {
	g, now := &r.grants, r.steady()
	if now < g.relayAt[news.sidecars] {
		return false
	}
	g.relayAt[news.sidecars] = now + tellEvery
	for _, p := range r.clientPeers.visit() {
		if p.credential == news.sidecars {
			r.sendLapse([]*peer{p}, news)
		}
	}
	return true
}

// sweepLapses forgets those that count no longer.
func (g *grants) sweepLapses(now time.Duration) {
	maps.DeleteFunc(g.lapses, func(_ string, l lapse) bool { return now >= l.until })
	maps.DeleteFunc(g.relayAt, func(_ string, at time.Duration) bool { return now >= at })
}
