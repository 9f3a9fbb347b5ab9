package replication

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// Lateness adds up without a write, and outlasts the ids of leases and sessions. It concerns only that process.
func TestLateProcessGetsAShortLeaseAndThenNone(t *testing.T) {
	forEachPlayer(t, func(t *testing.T, g *subject, start func(string) *player) {
		p, sibling := start("app"), start("app")
		terms := slices.Concat([]Term{fullTerm}, slices.Repeat([]Term{lateTerm}, 9), []Term{withheldTerm})
		for i, want := range terms {
			p.pause(lateAfter+300*time.Millisecond, sibling)
			p.wantTerm(fmt.Sprint("after delay ", i+1), want)
			p.release()
		}
		sibling.wantTerm("beside it", fullTerm)

		namesake := start("other")
		namesake.Name = p.Name
		namesake.connect()
		namesake.wantTerm("with the same name", fullTerm)
	})
}

func TestSlightDelaysAreFree(t *testing.T) {
	forEachPlayer(t, func(t *testing.T, g *subject, start func(string) *player) {
		p := start("app")
		for range 100 {
			p.pause(lateAfter)
		}
		p.wantTerm("after many slight delays", fullTerm)
	})
}

func TestOnePauseWithholdsNoLease(t *testing.T) {
	forEachPlayer(t, func(t *testing.T, g *subject, start func(string) *player) {
		p := start("app")
		p.pause(4 * LeaseWait)
		p.wantTerm("after one pause", lateTerm)
		p.pause(4 * LeaseWait)
		p.wantTerm("after two", withheldTerm)
	})
}

// A process stays without a lease while it is late, and delays no write. Its debt has a limit.
func TestPromptProcessRecovers(t *testing.T) {
	forEachPlayer(t, func(t *testing.T, g *subject, start func(string) *player) {
		p := start("app")
		for range 100 { // for longer than its lapses count
			p.pause(8 * time.Second)
		}
		p.pause(LeaseWait)
		g.wantApproved("beside it", g.revoke(), true)

		g.play(59*time.Second, p)
		p.wantTerm("after 59 s", withheldTerm)
		if got := g.Followers(); len(got) != 1 || got[0].Term != withheldTerm || got[0].Left != 0 {
			t.Errorf("Followers() = %+v, want one with %+v", got, withheldTerm)
		}
		g.play(2*time.Second, p)
		p.wantTerm("after 61 s", lateTerm)
		g.play(123*time.Second, p)
		p.wantTerm("after 184 s", lateTerm)
		g.play(2*time.Second, p)
		p.wantTerm("after 186 s", fullTerm)
	})
}

// A frozen function comes back after its lease has been forgotten.
func TestDebtOutlastsAnAbsence(t *testing.T) {
	g := newGranter(t)
	p := g.newLibrary("app")
	p.pause(time.Minute)
	p.pause(LeaseWait)
	p.wantTerm("after two pauses", withheldTerm)
}

// Those that are gone make room for others, whatever they owe.
func TestDebtorsDoNotCrowdOthersOut(t *testing.T) {
	g := newGranter(t)
	for id := range uint64(maxHolders) {
		g.step(Answered{Library: Library{ID: id + 1, Credential: "reader"}})
	}
	g.newLibrary("app").wantTerm("in the crowd", Term{0, LimitCrowded})
	g.pass(2*forgetHolder + time.Second)
	g.newLibrary("app").wantTerm("when it is gone", fullTerm)
}

