package sim

import (
	"bufio"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/revokd/revokd/cluster/replication"
)

// Script is a simulation scenario in text form. Its lines are executed in order, and # begins a comment:
//
//	nodes 3, clients 1, seed 7         set up the cluster; one per line, before all commands
//	set log=600 compare=50ms window=3  log size in bytes, anti-entropy interval, flow-control window in records
//	chance 700ms                       run random writes and faults for this long
//	mutants raise-early no-pull        name the mutants that this scenario must catch
//	write n1 5 or 5..40 [at 17 [2s]]   write keys at a node, with a threshold (default: rising) and an expiry
//	                                   counted from the start of the run (default: an hour)
//	stream n1 60ms                     write one of 1000 keys every 200 us for this long, in the background
//	acked n1 5 yes, no                 assert whether a majority has acknowledged the node's last write of a key
//	holds n1 5 yes, no                 assert whether the node or client has a record for a key
//	origins n1 2                       assert how many origins the node knows
//	cut n1 n2, cut n1 > n2, heal       cut a link both ways or one way (* is all other hosts); restore all links
//	crash n1, wipe n1                  stop a node; wipe also empties its disk
//	clone n1                           wipe a node, and make its next run reuse its origin ids
//	start n1                           start a stopped node
//	rot n1 5                           silently drop a key from the node's disk, and restart the node
//	slow n1 400ms                      add this latency to each fsync
//	refuse n1 400ms                    fail disk writes for this long
//	hang n1 400ms                      let no commit end for this long; a crash meanwhile loses them all
//	upgrade n1                         restart the node with its own origins stored as release 0.5 did
//	full n1 10ms                       make the store refuse new keys for this long
//	fail n1                            make the next commit report failure although it reaches the disk
//	roll n1                            restart the node with the other protocol version
//	pause n1 300ms                     freeze the node for this long
//	clock n1 -10s                      offset the wall clock and, if negative, the clock that decides expiry
//	follow c1 n2                       connect a client to another node
//	run 100ms                          let virtual time pass
//	skip 3h                            let it pass at once, with all machines suspended
//	repaired                           assert that anti-entropy has repaired a record
//	level                              heal all faults, assert convergence, and retry writes; implied at the end
//
// After the line "leases", which belongs to the setup, writes wait for leases, and there are more commands:
//
//	library c1                         start the next library (l1, l2, ...) at a node or client
//	pause, crash, resign, follow       these also take a library
//	stick l1 yes, no                   have a library poll without taking the changes
//	leased c1 yes, no                  assert whether a node, client or library holds a lease
//	waits n1 yes, no                   assert whether a write of the node has yet to return
//	repeat n2                          make the last write again
//	read c1                            begin a quorum read
//	resign c1 1s                       release the lease, and stop this much later
//	close n1 c1 3s                     close a connection at n1; the other end notices this much later
//	drift c1 -10                       make the clock run fast or slow, in thousandths
//	jump n1 3s                         move the wall clock forward, which the host takes for a pause
//	add n1 n2, remove n1 n2            have n1 propose a change of voters
//	voters n1 2                        assert how many voters the node knows
type Script struct {
	Mutants []string
	text    string
}

// ParseScript returns the script in text. It parses only the "mutants" lines; [Script.Run] parses the rest.
func ParseScript(text string) (s Script) {
	s.text = text
	for line := range strings.Lines(text) {
		if f := strings.Fields(line); len(f) > 0 && f[0] == "mutants" {
			s.Mutants = append(s.Mutants, f[1:]...)
		}
	}
	return s
}

