package replication

import (
	"slices"
	"testing"
	"time"
)

func TestLimitsHaveWords(t *testing.T) {
	var got []string
	for l := range LimitFrozen + 2 {
		got = append(got, l.String())
	}
	want := []string{"", "expired", "late", "new", "crowded", "sidecar", "frozen", "other"}
	if !slices.Equal(got, want) {
		t.Errorf("String() = %q, want %q", got, want)
	}
}

// Short leases get longer with their number, from the first one on.
func TestRenewalsHaveABudget(t *testing.T) {
	for n, want := range map[int]Term{200: expiredTerm, 400: {1200 * time.Millisecond, LimitExpired}, 834: fullTerm} {
		g := newGranter(t)
		var p *player
		for range n {
			p = g.newLibrary("app")
			p.renew()
		}
		g.takeLapse(lapse{}, lapseNews{credential: "app"})
		p.wantTerm("in a crowd", want)
		g.play(forgetHolder+time.Second, p)
		p.wantTerm("when the crowd is gone", expiredTerm)
	}
}

// A granter that is busy with full leases has little left for short ones, but enough for one sick application.
func TestFullLeasesTakeFromTheBudget(t *testing.T) {
	for n, want := range map[int]Term{20: expiredTerm, 40: {1200 * time.Millisecond, LimitExpired}, 84: fullTerm} {
		g := newGranter(t)
		for range maxRenewals {
			g.newLibrary("other").renew()
		}
		var p *player
		for range n {
			p = g.newLibrary("app")
			p.renew()
		}
		g.takeLapse(lapse{}, lapseNews{credential: "app"})
		p.wantTerm("in a crowd", want)
	}
}

func TestShortLeaseOutlastsRoundTripsOfAClient(t *testing.T) {
	g := newGranter(t)
	g.takeLapse(lapse{}, lapseNews{credential: "app"})
	p := g.newPlayer("app", true)
	for trip, want := range map[time.Duration]Term{
		150 * time.Millisecond: expiredTerm,
		500 * time.Millisecond: {2 * time.Second, LimitExpired},
		625 * time.Millisecond: fullTerm,
	} {
		p.trip = trip
		p.wantTerm("with a round trip of "+trip.String(), want)
	}
}

// A client of 0.10 does not say when it renews, and would have gaps between short leases.
func TestClientWithoutRenewalsKeepsFullLeases(t *testing.T) {
	g := newGranter(t)
	g.takeLapse(lapse{}, lapseNews{young: true})
	client := g.joinClient()
	for range 10 {
		if !g.ask(client, 7) || g.Holders()[0].Left != LeaseWait {
			t.Fatalf("Holders() = %+v, want one with a full lease", g.Holders())
		}
		g.pass(maxProbeEvery)
	}
}

// answerWith answers a probe with a lease that has a limit. The node itself has all of its lease.
func (s *subject) answerWith(q question, term Term) Outputs {
	frame := uintFrame(frameTerm, q.id, uint64(term.Limit), toMillis(term.Length), toMillis(LeaseTime))
	return s.step(Received{q.to, slices.Concat(s.answerFrames(q, term.Length), frame)})
}

// A client renews a short lease sooner, says so, and keeps its word when the lease is full again.
func TestClientRenewsAShortLeaseSooner(t *testing.T) {
	s, node := newClient(t)
	q := s.nextProbe(node)
	for _, tt := range []struct {
		term          Term
		after, states time.Duration
	}{
		{expiredTerm, playEvery, playEvery},
		{fullTerm, playEvery, s.cfg.ProbeEvery},
		{withheldTerm, s.cfg.ProbeEvery, s.cfg.ProbeEvery},
	} {
		s.sent(node, frameRenewal)
		if tt.term == fullTerm {
			s.answer(q, LeaseTime)
		} else {
			s.answerWith(q, tt.term)
		}
		next := s.nextProbe(node)
		after, states := next.sentAt-q.sentAt, s.sent(node, frameRenewal)[0].millisUpTo(time.Hour)
		if s.Term() != tt.term || after != tt.after || states != tt.states {
			t.Errorf("Term() = %+v, and it probes after %v and states %v; want %+v", s.Term(), after, states, tt)
		}
		q = next
	}
}

// While answers are missing, frequent renewals must not use up the room for probes.
func TestRenewalsDoNotPileUp(t *testing.T) {
	s, node := newClient(t)
	s.answerWith(s.nextProbe(node), expiredTerm)
	s.pass(playEvery * maxProbes / 2)
	if last := s.nextProbe(node); s.nextProbe(node).sentAt-last.sentAt != s.cfg.ProbeEvery {
		t.Errorf("with %d probes under way, the client still renews sooner, want it not to", maxProbes/2)
	}
}

