package client

import (
	"context"
	"errors"
	"fmt"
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

func (s *stream) signal() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// follow holds sessions with one node after another until ctx ends.
func (c *Client) follow(ctx context.Context) {
	var untried []string
	for attempt := 0; ; attempt++ {
		if len(untried) == 0 {
			untried = c.addresses(ctx)
		}
		began := c.cfg.clock.Mono()
		addr, err := "", errNoAddress
		if len(untried) > 0 {
			addr, untried = untried[0], untried[1:]
			err = c.session(ctx, addr)
		}
		if ctx.Err() != nil {
			return
		}
		c.mu.Lock()
		c.lastError = err
		if c.node == addr {
			c.node = ""
		}
		c.mu.Unlock()
		c.log.Debug("no session", "node", addr, "error", err)
		if c.cfg.clock.Mono()-began > settled {
			attempt = 0
		}
		if !c.pause(ctx, attempt) {
			return
		}
	}
}

// session follows one node until the session or ctx ends.
func (c *Client) session(ctx context.Context, addr string) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	service := revokdv1connect.NewReplicationServiceClient(c.http, c.url(addr), connect.WithGRPC(), connect.WithReadMaxBytes(replication.MaxMessage+1024))
	ex := service.Exchange(ctx)
	ex.RequestHeader().Set(headerClient, c.cfg.Name)
	ex.RequestHeader().Set(headerFinds, "1")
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
			if err := ex.Send(&revokdv1.ExchangeMessage{Frames: b}); err != nil {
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
		c.stream.signal()
	}
	for _, closing := range out.Close {
		if c.stream != nil && closing.Peer == c.stream.id {
			err = closing.Err
		}
	}
	for _, m := range out.Keys {
		if told, err := view.ParseKeys(m.Keys); err == nil && told.Ring.Name() == c.ring && told.Ring.Compare(c.offered) > 0 {
			c.offered = told.Ring
			c.adopt()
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
	c.fresh.Store(view.NewFreshness(c.core.FreshSince()))
	if c.ready.Load() || !c.core.Leveled() {
		return
	}
	if c.keepTime(); c.now.Load() > 0 { // without a time, tokens of any age would pass
		c.ready.Store(true)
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
		next := c.core.Deadline() - c.elapsed.Mono()
		c.mu.Unlock()
		if mono >= sweep {
			sweep = mono + sweepEvery
			c.held.Load().table.Sweep(c.now.Load())
		}
		t.Reset(min(max(next, 5*time.Millisecond), 100*time.Millisecond))
	}
}
