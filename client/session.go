package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/transport"
	"github.com/revokd/revokd/internal/shared/transport/exchange"
	"github.com/revokd/revokd/internal/shared/version"
	"github.com/revokd/revokd/internal/shared/view"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

// headerClient carries the name of the replica; see ReplicationService.Exchange.
const headerClient = "Revokd-Client"

// headerFinds is sent with the value 2 for nodes of 0.9, which fall back to weaker logouts beside a replica without it.
const headerFinds = "Revokd-Finds"

const (
	// idleTimeout is how long a node may send nothing before the client tries another one. The client sends a probe at
	// least every maxProbeEvery. Nodes use the same timeout.
	idleTimeout = 5 * time.Second
	// stableSessionTime is how long a session must last to reset the reconnect backoff.
	stableSessionTime = time.Second
	// shedSessionTime is enough to reset the backoff if the node has accepted the session. A lagging node closes its
	// sessions once a second, and a growing backoff would delay the revocations that it still gets by gossip.
	shedSessionTime = stableSessionTime / 2
)

// stream is an open replication session with a node.
type stream struct {
	id            replication.PeerID
	cancel        context.CancelFunc
	wake          chan struct{} // signals writeLoop that there is something to send
	takesRequests bool          // the node takes reports, and requests for the policy, in the stream
	policyRequest atomic.Uint64 // the number of the latest such request: see Client.nextPolicyRequest

	// These are guarded by Client.mu. The times are on the monotonic clock.
	lastHeard   time.Duration // when the last message arrived
	keptUntil   time.Duration // not 0 if the session has timed out, but is kept: see Client.keeps
	prompt      bool          // writeLoop must send a message, even an empty one: see Client.promptNode
	wantsPolicy bool          // the next message must ask for the policy
}

// connAttempt is an attempt to follow a node, from dialing to the end of the session.
type connAttempt struct {
	addr   string
	chosen bool          // the client picked this node with switchTo, rather than as the next in the list
	opened bool          // the node accepted the session
	served bool          // and it has sent a valid message
	began  time.Duration // on the monotonic clock
	cancel context.CancelFunc

	reading atomic.Bool // a part of the next message has arrived since the last tick
}

// follow replicates from one node at a time, and reconnects to the next when a session ends, until ctx ends.
func (c *Client) follow(ctx context.Context) {
	if !c.isStandIn {
		following.Add(1)
		defer following.Add(-1)
	}

	untried := c.rankedAddresses()
	for attempt := 0; ; attempt++ {
		sessionCtx, cancel := context.WithCancel(ctx)
		v := &connAttempt{cancel: cancel}
		untried = c.beginAttempt(v, untried)
		err := errNoAddress
		if v.addr != "" {
			err = c.session(c.patient(sessionCtx), v)
		}

		took := c.cfg.clock.Mono() - v.began
		lasted := took > stableSessionTime
		if sessionCtx.Err() == nil && v.addr != "" && !lasted {
			if !v.served {
				c.noteRefusal(v.addr)
			}
			err = c.explainFailure(sessionCtx, v.addr, err)
		}
		cancel()
		if ctx.Err() != nil {
			return
		}

		if lasted || v.opened && took > shedSessionTime || c.ownNodeIsReplaying() {
			attempt = 0
		}
		if len(c.lastAddresses()) == 1 { // an HTTP/2 connection would lead to the same node behind a load balancer
			c.conn.Reconnect()
		}
		if c.endAttempt(v, lasted, err) {
			continue
		}

		// Choose the next node. A new round begins with fresh DNS answers, and tries the failed node last.
		c.log.Debug("no session", "node", v.addr, "error", err)
		if lasted || len(untried) == 0 {
			untried = c.resolveAddresses(ctx)
			slices.SortStableFunc(untried, func(a, b string) int { return trueLast(a == v.addr, b == v.addr) })
		}
		if !c.sleepBackoff(ctx, attempt) {
			return
		}
	}
}

// beginAttempt points v at c.target if that is set, or else at the first untried node. It returns the nodes that remain
// untried.
func (c *Client) beginAttempt(v *connAttempt, untried []string) []string {
	c.mu.Lock()
	defer c.mu.Unlock()

	select {
	case <-c.targetSet:
	default:
	}

	v.addr = c.target
	v.chosen = c.target != ""
	v.began = c.cfg.clock.Mono()
	if !v.chosen && len(untried) > 0 {
		v.addr = untried[0]
	}
	c.attempt = v
	c.target = ""

	c.failover.abandonSurvey()
	c.failover.interval = c.cfg.firstBalanceInterval
	c.failover.balanceAt = v.began + jitter(c.cfg.firstBalanceInterval)
	return slices.DeleteFunc(untried, func(a string) bool { return a == v.addr })
}

// endAttempt records how an attempt ended. It reports whether the client ended it to switch to a better node.
func (c *Client) endAttempt(v *connAttempt, lasted bool, err error) (moved bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.attempt = nil
	if c.target != "" {
		return true
	}

	c.lastError = err
	if v.addr != "" {
		c.lastError = fmt.Errorf("%s: %w", v.addr, err)
	}
	if c.node == v.addr {
		c.node = ""
	}
	if v.chosen && !lasted {
		c.nodes.penalized[v.addr] = c.cfg.clock.Mono()
	}
	return false
}