// Followers has those with a lease, and those that have recently been refused one.
func TestFollowers(t *testing.T) {
	g := newGranter(t)
	healthy, gone, late := g.newPlayer("app", true), g.newLibrary("app"), g.newLibrary("other")
	late.pause(LeaseWait)
	late.pause(LeaseWait)
	late.vanish()
	gone.renew()
	gone.release()
	healthy.renew()
	want := []Holder{
		{Name: late.Name, Credential: "other", Term: withheldTerm},
		{Peer: healthy.session, Name: healthy.Name, Credential: "app", Term: fullTerm, Left: LeaseWait},
	}
	if got := g.Followers(); !slices.Equal(got, want) {
		t.Errorf("Followers() = %+v, want %+v", got, want)
	}
	g.play(forgetHolder, healthy)
	if got := g.Followers(); !slices.Equal(got, want[1:]) {
		t.Errorf("later, Followers() = %+v, want %+v", got, want[1:])
	}
}

func TestLibrariesWithoutNamesAreToldApart(t *testing.T) {
	g := newGranter(t)
	late, prompt := g.newLibrary("app"), g.newLibrary("app")
	late.Name, prompt.Name = "", ""
	late.pause(time.Second, prompt)
	late.wantTerm("after a delay", lateTerm)
	prompt.wantTerm("beside it", fullTerm)
}

// A library is not late for a pause that its host has allowed, nor while the host holds another poll of it.
func TestLibraryIsNotLateWhileItWaits(t *testing.T) {
	g := newGranter(t)
	p := g.newLibrary("app")
	p.poll()
	g.step(Answered{p.Library, time.Second})
	g.pass(time.Second)
	p.isHeld = false
	p.wantTerm("after the pause", fullTerm)

	p.poll() // it has given up the one before
	g.step(Answered{Library: p.Library})
	g.pass(time.Second)
	p.wantTerm("after an answer that nobody has read", fullTerm)
	p.pause(time.Second)
	p.wantTerm("after a delay", lateTerm)
}

// A library's usual round trip is no delay, up to a limit, and lengthens its short lease.
func TestRoundTripOfALibrary(t *testing.T) {
	for trip, want := range map[time.Duration]Term{
		150 * time.Millisecond: expiredTerm,
		180 * time.Millisecond: {720 * time.Millisecond, LimitExpired},
		290 * time.Millisecond: {800 * time.Millisecond, LimitExpired},
		420 * time.Millisecond: {800 * time.Millisecond, LimitExpired},
		500 * time.Millisecond: withheldTerm,
	} {
		g := newGranter(t)
		g.takeLapse(lapse{}, lapseNews{credential: "app"})
		p := g.newLibrary("app")
		for range 50 {
			p.vanish()
			g.pass(trip)
		}
		if p.got.Term != want {
			t.Errorf("with a round trip of %v, the term is %+v, want %+v", trip, p.got.Term, want)
		}
	}
}

// A library of 0.10 backs off if a poll comes back early with nothing new.
func TestPollOfALateLibraryIsHeld(t *testing.T) {
	g := newGranter(t)
	p := g.newLibrary("app")
	p.pause(LeaseWait)
	p.pause(LeaseWait)
	p.wantTerm("after two pauses", withheldTerm)
	if got := g.HoldPoll(p.Library); got != LeaseTime/2 {
		t.Errorf("HoldPoll() = %v, want %v", got, LeaseTime/2)
	}
}

func TestPausesOfALibraryAreNoRoundTrips(t *testing.T) {
	g := newGranter(t)
	p := g.newLibrary("app")
	p.vanish()
	for _, d := range []time.Duration{500, 500, 250} {
		g.pass(d * time.Millisecond)
		p.vanish()
	}
	if p.got.Term != lateTerm {
		t.Errorf("the term is %+v, want %+v", p.got.Term, lateTerm)
	}
}

// A client that catches up asks for no lease, and has no room for further probes.
func TestClientThatAsksForNoLeaseIsNotLate(t *testing.T) {
	g := newGranter(t)
	p := g.newPlayer("app", true)
	p.renew()
	for range 3 {
		g.probes++
		g.hear(p.session, frameProbe, g.probes)
		g.pass(2 * time.Second)
	}
	p.wantTerm("when it has caught up", fullTerm)
}

