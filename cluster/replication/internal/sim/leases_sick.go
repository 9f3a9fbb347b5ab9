package sim

import (
	"slices"
	"time"

	"github.com/revokd/revokd/cluster/replication"
)

// shortWrite is the limit of a write's wait while only holders of short leases fail. A library that seems
// far away has one of 800 ms.
const shortWrite = 900*time.Millisecond + promptWrite

// sharedCredential is that of most clients and libraries in a random run. The others have one of their own.
const sharedCredential = "app"

func (w *World) randomCredential(own string) string {
	if w.opts.sharesCredentials && w.chance(0.7) {
		return sharedCredential
	}
	return own
}

// countTerm counts a short or withheld lease.
func (w *World) countTerm(t replication.Term) {
	switch {
	case t.Length == 0:
		w.result.Withheld++
	case t.Limit != replication.Unlimited:
		w.result.Short++
	}
}

// stallNode pauses a node once or repeatedly, and verifies that no holder is blamed for it.
func (w *World) stallNode() {
	h := w.nodes[w.rng.IntN(len(w.nodes))]
	longest := []time.Duration{400 * time.Millisecond, longFault}[w.rng.IntN(2)]
	w.maxWait = 0
	for end := w.now + 2*time.Second; w.now < end; {
		h.pausedUntil = w.now + w.randomDuration(0, longest)
		w.run(h.pausedUntil + w.randomDuration(0, 50*time.Millisecond))
	}
	w.await(3*time.Second, "not settled", w.describeUnsettled)

	for end := w.now + slowWrite; w.now < end; w.run(w.now + 50*time.Millisecond) {
		w.checkBlame(w.hosts, "")
	}
}

// checkBlame verifies that the granters limit no lease, except for those of one credential.
func (w *World) checkBlame(granters []*host, except string) {
	for _, h := range granters {
		for _, l := range h.replica.Lapses() {
			if l.Credential != except {
				w.failf("%s has the lapse %+v", h.name, l)
			}
		}
		for _, f := range h.replica.Followers() {
			if f.Credential != except && f.Term.Limit != replication.Unlimited {
				w.failf("%s limits the lease of %+v", h.name, f)
			}
		}
	}
}

// patient is a client or library that keeps failing.
type patient struct {
	name, credential string
	kill, start      func()
	freeze           func(until time.Duration)
	library          *library // nil for a client
}

// choosePatient returns a client, or a new library that polls only granters which tell each other of lapses.
func (w *World) choosePatient() patient {
	h := w.randomHost()
	if h.client && w.chance(0.5) {
		start := func() {
			h.links[0].switchNode()
			h.start()
		}
		return patient{h.name, h.credential, h.stop, start, func(t time.Duration) { h.pausedUntil = t }, nil}
	}

	l := w.addLibrary(h)
	l.hosts = slices.DeleteFunc(slices.Clone(w.hosts), func(x *host) bool {
		return x.client != h.client || x.client && x.credential != h.credential
	})
	start := func() {
		l.host = l.randomHost()
		l.start()
	}
	return patient{l.name, l.credential, func() { l.stop(true) }, start, func(t time.Duration) { l.pausedUntil = t }, l}
}

// failRepeatedly has one client or library crash in a loop, freeze, or stop confirming. After its first lapse, that
// costs a write no more than a short lease. The others keep their leases, and those of other credentials full ones.
func (w *World) failRepeatedly() {
	p := w.choosePatient()
	w.await(10*time.Second, "not settled", w.describeUnsettled)
	affected := []string{p.name}
	for _, l := range w.libraries {
		if l.host.name == p.name {
			affected = append(affected, l.name)
		}
	}

	w.maxWait = slowWrite
	p.kill()
	w.runWithoutGaps(2*slowWrite, affected...) // the full leases from before the lapse run out too
	p.start()

	w.maxWait = shortWrite
	for end := w.now + 6*time.Second; w.now < end; {
		w.runWithoutGaps(w.randomDuration(0, 3*time.Second), affected...)
		switch d := w.randomDuration(0, longFault); {
		case w.chance(0.4):
			p.kill()
			p.start()
		case p.library != nil && w.chance(0.5):
			p.library.stuck = !p.library.stuck
		default:
			p.freeze(w.now + d)
			w.runWithoutGaps(d, affected...)
		}
	}
	w.checkBlame(w.nodes, p.credential)

	p.kill()
	w.runWithoutGaps(shortWrite, affected...)
	p.start()
	w.await(10*time.Second, "not settled", w.describeUnsettled)
}
