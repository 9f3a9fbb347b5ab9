package follow

import (
	"hash/maphash"
	"math"
	"slices"
	"time"

	"github.com/revokd/revokd/internal/shared/backoff"
)

const (
	// Never is the staleness of a replica or node that has never caught up, and the deadline of a link without timers.
	Never = time.Duration(math.MaxInt64)
	// IdleTimeout is how long a node may send nothing before the link gives it up. Nodes use the same timeout.
	IdleTimeout = 5 * time.Second
	// MaxProbeEvery is the longest time between two probes in a session, so that neither side times out a healthy one.
	MaxProbeEvery = 2 * time.Second
	// IdleTick is the longest time between two ticks that finds a silent node in time.
	IdleTick = maxHealthyStaleness - MaxProbeEvery
	// PromptTime separates refusals from timeouts. A node that fails a session or a probe sooner is there, and says no.
	PromptTime = time.Second

	// maxHealthyStaleness is the greatest staleness of a healthy node. Nodes probe each other at least every 2 s.
	maxHealthyStaleness = 3 * time.Second
	// shedTime is how long an accepted session must last to reset the backoff. A lagging node closes its sessions once
	// a second, and a growing backoff would delay the revocations that it still gets by gossip.
	shedTime = PromptTime / 2
	// maxHeldSilence is how long a silent session is held at most, unless MaxStaleness is shorter.
	maxHeldSilence = 30 * time.Second
)

// State is the state of the session.
type State uint8

// The states. The package comment has the transitions.
const (
	Idle State = iota
	Backoff
	Dialing
	Streaming
	// Held is a session whose node is silent, like all others. If they are paused or overloaded, another one is no
	// better, and new connections would keep them down. By this session the replica hears at once when they are back.
	Held
)

// Config of a [Link].
type Config struct {
	ProbeEvery   time.Duration // how often the replica probes its node in the session
	MaxStaleness time.Duration // when its checks begin to fail
	// Brief marks a link that serves only during a start. It looks for no nearer node, and late for a healthy one:
	// services that start together make the nodes lag, and health checks would add to that.
	Brief   bool
	Backoff backoff.Exponential // between two dials

	// Seed gives the link its own stable order of equally good nodes. So replicas spread evenly, and return to their
	// node when it is back.
	Seed   maphash.Seed
	Jitter func(time.Duration) time.Duration // as [backoff.Jitter]
}

// Session describes the current session, or the attempt to open one. Its times are on the monotonic clock.
type Session struct {
	State State
	Addr  string // in Backoff, that of the last session
	Began time.Duration
	Heard time.Duration // when it was opened, or its last message arrived

	waited time.Duration // the sum of Tick.Waited since it began
	chosen bool          // the link has moved to this node, which was not just the next in the list
	served bool          // a valid message has arrived
	amid   bool          // a part of the next one has
}

// Active reports whether there is a session, or an attempt to open one.
func (s Session) Active() bool { return s.State >= Dialing }

// Open reports whether a node has accepted the session.
func (s Session) Open() bool { return s.State >= Streaming }

// Link is a replica's connection to the cluster. It is not safe for concurrent use.
type Link struct {
	cfg Config
	now Now
	out []Action

	session   Session
	untried   []string      // the addresses that are left in this round
	redials   int           // failed sessions in a row
	timeouts  int           // attempts in a row that have failed late
	redialAt  time.Duration // the end of Backoff
	resolving bool          // a Resolve is unanswered

	order  order
	health health
	pace   pace
	outage outage

	renewal renewal
	crowd   int // how many clients the node had when it last said so

	quickLeft  int // quick redials until quickUntil
	quickUntil time.Duration
}

// New returns an Idle link.
func New(cfg Config) *Link {
	l := &Link{
		cfg:    cfg,
		order:  order{far: map[string]bool{}, avoided: map[string]time.Duration{}, outdated: map[string]outdated{}},
		outage: outage{refused: map[string]bool{}},
	}
	l.pace.slowWait = cfg.Jitter(min(maxWait, cfg.MaxStaleness/2) - l.FailoverAge())
	return l
}

// Session returns the state of the session.
func (l *Link) Session() Session { return l.session }

