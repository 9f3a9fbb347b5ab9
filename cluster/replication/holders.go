package replication

import (
	"maps"
	"slices"
	"time"
)

// Holder describes a node, client or library that asks this replica for leases, or did so recently.
type Holder struct {
	Peer PeerID // its latest session, which may have ended; 0 for a library
	Node bool
	// A library may have no name, and a node has neither a credential nor an address.
	Name, Credential, Address string

	Term   Term          // the latest that has been chosen for it
	Left   time.Duration // of its lease; 0 if that has ended
	Delays Delays
	// SinceDelay is the time since the last of Delays, if there is one.
	SinceDelay time.Duration
}

// Delays says how a holder has delayed writes by [SlowConfirmation] or more.
type Delays struct {
	Count   uint64 // how often; the writes that wait together count once
	Expired uint64 // how often it has not confirmed at all
	Longest time.Duration
}

// Kind returns "node", "replica" or "library".
func (h Holder) Kind() string {
	switch {
	case h.Node:
		return "node"
	case h.Peer != 0:
		return "replica"
	}
	return "library"
}

// Holders describes the holder of each present or recent lease, as of the last step.
func (r *Replica) Holders() (list []Holder) {
	for _, h := range slices.Concat(r.grants.list[:]...) {
		list = append(list, h.describe(r.steady()))
	}
	return list
}

// Followers describes the clients and libraries that hold a lease, or keep asking for one that is withheld.
func (r *Replica) Followers() (list []Holder) {
	now := r.steady()
	for _, p := range r.grants.processes.list {
		s := p.describe(now)
		if s.Left > 0 || s.Term.Length == 0 && p.isActive(now) {
			list = append(list, s)
		}
	}
	return list
}

// LastExpired returns the holder whose lease a write has last waited out, and [Stats.ExpiredLeases].
func (r *Replica) LastExpired() (Holder, uint64) { return r.grants.lastExpired, r.stats.ExpiredLeases }

// Lapse says that a lease of a credential has run out, so that its processes get [LimitExpired].
type Lapse struct {
	Credential string
	Since      time.Duration // the time since the latest one
	// Name and Address are those of the last process whose lease has run out here. They are empty if this replica has
	// only been told.
	Name, Address string
}

// Lapses returns those that count, by credential.
func (r *Replica) Lapses() (list []Lapse) {
	for _, name := range slices.Sorted(maps.Keys(r.grants.lapses)) {
		l := r.grants.lapses[name]
		s := Lapse{Credential: name, Since: r.steady() - (l.until - lapseFor)}
		if l.last != nil {
			s.Name, s.Address = l.last.name, l.last.address
		}
		if s.Since < lapseFor {
			list = append(list, s)
		}
	}
	return list
}

func (p *process) describe(now time.Duration) Holder {
	s := Holder{Peer: p.peer, Name: p.name, Credential: p.credential, Address: p.address, Term: p.term}
	if p.holder != nil {
		s.Left = p.holder.left(now)
	}
	return s
}

func (h *holder) describe(now time.Duration) (s Holder) {
	if h.tier == beside {
		s = Holder{Peer: h.peer.id, Node: true, Name: h.peer.name, Term: fullTerm}
	} else {
		s = h.process.describe(now)
	}
	s.Left, s.Delays, s.SinceDelay = h.left(now), h.delays, now-h.delayedAt
	return s
}

func (h *holder) left(now time.Duration) time.Duration {
	if h.holds(now) {
		return h.until - now
	}
	return 0
}
