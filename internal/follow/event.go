package follow

import "time"

// Now is what the host knows at the moment of a step.
type Now struct {
	Mono      time.Duration // the monotonic clock
	Staleness time.Duration // of the replica, with respect to a quorum
	Unproven  time.Duration // since the replica was last known to reach a quorum; 0 if it needs no lease
	Unleveled time.Duration // since it last had all that the node of the session had
	Unread    time.Duration // for which a fresh read has been taking longer than usual
	Term      Term          // of its lease
	Addrs     []string      // of the nodes; at least one from [Start] on
	Voters    []string      // the names in the voter list that the replica follows
	Peer      Peer          // the node of the session

	Loading      bool // the replica has no records to answer from
	Behind       bool // it lacks records that its node has named
	Covered      bool // it is loading, and its remote fallback answers the checks
	Balanced     bool // the only address may be that of a load balancer
	NodeStarting bool // the node is in this process, and still reads its journal
}

// Term describes a lease that is short or withheld. The zero Term is a full lease.
type Term struct {
	Limited            bool
	Length, RenewEvery time.Duration // Length is 0 if it is withheld
	Recalled           bool          // its node has ended it early, as it would have ended a full one
}

// Peer is what the node of a session has said in it.
type Peer struct {
	Name     string
	RTT      time.Duration
	Timed    bool          // RTT has been measured
	Lag      time.Duration // the staleness that its last answer has left the replica with
	Clients  int           // how many the node has
	Outdated bool          // the replica has rejected its voter list in favor of a newer one
}

// An Event is an input of [Link.Step].
type Event interface{ event() }

type (
	// Prefer names the node to try first.
	Prefer struct{ Addr string }
	// Start begins the first session.
	Start struct{}
	// Tick runs the timers. It is due at [Link.Deadline], and at least every [IdleTick].
	Tick struct {
		// Waited is the time since the last tick, without that in which the process did not run. It could not have
		// heard anything then.
		Waited  time.Duration
		Reading bool // a part of a message has arrived since the last tick
		Woken   bool // the process or its machine has stood still for so long that earlier findings are void
	}
	// Resolved answers [Resolve]. The result is in Now.Addrs.
	Resolved struct{}
	// Opened says that the node has accepted the session of [Dial].
	Opened struct{}
	// Heard says that a valid message has arrived in the session.
	Heard struct{}
	// Copied says that the replica has all that its node had, so that any staleness is now the node's.
	Copied struct{}
	// Ended says that the session, or the attempt to open it, has failed.
	Ended struct{ Failure Failure }
	// Probed answers [Probe].
	Probed struct {
		Addr      string
		Staleness time.Duration // of the node; [Never] if it has not answered or is not ready
		RTT       time.Duration
		Failure   Failure
		Renewal   bool // that of the Probe
	}
	// Reached says that a node with a quorum has answered a call outside the session.
	Reached struct{}
	// Move asks for a session with this node at once.
	Move struct{ Addr string }
)

// Failure says why a [Dial] or [Probe] has failed.
type Failure uint8

// The failures. The zero Failure is none.
const (
	Failed    Failure = iota + 1
	Unreached         // the dial has timed out, or an old connection is dead: that has cost the node nothing
	OtherKey          // the node has another fingerprint key
)

// An Action is an output of [Link.Step].
type Action interface{ action() }

type (
	// Dial opens a session. The host answers with [Opened] or [Ended].
	Dial struct{ Addr string }
	// Hangup closes the session, of which the host reports nothing more.
	Hangup struct {
		Silent bool // the node has not answered in time
	}
	// Resolve looks the names of the nodes up.
	Resolve struct{}
	// Probe asks a node for its staleness.
	Probe struct {
		Addr    string
		Timed   bool // the round trip counts, so the call is repeated without its handshake
		Renewal bool // it is not part of a health check, but of the search for a node that renews the lease
	}
	// CancelProbes ends the running probes of one kind, of which the host reports nothing more.
	CancelProbes struct{ Renewal bool }
	// CloseIdle closes the connections that the session does not use.
	CloseIdle struct{}
	// AdoptVoters makes the replica follow the outdated voter list of its node.
	AdoptVoters struct{}
)

func (Prefer) event()   {}
func (Start) event()    {}
func (Tick) event()     {}
func (Resolved) event() {}
func (Opened) event()   {}
func (Heard) event()    {}
func (Copied) event()   {}
func (Ended) event()    {}
func (Probed) event()   {}
func (Reached) event()  {}
func (Move) event()     {}

func (Dial) action()         {}
func (Hangup) action()       {}
func (Resolve) action()      {}
func (Probe) action()        {}
func (CancelProbes) action() {}
func (CloseIdle) action()    {}
func (AdoptVoters) action()  {}
