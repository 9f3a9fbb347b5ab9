package replication

import (
	"slices"
	"time"
)

// A granter expects each process back by a certain time, whether or not it has a lease or a write waits. It looks when
// that time is over, and adds the delay to the debt of the process. So it counts only time in which it ran itself.

const (
	// A request is late from lateAfter on. A granter looks for late ones at most that often.
	lateAfter = SlowConfirmation
	// A debt falls by one part in debtDecay of the time that passes, so a prompt process has a lease within a minute.
	debtDecay = 50
	maxDebt   = 4200 * time.Millisecond
	// maxUsualTrip is the longest round trip that excuses a library, and with lateAfter reaches any continent.
	maxUsualTrip = 350 * time.Millisecond
	// maxProbeEvery is the longest time between two probes of a client.
	maxProbeEvery = 2 * time.Second

	// slowFor is how long a granter blames itself after it has been late, or its own lease has waned.
	slowFor = 2 * LeaseTime
	// A granter is probably overloaded if more than manyLate processes are late, or most, and more than fewLate.
	fewLate, manyLate = 3, 32
)

// processes has the clients and libraries that have recently asked for a lease.
type processes struct {
	list []*process
	byID map[processID]*process

	reviewAt, reviewedAt time.Duration // reviewAt is 0 while nobody is expected
	atRisk, others       int           // how many have a lease, with and without a reason for a short one
	ownDelay             time.Duration // the longest by which a step has been late, until slowUntil
	slowUntil            time.Duration
}

// processID outlasts the ids of leases. With its credential in it, nobody can run up the debt of another application.
type processID struct {
	credential, name string
	run              uint64 // the Config.Boot of a client, or the lease's id for a library without a name
}

// process is a client or library that asks for leases.
type process struct {
	processID
	address string
	peer    PeerID  // its latest session; 0 for a library
	leaseID uint64  // the latest that it has asked for
	holder  *holder // the latest lease that it has got, or nil
	term    Term    // the latest that has been chosen

	since, askedAt time.Duration // of its first and latest requests
	dueAt          time.Duration // of its next one; 0 if none is expected
	wasLate        bool          // the latest one was
	polls          int           // how many of a library's are being held
	roundTrip      time.Duration

	debt, chargedAt time.Duration
}

// isYoung reports whether the process has not been asking for as long as its first lease could last.
func (p *process) isYoung() bool { return p.askedAt-p.since < LeaseTime }

// isActive reports whether the process has asked recently. In an overload, that can be several leases ago.
func (p *process) isActive(now time.Duration) bool { return now-p.askedAt < forgetHolder }

// lapsesAt returns the end of the lease that the process has had since its latest request, if it has not released that.
func (p *process) lapsesAt() (time.Duration, bool) {
	if h := p.holder; h != nil && h.state == leaseActive && h.until > p.askedAt {
		return h.until, true
	}
	return 0, false
}

func (p *process) debtAt(now time.Duration) time.Duration {
	return max(0, p.debt-(now-p.chargedAt)/debtDecay)
}

func (p *process) charge(now, delay time.Duration) {
	p.debt, p.chargedAt = min(p.debtAt(now)+max(0, delay), maxDebt), now
}

// get returns a process, or nil if it is new and there is no room.
func (s *processes) get(id processID, now time.Duration) *process {
	if s.byID[id] == nil && len(s.list) < maxHolders {
		s.byID[id] = &process{processID: id, since: now, askedAt: now, term: fullTerm}
		s.list = append(s.list, s.byID[id])
	}
	return s.byID[id]
}

// arrive notes a request of the process.
func (p *process) arrive(now time.Duration, leaseID uint64) {
	p.wasLate = p.dueAt != 0 && now > p.dueAt+lateAfter
	p.leaseID, p.askedAt, p.dueAt = leaseID, now, 0
}

// expect notes when the next request of p is due, unless p is nil.
func (s *processes) expect(p *process, at time.Duration) {
	if p != nil {
		p.dueAt = at
		s.reviewBy(at + lateAfter)
	}
}

func (s *processes) reviewBy(at time.Duration) {
	at = max(at, s.reviewedAt+lateAfter)
	if s.reviewAt == 0 || at < s.reviewAt {
		s.reviewAt = at
	}
}

// libraryProcess returns the process of a library, or nil.
func (r *Replica) libraryProcess(l Library) *process {
	id := processID{credential: l.Credential, name: l.Name}
	if l.Name == "" {
		id.run = l.ID
	}
	return r.grants.processes.get(id, r.steady())
}

// notePoll notes that a library has sent its next poll, which takes it a round trip.
func (r *Replica) notePoll(l Library) {
	p, now := r.libraryProcess(l), r.steady()
	if p == nil {
		return
	}
	if trip := p.roundTrip + now - p.dueAt; p.dueAt != 0 && trip <= maxUsualTrip+lateAfter { // or else it has paused
		p.roundTrip = max(0, min(trip, p.roundTrip+lateAfter, maxUsualTrip))
	}
	if l.HadLease && p.holder == nil { // it has moved here, and is not young
		p.since = min(p.since, now-LeaseTime)
	}
	p.address, p.polls = l.Address, p.polls+1
	p.arrive(now, l.ID)
}

