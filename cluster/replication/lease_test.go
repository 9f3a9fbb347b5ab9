package replication

import (
	"math"
	"slices"
	"testing"
	"time"
)

// forEachHolder runs a test with a client and with a node, each of which needs the grant of one node only.
func forEachHolder(t *testing.T, test func(t *testing.T, s *subject, granter PeerID)) {
	t.Run("client", func(t *testing.T) {
		s, granter := newClient(t)
		test(t, s, granter)
	})
	t.Run("node", func(t *testing.T) {
		s := newSubject(t, nil, "a", "b", "c")
		test(t, s, s.follow("b"))
	})
}

// The granter has counted from some moment after the question, and the holder cannot know which.
func TestLeaseCountsFromTheQuestion(t *testing.T) {
	forEachHolder(t, func(t *testing.T, s *subject, granter PeerID) {
		s.wantLease("after an answer without a grant", never)
		q := s.nextProbe(granter)
		s.pass(200 * time.Millisecond)
		if !s.answer(q, 2*time.Second).Views {
			t.Error("Outputs.Views = false, want true")
		}
		s.wantLease("after a late answer", q.sentAt+2*time.Second)

		s.answer(s.nextProbe(granter), minLease)
		s.wantLease("after a shorter grant", q.sentAt+2*time.Second)
	})
}

// Writes that began before the grant do not wait for the holder, so it must have them before it uses the lease.
func TestLeaseBeginsWhenTheNamedRecordsAreHere(t *testing.T) {
	forEachHolder(t, func(t *testing.T, s *subject, granter PeerID) {
		s.hearOfRecord(granter)
		q := s.nextProbe(granter)
		if s.Behind() {
			t.Error("before the answer, Behind() = true, want false")
		}
		s.answer(q, LeaseTime)
		s.wantLease("without the record", never)
		if !s.Behind() {
			t.Error("without the record, Behind() = false, want true")
		}

		s.hearRecord(granter)
		s.wantLease("with the record", q.sentAt+LeaseTime)
		if s.Behind() {
			t.Error("with the record, Behind() = true, want false")
		}
	})
}

// A holder that stays behind would only delay writes. An answer that is merely slow is no such sign.
func TestHolderThatLagsAsksForNoLease(t *testing.T) {
	forEachHolder(t, func(t *testing.T, s *subject, granter PeerID) {
		asks := func() bool {
			s.maybeProbe(s.peers[granter], 0)
			return s.lastProbe(granter).leaseID != 0
		}
		q := s.nextProbe(granter)
		s.now.Mono += 2 * maxLeaseLag
		s.hearOfRecord(granter)
		if !asks() {
			t.Error("long without an answer, a probe asks for no lease, want it to")
		}

		s.answer(q, 0)
		s.Replica.now.Mono += maxLeaseLag
		if !asks() {
			t.Error("maxLeaseLag after the answer, a probe asks for no lease, want it to")
		}
		s.Replica.now.Mono++
		if asks() {
			t.Error("after that, a probe asks for a lease, want it not to")
		}
	})
}

func TestWhoAsksForALease(t *testing.T) {
	node := newSubject(t, nil, "a", "b")
	voter, other := node.joinNode("b"), node.joinNode("c")
	if node.nextProbe(voter).leaseID != 0 {
		t.Error("a node that has not caught up asks for a lease, want it not to")
	}
	node.answer(node.lastProbe(voter), 0)
	node.wantSent("after catching up", voter, frameWantLease, node.cfg.Boot)
	node.nextProbe(other)
	node.wantSent("if it does not vote", other, frameWantLease)

	client := newSubject(t, func(c *Config) { c.Client = true }, "b")
	if q := client.nextProbe(client.follow("c")); q.leaseID == 0 || !client.answer(q, LeaseTime).Views {
		t.Error("a client takes no lease of a node that does not vote, want it to")
	}

	stale := newSubject(t, func(c *Config) { c.Client, c.NoLease = true, true }, "b")
	granter := stale.follow("b")
	stale.renew(granter)
	stale.wantSent("with NoLease", granter, frameWantLease)
	stale.wantLease("after a grant that it has not asked for", never)
	stale.wantSent("with NoLease", stale.follow("c"), frameWantRead)
}

