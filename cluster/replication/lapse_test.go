package replication

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// A lapse shortens the leases of its credential, and no others, whether or not a write has waited for it.
func TestLapseShortensLeasesOfItsCredential(t *testing.T) {
	for _, writes := range []bool{false, true} {
		forEachPlayer(t, func(t *testing.T, g *subject, start func(string) *player) {
			killed, sibling, other := start("app"), start("app"), start("other")
			g.play(LeaseTime, killed, sibling, other)
			if writes {
				g.revoke()
				killed.isStuck = true
			}
			killed.vanish()
			g.play(LeaseWait-time.Millisecond, sibling, other)
			sibling.wantTerm("before the lapse", fullTerm)

			g.play(lateAfter, sibling, other)
			sibling.wantTerm("after the lapse", expiredTerm)
			start("app").wantTerm("after the lapse", expiredTerm)
			other.wantTerm("after the lapse", fullTerm)
			if got := g.Lapses(); len(got) != 1 || got[0].Name != killed.Name || got[0].Since > lateAfter {
				t.Errorf("Lapses() = %+v, want a recent one of %s", got, killed.Name)
			}
		})
	}
}

func TestLapseCountsForTenMinutes(t *testing.T) {
	g := newGranter(t)
	killed, sibling := g.newLibrary("app"), g.newLibrary("app")
	killed.die(sibling)
	g.play(10*time.Minute-time.Second, sibling)
	sibling.wantTerm("before the end", expiredTerm)

	g.play(time.Second, sibling)
	sibling.wantTerm("after the end", fullTerm)
	g.wantLapses("after the end")
	g.pass(3 * forgetHolder)
	if n := len(g.grants.lapses) + len(g.grants.processes.list) + len(g.grants.processes.byID); n > 0 {
		t.Errorf("%d entries of lapses and processes are left, want none", n)
	}
}

func TestReleaseIsNoLapse(t *testing.T) {
	forEachPlayer(t, func(t *testing.T, g *subject, start func(string) *player) {
		p := start("app")
		for range 3 {
			p.wantTerm("after a release and a long absence", fullTerm)
			p.release()
			g.pass(2 * LeaseWait)
		}
		g.wantLapses("after the releases")
	})
}

// After the first long wait, further kills cost a short lease each.
func TestKillAfterALapseCostsAShortLease(t *testing.T) {
	forEachPlayer(t, func(t *testing.T, g *subject, start func(string) *player) {
		first, second := start("app"), start("app")
		g.play(LeaseTime, first, second)
		if got := g.waitBeside(second); got != LeaseWait {
			t.Errorf("after the first kill, a write waits for %v, want %v", got, LeaseWait)
		}
		g.play(LeaseWait, second)
		g.wantApprovedAfter("after the second kill", g.revoke(), shortLease+leaseMargin)
	})
}

// The holder may use the full lease to its end, although it has since been granted a short one.
func TestWriteWaitsOutTheLongerLease(t *testing.T) {
	g := newGranter(t)
	p := g.newLibrary("app")
	p.wantTerm("at first", fullTerm)
	g.takeLapse(lapse{}, lapseNews{credential: "app"})
	g.pass(time.Second)
	p.isStuck = true
	p.wantTerm("after a lapse", expiredTerm)
	if got, want := g.waitBeside(p), LeaseWait-time.Second; got != want {
		t.Errorf("a write waits for %v, want %v", got, want)
	}
}

func TestHolderThatNeverConfirmsCostsAShortLease(t *testing.T) {
	forEachPlayer(t, func(t *testing.T, g *subject, start func(string) *player) {
		stuck, other := start("reader"), start("other")
		stuck.isStuck = true
		g.play(LeaseTime, stuck, other)
		if got := g.waitBeside(stuck, other); got != LeaseWait {
			t.Errorf("the first write waits for %v, want %v", got, LeaseWait)
		}

		g.play(2*LeaseWait, stuck, other)
		for range 3 { // each of them keeps the lapse alive
			if got, want := g.waitBeside(stuck, other), shortLease+leaseMargin; got != want {
				t.Errorf("a later write waits for %v, want %v", got, want)
			}
			g.play(lapseFor/2, stuck, other)
		}
		other.wantTerm("beside it", fullTerm)
		g.wantLapses("in the end", "reader")
	})
}

func TestClientThatNeverConfirmsCannotKeepALongLease(t *testing.T) {
	g := newGranter(t)
	p := g.newPlayer("reader", true)
	p.isStuck, p.trip = true, LeaseTime
	p.renew()
	for range 2 {
		g.waitBeside(p)
		g.play(time.Second, p)
	}
	p.wantTerm("after two writes", withheldTerm)
}

