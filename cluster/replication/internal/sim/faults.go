package sim

import (
	"time"

	"github.com/revokd/revokd/cluster/replication"
)

// Run simulates a cluster through two cycles of writes and faults, each followed by healing and convergence.
func Run(o Options) Result {
	w := New(o)
	w.settleVoters()
	for range 2 {
		if len(w.result.Failures) > 0 || o.Calm {
			break
		}
		w.faultsOff = false
		end := w.now + w.opts.For/2
		w.startWorkload(end)
		w.injectFaults(end)
		w.run(end)
		// Sometimes skip enough time for origins to be ended (minutes) or forgotten (hours) before the faults are
		// healed.
		if w.rogue == nil && w.chance(0.3) {
			w.skipTime([]time.Duration{2 * time.Minute, 200 * time.Minute}[w.rng.IntN(2)])
			w.run(w.now + 100*time.Millisecond)
		}
		w.healAndCheck(20 * time.Second)
	}
	return w.Result()
}

// Result returns what has happened so far.
func (w *World) Result() Result {
	w.result.Trace = w.trace
	w.result.Virtual = w.now
	return w.result
}

// settleVoters runs until all nodes vote.
func (w *World) settleVoters() {
	if w.large {
		return
	}
	for w.now < 20*time.Second && len(w.result.Failures) == 0 {
		w.run(w.now + 20*time.Millisecond)
		all := true
		for _, h := range w.hosts {
			all = all && (h.isVoter || h.client && h.voters.Hash != 0 || h.rogue != nil)
		}
		if all {
			w.bootstrapping = false
			return
		}
	}
	w.failf("the voters never agree")
}

// startWorkload schedules random writes until end. It uses few keys, so that writes conflict.
func (w *World) startWorkload(end time.Duration) {
	w.keyCount = uint64(w.rng.IntN(60) + 3)
	every := w.randomDuration(500*time.Microsecond, 20*time.Millisecond)
	w.shortLived = w.chance(0.3)

	var next func()
	next = func() {
		if w.now >= end || len(w.result.Failures) > 0 {
			return
		}
		h := w.nodes[w.rng.IntN(len(w.nodes))]
		n := 1
		if w.chance(0.05) {
			n = w.rng.IntN(100)
		}
		for range n {
			w.randomWrite(h)
		}
		w.after(w.randomDuration(every/2, every*2), next)
	}
	w.after(0, next)
}

// randomWrite writes one of the workload's keys at h.
func (w *World) randomWrite(h *host) {
	seconds := uint32(epoch/1000) + uint32(w.now/time.Hour+1)*3600 + uint32(w.rng.IntN(5))
	if w.chance(0.2) { // long enough to survive the hours that Run may skip
		seconds += 4 * 3600
	}
	if w.shortLived && w.chance(0.5) {
		seconds = uint32(epoch/1000) + uint32(w.now/time.Second) + uint32(w.rng.IntN(3))
	}

	// Values rise with time. Otherwise the stored records would soon make every new write redundant.
	key := w.rng.Uint64N(w.keyCount)
	value := epoch + int64(w.now/(20*time.Millisecond)) + int64(w.rng.IntN(50))
	r := makeRecord(key, value, seconds)
	if h.nextVersion {
		r = nextVersionRecord(r, key)
	}
	h.write(r, replication.Lane(w.rng.IntN(2)))
}

// injectFaults injects random faults until end.
func (w *World) injectFaults(end time.Duration) {
	pause := w.randomDuration(10*time.Millisecond, 80*time.Millisecond)
	// Each run enables only some kinds of fault.
	wipes := w.chance(0.4)
	steps := w.chance(0.3)
	disks := w.chance(0.4)
	versions := w.opts.Seed%3 == 0 // not by chance, so that a few seeds surely have some

	var next func()
	next = func() {
		if w.now >= end || len(w.result.Failures) > 0 {
			return
		}

		w.addToTrace(6)
		h := w.hosts[w.rng.IntN(len(w.hosts))]
		switch k := w.rng.IntN(28); {
		case k < 4: // break a connection
			if l := w.links[w.rng.IntN(len(w.links))]; l.conn != nil {
				l.conn.close(w.chance(0.7))
			}
		case k < 7: // a one-way partition
			w.partition([]*host{h}, w.otherHosts(h, true), false,
				w.randomDuration(10*time.Millisecond, 600*time.Millisecond))
		case k < 9: // isolate one host
			w.partition([]*host{h}, w.otherHosts(h, false), true,
				w.randomDuration(50*time.Millisecond, 800*time.Millisecond))
		case k < 11: // split the cluster in two
			var a, b []*host
			for _, x := range w.hosts {
				if w.chance(0.5) {
					a = append(a, x)
				} else {
					b = append(b, x)
				}
			}
			w.partition(a, b, true, w.randomDuration(50*time.Millisecond, 800*time.Millisecond))
		case k < 15: // crash, perhaps with the loss of the disk
			w.crash(h, wipes && w.chance(0.4) && w.rogue == nil,
				w.randomDuration(time.Millisecond, 300*time.Millisecond))
			if versions && !h.up {
				h.disk.downgrade(h)
			}
		case k < 17: // freeze the process
			if h.up {
				w.result.Pauses++
				h.pausedUntil = w.now + w.randomDuration(5*time.Millisecond, 500*time.Millisecond)
			}
		case k < 18 && steps && w.rogue == nil:
			// Make the clocks jump. Runs with a rogue skip this, because a host needs a correct clock to reject forged
			// record times.
			w.result.Steps++
			h.wallSkew = int64(w.randomDuration(-time.Hour, time.Hour) / time.Millisecond)
			h.expirySkew = int64(w.randomDuration(-20*time.Second, 0) / time.Millisecond)
		case k >= 25:
			w.killWriter(w.nodes[w.rng.IntN(len(w.nodes))])
		case k == 24: // hang the disk
			if disks && !h.client {
				w.result.Hangs++
				h.diskHangsUntil = w.now + w.randomDuration(5*time.Millisecond, 600*time.Millisecond)
			}
		case k >= 22:
			if disks && !h.client { // the disk is full or failing, while memory keeps working
				h.diskFailsUntil = w.now + w.randomDuration(5*time.Millisecond, 600*time.Millisecond)
			}
		case k >= 20:
			if versions && h.up {
				w.switchVersion(h, w.randomDuration(time.Millisecond, 100*time.Millisecond))
			}
		case h.client:
			h.links[0].switchNode()
		case h.up && k == 19: // fill the store
			s := h.store
			s.full = true
			w.after(w.randomDuration(5*time.Millisecond, 400*time.Millisecond), func() { s.full = false })
		}

		w.after(w.randomDuration(pause/2, pause*2), next)
	}
	w.after(0, next)
}

