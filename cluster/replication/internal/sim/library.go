package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/revokd/revokd/cluster/replication"
)

// library is a process that polls the feed of a node or sidecar, as docs/contributing/sync.md specifies. In place of a
// cache it has all records of that feed.
type library struct {
	w          *World
	name       string
	credential string
	clock      clock
	hosts      []*host // that it may poll
	starts     int

	up          bool
	pausedUntil time.Duration // it is frozen or cut off until then
	stuck       bool          // it polls, but never takes the changes

	host     *host // that it polls
	run      int   // the host's startCount that position refers to; 0: none
	position int
	store    *store
	poll     *poll // the latest one

	id      uint64
	until   time.Duration // on its clock
	term    replication.Term
	checked int // how many of World.approved checkLease has checked
}

// poll is a call of a library, and its answer.
type poll struct {
	replication.Library
	library       *library
	run, position int
	sentAt        time.Duration // on the library's clock
	arrivedAt     time.Duration // on the host's steady clock

	changes []replication.Record
	replication.Grant
}

// pollGrace is how much longer a library waits for an answer than its host may hold the poll.
const pollGrace = 300 * time.Millisecond

func (w *World) addLibrary(h *host) *library {
	l := &library{w: w, name: fmt.Sprintf("l%d", len(w.libraries)+1), host: h, hosts: w.hosts}
	l.credential = w.randomCredential(l.name)
	l.clock = clock{zero: -time.Hour, drift: w.randomDrift()}
	w.libraries = append(w.libraries, l)
	l.start()
	return l
}

func (l *library) randomHost() *host { return l.hosts[l.w.rng.IntN(len(l.hosts))] }

func (l *library) leased() bool { return l.up && l.clock.read(l.w.now) < l.until }

func (l *library) start() {
	l.up, l.stuck, l.starts = true, false, l.starts+1
	l.term = replication.Term{Length: replication.LeaseTime}
	l.move(l.host)
}

// stop ends the process, which releases its lease unless it is killed.
func (l *library) stop(killed bool) {
	if !killed {
		l.release()
	}
	l.up, l.id, l.until, l.poll = false, 0, 0, nil
}

// release stops using the lease, and tells l.host, which need not have granted it.
func (l *library) release() {
	id, h := l.id, l.host
	l.id, l.until = l.w.rng.Uint64()|1, 0
	if id != 0 {
		l.call(h, func() { h.step(replication.Released{ID: id}) })
	}
}

// move follows a host from an empty state. The release overtakes any poll that the former host still holds.
func (l *library) move(h *host) {
	l.host = h
	l.release()
	l.run, l.position, l.store, l.checked = 0, 0, newStore(""), 0
	l.sendPoll()
}

// call has do run at a host, unless that is down.
func (l *library) call(h *host, do func()) {
	if h.up {
		h.schedule(l.w.randomDuration(l.w.latency[0], l.w.latency[1]), do)
	}
}

// schedule calls do after d, or when the library's pause ends, if q is still its latest poll.
func (l *library) schedule(d time.Duration, q *poll, do func()) {
	l.w.after(d, func() {
		switch {
		case l.poll != q:
		case l.w.now < l.pausedUntil:
			l.schedule(l.pausedUntil-l.w.now, q, do)
		default:
			do()
		}
	})
}

func (l *library) sendPoll() {
	w, h := l.w, l.host
	q := &poll{library: l, run: l.run, position: l.position, sentAt: l.clock.read(w.now)}
	q.Library = replication.Library{ID: l.id, Name: fmt.Sprint(l.name, "-", l.starts), Credential: l.credential}
	l.poll = q
	l.call(h, func() { h.receivePoll(q) })
	hold := max(replication.RenewEvery, (l.until-q.sentAt)/2)
	l.schedule(hold+pollGrace, q, func() { l.move(l.randomHost()) })
}

func (l *library) receiveAnswer(q *poll) {
	if l.run != 0 && l.run != q.run {
		l.move(l.host)
		return
	}
	if q.ID != 0 {
		l.term = q.Term
	}
	if l.stuck {
		l.schedule(100*time.Millisecond, q, l.sendPoll)
		return
	}

	for i := range q.changes {
		l.store.merge(&q.changes[i], 1, 0)
	}
	l.run, l.position = q.run, l.position+len(q.changes)
	if l.w.mutant == "library-lease-from-answer" {
		q.sentAt = l.clock.read(l.w.now)
	}
	if q.Lease > 0 {
		l.until = max(l.until, q.sentAt+q.Lease)
		l.checkLease()
	}
	if q.Recalled {
		l.release()
	}
	l.sendPoll()
}

// receivePoll handles a poll as internal/front/library does.
func (h *host) receivePoll(q *poll) {
	q.arrivedAt = h.clock.steady(h.w.now)
	if q.run != h.startCount {
		q.ID, q.run, q.position = 0, h.startCount, 0
		h.answerPoll(q)
		return
	}

	hold := replication.RenewEvery
	if q.ID != 0 {
		h.step(replication.Polled{Library: q.Library, Position: uint64(q.position)})
		hold = h.replica.HoldPoll(q.Library)
	}
	if q.position < len(h.feed) {
		hold = 0
	}
	h.polls = append(h.polls, q)
	h.schedule(hold, func() { h.endPolls(func(x *poll) bool { return x == q }) })
}

// wakePolls ends the polls that have new changes or, if ask is set, that the replica wants ended.
func (h *host) wakePolls(ask bool) {
	isDue := func(q *poll) bool {
		return q.position < len(h.feed) || ask && q.ID != 0 && h.replica.HoldPoll(q.Library) == 0
	}
	if slices.ContainsFunc(h.polls, isDue) {
		h.schedule(time.Microsecond, func() { h.endPolls(isDue) })
	}
}

func (h *host) endPolls(which func(*poll) bool) {
	h.polls = slices.DeleteFunc(h.polls, func(q *poll) bool {
		ends := which(q)
		if ends {
			h.answerPoll(q)
		}
		return ends
	})
}

func (h *host) answerPoll(q *poll) {
	w, l := h.w, q.library
	if q.ID != 0 {
		h.step(replication.Answered{Library: q.Library})
		q.Grant = h.replica.Grant(q.Library)
	}
	if q.Lease > 0 {
		q.Lease += h.clock.steady(w.now) - q.arrivedAt
		h.hasLeaseFile = true
	}
	q.changes = h.feed[q.position:]
	w.addToTrace(8, h.id, uint64(q.Lease), uint64(len(q.changes)))
	l.schedule(w.randomDuration(w.latency[0], w.latency[1]), q, func() { l.receiveAnswer(q) })
}