// switchTo ends the session and has follow connect to addr without backoff; mu is held. Checks go on meanwhile with the
// records that the replica has.
func (c *Client) switchTo(addr string) {
	c.target = addr
	if c.attempt != nil {
		c.attempt.cancel()
	}
	signal(c.targetSet)
}

// sleepBackoff sleeps for the backoff between two connection attempts, longer in a busy process, or until c.targetSet
// is signaled. It returns false if ctx ends first.
func (c *Client) sleepBackoff(ctx context.Context, attempt int) bool {
	select {
	case <-ctx.Done():
	case <-c.targetSet:
	case <-time.After(max(c.backoff(attempt), c.backlogPause())):
	}
	return ctx.Err() == nil
}

// session follows one node until the session or ctx ends.
func (c *Client) session(ctx context.Context, v *connAttempt) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	addr := v.addr
	watched := &http.Client{Transport: transport.NoteReads{Base: c.http.Transport, Read: &v.reading}}
	dial := exchange.Dial
	if c.cfg.Mode == Filter { // checks wait for lookups, which must find a connection that is already open
		dial = exchange.DialGRPC
	}
	// This limits dialing and the first answer. A busy process that gave up too early would have to do it all again.
	dialTimer := time.AfterFunc(idleTimeout+c.backlogPause(), cancel)
	request := c.nextPolicyRequest()
	ex, first, err := dial(ctx, watched, c.url(addr), http.Header{
		headerClient: {c.cfg.Name}, headerFinds: {"2"}, headerVersion: {version.Module()},
	})
	switch { // refresh the policy before the session makes the replica fresh: it may have changed
	case err != nil:
	case len(first.GetPolicy()) > 0:
		c.applyPolicy(request, revocation.KeyID(first.GetKeyId()), first.GetPolicy())
	default:
		err = c.readPolicy(ctx, addr)
	}
	if !dialTimer.Stop() || err != nil {
		return fmt.Errorf("begin a session: %w", errors.Join(err, ctx.Err()))
	}

	// The session is open. A goroutine sends, and this one receives.
	s := c.openStream(addr, cancel, first.GetTakesRequests())
	defer c.closeStream(s)
	c.http.CloseIdleConnections() // free the connection to the former node, which thousands of clients may be leaving
	var writer sync.WaitGroup
	writer.Go(func() { c.writeLoop(ctx, s, ex) })
	defer writer.Wait()
	defer cancel()
	for {
		m, err := ex.Receive()
		if err != nil {
			return err
		}
		if len(m.GetPolicy()) > 0 {
			c.applyPolicy(s.policyRequest.Load(), revocation.KeyID(m.GetKeyId()), m.GetPolicy())
		}
		if err := c.receive(s, m.GetFrames()); err != nil {
			return err
		}
	}
}

// openStream makes an accepted session the current one, and tells the state machine.
func (c *Client) openStream(addr string, cancel context.CancelFunc, takesRequests bool) *stream {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastPeer++
	s := &stream{id: c.lastPeer, cancel: cancel, wake: make(chan struct{}, 1), lastHeard: c.cfg.clock.Mono()}
	s.takesRequests = takesRequests
	c.stream = s
	c.node = addr
	c.connectedAt = c.cfg.clock.Now()
	c.attempt.opened = true
	c.sessions++
	_ = c.step(replication.Connected{Peer: s.id})
	return s
}

func (c *Client) closeStream(s *stream) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stream == s {
		c.stream = nil
	}
	_ = c.step(replication.Disconnected{Peer: s.id})
}

// writeLoop sends the messages that the state machine has for the node, until ctx ends or a send fails.
func (c *Client) writeLoop(ctx context.Context, s *stream, ex exchange.Stream) {
	var b []byte
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.wake:
		}

		for {
			m := c.nextMessage(s, b[:0])
			if m == nil {
				break
			}
			b = m.GetFrames()
			if err := ex.Send(m); err != nil {
				s.cancel()
				return
			}
		}
	}
}

// nextMessage returns the next message of a session, with its frames appended to b, or nil if there is none.
func (c *Client) nextMessage(s *stream, b []byte) *revokdv1.ExchangeMessage {
	c.mu.Lock()
	b = c.core.Fill(c.clockNow(), s.id, b)
	if len(b) == 0 && !s.prompt {
		c.mu.Unlock()
		return nil
	}

	m := &revokdv1.ExchangeMessage{
		Frames: b, ViewAgeMs: c.stalenessMillis(), WantsPolicy: s.wantsPolicy,
		Copying: !c.ready.Load() && c.core.Stats().Behind > 0,
	}
	s.prompt, s.wantsPolicy = false, false
	session := c.sessions
	c.mu.Unlock()

	if s.takesRequests {
		m.Seen = c.dueReport(session)
	}
	return m
}

