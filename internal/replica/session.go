package replica

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/follow"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/transport"
	"github.com/revokd/revokd/internal/shared/transport/exchange"
	"github.com/revokd/revokd/internal/shared/version"
	"github.com/revokd/revokd/internal/shared/view"
	"github.com/revokd/revokd/internal/shared/wake"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// The headers with which a session begins; see ReplicationService.Exchange.
const (
	headerClient  = "Revokd-Client"  // the name of the replica
	headerVersion = "Revokd-Version" // of this module, which nodes show in their list of replicas
)

// session is the replication stream from one node, from dialing to its end.
type session struct {
	addr    string
	cancel  context.CancelFunc
	wake    wake.Chan   // tells writeLoop that there is something to send
	reading atomic.Bool // a part of the next message has arrived since the last tick

	// These are guarded by mirror.mu.
	id            replication.PeerID // the number of the session; 0 until the node has accepted it
	openedAt      time.Time
	sharesConn    bool   // lookups use its connection
	takesRequests bool   // the node takes reports, and requests for the policy, in the stream
	policyRequest uint64 // the number of the latest such request: see nextPolicyRequestLocked
	wantsPolicy   bool   // the next message must ask for the policy
	prompt        bool   // writeLoop must send a message, even an empty one: see promptLocked
}

// dialLocked begins a session, whose goroutine tells the link how it goes.
func (m *mirror) dialLocked(addr string) {
	ctx, cancel := context.WithCancel(m.ctx)
	s := &session{addr: addr, cancel: cancel, wake: wake.New(), policyRequest: m.nextPolicyRequestLocked()}
	s.sharesConn = m.cfg.Mode != Full
	m.session = s

	began, isRedial := m.clock.Mono(), m.hasDialed
	m.hasDialed = true
	m.goroutines.Go(func() {
		if isRedial && len(m.pool.Known()) == 1 { // an HTTP/2 connection would lead to the same node behind a balancer
			m.pool.Reconnect()
		}
		err := m.runSession(ctx, s)
		if ctx.Err() == nil && m.clock.Mono()-began <= follow.PromptTime {
			err = m.pool.Explain(ctx, addr, err)
		}

		m.mu.Lock()
		defer m.mu.Unlock()
		if m.session == s && !m.closed {
			m.log.Debug("no session", "node", addr, "error", err)
			m.lastError = fmt.Errorf("%s: %w", addr, err)
			m.hangupLocked()
			m.tellLocked(follow.Ended{Failure: m.failureOf(err)})
		}
	})
}

// hangupLocked ends the session, if there is one. Whatever its goroutine still receives is dropped.
func (m *mirror) hangupLocked() {
	s := m.session
	if s == nil {
		return
	}
	s.cancel()
	m.session, m.peer = nil, follow.Peer{}
	if s.id != 0 {
		_ = m.replicateLocked(replication.Disconnected{Peer: s.id})
	}
}

// openSessionLocked returns the session if a node has accepted it, and otherwise nil.
func (m *mirror) openSessionLocked() *session {
	if s := m.session; s != nil && s.id != 0 {
		return s
	}
	return nil
}

// runSession follows one node until the session or ctx ends.
func (m *mirror) runSession(ctx context.Context, s *session) error {
	ctx, cancel := context.WithCancel(ctx)
	var writer sync.WaitGroup
	defer writer.Wait()
	defer cancel()

	stream, takesRequests, err := m.openStream(ctx, s)
	if err != nil {
		return fmt.Errorf("begin a session: %w", err)
	}

	m.mu.Lock()
	if m.session == s {
		m.sessions++
		s.id, s.openedAt, s.takesRequests = replication.PeerID(m.sessions), m.clock.Now(), takesRequests
		_ = m.replicateLocked(replication.Connected{Peer: s.id})
		m.tellLocked(follow.Opened{})
	}
	m.mu.Unlock()

	writer.Go(func() {
		m.writeLoop(ctx, s, stream)
		cancel()
	})
	for {
		msg, err := stream.Receive()
		if err == nil {
			err = m.receive(s, msg)
		}
		if err == nil && !m.snap.Load().caughtUp {
			err = m.wait(ctx, m.copyGoesOnLocked)
		}
		if err != nil {
			return err
		}
	}
}

// openStream dials, and renews the policy before the session can make the mirror fresh.
func (m *mirror) openStream(ctx context.Context, s *session) (_ exchange.Stream, takesRequests bool, _ error) {
	n := m.pool.Node(s.addr)
	dial := exchange.Dial
	if m.cfg.Mode != Full { // checks wait for lookups, which must find a connection that is already open
		dial = exchange.DialGRPC
	}
	watched := &http.Client{Transport: transport.NoteReads{Base: n.HTTP.Transport, Read: &s.reading}}
	stream, first, err := dial(ctx, watched, n.URL, http.Header{
		headerClient: {m.cfg.Name}, headerVersion: {version.Module()},
	})
	if err != nil {
		return nil, false, err
	}

	if len(first.GetPolicy()) > 0 {
		m.applyPolicy(s.policyRequest, revocation.KeyID(first.GetKeyId()), first.GetPolicy())
	} else {
		err = m.readPolicy(ctx, n)
	}
	return stream, first.GetTakesRequests(), err
}

// receive hands a message from the node to both state machines. An error means that the session must end.
func (m *mirror) receive(s *session, msg *revokdv1.ExchangeMessage) error {
	if len(msg.GetPolicy()) > 0 {
		m.mu.Lock()
		request := s.policyRequest
		m.mu.Unlock()
		m.applyPolicy(request, revocation.KeyID(msg.GetKeyId()), msg.GetPolicy())
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	if m.session != s {
		return context.Canceled
	}
	m.bytesIn += uint64(len(msg.GetFrames()))
	if err := m.replicateLocked(replication.Received{Peer: s.id, Message: msg.GetFrames()}); err != nil {
		return err
	}
	s.reading.Store(false)
	m.tellLocked(follow.Heard{})
	return nil
}

// writeLoop sends the messages that core has for the node, until ctx ends or a send fails.
func (m *mirror) writeLoop(ctx context.Context, s *session, stream exchange.Stream) {
	var b []byte
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.wake:
		}

		for msg := m.nextMessage(s, b[:0]); msg != nil; msg = m.nextMessage(s, b[:0]) {
			b = msg.GetFrames()
			if s.takesRequests && m.reports != nil {
				msg.Seen = m.reports.due(s.id)
			}
			if stream.Send(msg) != nil {
				return
			}
		}
	}
}

// nextMessage returns the next message of a session, with its frames appended to b, or nil if there is none.
func (m *mirror) nextMessage(s *session, b []byte) *revokdv1.ExchangeMessage {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.session != s {
		return nil
	}
	b = m.core.Fill(m.coreNow(), s.id, b)
	if len(b) == 0 && !s.prompt {
		return nil
	}

	ageMillis := int64(-1)
	if age := m.staleness(); age != view.Oldest {
		ageMillis = age.Milliseconds()
	}
	msg := &revokdv1.ExchangeMessage{
		Frames: b, ViewAgeMs: &ageMillis, WantsPolicy: s.wantsPolicy,
		Copying: !m.snap.Load().caughtUp && m.core.Stats().Behind > 0,
	}
	s.prompt, s.wantsPolicy = false, false
	return msg
}

// promptLocked sends the node a message out of turn. A node serves such a replica before thousands of others.
func (m *mirror) promptLocked() {
	if s := m.openSessionLocked(); s != nil {
		s.prompt = true
		s.wake.Signal()
	}
}
