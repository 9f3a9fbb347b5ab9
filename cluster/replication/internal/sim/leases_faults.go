package sim

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/cluster/voters"
)

// The limits of a write's wait.
const (
	promptWrite  = 150 * time.Millisecond              // while all holders confirm
	restartWrite = 600 * time.Millisecond              // it may pull the last records of a stopped node
	slowWrite    = replication.LeaseWait + promptWrite // while a quorum is connected
)

// recovery is the time within which a prompt process gets a lease, however late it has been.
const recovery = 65 * time.Second

// RunLeases simulates a cluster with leases. It has one to five nodes, of which some may not vote, and clients and
// libraries. It runs in four parts:
//
//  1. Without faults, all hold their leases without a gap, and writes are prompt.
//  2. A node that stalls gets nobody blamed, or a holder that keeps failing costs the others little.
//  3. No write waits out a lease in a rolling restart, or more than one while processes fail one after another.
//  4. Faults of all kinds occur at once. Afterwards all writes return, and all get leases again.
func RunLeases(seed uint64) Result {
	rng := rand.New(rand.NewPCG(seed, 4))
	w := New(Options{
		Seed: seed, Leases: true, Nodes: 1 + int(seed%5), Clients: 1 + rng.IntN(3), Gossip: seed%2 == 1,
		drifts: true, sharesCredentials: true,
	})
	w.settleVoters()
	for range 1 + rng.IntN(3) {
		w.addLibrary(w.randomHost())
	}

	w.changesVoters = true
	if w.chance(0.5) {
		w.changeVoters()
	}
	w.run(w.now + replication.LeaseWait) // for the leases of the former voters
	w.await(10*time.Second, "not settled", w.describeUnsettled)

	w.keyCount, w.maxWait = uint64(3+rng.IntN(30)), promptWrite
	w.startChecks()
	w.runWithoutGaps(3 * time.Second)
	if seed%3 == 0 {
		w.stallNode()
	} else {
		w.failRepeatedly()
	}
	if seed%2 == 0 {
		w.restartInTurn()
	} else {
		w.failInTurn()
	}

	w.maxWait, w.faultsOff = 0, false
	if seed%3 == 0 { // not by chance, so that a few seeds surely have one
		w.switchVersion(w.randomHost(), 100*time.Millisecond)
	}
	for end := w.now + 15*time.Second; w.now < end; {
		w.injectLeaseFault()
		w.run(w.now + w.randomDuration(0, 600*time.Millisecond))
	}
	w.faultsOff = true
	w.run(w.now + longFault)
	w.checksOff = true
	w.healAndCheck(20 * time.Second)
	w.await(recovery, "not settled", w.describeUnsettled)
	return w.Result()
}

func (w *World) randomHost() *host { return w.hosts[w.rng.IntN(len(w.hosts))] }

func (w *World) randomDrift() time.Duration {
	if !w.opts.drifts {
		return 0
	}
	return time.Duration(w.rng.IntN(3)-1) * maxDrift
}

// startChecks makes random writes and quorum reads until w.checksOff is set. Some writes repeat an earlier one at
// another node, where it may be covered.
func (w *World) startChecks() {
	if w.checksOff {
		return
	}
	h := w.nodes[w.rng.IntN(len(w.nodes))]
	if n := len(w.writes); n > 0 && w.chance(0.2) {
		h.write(w.writes[n-1].record, replication.Urgent)
	} else {
		w.randomWrite(h)
	}
	if h := w.randomHost(); h.up && w.now >= h.pausedUntil && !h.leased() {
		h.beginRead()
	}
	if w.maxWait > 0 {
		w.checkWaits(w.maxWait)
	}
	w.after(w.randomDuration(0, 150*time.Millisecond), w.startChecks)
}

// runWithoutGaps lets d pass, and verifies that nobody is without a lease meanwhile, except for the named.
func (w *World) runWithoutGaps(d time.Duration, except ...string) {
	for end := w.now + d; w.now < end; w.run(w.now + 5*time.Millisecond) {
		if why := w.describeUnleased(except...); why != "" {
			w.failf("without a fault of its own, %s", why)
			return
		}
	}
}