// receive hands a message from the node to the state machine. An error means that the session must end.
func (c *Client) receive(s *stream, message []byte) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	s.lastHeard = c.cfg.clock.Mono()
	if s.keptUntil != 0 {
		c.resume(s, s.lastHeard)
	}
	if len(c.logged.refusals) > 0 && !c.needsFailover() {
		c.clearRefusals(c.node)
	}
	c.bytesIn += uint64(len(message))

	err := c.step(replication.Received{Peer: s.id, Message: message})
	if err == nil {
		c.attempt.served = true
		c.attempt.reading.Store(false)
		c.noteHeard()
	}
	return err
}

// clockNow returns the current times in the form that the state machine takes.
func (c *Client) clockNow() replication.Now {
	return replication.Now{Mono: c.elapsed.Mono(), Wall: c.cfg.clock.Now().UnixMilli(), Guarded: c.now.Load()}
}

// step feeds an event to the replication state machine and applies its output; mu is held. An error means that the
// session must end.
func (c *Client) step(e replication.Event) (err error) {
	out := c.core.Step(c.clockNow(), e)

	if len(out.Wake) > 0 && c.stream != nil {
		signal(c.stream.wake)
	}
	for _, closing := range out.Close {
		if c.stream != nil && closing.Peer == c.stream.id {
			err = closing.Err
		}
	}

	for _, m := range out.Keys {
		if announced, err := view.ParseKeys(m.Keys); err == nil && announced.Ring.Name() == c.ringID {
			c.offerRing(announced.Ring)
		}
	}
	if out.Views {
		c.publishFreshness()
	}
	if len(out.Changed) > 0 {
		if p := c.data.Load().filtered; p != nil {
			p.invalidate(out.Changed)
		}
		c.queueRechecks(out.Changed)
	}

	if c.core.Deadline()+tickInterval < c.nextTick { // the event has left work that cannot wait for an idle tick
		signal(c.tickNow)
	}
	c.stateChanged.Broadcast()
	return err
}

// offerRing handles the ring of fingerprint keys that a node has sent; mu is held.
func (c *Client) offerRing(ring revocation.Ring) {
	if ring.Compare(c.offeredRing) > 0 {
		c.offeredRing = ring
		c.adoptRing()
	}

	// A cluster that was restored from a backup can reuse a key number for a different key. Checks here would miss the
	// records under that key, so keyMismatch stops the replica from ever becoming fresh again.
	used := ring.Keys()[0]
	for _, k := range c.tableConfig.Ring.Keys() {
		c.keyMismatch = c.keyMismatch || k.Number == used.Number && k.ID != used.ID
	}
}

// adoptRing switches the tables to the offered key ring if it is newer; mu is held. Until that succeeds, records under
// a new key are refused and the replica grows stale.
func (c *Client) adoptRing() {
	unchanged := c.offeredRing == c.tableConfig.Ring // as in nearly every tick, and cheaper than Compare
	if unchanged || c.offeredRing == (revocation.Ring{}) || c.offeredRing.Compare(c.tableConfig.Ring) <= 0 {
		return
	}

	tables := []*revocation.Table{c.data.Load().table}
	if c.store.next != nil {
		tables = append(tables, c.store.next.Table)
	}
	now := c.now.Load()
	for _, t := range tables {
		if err := t.Retire(c.offeredRing, now); err != nil {
			c.log.Debug("the fingerprint keys of the node are not in use yet", "error", err)
			return
		}
	}
	for _, t := range tables {
		if err := t.SetRing(c.offeredRing, now); err != nil {
			c.log.Debug("the fingerprint keys of the node are not in use yet", "error", err)
			return
		}
	}
	c.tableConfig.Ring = c.offeredRing
}

// publishFreshness makes the current staleness visible to checks, and marks the replica ready once it has caught up and
// knows the node's time; mu is held. Records expire by the node's time, never by the clock of this machine.
func (c *Client) publishFreshness() {
	if !c.keyMismatch {
		c.fresh.Store(view.NewFreshness(c.core.FreshSince()))
	}
	c.advanceTime() // by the next tick, the time in the node's answer might be a second old

	// Without a time, tokens of any age would be accepted.
	if !c.ready.Load() && c.core.Leveled() && c.now.Load() > 0 {
		c.ready.Store(true)
		c.failover.notBefore = 0 // staleness is now the node's fault, so a survey may start at once
		c.log.Info("the replica has caught up with a node", "records", c.data.Load().table.Stats(c.now.Load()).Items)
	}

	if c.firstSync.Load() != nil && c.canAnswer() {
		c.endFirstSync()
	}
}

// headerVersion carries the version of this module, which nodes show in their list of replicas.
const headerVersion = "Revokd-Version"

// stalenessMillis returns the staleness of the replica with respect to a quorum in milliseconds, or -1 if the replica
// has never synced. The client reports it to the node in each ExchangeMessage.
func (c *Client) stalenessMillis() *int64 {
	age := c.fresh.Load().Age(c.elapsed.Mono(), false)
	if age == view.Oldest {
		return new(int64(-1))
	}
	return new(age.Milliseconds())
}