// Step handles an event, and returns what the host must do, in this order.
func (l *Link) Step(now Now, e Event) []Action {
	l.now, l.out = now, nil
	l.noteRenewal()
	switch e := e.(type) {
	case Prefer:
		l.order.first = e.Addr
	case Start:
		l.outage.end()
		l.health.notBefore = now.Mono + min(PromptTime, l.FailoverAge())
		l.session.State = Backoff
		l.redial()
	case Tick:
		l.tick(e)
	case Resolved:
		l.resolving = false
		l.redial()
		l.probeResolved()
	case Opened:
		l.session.State, l.session.Heard = Streaming, now.Mono
		l.order.first, l.pace.minRTT = l.session.Addr, Never
		l.do(CloseIdle{}) // frees the connection to the former node, which thousands of replicas may be leaving
	case Heard:
		l.session.served, l.session.amid = true, false
		l.hear()
	case Copied:
		l.health.notBefore = 0
	case Ended:
		l.fail(e.Failure)
	case Probed:
		if e.Renewal {
			l.asked(e)
		} else {
			l.probed(e)
		}
	case Reached:
		l.renewal.searched = 0
	case Move:
		l.move(e.Addr)
	}
	return l.out
}

// Deadline returns when the next [Tick] is due, apart from the regular ones.
func (l *Link) Deadline() time.Duration {
	at := l.checkDeadline()
	if l.session.State == Backoff && !l.resolving {
		at = min(at, l.redialAt)
	}
	return at
}

func (l *Link) do(a Action) { l.out = append(l.out, a) }

func (l *Link) tick(e Tick) {
	l.outage.silence += e.Waited
	l.session.waited += e.Waited
	if l.session.State == Idle {
		return
	}
	// A start or a backlog saturates links and processors, so that one message can take longer than IdleTimeout.
	l.session.amid = l.session.amid || e.Reading
	saturated := l.now.Loading || l.renewal.overdue
	if e.Reading && saturated && l.session.Open() {
		l.hear()
	}

	l.tickPace(e)
	l.tickRenewal(e)
	l.tickHealth()
	l.endSilence()
	l.redial()
}

// endSilence gives up or holds a session whose node has been silent for too long.
func (l *Link) endSilence() {
	if !l.timedOut() {
		return
	}
	if l.mayHold() {
		l.session.State = Held
	} else {
		l.drop()
	}
}

// timedOut reports whether the node has been silent for longer than the state of the session allows.
func (l *Link) timedOut() bool {
	silence := l.sessionSilence()
	switch s := l.session; {
	case !s.Active():
		return false
	case s.State == Held:
		return silence >= l.holdLimit()
	case l.now.Balanced && silence > maxHealthyStaleness:
		// A new connection may lead to another node. A health check cannot tell, for that reason.
		return true
	case s.State == Dialing: // a process that is short of CPU time would have to do it all again
		return min(silence, s.waited) > IdleTimeout
	case l.now.Loading || l.timeToSpare() > 0: // it may be this process that has stood still
		silence = min(silence, l.outage.silence)
	}
	return silence > IdleTimeout+l.extra()
}

// mayHold reports whether a session that has timed out is worth keeping, because no other node is better.
func (l *Link) mayHold() bool { return l.silentLikeAll() && l.sessionSilence() < l.holdLimit() }

func (l *Link) holdLimit() time.Duration { return min(maxHeldSilence, l.cfg.MaxStaleness) }

// sessionSilence returns the time since the session has begun, or its node has last spoken.
func (l *Link) sessionSilence() time.Duration {
	return l.now.Mono - max(l.session.Began, l.session.Heard)
}

// hear notes that the node of the session speaks.
func (l *Link) hear() {
	if l.session.State == Held {
		// Its first answers are old, so the replica stays stale until the next probe. That is no reason to leave.
		l.endCheck()
		l.health.notBefore = l.now.Mono + l.cfg.ProbeEvery + resumeGrace
		l.setback()
	}
	l.session.State, l.session.Heard = Streaming, l.now.Mono
	l.health.answered, l.timeouts = false, 0
	l.outage.end()
}

// Responsive reports whether the node has sent something as recently as expected.
func (l *Link) Responsive(mono time.Duration) bool {
	switch l.session.State {
	case Dialing:
		return mono-l.session.Began <= l.responseGrace()
	case Streaming, Held:
		return mono-l.session.Heard <= l.cfg.ProbeEvery+l.responseGrace()
	}
	return false
}

// hearsItsNode reports whether the session is open, and its node responsive.
func (l *Link) hearsItsNode() bool { return l.session.Open() && l.Responsive(l.now.Mono) }

// drop gives up a silent session.
func (l *Link) drop() {
	l.do(Hangup{Silent: true})
	if l.session.served {
		l.setback()
	}
	l.fail(Failed)
}