// isSpare reports whether writes can go on without h.
func (w *World) isSpare(h *host) bool { return !h.isVoter || len(h.voters.Names) >= 3 }

// restartInTurn restarts each process gracefully, once the one before it is ready.
func (w *World) restartInTurn() {
	w.maxWait = restartWrite
	for _, l := range w.libraries {
		l.stop(false)
		w.after(200*time.Millisecond, l.start)
	}
	for _, h := range w.hosts {
		if w.isSpare(h) {
			h.resign(0, func() { w.after(w.randomDuration(0, 500*time.Millisecond), h.start) })
			w.run(w.now + 100*time.Millisecond)
			w.await(10*time.Second, "not settled", w.describeUnsettled)
		}
	}
}

// failInTurn kills or freezes a few processes, one at a time.
func (w *World) failInTurn() {
	w.maxWait = slowWrite
	for range 3 {
		h, l := w.randomHost(), w.libraries[w.rng.IntN(len(w.libraries))]
		d := w.randomDuration(0, longFault)
		switch {
		case w.chance(0.2) || !w.isSpare(h):
			l.stop(true)
			w.after(d, l.start)
		case w.chance(0.5):
			w.crash(h, false, d)
		default:
			h.pausedUntil = w.now + d
		}
		w.run(w.now + d + slowWrite)
		w.await(recovery, "not settled", w.describeUnsettled)
	}
}

// longFault is the longest fault of injectLeaseFault. It outlasts a lease.
const longFault = 4 * time.Second

// injectLeaseFault injects one random fault.
func (w *World) injectLeaseFault() {
	h, l := w.randomHost(), w.libraries[w.rng.IntN(len(w.libraries))]
	d := w.randomDuration(0, []time.Duration{300 * time.Millisecond, longFault}[w.rng.IntN(2)])
	link := w.links[w.rng.IntN(len(w.links))]
	w.addToTrace(9)

	switch k := w.rng.IntN(21); {
	case k < 1:
		w.injectFaults(w.now + 200*time.Millisecond)
	case k < 3:
		w.partition([]*host{h}, w.otherHosts(h, w.chance(0.5)), w.chance(0.5), d)
	case k < 5: // a node and those that follow it lose the others
		var a, b []*host
		for _, x := range w.hosts {
			if x == h || x.client && x.links[0].ends[1] == h || w.chance(0.2) {
				a = append(a, x)
			} else {
				b = append(b, x)
			}
		}
		w.partition(a, b, true, d)
	case k < 7:
		w.crash(h, false, w.randomDuration(0, d))
	case k < 9:
		w.result.Pauses++
		h.pausedUntil = max(h.pausedUntil, w.now+d)
	case k < 10 && link.conn != nil:
		link.conn.closeUnnoticed(w.rng.IntN(2), d)
	case k < 11:
		w.result.Steps++
		h.clock.skipped += d
	case k < 12 && h.up && w.now >= h.pausedUntil:
		h.resign(w.randomDuration(0, d/4), func() { w.after(d/4, h.startIfDown) })
	case k < 14 && h.client:
		h.links[0].switchNode()
	case k < 16:
		w.changeVoters()
	case !l.up || w.now < l.pausedUntil:
	case k < 18:
		l.pausedUntil = w.now + d
	case k < 19:
		l.move(h)
	case k < 20:
		l.stuck = true
		w.after(d, func() { l.stuck = false })
	default:
		l.stop(w.chance(0.5))
		w.after(d, l.start)
	}
}

// changeVoters has a random voter propose that a random node be removed or added.
func (w *World) changeVoters() {
	by, h := w.nodes[w.rng.IntN(len(w.nodes))], w.nodes[w.rng.IntN(len(w.nodes))]
	op := voters.Add
	if slices.Contains(by.voters.Names, h.name) {
		op = voters.Remove
	}
	by.propose(op, h)
}

// propose asks for a change of voters, and does not wait for the result.
func (h *host) propose(op voters.Op, node *host) {
	h.schedule(0, func() {
		until := h.now().Mono + time.Second
		h.stepVoters(voters.Propose{ID: h.rng.Uint64(), Op: op, Name: node.name, Until: until.Milliseconds()})
	})
}
