package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/view"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
	"github.com/revokd/revokd/revocation"
)

// headerClient carries the name of the replica; see ReplicationService.Exchange.
const headerClient = "Revokd-Client"

// headerFinds says that this replica finds the user in whichever claim has it. Replicas of earlier releases do not, and nodes warn of them.
const headerFinds = "Revokd-Finds"

const (
	sweepEvery = 10 * time.Second
	// silent is how long a node may send nothing before the client tries another one. The client asks a question at least every maxProbeEvery. Nodes wait as
	// long.
	silent = 5 * time.Second
	// settled is the length of a session after which the next pause is short again.
	settled = time.Second
)

// stream is a session with a node.
type stream struct {
	id     replication.PeerID
	cancel context.CancelFunc
	wake   chan struct{}
	heard  time.Duration // on the monotonic clock; under Client.mu
}

// visit is an attempt to follow a node, from the dialing to the end of the session.
type visit struct {
	addr   string
	wished bool          // the client has chosen the node, and has not just lost another one
	began  time.Duration // on the monotonic clock
	cancel context.CancelFunc
}

// follow holds sessions with one node after another until ctx ends.
func (c *Client) follow(ctx context.Context) {
	untried := c.listed()
	for attempt := 0; ; attempt++ {
		sessionCtx, cancel := context.WithCancel(ctx)
		v := &visit{cancel: cancel}
		untried = c.arrive(v, untried)
		err := errNoAddress
		if v.addr != "" {
			err = c.session(sessionCtx, v.addr)
		}
		lasted := c.cfg.clock.Mono()-v.began > settled
		if sessionCtx.Err() == nil && v.addr != "" && !lasted {
			err = c.failed(sessionCtx, v.addr, err)
		}
		cancel()
		if ctx.Err() != nil {
			return
		}
		if lasted {
			attempt = 0
		}
		if c.leave(v, lasted, err) {
			continue
		}
		c.log.Debug("no session", "node", v.addr, "error", err)
		if lasted || len(untried) == 0 {
			untried = c.addresses(ctx)
			slices.SortStableFunc(untried, func(a, b string) int { return last(a == v.addr, b == v.addr) })
		}
		if !c.pause(ctx, attempt) {
			return
		}
	}
}

// arrive begins a visit to the node that is wished for, or else to the first untried one. It returns the others.
func (c *Client) arrive(v *visit, untried []string) []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	select {
	case <-c.moved:
	default:
	}
	v.addr, v.wished, v.began = c.wish, c.wish != "", c.cfg.clock.Mono()
	if !v.wished && len(untried) > 0 {
		v.addr = untried[0]
	}
	c.visit, c.wish = v, ""
	c.scouting.interval = c.cfg.balanceFirst
	c.scouting.balanceAt = v.began + jitter(c.cfg.balanceFirst)
	return slices.DeleteFunc(untried, func(a string) bool { return a == v.addr })
}

// leave ends a visit. It reports whether the client has ended it for a better node.
func (c *Client) leave(v *visit, lasted bool, err error) (moved bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.visit = nil; c.wish != "" {
		return true
	}
	if c.lastError = err; v.addr != "" {
		c.lastError = fmt.Errorf("%s: %w", v.addr, err)
	}
	if c.node == v.addr {
		c.node = ""
	}
	if v.wished && !lasted {
		c.nodes.shunned[v.addr] = c.cfg.clock.Mono()
	}
	return false
}

// move ends the session, and begins one with another node at once; mu is held. The view stays as it is meanwhile.
func (c *Client) move(addr string) {
	c.wish = addr
	if c.visit != nil {
		c.visit.cancel()
	}
	signal(c.moved)
}

// pause waits between two attempts to connect, unless a node is known to answer. It returns false if ctx ends first.
func (c *Client) pause(ctx context.Context, attempt int) bool {
	select {
	case <-ctx.Done():
	case <-c.moved:
	case <-time.After(c.backoff(attempt)):
	}
	return ctx.Err() == nil
}

// session follows one node until the session or ctx ends.
func (c *Client) session(ctx context.Context, addr string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	service := revokdv1connect.NewReplicationServiceClient(c.http, c.url(addr), connect.WithGRPC(), connect.WithReadMaxBytes(replication.MaxMessage+1024))
	ex := service.Exchange(ctx)
	ex.RequestHeader().Set(headerClient, c.cfg.Name)
	ex.RequestHeader().Set(headerFinds, "1")
	ex.RequestHeader().Set(headerVersion, version())
	hurry := time.AfterFunc(silent, cancel) // limits dialing and the first answer
	err := ex.Send(nil)
	if err == nil {
		_, err = ex.Receive() // an empty message: the node accepts the session
	}
	if !hurry.Stop() || err != nil {
		return fmt.Errorf("begin a session: %w", errors.Join(err, ctx.Err()))
	}
	s := c.open(addr, cancel)
	defer c.shut(s)
	c.http.CloseIdleConnections() // to the former node, which thousands of clients may be leaving
	var writer sync.WaitGroup
	writer.Go(func() { c.write(ctx, s, ex) })
	defer writer.Wait()
	defer cancel()
	for {
		m, err := ex.Receive()
		if err != nil {
			return err
		}
		if err := c.receive(s, m.GetFrames()); err != nil {
			return err
		}
	}
}

func (c *Client) open(addr string, cancel context.CancelFunc) *stream {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastPeer++
	s := &stream{id: c.lastPeer, cancel: cancel, wake: make(chan struct{}, 1), heard: c.cfg.clock.Mono()}
	c.stream, c.node, c.connected = s, addr, c.cfg.clock.Now()
	c.sessions++
	_ = c.step(replication.Connected{Peer: s.id})
	return s
}