// An ending is the way in which a session has failed.
type ending uint8

const (
	sessionRefused   ending = iota // at once, without a message
	sessionCutShort                // at once, after a message
	sessionLost                    // later, after a message
	sessionUnreached               // later, without a message, and at no cost to the node
	sessionTooSlow                 // later, without a message, although the node may have worked on it
)

// ending returns how the session has failed, if it ends now.
func (s Session) ending(mono time.Duration, why Failure) ending {
	prompt := mono-s.Began <= PromptTime
	switch {
	case prompt && s.served:
		return sessionCutShort
	case prompt:
		return sessionRefused
	case s.served:
		return sessionLost
	case why == Unreached:
		return sessionUnreached
	}
	return sessionTooSlow
}

// lasted reports whether the session has taken so long that the next one needs no longer pause.
func (s Session) lasted(mono time.Duration) bool {
	if s.Open() {
		return mono-s.Began > shedTime
	}
	return mono-s.Began > PromptTime
}

// fail enters Backoff after the session has ended.
func (l *Link) fail(why Failure) {
	if l.order.first == l.session.Addr {
		l.order.first = ""
	}
	if why == OtherKey {
		l.outage.otherKey = true
	}

	end := l.session.ending(l.now.Mono, why)
	switch end {
	case sessionRefused:
		l.noteRefusal()
		l.avoidIfChosen()
	case sessionCutShort:
		l.avoidIfChosen()
	case sessionLost: // the node has worked, so the round is over
		l.untried = nil
	case sessionUnreached:
		l.timeouts++
	case sessionTooSlow:
		l.timeouts++
		l.setback()
	}
	l.backOff(end)
}

// backOff enters Backoff. The pause grows, unless the attempt has lasted.
func (l *Link) backOff(end ending) {
	if l.session.lasted(l.now.Mono) || l.now.NodeStarting {
		l.redials = 0
	}

	pause := l.cfg.Jitter(l.cfg.Backoff.Limit(l.redials))
	if l.roundIsOver() {
		pause = max(pause, l.pauseBetweenRounds(end))
		l.resolve() // the next one begins with fresh DNS answers
	}
	if l.Refused() && l.now.Unproven > 0 { // the holder of a lease must be back before writes return again
		pause = min(pause, max(l.cfg.Jitter(l.comebackTime()), l.cfg.Backoff.Min))
	}
	l.session.State, l.redialAt = Backoff, l.now.Mono+pause
	l.redials++
}

// pauseBetweenRounds returns the least pause after a round, which spares nodes that are slow or keep failing.
func (l *Link) pauseBetweenRounds(last ending) time.Duration {
	if last == sessionTooSlow || l.redials > 1 {
		return min(l.extra(), l.cfg.Jitter(l.cfg.Backoff.Max))
	}
	return 0
}

// roundIsOver reports whether each address has had its turn.
func (l *Link) roundIsOver() bool { return len(l.untried) == 0 }

func (l *Link) resolve() {
	if !l.resolving {
		l.resolving = true
		l.do(Resolve{})
	}
}

// redial tries the next node if Backoff is over. A round tries the node that has just failed last.
func (l *Link) redial() {
	if !l.redialIsDue() {
		return
	}
	if l.roundIsOver() {
		failed := l.session.Addr
		l.untried = l.Sorted(l.now.Addrs)
		slices.SortStableFunc(l.untried, func(a, b string) int { return trueLast(a == failed, b == failed) })
	}
	l.dial(l.untried[0], false)
}

func (l *Link) redialIsDue() bool {
	switch {
	case l.session.State != Backoff:
		return false
	case l.roundIsOver() && l.resolving: // the next one waits for its addresses
		return false
	}
	return l.now.Mono >= l.redialAt
}

// move leaves the session for one with addr. Checks go on meanwhile with the records that the replica has.
func (l *Link) move(addr string) {
	if l.session.Active() {
		l.do(Hangup{})
	}
	if l.session.State != Idle {
		l.dial(addr, true)
	}
}

func (l *Link) dial(addr string, chosen bool) {
	l.session = Session{State: Dialing, Addr: addr, Began: l.now.Mono, chosen: chosen}
	l.now.Peer = Peer{} // the rest of this step must not take the words of the former node for those of this one
	l.untried = slices.DeleteFunc(l.untried, func(a string) bool { return a == addr })
	l.planRebalance(firstRebalance)
	l.do(Dial{addr})
}