// killWriter makes h write while its disk hangs, and crashes it before the fsync ends. Sometimes all other nodes crash
// too. After its restart, h may be crashed again: by another killWriter, while it fetches its lost records from peers,
// or during a scan.
func (w *World) killWriter(h *host) {
	if !h.up || w.faultsOff {
		return
	}
	hang := w.randomDuration(200*time.Microsecond, 10*time.Millisecond)
	h.diskHangsUntil = w.now + hang + time.Millisecond
	for range 1 + w.rng.IntN(30) {
		h.schedule(w.randomDuration(0, hang), func() { w.randomWrite(h) })
	}

	kill := func() {
		if w.faultsOff {
			return
		}
		if w.chance(0.15) { // a power failure
			for _, x := range w.nodes {
				if x != h {
					w.crash(x, false, w.randomDuration(time.Millisecond, 50*time.Millisecond))
				}
			}
		}
		down := w.randomDuration(time.Millisecond, 50*time.Millisecond)
		w.crash(h, false, down)
		w.after(down, func() {
			switch w.rng.IntN(4) {
			case 0:
				w.after(w.randomDuration(0, 20*time.Millisecond), func() { w.killWriter(h) })
			case 1:
				w.killWhen(h, &w.result.InPull, h.isRefetchingOwnRecords)
			case 2:
				w.killWhen(h, &w.result.InScan, func() bool { s := h.replica.Stats(); return s.Scanned+s.ScanSent > 0 })
			}
		})
	}

	// Sometimes crash h while it serves a scan. Scans go in key order, so the peer is left with gaps in the sequence
	// numbers.
	if w.chance(0.3) {
		before := h.replica.Stats().ScanSent
		h.diskHangsUntil = w.now + 100*time.Millisecond
		w.killWhen(h, &w.result.InScan, func() bool { return h.replica.Stats().ScanSent > before })
		hang = 99 * time.Millisecond
	}
	h.schedule(hang, kill)
}

// killWhen crashes h shortly after the first step at which due returns true, and then increments *count.
func (w *World) killWhen(h *host, count *int, due func() bool) {
	h.crashHook = func() bool {
		if w.faultsOff || !due() {
			return w.faultsOff
		}
		h.schedule(w.randomDuration(0, 2*time.Millisecond), func() {
			if !w.faultsOff {
				*count++
				w.crash(h, false, w.randomDuration(time.Millisecond, 50*time.Millisecond))
			}
		})
		return true
	}
}

// isRefetchingOwnRecords reports whether records that h wrote in an earlier run are on their way to its disk.
func (h *host) isRefetchingOwnRecords() bool {
	for _, b := range h.journal.queue {
		for _, d := range b.dots {
			name, _ := h.nodeOf(d.Index())
			if name == h.name && d.Index() != h.lastDots[0].Index() && d.Index() != h.lastDots[1].Index() {
				return true
			}
		}
	}
	return false
}

// otherHosts returns all hosts except h or, if some is set, a random subset of them.
func (w *World) otherHosts(h *host, some bool) []*host {
	var list []*host
	for _, x := range w.hosts {
		if x != h && (!some || w.chance(0.5)) {
			list = append(list, x)
		}
	}
	return list
}

// partition drops traffic from the hosts in a to those in b for the duration d, and also the reverse if both is set.
func (w *World) partition(a, b []*host, both bool, d time.Duration) {
	w.result.Cuts++
	set := func(cut bool) {
		for _, x := range a {
			for _, y := range b {
				w.cut[[2]*host{x, y}] = cut
				if both {
					w.cut[[2]*host{y, x}] = cut
				}
			}
		}
		if !cut {
			w.resumeDelivery()
		}
	}

	set(true)
	w.after(d, func() { set(false) })
}

// crash stops a host and restarts it after d. If wipe is set and the cluster can tolerate it, the disk is lost too.
func (w *World) crash(h *host, wipe bool, d time.Duration) {
	if !h.up {
		return
	}
	h.stop()
	if wipe && !h.client && w.canWipe(h) {
		h.wipe()
	}
	w.after(d, h.startIfDown)
}

// switchVersion restarts a host with the other protocol version, as in a rolling upgrade or rollback.
func (w *World) switchVersion(h *host, d time.Duration) {
	h.nextVersion = !h.nextVersion
	w.result.Rolls++
	w.crash(h, false, d)
}

// canWipe reports whether the disk of h may be wiped while a majority stays intact. A wiped node counts as lost until
// it votes again.
func (w *World) canWipe(h *host) bool {
	if w.changesVoters {
		return false
	}
	n := 1
	for _, x := range w.nodes {
		if x != h && (x.wiped || !x.up || !x.isVoter) {
			n++
		}
	}
	return n <= len(w.nodes)-(len(w.nodes)/2+1)
}