// The leases that a node grants end with its own, so it renews that more often than it probes others.
func TestNodeRenewsOften(t *testing.T) {
	node := newSubject(t, nil, "a", "b")
	client, granter := newClient(t)
	for name, tt := range map[string]struct {
		s    *subject
		to   PeerID
		want time.Duration
	}{
		"a node probes a voter":      {node, node.follow("b"), RenewEvery},
		"a node probes another node": {node, node.follow("c"), node.cfg.ProbeEvery},
		"a client probes a voter":    {client, granter, client.cfg.ProbeEvery},
	} {
		first := tt.s.renew(tt.to)
		if got := tt.s.nextProbe(tt.to).sentAt - first.sentAt; got != tt.want {
			t.Errorf("%s every %v, want %v", name, got, tt.want)
		}
	}
}

// A node's lease lasts as long as the grants of a majority. A voter counts itself.
func TestNodeNeedsGrantsOfAMajority(t *testing.T) {
	for name, voters := range map[string][]string{
		"a voter of five":              {"a", "b", "c", "d", "e"},
		"a node beside three":          {"b", "c", "d"},
		"a silent voter, one of three": {"a", "b", "c"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSubject(t, nil, voters...)
			s.step(SetVoters{s.voters, len(voters) == 5})
			b := s.follow("b")
			first := s.renew(b)
			s.wantLease("with one grant", never)
			s.wantProvedAt("with one answer", never)

			c := s.follow("c")
			s.wantLease("with one grant and an answer", never)
			s.wantProvedAt("with two answers", first.sentAt)

			s.pass(time.Second)
			second := s.renew(c)
			s.wantLease("with two grants", first.sentAt+LeaseTime)
			s.pass(time.Second)
			s.renew(b)
			s.wantLease("after the renewal of the older one", second.sentAt+LeaseTime)
		})
	}
}

func TestOnlyGrantsOfPresentVotersCount(t *testing.T) {
	for name, tt := range map[string]struct {
		hash                  uint64
		votesThen, votesLater bool
	}{
		"other voters":           {otherVotersHash, true, true},
		"it did not vote then":   {testVotersHash, false, true},
		"it does not vote later": {testVotersHash, true, false},
	} {
		s := newSubject(t, nil, "a", "b", "c")
		b := s.follow("b")
		q := s.nextProbe(b)
		s.hearOfRecord(b)
		s.hearVoters(b, tt.hash, tt.votesThen)
		s.answer(q, LeaseTime)
		s.hearVoters(b, tt.hash, tt.votesLater)
		s.hearRecord(b)
		s.wantLease(name, never)
	}
}

// The new voters are quiet for one lease only, and do not know of the one that an only voter has given itself.
func TestEndlessLeaseEndsWhenOthersJoin(t *testing.T) {
	s := newGranter(t)
	s.wantLease("as the only voter", math.MaxInt64)
	s.wantProvedAt("as the only voter", math.MaxInt64)

	s.step(SetVoters{Voters{Number: 2, Hash: otherVotersHash, Names: []string{"a", "b"}}, true})
	s.wantLease("as one of two", s.now.Mono+LeaseTime)
	s.wantProvedAt("as one of two", s.now.Mono)
}

// Grants that were too few under the former voters do not add up to a lease under the new ones.
func TestGrantsEndWithTheirConfiguration(t *testing.T) {
	s := newSubject(t, nil, "a", "b", "c", "d")
	s.renew(s.follow("b"))
	s.step(SetVoters{Voters{Number: 2, Hash: otherVotersHash, Names: []string{"a", "b", "c"}}, true})
	s.wantLease("after the change", never)
	s.wantProvedAt("after the change", never)

	s = newSubject(t, nil)
	s.wantLease("without voters", never)
}

