package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/revokd/revokd/cluster"
	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/shared/view"
)

// ErrSession means that this node refuses or ends a replication session.
var ErrSession = errors.New("the replication session is closed")

// SessionError is an [ErrSession] with its cause, which the peer may read.
type SessionError string

func (e SessionError) Error() string { return ErrSession.Error() + ": " + string(e) }
func (e SessionError) Unwrap() error { return ErrSession }

// Stream carries whole messages, in order, between a node and another node or a client replica. Send and Receive are
// each called by one goroutine at a time. Close makes both return.
type Stream interface {
	Send(message []byte) error
	Receive() (message []byte, err error)
	Close()
}

// SessionPeer describes the other end of a stream.
type SessionPeer struct {
	Name   string // from its certificate; on a loopback address it is not verified
	Client bool   // the peer is a client replica, not a node
	Dialed bool   // this node opened the connection
	// Kin is what a node that has opened the connection says of its voters.
	Kin cluster.Kin
	// Version, Address and Credential are the release of a client, its network address and the name of its
	// credential. They serve only to describe it in [Node.Followers].
	Version, Address, Credential string
}

const (
	// maxClients is the largest number of client replicas that follow this node.
	maxClients = 4096
	// sessionTimeout is how long a peer may be silent before its session is closed. Each side sends a message at least
	// once a second.
	sessionTimeout = 5 * time.Second
)

// session is a replication connection with a peer node or a client replica.
type session struct {
	id        replication.PeerID
	peer      SessionPeer
	stream    Stream
	sender    sender
	ended     chan struct{} // closed when the session has ended
	failOnce  sync.Once     // makes only the first call of fail count
	err       error         // why the session has ended; set before ended is closed
	began     time.Duration // on the monotonic clock
	lastHeard time.Duration // monotonic time of the last message; guarded by replicator.mu
	keys      *view.Keys    // the peer's latest key ring, or nil; guarded by replicator.mu
	scheduled bool          // sendNow is about to be called; guarded by replicator.mu

	// sending is held from taking a message out of the state machine until the stream has it, so that messages keep
	// their order. It is taken before replicator.mu, and guards unflushed.
	sending   sync.Mutex
	unflushed bool // sendNow has left sendLoop the rest of a message
}

// fail ends the session. Only the first error counts.
func (s *session) fail(err error) {
	s.failOnce.Do(func() {
		s.err = err
		close(s.ended)
		s.stream.Close()
	})
}

func (s *session) hasEnded() bool {
	select {
	case <-s.ended:
		return true
	default:
		return false
	}
}

// Session exchanges records with another node or a client replica over a stream, until either side ends it. It returns
// the reason and closes the stream. There is at most one session per peer node. If two nodes dial each other at once,
// the connection opened by the node whose name sorts first wins.
func (n *Node) Session(ctx context.Context, stream Stream, peer SessionPeer) error {
	n.replicator.createLeaseFile()
	s, err := n.replicator.openSession(stream, peer)
	if err != nil {
		stream.Close()
		return err
	}
	defer n.replicator.closeSession(s)
	defer context.AfterFunc(ctx, func() {
		s.fail(ctx.Err())
		n.replicator.mu.Lock()
		defer n.replicator.mu.Unlock()
		n.replicator.diskRoomFreed.Broadcast() // wake receiveLoop if it waits for the disk
	})()

	n.replicator.receiveLoop(s)
	s.sender.stop()
	s.sending.Lock() // for good: the fan-out may still have s in its queue, and the stream is the caller's again
	return s.err
}