// One pause of a client must not get it a full lease. A path that stays slow does.
func TestClientStatesItsRoundTrip(t *testing.T) {
	s, node := newClient(t)
	for _, tt := range [][2]time.Duration{{10, 10}, {900, 120}, {900, 340}, {900, 780}, {900, 900}, {20, 20}} {
		q := s.nextProbe(node)
		s.now.Mono += tt[0] * time.Millisecond
		s.answer(q, LeaseTime)
		s.sent(node, frameRenewal)
		s.maybeProbe(s.peers[node], 0)
		s.wantSent("after an answer", node, frameRenewal, uint64(tt[1]))
	}
}

// A short or withheld lease is no sign that the node has lost its quorum.
func TestLimitedLeaseProvesAQuorum(t *testing.T) {
	for _, term := range []Term{expiredTerm, withheldTerm} {
		s, node := newClient(t)
		s.hear(node, frameRead, 1)
		s.sent(node, frameWantRead)
		q := s.nextProbe(node)
		s.answerWith(q, term)
		s.wantProvedAt("with a limit", q.sentAt)
		s.wantSent("with a limit", node, frameWantRead)
		if term.Length > 0 {
			s.wantLease("with a short lease", q.sentAt+term.Length)
		} else {
			s.wantLease("with a withheld lease", never)
		}
	}
}

// The answer for a lease that has been released says nothing about the next one.
func TestTermOfAnEarlierLeaseIsIgnored(t *testing.T) {
	s, node := newClient(t)
	s.answerWith(s.nextProbe(node), expiredTerm)
	first, second := s.nextProbe(node), s.nextProbe(node)
	s.hear(node, frameRecall)
	s.answer(first, LeaseTime)
	s.answerWith(second, withheldTerm)
	if got := s.Term(); got != expiredTerm {
		t.Errorf("Term() = %+v, want %+v", got, expiredTerm)
	}
}

// A library learns that its sidecar's lease is limited, and does not take that for the loss of a quorum.
func TestLibraryBehindALimitedSidecar(t *testing.T) {
	for _, own := range []Term{withheldTerm, expiredTerm, {1500 * time.Millisecond, LimitExpired}} {
		s, node := newClient(t)
		s.answerWith(s.nextProbe(node), own)
		s.pass(100 * time.Millisecond)
		p := s.newLibrary("app")
		p.wantTerm("behind the sidecar", Term{own.Length, LimitSidecar})
		if want := LeaseTime - 100*time.Millisecond; p.got.Quorum != want {
			t.Errorf("behind a sidecar with %+v, Quorum = %v, want %v", own, p.got.Quorum, want)
		}
		s.pass(LeaseTime)
		p.renew()
		if p.got.Quorum != 0 {
			t.Errorf("when its node is silent, Quorum = %v, want 0", p.got.Quorum)
		}
	}
}

// The shortest of the terms that apply is chosen.
func TestLimitsOfALibraryHoldBehindALimitedSidecar(t *testing.T) {
	s, node := newClient(t)
	s.takeLapse(lapse{}, lapseNews{credential: "jobs", young: true})
	s.takeLapse(lapse{}, lapseNews{credential: "app"})
	s.answerWith(s.nextProbe(node), expiredTerm)
	s.newLibrary("jobs").wantTerm("behind a short lease", newTerm)
	s.answerWith(s.nextProbe(node), Term{time.Second, LimitExpired})
	s.newLibrary("app").wantTerm("behind a longer one", expiredTerm)
}

func TestFrozenClientTakesNoLease(t *testing.T) {
	s := newSubject(t, func(c *Config) { c.Client, c.Frozen = true, true }, "b")
	node := s.follow("b")
	s.wantSent("at first", node, frameWantRead, 1)
	first := s.renew(node)
	s.wantSent("later", node, frameWantLease)
	s.wantLease("after a grant that it has not asked for", never)
	if want := (Term{0, LimitFrozen}); s.Term() != want {
		t.Errorf("Term() = %+v, want %+v", s.Term(), want)
	}
	if got := s.nextProbe(node).sentAt - first.sentAt; got != s.cfg.ProbeEvery {
		t.Errorf("it probes every %v, want %v", got, s.cfg.ProbeEvery)
	}
}