// A client tells by its lease, or else by a quorum read, when its node last had a quorum.
func TestClientProvesAQuorum(t *testing.T) {
	s, node := newClient(t)
	began := s.now.Mono
	s.wantSent("without a lease", node, frameWantRead, 1)
	s.answer(s.nextProbe(node), 0)
	s.wantProvedAt("during the read", never)
	if !s.hear(node, frameRead, 1).Views {
		t.Error("after the read, Outputs.Views = false, want true")
	}
	s.wantProvedAt("after the read", began)
	s.wantSent("after the read", node, frameWantRead)

	s.pass(LeaseTime)
	q := s.nextProbe(node)
	s.answer(q, LeaseTime/2)
	s.wantProvedAt("with half a lease", q.sentAt-LeaseTime/2)
	s.wantSent("with half a lease", node, frameWantRead)
	s.answer(s.nextProbe(node), LeaseTime/2-time.Millisecond)
	s.wantSent("with less", node, frameWantRead, 2)
}

// The granter stops waiting for a released lease, so an answer that was under way must not revive it.
func TestReleasedLeaseIsNotRenewed(t *testing.T) {
	s, node := newClient(t)
	s.renew(node)
	late := s.nextProbe(node)
	if !s.hear(node, frameRecall).Views {
		t.Error("after the recall, Outputs.Views = false, want true")
	}
	s.wantLease("after the recall", never)
	s.hear(node, frameRecall) // of a lease that nobody knows yet
	s.wantSent("after two recalls", node, frameRelease, late.leaseID)

	s.answer(late, LeaseTime)
	s.wantLease("after a late grant", never)
	s.wantLease("after a grant of the next lease", s.renew(node).sentAt+LeaseTime)
}

// The former node gets no more confirmations, and any node can pass the release on to it.
func TestClientThatMovesReleasesItsLease(t *testing.T) {
	s, former := newClient(t)
	q := s.renew(former)
	s.step(Disconnected{former})
	s.wantLease("without a session", q.sentAt+LeaseTime)

	next := s.joinNode("c")
	s.wantLease("at the next node", never)
	s.wantSent("at the next node", next, frameRelease, q.leaseID)
}

// The leases below a holder rest on its own. So it releases that when they have been released or have run out.
func TestLeaseIsReleasedAfterThoseBelowIt(t *testing.T) {
	forEachHolder(t, func(t *testing.T, s *subject, granter PeerID) {
		s.renew(granter)
		s.poll(Library{ID: 7})
		s.poll(Library{ID: 8})
		s.step(Resign{})
		s.wantLease("after Resign", never)
		s.step(Released{ID: 7})
		s.wantSent("while a library has a lease", granter, frameRelease)

		wait := s.timeUntil(func() bool { return len(s.sent(granter, frameRelease)) > 0 })
		if wait != LeaseWait {
			t.Errorf("the lease is released after %v, want %v", wait, LeaseWait)
		}
		s.answer(s.lastProbe(granter), LeaseTime)
		s.wantLease("after a later grant", never)
		if s.nextProbe(granter).leaseID != 0 {
			t.Error("after Resign, a probe asks for a lease, want none")
		}
	})
}

// A replica that stops waits until its granter has heard of the release, but not for long.
func TestResignedWaitsForTheGranter(t *testing.T) {
	const roundTrip = 10 * time.Millisecond
	for _, answers := range []bool{true, false} {
		s := newSubject(t, func(c *Config) { c.Client = true }, "b")
		node := s.joinNode("b")
		for range 2 {
			q := s.nextProbe(node)
			s.pass(roundTrip)
			s.answer(q, LeaseTime)
		}
		earlier := s.nextProbe(node)
		s.pass(roundTrip)
		s.step(Connected{Peer: 100}) // a session without a hello is not told
		s.step(Resign{})
		after, want := s.lastProbe(node), releaseTimeout+2*roundTrip
		if got := s.leaseDue - s.now.Mono; got != want {
			t.Errorf("after Resign, the lease needs a step in %v, want %v", got, want)
		}
		s.answer(earlier, 0)
		if s.Resigned() || slices.Contains([]uint64{0, earlier.id}, after.id) {
			t.Fatalf("Resigned() = %v with the probe %d after %d; want false, and a new probe",
				s.Resigned(), after.id, earlier.id)
		}

		if answers {
			s.answer(after, 0)
			want = 0
		}
		if got := s.timeUntil(s.Resigned); got != want {
			t.Errorf("if the node answers (%v), Resigned() = true after %v, want %v", answers, got, want)
		}
	}
}
