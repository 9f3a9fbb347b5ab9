package main

import (
	"maps"
	"net/http"
	"regexp"
	"slices"
	"time"
)

// lease is what the scripted nodes know about one id of Revokd-Lease.
type lease struct {
	run      string // of the node that has granted it last
	end      int    // in the time of stage.passed
	released bool
	latePoll bool // it has been asked for after its release
}

const (
	withheldHold = 250 * time.Millisecond // for which a poll is held whose lease is withheld
	promptGap    = 20 * time.Millisecond  // less than any backoff of a follower
)

var (
	leaseID     = regexp.MustCompile(`^[0-9a-fA-F]{16}$`)
	processName = regexp.MustCompile(`^[A-Za-z0-9._-]{0,48}-[0-9]+-[0-9a-f]{4}$`)
)

// leaseOf returns the lease that a header of r names, or nil if there is no such header. The caller holds n.mu.
func (n *scriptedNode) leaseOf(r *http.Request, header string) *lease {
	id := r.Header.Get(header)
	if id == "" {
		return nil
	}
	if !leaseID.MatchString(id) {
		n.violations = append(n.violations, header+" is not 16 hex digits")
	}
	if n.leases[id] == nil {
		n.leases[id] = &lease{}
	}
	return n.leases[id]
}

// grant takes the confirmation in a call as it arrives, and renews its lease. It returns lease_ms, which is 0 if none
// is granted, and the longest time for which the call may be held. The caller holds n.mu.
func (n *scriptedNode) grant(r *http.Request, call syncCall) (ms int, wait time.Duration) {
	wait = time.Duration(call.WaitMS) * time.Millisecond
	l := n.leaseOf(r, "Revokd-Lease")
	switch {
	case l == nil:
		return 0, wait
	case len(call.Tokens) > 0:
		n.violations = append(n.violations, "a call with tokens has Revokd-Lease")
		return 0, wait
	case l.released: // The release can overtake one poll.
		if l.latePoll {
			n.violations = append(n.violations, "the follower goes on with the id of a released lease")
		}
		l.latePoll = true
		return 0, wait
	case call.Run != n.run:
		return 0, wait
	}

	n.holder, n.confirmed = l, call.Position
	n.names[r.Header.Get("Revokd-Name")] = true
	n.hadLease = append(n.hadLease, r.Header.Get("Revokd-Had-Lease") != "")
	if time.Since(n.polled) < promptGap {
		n.prompt++
	}
	if n.settings["recall"] == 0 && n.hasQuorum() {
		ms = n.settings["lease_ms"]
	}
	if left := l.end - n.passed; l.run == n.run && left > 0 {
		wait = min(wait, time.Duration(left)*time.Millisecond/2)
	} else if ms > 0 {
		wait = 0
	} else if n.limit != "" {
		wait = min(wait, withheldHold)
	}
	if ms > 0 {
		l.run, l.end = n.run, n.passed+ms
	}
	return ms, wait
}

// holdBack waits while the setting holds_KIND is on, for the kind of r. The caller holds n.mu, which it releases
// meanwhile.
func (n *scriptedNode) holdBack(r *http.Request, tokens int) {
	kind := "polls"
	switch {
	case r.URL.Path != "/v1/sync":
		kind = "writes"
	case tokens > 0:
		kind = "checks"
	case r.Header.Get("Revokd-Release") != "":
		kind = "releases"
	}

	for n.settings["holds_"+kind] == 1 && r.Context().Err() == nil {
		moved := n.moved
		n.mu.Unlock()
		select {
		case <-moved:
		case <-r.Context().Done():
		}
		n.mu.Lock()
	}
}

// awaitConfirmation waits until a follower has confirmed all changes of one of the nodes, and returns its lease.
func (s *stage) awaitConfirmation(nodes []*scriptedNode) (l *lease, err error) {
	err = until(func() error {
		s.mu.Lock()
		defer s.mu.Unlock()
		for _, n := range nodes {
			if n.holder != nil && n.confirmed == n.first+len(n.ring) {
				l = n.holder
				return nil
			}
		}
		return differs("no poll with Revokd-Lease has confirmed the latest change")
	})
	return l, err
}

// awaitLease waits until a follower has taken the answer to a poll that it has sent after this call began. That poll
// confirms one change, and the confirmation of a second shows that its answer has been taken.
func (s *stage) awaitLease(nodes []*scriptedNode) (l *lease, err error) {
	const unusedSlot = 5000
	l, err = s.awaitConfirmation(nodes) // a change before a poll without a run would void all verdicts
	for i := 0; i < 2 && err == nil; i++ {
		s.change(func() {
			for _, n := range nodes {
				n.ring = append(n.ring, unusedSlot)
			}
		})
		l, err = s.awaitConfirmation(nodes)
	}
	return l, err
}

// awaitPrompt waits until a few more polls have followed the answer to the previous one at once. A slow machine only
// makes that take longer.
func (s *stage) awaitPrompt() error {
	count := func() int {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.prompt
	}

	want := count() + 3
	return until(func() error {
		if count() < want {
			return differs("the follower pauses between its polls")
		}
		return nil
	})
}

// expectName returns an error unless all polls with Revokd-Lease have had the same, well-formed name, and have
// come to say that the process has had a lease.
func (s *stage) expectName() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	names := slices.Sorted(maps.Keys(s.names))
	if len(names) != 1 || !processName.MatchString(names[0]) {
		return differs("the polls have Revokd-Name %q, want one HOSTNAME-PID-XXXX", names)
	}
	if s.hadLease[0] || !s.hadLease[len(s.hadLease)-1] {
		return differs("the polls have Revokd-Had-Lease %v, want it only after the first lease", s.hadLease)
	}
	return nil
}

// expectVisited returns an error unless each of the nodes has got a call.
func (s *stage) expectVisited(nodes []*scriptedNode) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if slices.ContainsFunc(nodes, func(n *scriptedNode) bool { return !n.visited }) {
		return differs("a node has got no call")
	}
	return nil
}

// expectReleased returns an error unless it is as want says whether a node has got the release of l.
func (s *stage) expectReleased(l *lease, want bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l.released != want {
		return differs("the lease is released: %v, want %v", l.released, want)
	}
	return nil
}