// A lease that was lengthened for a while does not prolong the waits for good.
func TestWaitFollowsALeaseThatShrinks(t *testing.T) {
	g := newGranter(t)
	g.takeLapse(lapse{}, lapseNews{credential: "app"})
	p := g.newPlayer("app", true)
	p.isStuck, p.trip = true, 250*time.Millisecond
	p.wantTerm("with a long round trip", Term{time.Second, LimitExpired})
	p.trip = 0
	g.play(LeaseWait, p)
	if got, want := g.waitBeside(p), shortLease+leaseMargin; got != want {
		t.Errorf("a write waits for %v, want %v", got, want)
	}
}

// A sidecar that has waited out the lease of a library confirms just after its node has stopped waiting.
func TestSidecarIsNotChargedForItsLibrary(t *testing.T) {
	g := newGranter(t)
	sidecar := g.newPlayer("sidecars", true)
	sidecar.isStuck = true
	sidecar.renew()
	g.waitBeside(sidecar) // its last probe overtakes the confirmation
	g.pass(lateAfter)
	sidecar.isStuck = false
	g.play(LeaseWait, sidecar)
	sidecar.wantTerm("after its confirmation", fullTerm)
}

// Processes that end before their first lease does would delay writes all the time, even with short leases.
func TestYoungLapseWithholdsFirstLeases(t *testing.T) {
	forEachPlayer(t, func(t *testing.T, g *subject, start func(string) *player) {
		job, early, next := start("app"), start("app"), start("app")
		job.vanish()
		g.pass(LeaseWait - time.Second)
		g.play(time.Second+lateAfter, early)
		early.wantTerm("with a lease from before the lapse", expiredTerm)
		start("other").wantTerm("after the lapse", fullTerm)

		g.play(LeaseTime-time.Millisecond, next)
		next.wantTerm("while it is young", newTerm)
		g.play(time.Millisecond, next)
		next.wantTerm("later", expiredTerm)
	})
}

// A job that has had no lease costs nothing, and is soon forgotten.
func TestJobWithoutALeaseIsNotCharged(t *testing.T) {
	g := newGranter(t)
	g.newLibrary("app").die()
	g.pass(lapseFor / 2)
	job := g.newLibrary("app")
	job.vanish()
	g.wantApproved("beside the job", g.revoke(), true)
	if got := g.Followers(); len(got) != 1 || got[0].Name != job.Name || got[0].Term != newTerm {
		t.Errorf("Followers() = %+v, want %s with %+v", got, job.Name, newTerm)
	}

	g.pass(2*forgetHolder + time.Second)
	if n := len(g.grants.processes.list); n > 0 {
		t.Errorf("%d processes are left, want none", n)
	}
	g.pass(lapseFor / 2)
	g.newLibrary("app").wantTerm("ten minutes after the lapse", fullTerm)
}

// A short lease may be over before its holder is due, and the granter looks after other processes meanwhile.
func TestLapseBeforeTheNextRequestIsDue(t *testing.T) {
	g := newGranter(t)
	g.takeLapse(lapse{}, lapseNews{credential: "app"})
	job := g.newLibrary("app")
	job.poll()
	g.step(Answered{job.Library, time.Second})
	g.Grant(job.Library)
	g.play(LeaseWait, g.newLibrary("other"))
	g.newLibrary("app").wantTerm("after the lapse of a young process", newTerm)
}

func lapseFrame(news lapseNews) []byte {
	return buildMessage(func(w *writer) {
		w.beginFrame(frameLapse)
		w.string(news.credential)
		w.flag(news.young)
		w.flag(news.atSidecar)
		w.string(news.sidecars)
		w.endFrame()
	})
}

func (s *subject) wantNews(when string, to PeerID, want ...lapseNews) {
	s.t.Helper()
	var got []lapseNews
	for _, f := range s.sent(to, frameLapse) {
		got = append(got, lapseNews{f.string(maxCredentialBytes), f.flag(), f.flag(), f.string(maxCredentialBytes)})
	}
	if !slices.Equal(got, want) {
		s.t.Errorf("%s, peer %d is told of %+v, want %+v", when, to, got, want)
	}
}