// openSession registers a session and tells the state machine, or returns why the session is refused.
func (r *replicator) openSession(stream Stream, peer SessionPeer) (*session, error) {
	// Gossip keeps such a node out, but it may have met this one before either knew its voters.
	if g := r.n.Gossip(); g != nil && !g.Admits(peer.Kin) {
		return nil, SessionError("the two nodes follow different voters")
	}

	r.mu.Lock()
	defer r.mu.Unlock()

	switch {
	case r.core == nil || r.ended:
		return nil, fmt.Errorf("%w: %w", ErrSession, ErrNotReady)
	case peer.Name == "":
		return nil, SessionError("the peer has no name")
	case peer.Client && len(r.sessions)-len(r.nodeSessions) >= maxClients:
		return nil, fmt.Errorf("%w: %d clients", ErrBusy, maxClients)
	case !peer.Client && peer.Name == r.n.cfg.Name:
		return nil, SessionError("the peer has the same name as this node")
	}

	// There is one session per node. If both nodes have dialed, the one whose name sorts first keeps its connection.
	if old := r.nodeSessions[peer.Name]; old != nil && !peer.Client {
		if peer.Dialed != old.peer.Dialed && peer.Dialed != (r.n.cfg.Name < peer.Name) {
			return nil, SessionError("there is one already")
		}
		// The old session is dead, or the peer would not have opened a new one.
		old.fail(SessionError("a newer one has replaced it"))
		r.unregister(old)
		r.diskRoomFreed.Broadcast()
	}

	r.lastSessionID++
	s := &session{
		id: r.lastSessionID, peer: peer, stream: stream, ended: make(chan struct{}),
		lastHeard: r.n.cfg.Clock.Mono(),
	}
	s.began = s.lastHeard
	r.sessions[s.id] = s
	if !peer.Client {
		r.nodeSessions[peer.Name] = s
	}

	r.stepLocked(replication.Connected{
		Peer: s.id, Name: peer.Name, Client: peer.Client, Credential: peer.Credential, Address: peer.Address,
	})
	return s, nil
}

// closeSession unregisters a session that has ended.
func (r *replicator) closeSession(s *session) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.unregister(s)
}

// unregister removes a session and tells the state machine, unless that has happened already. r.mu must be held.
func (r *replicator) unregister(s *session) {
	if r.sessions[s.id] != s {
		return
	}

	delete(r.sessions, s.id)
	if r.nodeSessions[s.peer.Name] == s {
		delete(r.nodeSessions, s.peer.Name)
	}
	r.stepLocked(replication.Disconnected{Peer: s.id})
}

// receiveLoop handles messages until the session ends. It pauses while more than maxUnwrittenBytes wait for the disk.
func (r *replicator) receiveLoop(s *session) {
	for {
		if s.peer.Client { // it checks whole tokens, which the node does not see
			r.n.SawCheck()
		}
		message, err := s.stream.Receive()
		if err != nil {
			s.fail(err)
			return
		}

		r.mu.Lock()
		for r.unwrittenBytes > maxUnwrittenBytes && !r.ended && !s.hasEnded() {
			r.diskRoomFreed.Wait()
		}
		s.lastHeard = r.n.cfg.Clock.Mono()
		awaitsAnswer := s.peer.Client && !replication.OnlyConfirms(message)
		s.scheduled = s.scheduled || awaitsAnswer
		if r.sessions[s.id] == s {
			r.stepLocked(replication.Received{Peer: s.id, Message: message})
		}
		r.mu.Unlock()

		// A client that speaks is served out of turn: it may wait for the answer to a probe, or for its own write.
		if awaitsAnswer {
			r.sendNow(s)
		}
	}
}

// closeSilentSessions ends the sessions whose peers have been silent for longer than sessionTimeout. It is needed
// because a partition causes no read error.
func (r *replicator) closeSilentSessions() {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := r.n.cfg.Clock.Mono()
	if r.unwrittenBytes > maxUnwrittenBytes || r.load.justResumed(now) { // this node has not been reading
		return
	}

	sessions := maps.Values(r.nodeSessions)
	if now >= r.clientsDueAt { // a tick can come every millisecond, and there may be thousands of clients
		r.clientsDueAt = now + sessionTimeout/10
		sessions = maps.Values(r.sessions)
	}
	for s := range sessions {
		if now-s.lastHeard > sessionTimeout {
			s.fail(SessionError("the peer has sent nothing for " + sessionTimeout.String()))
			// Unregister now, because the stream may block much longer. While the session is registered, this node
			// ignores what other nodes report about the peer, and so could become stale.
			r.unregister(s)
		}
	}
}

// Reauthenticate makes the node forget the datagram keys of nodes that have no session or are about to lose it, so that
// it gossips no records with them until they authenticate again. Call it after closing the connections whose
// credentials are no longer trusted.
func (n *Node) Reauthenticate() { n.replicator.step(replication.ForgetSigners{}) }