// Run executes the script, with the named mutant if that is not empty. An error means that the script is malformed.
func (s Script) Run(mutant string) (Result, error) {
	o := Options{Mutant: mutant, Nodes: 3}
	var cfg []func(*replication.Config)
	o.Config = func(c *replication.Config) {
		for _, fn := range cfg {
			fn(c)
		}
	}

	var w *World
	lines := bufio.NewScanner(strings.NewReader(s.text))
	for n := 1; lines.Scan(); n++ {
		text, _, _ := strings.Cut(lines.Text(), "#")
		f := strings.Fields(text)
		if len(f) == 0 || f[0] == "mutants" {
			continue
		}

		var err error
		switch f[0] {
		case "nodes":
			o.Nodes, err = strconv.Atoi(f[1])
		case "clients":
			o.Clients, err = strconv.Atoi(f[1])
		case "seed":
			o.Seed, err = strconv.ParseUint(f[1], 10, 64)
		case "leases":
			o.Leases = true
		case "set":
			var fn func(*replication.Config)
			fn, err = parseSettings(f[1:])
			cfg = append(cfg, fn)
		default:
			if w == nil {
				w = New(o)
				w.settleVoters()
				w.changesVoters = o.Leases
			}
			if len(w.result.Failures) > 0 {
				return w.Result(), nil
			}
			err = w.runCommand(f)
		}
		if err != nil {
			return Result{}, fmt.Errorf("line %d: %w", n, err)
		}
	}

	w.healAndCheck(20 * time.Second)
	return w.Result(), nil
}

// parseSettings parses the arguments of a "set" line, and returns a function that applies them.
func parseSettings(fields []string) (func(*replication.Config), error) {
	values := make(map[string]time.Duration)
	for _, f := range fields {
		name, v, _ := strings.Cut(f, "=")
		d, err := time.ParseDuration(v)
		if n, errInt := strconv.Atoi(v); errInt == nil {
			d, err = time.Duration(n), nil
		}
		if err != nil {
			return nil, err
		}
		values[name] = d
	}

	return func(c *replication.Config) {
		for name, v := range values {
			switch name {
			case "log":
				c.LogBytes = int(v)
			case "window":
				c.Window = int(v)
			case "scans":
				c.Scans = int(v)
			case "piece":
				c.ScanPiece = int(v)
			case "compare":
				c.AuditEvery = v
			case "client-sums":
				if v == 0 && c.Client {
					c.Digest = nil
				}
			case "probe":
				c.ProbeEvery = v
			}
		}
	}, nil
}

