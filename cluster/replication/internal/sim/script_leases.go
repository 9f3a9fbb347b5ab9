package sim

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/cluster/voters"
)

// runLeaseCommand executes a command about leases for a host. arg is its second argument, and d its last.
func (h *host) runLeaseCommand(command, arg string, d time.Duration) error {
	w := h.w
	switch other := w.byName[arg]; {
	case command == "library":
		w.addLibrary(h)
	case command == "leased":
		w.wantLease(h.name, h.leased(), arg)
	case command == "waits":
		if waits := len(h.waiters) > 0; waits != (arg == "yes") {
			w.failf("a write of %s waits: %v", h.name, waits)
		}
	case command == "read":
		h.beginRead()
	case command == "resign":
		h.resign(d, func() {})
	case command == "jump":
		h.clock.skipped += d
	case command == "drift":
		drift, err := strconv.Atoi(arg)
		h.clock.setDrift(w.now, time.Duration(drift))
		w.opts.drifts = true
		return err
	case command == "add" && other != nil:
		h.propose(voters.Add, other)
	case command == "remove" && other != nil:
		h.propose(voters.Remove, other)
	case command == "voters":
		if n := strconv.Itoa(len(h.voters.Names)); n != arg {
			w.failf("%s knows %s voters", h.name, n)
		}
	case command == "close" && other != nil:
		for _, l := range w.links {
			if side := slices.Index(l.ends[:], h); side >= 0 && l.ends[1-side] == other && l.conn != nil {
				l.conn.closeUnnoticed(side, d)
			}
		}
	case command == "repeat":
		h.write(w.writes[len(w.writes)-1].record, replication.Urgent)
	default:
		return fmt.Errorf("what is %q?", command)
	}
	return nil
}

// runCommand is [host.runLeaseCommand] for a library.
func (l *library) runCommand(command, arg string, d time.Duration) error {
	switch w := l.w; {
	case command == "leased":
		w.wantLease(l.name, l.leased(), arg)
	case command == "pause":
		l.pausedUntil = w.now + d
	case command == "crash", command == "resign":
		l.stop(command == "crash")
	case command == "stick":
		l.stuck = arg == "yes"
	case command == "follow" && w.byName[arg] != nil:
		l.move(w.byName[arg])
	default:
		return fmt.Errorf("what is %q?", command)
	}
	return nil
}

func (w *World) wantLease(name string, leased bool, want string) {
	if leased != (want == "yes") {
		w.failf("%s holds a lease: %v", name, leased)
	}
}