// A granter that stands still cannot tell who is late. For a while it blames nobody, and its short leases are longer.
func TestStalledGranterChargesNobody(t *testing.T) {
	forEachPlayer(t, func(t *testing.T, g *subject, start func(string) *player) {
		p := start("app")
		for range 3 {
			p.vanish()
			g.revoke()
			g.stall(2 * time.Second)
			g.pass(time.Second) // it works off its backlog
			p.wantTerm("after a stall", fullTerm)
		}
		g.wantLapses("after the stalls")

		g.takeLapse(lapse{}, lapseNews{credential: "app"})
		g.play(slowFor-time.Second-playEvery, p)
		p.wantTerm("shortly after the stall", fullTerm)
		g.play(time.Second, p)
		p.wantTerm("later", expiredTerm)
		p.pause(time.Second)
		p.wantTerm("after a delay of its own", lateTerm)
	})
}

// The granter expects nothing of a library whose poll it holds, and must notice its own stall all the same.
func TestStallWithAHeldPollIsNoLapse(t *testing.T) {
	g := newGranter(t)
	p := g.newLibrary("app")
	p.renew()
	g.pass(time.Second)
	g.revoke()
	g.stall(LeaseWait)
	p.wantTerm("after the stall", fullTerm)
}

func TestBriefStallLengthensShortLeases(t *testing.T) {
	g := newGranter(t)
	g.takeLapse(lapse{}, lapseNews{credential: "app"})
	p := g.newLibrary("app")
	p.renew()
	g.stall(lateAfter + 300*time.Millisecond)
	p.wantTerm("after the stall", Term{1200 * time.Millisecond, LimitExpired})
}

// When a granter is cut off, its holders are too, or they leave it. That is not their fault.
func TestGranterWithoutQuorumChargesNobody(t *testing.T) {
	forEachHolder(t, func(t *testing.T, g *subject, above PeerID) {
		p := g.newLibrary("app")
		notices := LeaseTime / 3
		if g.cfg.Client { // it renews less often
			notices = LeaseTime - minLease
		}
		g.renew(above)
		g.play(notices, p)
		p.vanish()
		if !g.cfg.Client {
			g.revoke()
		}
		g.pass(2 * LeaseWait)
		g.renew(above)
		p.wantTerm("after the outage", fullTerm)
	})
}

// If most holders come late, the cause is probably on the granter's side. A few may be late on their own.
func TestNobodyIsChargedWhenMostAreLate(t *testing.T) {
	for _, tt := range []struct {
		late, prompt int
		want         Term
	}{
		{fewLate, 0, withheldTerm},
		{fewLate + 1, fewLate, fullTerm},
		{fewLate + 1, fewLate + 1, withheldTerm},
		{manyLate, 3 * manyLate, withheldTerm},
		{manyLate + 1, 3 * manyLate, fullTerm},
	} {
		g := newGranter(t)
		for range fewLate { // those that are gone do not count
			gone := g.newLibrary("app")
			gone.renew()
			gone.release()
		}
		g.pass(forgetHolder)

		var all []*player
		for range tt.late + tt.prompt {
			all = append(all, g.newPlayer("app", true))
		}
		for range 20 {
			g.play(0, all...)
			g.play(playEvery+lateAfter+300*time.Millisecond, all[tt.late:]...)
		}
		if got := all[0].got.Term; got != tt.want {
			t.Errorf("with %d late and %d prompt, a late one gets %+v, want %+v", tt.late, tt.prompt, got, tt.want)
		}
	}
}

// In an overload the requests do not come at all for a while.
func TestNobodyIsChargedWhenManyAreOverdue(t *testing.T) {
	for n, want := range map[int]Term{manyLate: lateTerm, manyLate + 1: fullTerm} {
		g := newGranter(t)
		var p *player
		for range n {
			p = g.newLibrary("app")
			p.vanish()
		}
		g.play(2 * time.Second)
		p.wantTerm("after 2 s", want)
	}
}
