package replication

import (
	"fmt"
	"testing"
	"time"
)

// playEvery is how often a prompt player renews.
const playEvery = shortLease / renewalsPerLease

var (
	expiredTerm  = Term{shortLease, LimitExpired}
	lateTerm     = Term{shortLease, LimitLate}
	withheldTerm = Term{0, LimitLate}
	newTerm      = Term{0, LimitNew}
)

// player is a library or client below the subject. Between two renewals, the subject holds the poll of a library.
type player struct {
	Library
	g        *subject
	isClient bool
	session  PeerID
	isHeld   bool
	isStuck  bool          // it confirms nothing
	trip     time.Duration // the round trip that a client states
	age      time.Duration // likewise
	got      Grant         // with its last renewal
}

// forEachPlayer runs a test with libraries and with clients of an only voter. start returns one that has yet to ask.
func forEachPlayer(t *testing.T, test func(t *testing.T, g *subject, start func(credential string) *player)) {
	for name, isClient := range map[string]bool{"library": false, "client": true} {
		t.Run(name, func(t *testing.T) {
			g := newGranter(t)
			test(t, g, func(credential string) *player { return g.newPlayer(credential, isClient) })
		})
	}
}

func (s *subject) newPlayer(credential string, isClient bool) *player {
	s.players++
	p := &player{g: s, isClient: isClient}
	p.Library = Library{ID: s.players << 16, Name: fmt.Sprint("p", s.players), Credential: credential}
	p.connect()
	return p
}

func (s *subject) newLibrary(credential string) *player { return s.newPlayer(credential, false) }

func (p *player) connect() {
	if p.isClient {
		p.session = p.g.joinAs(hello{name: p.Name, client: true, boot: 1}, p.Credential)
	}
}

// release ends the lease. The next one has another id and session.
func (p *player) release() {
	p.g.step(Released{p.ID})
	p.vanish()
	p.g.step(Disconnected{p.session})
	p.ID++
	p.connect()
}

func (p *player) poll() {
	position := p.g.feed
	if p.isStuck {
		position = 0
	}
	p.g.step(Polled{p.Library, position})
	p.isHeld = true
}

// vanish takes one more lease, and does not come back until the next renewal.
func (p *player) vanish() {
	g := p.g
	if p.isClient {
		p.probe()
		return
	}
	if !p.isHeld {
		p.poll()
	}
	g.step(Answered{Library: p.Library})
	p.got, p.isHeld = g.Grant(p.Library), false
}

func (p *player) probe() {
	g := p.g
	if !p.isStuck && g.feed > 0 {
		g.hear(p.session, frameConfirm, uint64(g.ownOrigins[Urgent].Index), g.feed)
	}
	g.probes++
	g.hear(p.session, frameRenewal, toMillis(playEvery), toMillis(p.age), toMillis(p.trip))
	g.hear(p.session, frameWantLease, g.probes, p.ID)
	g.hear(p.session, frameProbe, g.probes)

	frames := g.sentByType(p.session)
	for _, f := range frames[frameLease] {
		f.uint()
		d := f.millisUpTo(LeaseTime)
		p.got = Grant{Lease: d, Term: fullTerm, Quorum: d}
	}
	for _, f := range frames[frameTerm] {
		f.uint()
		p.got.Term.Limit = Limit(f.uint())
		p.got.Term.Length, p.got.Quorum = f.millisUpTo(LeaseTime), f.millisUpTo(LeaseTime)
	}
}

func (p *player) renew() {
	p.vanish()
	if !p.isClient {
		p.poll()
	}
}

// pause lets the next request of the player come d after it is due. The others are prompt meanwhile.
func (p *player) pause(d time.Duration, others ...*player) {
	p.vanish()
	if p.isClient {
		d += playEvery
	}
	p.g.play(d, others...)
	p.renew()
}

// die lets the lease run out. The others are prompt meanwhile.
func (p *player) die(others ...*player) {
	p.vanish()
	p.g.play(LeaseWait+lateAfter, others...)
}

func (p *player) wantTerm(when string, want Term) {
	p.g.t.Helper()
	p.renew()
	if p.got.Term != want || p.got.Lease != min(want.Length, p.g.longestGrant()) {
		p.g.t.Errorf("%s, %s of %q gets %+v, want %+v", when, p.Name, p.Credential, p.got, want)
	}
}

// play lets d pass, in which the players renew promptly.
func (s *subject) play(d time.Duration, players ...*player) {
	for end := s.now.Mono + d; ; s.pass(min(playEvery, end-s.now.Mono)) {
		for _, p := range players {
			p.renew()
		}
		if s.now.Mono == end {
			return
		}
	}
}

// waitBeside makes a write while the players renew promptly, and returns how long it waits.
func (s *subject) waitBeside(players ...*player) time.Duration {
	began, d := s.now.Mono, s.revoke()
	for s.play(0, players...); !s.Approved(d) && s.now.Mono < began+time.Minute; {
		s.play(10*time.Millisecond, players...)
	}
	return s.now.Mono - began
}

// stall lets d pass in which the subject does not run.
func (s *subject) stall(d time.Duration) {
	s.now.Mono += d
	s.step(Tick{})
}

// wantLapses compares the credentials of Lapses.
func (s *subject) wantLapses(when string, want ...string) {
	s.t.Helper()
	got := s.Lapses()
	same := len(got) == len(want)
	for i := range got {
		same = same && got[i].Credential == want[i]
	}
	if !same {
		s.t.Errorf("%s, Lapses() = %+v, want those of %q", when, got, want)
	}
}