// noteAnswer notes that a library must poll again, unless it has already given up this poll for another.
func (r *Replica) noteAnswer(e Answered) {
	p := r.libraryProcess(e.Library)
	if p == nil {
		return
	}
	p.polls = max(0, p.polls-1)
	if p.polls == 0 {
		r.grants.processes.expect(p, r.steady()+e.Pause+p.roundTrip)
	}
}

// renewal is what a client says with each probe.
type renewal struct {
	within    time.Duration // it sends the next one within this time
	age       time.Duration // up to LeaseTime, so that it is not new at each node that it moves to
	roundTrip time.Duration // its last lease has taken this long, with the records that the answer named
}

// unstatedRenewal gets a client full leases, because it would not renew short ones in time.
var unstatedRenewal = renewal{within: maxProbeEvery, roundTrip: LeaseTime}

// noteProbe notes the probe of a client that takes leases, and returns its process, or nil.
func (r *Replica) noteProbe(from *peer) *process {
	s, now := &r.grants.processes, r.steady()
	p := s.get(processID{from.credential, from.name, from.boot}, now)
	if p != nil {
		p.arrive(now, from.leaseRequest.id)
		p.peer, p.address, p.roundTrip = from.id, from.address, from.renewal.roundTrip
		p.since = min(p.since, now-from.renewal.age)
	}
	return p
}

// reviewProcesses charges the processes that are overdue, if it is time to look.
func (r *Replica) reviewProcesses() {
	s, now := &r.grants.processes, r.steady()
	if s.reviewAt != 0 && now >= s.reviewAt {
		from, to := s.reviewedAt, s.reviewAt
		s.reviewedAt, s.reviewAt = now, 0
		if r.leaseWanes() {
			s.slowUntil = now + slowFor
		}
		r.countAtRisk()

		excused := r.isSlow() || s.manyAreLate(now)
		for _, p := range s.list {
			r.reviewProcess(p, from, to, excused)
		}
	}
	if s.reviewAt != 0 {
		r.dueAt(s.reviewAt)
	}
}

// reviewProcess charges p for the part of a period in which it was overdue, and plans the next look at it.
func (r *Replica) reviewProcess(p *process, from, to time.Duration, excused bool) {
	g, now, lateAt := &r.grants, r.steady(), p.dueAt+lateAfter
	switch {
	case p.dueAt == 0:
		return
	case now < lateAt:
	case from >= lateAt+LeaseWait: // one absence costs no more than it could cost a write
		return
	case p.term.Limit == LimitNew, g.hasEnded(holderID{id: p.leaseID}): // it may be gone for good, at no cost
		p.dueAt = 0
		return
	case !excused:
		p.charge(now, min(to, lateAt+LeaseWait)-max(from, lateAt))
		if at, ok := p.lapsesAt(); ok && from < max(at, lateAt) && at <= now {
			r.noteLapse(p)
		}
	}
	g.processes.reviewBy(lateAt)
}

// noteOwnDelay notes whether this step comes late for the leases, so that the holders only seem late.
func (r *Replica) noteOwnDelay() {
	s := &r.grants.processes
	if !r.isSlow() {
		s.ownDelay = 0
	}
	if delay := r.now.Mono - r.leaseDue; delay > lateAfter {
		s.ownDelay, s.slowUntil = min(max(s.ownDelay, delay), LeaseTime), r.steady()+slowFor
	}
}

func (r *Replica) isSlow() bool { return r.steady() < r.grants.processes.slowUntil }

// leaseWanes reports whether this replica is not getting its own renewals, as when its network has failed.
func (r *Replica) leaseWanes() bool {
	if r.cfg.Client {
		return r.longestGrant() == 0
	}
	return r.longestGrant() < LeaseTime*2/3
}

// manyAreLate counts those that have not come back yet only towards manyLate, because they may be frozen or gone.
func (s *processes) manyAreLate(now time.Duration) bool {
	late, overdue, active := 0, 0, 0
	for _, p := range s.list {
		if !p.isActive(now) || p.term.Limit == LimitNew {
			continue
		}
		active++
		if p.wasLate {
			late++
		} else if p.dueAt != 0 && now > p.dueAt+lateAfter {
			overdue++
		}
	}
	return late > max(fewLate, active/2) || late+overdue > manyLate
}

func (r *Replica) countAtRisk() {
	s, now := &r.grants.processes, r.steady()
	s.atRisk, s.others = 0, 0
	for _, p := range s.list {
		switch {
		case p.holder == nil, !p.isActive(now):
		case now < r.grants.lapses[p.credential].until, p.debtAt(now) >= shortDebt:
			s.atRisk++
		default:
			s.others++
		}
	}
}

// sweep forgets the processes that have stopped asking, and owe nothing or take up scarce room.
func (s *processes) sweep(now time.Duration) {
	isScarce := len(s.list) > maxHolders/2
	s.list = slices.DeleteFunc(s.list, func(p *process) bool {
		isOver := !p.isActive(now) && (isScarce || p.debtAt(now) == 0)
		if isOver {
			delete(s.byID, p.processID)
		}
		return isOver
	})
}