// runCommand executes one line of a script, split into the fields f.
func (w *World) runCommand(f []string) error {
	arg := func(i int) string {
		if i < len(f) {
			return f[i]
		}
		return ""
	}
	d, _ := time.ParseDuration(arg(len(f) - 1))
	h := w.byName[arg(1)]

	switch f[0] {
	case "run":
		w.run(w.now + d)
		return nil
	case "skip":
		w.skipTime(d)
		return nil
	case "chance":
		w.faultsOff = false
		w.startWorkload(w.now + d)
		w.injectFaults(w.now + d)
		w.run(w.now + d)
		return nil
	case "level":
		w.healAndCheck(20 * time.Second)
		return nil
	case "heal":
		clear(w.cut)
		w.resumeDelivery()
		return nil
	case "repaired":
		n := uint64(0)
		for _, h := range w.nodes {
			n += h.replica.Stats().Repaired
		}
		if n == 0 {
			w.failf("no comparison has repaired anything")
		}
		return nil
	case "cut":
		both := arg(2) != ">"
		if h == nil {
			return fmt.Errorf("no host %q", arg(1))
		}
		for _, x := range w.hosts {
			if x != h && (x.name == arg(len(f)-1) || arg(len(f)-1) == "*") {
				w.cut[[2]*host{h, x}] = true
				if both {
					w.cut[[2]*host{x, h}] = true
				}
			}
		}
		return nil
	}

	// The remaining commands act on one library or host.
	if i := slices.IndexFunc(w.libraries, func(l *library) bool { return l.name == arg(1) }); i >= 0 {
		return w.libraries[i].runCommand(f[0], arg(2), d)
	}
	if h == nil {
		return fmt.Errorf("no host %q", arg(1))
	}
	switch f[0] {
	case "write":
		from, to, _ := strings.Cut(arg(2), "..")
		first, err := strconv.ParseUint(from, 10, 64)
		last := first
		if err == nil && to != "" {
			last, err = strconv.ParseUint(to, 10, 64)
		}
		value := epoch + int64(len(w.writes))
		if arg(3) == "at" {
			var v int64
			v, err = strconv.ParseInt(arg(4), 10, 64)
			value = epoch + v
		}
		span := time.Hour
		if len(f) > 5 && err == nil {
			span, err = time.ParseDuration(f[5])
		}

		for k := first; k <= last && err == nil; k++ {
			r := makeRecord(k, value, uint32(epoch/1000+int64(span/time.Second)))
			if h.nextVersion {
				r = nextVersionRecord(r, k)
			}
			h.write(r, replication.Urgent)
		}
		return err
	case "stream":
		end := w.now + d
		var next func()
		next = func() {
			if w.now < end {
				h.write(makeRecord(w.rng.Uint64N(1000), epoch+int64(len(w.writes)), uint32(epoch/1000)+3600),
					replication.Urgent)
				w.after(200*time.Microsecond, next)
			}
		}
		next()
	case "acked":
		k, err := strconv.ParseUint(arg(2), 10, 64)
		r := makeRecord(k, 0, 1)
		if h.nextVersion {
			r = nextVersionRecord(r, k)
		}
		i := len(w.writes) - 1
		for i >= 0 && (w.writes[i].node != h.name || w.writes[i].record.Key() != r.Key()) {
			i--
		}
		if i < 0 {
			return fmt.Errorf("nothing was written")
		}
		if want := arg(3) == "yes"; want != w.writes[i].ackedQuorum {
			w.failf("a write of %s is acknowledged: %v", h.name, !want)
		}
		return err
	case "crash":
		h.stop()
	case "wipe":
		h.stop()
		h.wipe()
	case "clone":
		same := [2]replication.OriginID{h.originIDs[h.lastDots[0].Index()], h.originIDs[h.lastDots[1].Index()]}
		for _, id := range same {
			w.reusedOrigins[id] = id != 0
		}
		h.stop()
		h.wipe()
		h.clonedOrigins = same
	case "start":
		h.start()
	case "rot":
		k, err := strconv.ParseUint(arg(2), 10, 64)
		r := makeRecord(k, 0, 1)
		h.stop()
		h.hasBitRot = true
		h.disk.records = slices.DeleteFunc(h.disk.records, func(e dottedRecord) bool {
			return e.record.Key() == r.Key()
		})
		delete(h.disk.byKey, r.Key())
		h.start()
		return err
	case "slow":
		h.fsyncDelay = d
	case "refuse":
		h.diskFailsUntil = w.now + d
	case "hang":
		h.diskHangsUntil = w.now + d
	case "upgrade":
		h.stop()
		h.disk.downgrade(h)
		h.start()
	case "holds":
		k, err := strconv.ParseUint(arg(2), 10, 64)
		r := makeRecord(k, 0, 1)
		if _, _, ok := h.store.Held(&r, h.now()); ok != (arg(3) == "yes") {
			w.failf("%s holds key %d: %v", h.name, k, ok)
		}
		return err
	case "origins":
		want, err := strconv.Atoi(arg(2))
		if n := len(h.replica.Origins()); n != want {
			w.failf("%s knows %d origins", h.name, n)
		}
		return err
	case "full":
		s := h.store
		s.full = true
		w.after(d, func() { s.full = false })
	case "fail":
		h.failNextCommit = true
	case "roll":
		w.switchVersion(h, time.Millisecond)
	case "pause":
		h.pausedUntil = w.now + d
	case "clock":
		h.wallSkew = d.Milliseconds()
		h.expirySkew = min(0, d.Milliseconds())
	case "follow":
		if n := w.byName[arg(2)]; n != nil && n.hasBitRot {
			h.hasBitRot = true // the client cannot get the record that its node has lost until anti-entropy runs
		}
		h.links[0].ends[1] = w.byName[arg(2)]
		if c := h.links[0].conn; c != nil {
			c.close(true)
		}
	default:
		return h.runLeaseCommand(f[0], arg(2), d)
	}
	return nil
}
