package replication

import "time"

// Every write waits for every holder, so the length of a lease is what a sick process costs all others. A shorter one,
// or none, is always safe: a check without a lease asks a quorum.

const (
	// shortLease keeps a write under a second, and leaves a healthy holder time for two more tries.
	shortLease       = 600 * time.Millisecond
	renewalsPerLease = 3
	// A granter has a budget of renewals a second. A full lease takes about one. Short leases share the rest, which is
	// at least minRenewals, and so get longer with the number of holders.
	maxRenewals, minRenewals = 1000, 100
	// A lease outlasts this many round trips of its holder.
	tripsPerLease = 4
	// A library's count as at most maxLibraryTrip, because it may only be slow to poll.
	maxLibraryTrip = 200 * time.Millisecond

	// The debts from which a process gets a short lease, and none. One pause, however long, does not reach the second.
	shortDebt    = 500 * time.Millisecond
	withheldDebt = 3 * time.Second
)

// Limit says why a lease is short or withheld.
type Limit uint8

// The limits. Their numbers are part of the protocol.
const (
	Unlimited    Limit = iota
	LimitExpired       // a lease of the same credential has run out
	LimitLate          // the process keeps being late
	LimitNew           // it has just started, and others with its credential have ended at that age
	LimitCrowded       // the granter knows too many holders
	LimitSidecar       // the granter's own lease is short or withheld
	LimitFrozen        // the process asks for none: see [Config.Frozen]
)

// String returns the word by which users know the limit.
func (l Limit) String() string {
	if words := [...]string{"", "expired", "late", "new", "crowded", "sidecar", "frozen"}; int(l) < len(words) {
		return words[l]
	}
	return "other"
}

// Term is the lease that has been chosen for a process. It ends sooner if the granter's own lease does.
type Term struct {
	Length time.Duration // 0 if it is withheld
	Limit  Limit
}

var fullTerm = Term{Length: LeaseTime}

// RenewAfter returns the time between two renewals of a client that otherwise probes at the given interval.
func (t Term) RenewAfter(probeEvery time.Duration) time.Duration {
	if t.Limit == Unlimited || t.Length == 0 {
		return probeEvery
	}
	return min(probeEvery, t.Length/renewalsPerLease)
}

// chooseLease chooses the lease of a client or library. p is nil if there is no room for it.
func (r *Replica) chooseLease(p *process) Term {
	if p == nil {
		return Term{0, LimitCrowded}
	}
	s, now := &r.grants.processes, r.steady()
	lapse, debt := r.grants.lapses[p.credential], p.debtAt(now)
	trip := p.roundTrip
	if p.peer == 0 {
		trip = min(trip, maxLibraryTrip)
	}
	short := max(
		shortLease,
		tripsPerLease*(trip+s.ownDelay),
		time.Duration(s.atRisk)*renewalsPerLease*time.Second/time.Duration(max(maxRenewals-s.others, minRenewals)),
	).Truncate(time.Millisecond)

	term := fullTerm
	switch {
	case debt >= withheldDebt:
		term = Term{0, LimitLate}
	case short >= LeaseTime:
	case now < lapse.youngUntil && p.isYoung() && p.holder == nil:
		term = Term{0, LimitNew}
	case debt >= shortDebt:
		term = Term{short, LimitLate}
	case now < lapse.until:
		term = Term{short, LimitExpired}
	}
	if own := r.lease.term; own.Length < term.Length {
		return Term{own.Length, LimitSidecar}
	}
	return term
}