func (c *Client) shut(s *stream) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stream == s {
		c.stream = nil
	}
	_ = c.step(replication.Disconnected{Peer: s.id})
}

func (c *Client) write(ctx context.Context, s *stream, ex *connect.BidiStreamForClient[revokdv1.ExchangeMessage, revokdv1.ExchangeMessage]) {
	var b []byte
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.wake:
		}
		for {
			c.mu.Lock()
			b = c.core.Fill(c.clockNow(), s.id, b[:0])
			c.mu.Unlock()
			if len(b) == 0 {
				break
			}
			if err := ex.Send(&revokdv1.ExchangeMessage{Frames: b, ViewAgeMs: c.viewAge()}); err != nil {
				s.cancel()
				return
			}
		}
	}
}

func (c *Client) receive(s *stream, message []byte) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	s.heard = c.cfg.clock.Mono()
	if len(c.news.refusals) > 0 && !c.worried() {
		c.accepted(c.node)
	}
	c.bytesIn += uint64(len(message))
	return c.step(replication.Received{Peer: s.id, Message: message})
}

func (c *Client) clockNow() replication.Now {
	return replication.Now{Mono: c.elapsed.Mono(), Wall: c.cfg.clock.Now().UnixMilli(), Guarded: c.now.Load()}
}

// step reports an event to the state machine; mu is held. The error says why the session must end.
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
		if told, err := view.ParseKeys(m.Keys); err == nil && told.Ring.Name() == c.ring {
			c.offer(told.Ring)
		}
	}
	if out.Views {
		c.publish()
	}
	if len(out.Changed) > 0 {
		if p := c.held.Load().part; p != nil {
			p.touched(out.Changed)
		}
		c.changed(out.Changed)
	}
	c.reached.Broadcast()
	return err
}

// offer handles the fingerprint keys of a node; mu is held.
func (c *Client) offer(ring revocation.Ring) {
	if ring.Compare(c.offered) > 0 {
		c.offered = ring
		c.adopt()
	}
	// A cluster that was recovered from a backup can give the number of a key to another one. No check here would find
	// the records under it, so no view counts any more.
	used := ring.Keys()[0]
	for _, k := range c.tableConfig.Ring.Keys() {
		c.otherKey = c.otherKey || k.Number == used.Number && k.ID != used.ID
	}
}

// adopt puts newer fingerprint keys of the node into force; mu is held. Until then records under a new key are refused, and the view grows old.
func (c *Client) adopt() {
	if c.offered == (revocation.Ring{}) || c.offered.Compare(c.tableConfig.Ring) <= 0 {
		return
	}
	tables := []*revocation.Table{c.held.Load().table}
	if c.store.next != nil {
		tables = append(tables, c.store.next.Table)
	}
	now := c.now.Load()
	for _, t := range tables {
		if err := t.Retire(c.offered, now); err != nil {
			c.log.Debug("the fingerprint keys of the node are not in use yet", "error", err)
			return
		}
	}
	for _, t := range tables {
		if err := t.SetRing(c.offered, now); err != nil {
			c.log.Debug("the fingerprint keys of the node are not in use yet", "error", err)
			return
		}
	}
	c.tableConfig.Ring = c.offered
}

// publish tells checks the age of the view, and takes over the guarded time of the node. Records expire by that time, never by the clock of this machine.
func (c *Client) publish() {
	if !c.otherKey {
		c.fresh.Store(view.NewFreshness(c.core.FreshSince()))
	}
	if c.ready.Load() || !c.core.Leveled() {
		return
	}
	if c.keepTime(); c.now.Load() > 0 { // without a time, tokens of any age would pass
		c.ready.Store(true)
		c.scouting.notBefore = 0 // if the view is old now, the node is to blame
		c.log.Info("the replica has caught up with a node", "records", c.held.Load().table.Stats(c.now.Load()).Items)
	}
}

// keepTime updates the guarded time and returns the monotonic clock; mu is held.
func (c *Client) keepTime() time.Duration {
	mono := c.cfg.clock.Mono()
	for _, p := range c.core.Peers() {
		if p.Guarded > 0 && p.GuardedAt > c.guardedSeen {
			// From here on time follows the monotonic clock, whatever the wall clock does. Records stay one tick longer.
			c.guarded, c.guardedSeen, c.guardedAt = p.Guarded, p.GuardedAt, mono
		}
	}
	if c.guarded > 0 {
		c.now.Store(c.guarded + (mono - c.guardedAt).Milliseconds())
	}
	return mono
}

// tick keeps time until ctx ends.
func (c *Client) tick(ctx context.Context) {
	t := time.NewTimer(0)
	defer t.Stop()
	sweep := c.cfg.clock.Mono() + sweepEvery
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
		c.mu.Lock()
		_ = c.step(replication.Tick{})
		c.adopt()
		mono := c.keepTime()
		if s := c.stream; s != nil && mono-s.heard > silent {
			s.cancel()
		}
		c.planSurvey(mono)
		next := c.core.Deadline() - c.elapsed.Mono()
		c.mu.Unlock()
		c.tell()
		if mono >= sweep {
			sweep = mono + sweepEvery
			c.held.Load().table.Sweep(c.now.Load())
		}
		t.Reset(min(max(next, 5*time.Millisecond), 100*time.Millisecond))
	}
}