// A granter passes lapses on once a minute, and at once when they begin to concern young processes.
func TestLapsesAreToldToNodes(t *testing.T) {
	g := newGranter(t)
	node, client := g.joinNode("b"), g.joinAs(hello{name: "c", client: true}, "app")
	dieOld := func() {
		p := g.newLibrary("app")
		g.play(LeaseTime, p)
		p.die()
	}
	dieOld()
	g.wantNews("after the first lapse", node, lapseNews{credential: "app"})
	g.wantNews("after the first lapse", client)
	dieOld()
	g.wantNews("after the second", node)
	g.newLibrary("app").die()
	g.wantNews("after that of a young process", node, lapseNews{credential: "app", young: true})
	g.pass(tellEvery - 2*LeaseWait - time.Second)
	dieOld()
	g.wantNews("within a minute", node)
	dieOld()
	g.wantNews("after a minute", node, lapseNews{credential: "app"})

	g.newLibrary(strings.Repeat("x", maxCredentialBytes+1)).die()
	g.wantNews("with a name that would end the session", node)
}

func TestNodeTakesLapsesOfOtherNodes(t *testing.T) {
	g := newGranter(t)
	from, other, p := g.joinNode("b"), g.joinNode("c"), g.newLibrary("app")
	p.renew()
	g.step(Received{from, lapseFrame(lapseNews{credential: "app", young: true})})
	p.wantTerm("after the news", expiredTerm)
	g.newLibrary("app").wantTerm("after the news", newTerm)
	g.wantNews("after the news", other)

	for i := range maxHolders {
		g.step(Received{from, lapseFrame(lapseNews{credential: fmt.Sprint(i)})})
	}
	if n := len(g.Lapses()); n != maxHolders {
		t.Errorf("after a flood, there are %d lapses, want %d", n, maxHolders)
	}
}

// A client reaches only the sidecars with its own credential, once a minute, whatever it claims.
func TestLapsesAreRelayedBetweenSidecars(t *testing.T) {
	g := newGranter(t)
	from, sibling := g.newPlayer("sidecars", true), g.newPlayer("sidecars", true)
	stranger, node := g.newPlayer("other", true), g.joinNode("b")
	claim := lapseFrame(lapseNews{credential: "other", sidecars: "other"})
	news := lapseNews{credential: "other", atSidecar: true, sidecars: "sidecars"}

	g.step(Received{from.session, slices.Concat(claim, claim)})
	g.wantNews("after the news", sibling.session, news)
	g.wantNews("after the news", node, news)
	g.wantNews("after the news", stranger.session)

	g.pass(tellEvery - time.Millisecond)
	g.step(Received{from.session, claim})
	g.wantNews("within a minute", node)
	g.pass(time.Millisecond)
	g.step(Received{node, lapseFrame(news)})
	g.wantNews("after news from another node", sibling.session, news)
	g.wantNews("after news from another node", node)
	sibling.wantTerm("in the end", fullTerm)
	stranger.wantTerm("in the end", fullTerm)

	g.pass(tellEvery + forgetHolder)
	if n := len(g.grants.relayAt); n > 0 {
		t.Errorf("%d times of relays are left, want none", n)
	}
}

func TestSidecarTellsAndTakesLapses(t *testing.T) {
	s, node := newClient(t)
	s.renew(node)
	s.newLibrary("app").vanish()
	for range 3 {
		s.renew(node)
	}
	s.wantNews("after a lapse", node, lapseNews{credential: "app", young: true})

	s.step(Received{node, lapseFrame(lapseNews{credential: "other", atSidecar: true, sidecars: "sidecars"})})
	s.newLibrary("other").wantTerm("after the news", expiredTerm)
	if got := s.Term(); got != fullTerm {
		t.Errorf("Term() = %+v, want %+v", got, fullTerm)
	}
}

func TestProcessThatMovesHereIsNotNew(t *testing.T) {
	forEachPlayer(t, func(t *testing.T, _ *subject, start func(string) *player) {
		job := start("jobs")
		job.renew()
		job.HadLease = true // from this granter, so it is still young
		job.renew()
		job.die()

		started, moved := start("jobs"), start("jobs")
		moved.age, moved.HadLease = LeaseTime, true
		started.wantTerm("at its start", newTerm)
		moved.wantTerm("after its move", expiredTerm)
	})
}

// News from elsewhere may be the echo of a lapse here, or come at the same time.
func TestLapseNamesOnlyARecentHolder(t *testing.T) {
	g := newGranter(t)
	node, p := g.joinNode("b"), g.newLibrary("app")
	p.die()
	for _, want := range []string{p.Name, ""} {
		g.receiveLapse(g.peers[node], &reader{b: []byte("\x03app\x00\x00\x00")})
		if got := g.Lapses(); len(got) != 1 || got[0].Name != want {
			t.Errorf("Lapses() = %+v, want one with the name %q", got, want)
		}
		g.pass(tellEvery)
	}
}
