package client

import (
	"context"
	"fmt"
	"math"
	"runtime"
	"slices"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/faults"
	"github.com/revokd/revokd/internal/view"
	"github.com/revokd/revokd/revocation"
)

// Policy decides what happens to a token whose verdict is Unknown.
type Policy struct {
	allow bool
	after time.Duration
}

// Deny refuses the token, with status 503. It is the default.
func Deny() Policy { return Policy{} }

// Allow accepts the token. A revoked token may then pass while no node can be reached. [Open] needs no node then.
func Allow() Policy { return Policy{allow: true} }

// DenyAfter accepts the token as long as the view is at most d older than MaxStaleness, and refuses it after that.
// [Open] needs no node then, but tokens are refused until there is a first view.
func DenyAfter(d time.Duration) Policy { return Policy{after: d} }

// CheckOptions narrow a check.
type CheckOptions struct {
	Freshness    Freshness
	MaxStaleness time.Duration // 0: the value in Config

	after *[]string // texts of writes that a node must hold if it is asked; nil: none
}

// Check reports whether a token is revoked, from memory. The claims must be verified. Check allocates nothing, unless it has to ask a node: see [Filter].
func (c *Client) Check(claims *revocation.Claims) (v revocation.Verdict) {
	c.check(claims, CheckOptions{Freshness: c.cfg.Freshness}, &v)
	return v
}

// CheckFresh is Check with options.
func (c *Client) CheckFresh(claims *revocation.Claims, o CheckOptions) (v revocation.Verdict) {
	c.check(claims, o, &v)
	return v
}

// check makes the verdict in its place: see [revocation.Table.CheckInto].
func (c *Client) check(claims *revocation.Claims, o CheckOptions, v *revocation.Verdict) {
	f := c.fresh.Load() // before the records: they then have at least what the view says
	h := c.held.Load()
	limit := o.MaxStaleness
	if limit == 0 {
		limit = c.cfg.MaxStaleness
	}
	if h.part != nil {
		*v = c.checkPart(f, h, claims, o, limit)
		return
	}
	if h.blank {
		*v = revocation.Verdict{Cause: revocation.CauseNotReady}
		return
	}
	h.table.CheckInto(claims, c.now.Load(), v)
	runtime.KeepAlive(h) // keeps the memory of the table in use; see letGo
	c.judge(v, f, o.Freshness, limit)
}

// judge makes an Active verdict of the table Unknown if the replica is incomplete or too old.
func (c *Client) judge(v *revocation.Verdict, f *view.Freshness, want Freshness, limit time.Duration) {
	if !c.ready.Load() {
		*v = notReady(*v)
		return
	}
	f.Judge(v, c.elapsed, want == All, want == Any, limit)
}

// notReady replaces Active by Unknown while the replica is incomplete.
func notReady(v revocation.Verdict) revocation.Verdict {
	if (v.Status == revocation.Active || v.Cause == revocation.CauseUnanswered) && !faults.Mutant("active-unready") {
		return revocation.Verdict{Cause: revocation.CauseNotReady}
	}
	return v
}

// checkPart checks in Filter mode. The verdict is as old as the older of two views: that of this replica and that of the node it asked.
func (c *Client) checkPart(f *view.Freshness, h *held, claims *revocation.Claims, o CheckOptions, limit time.Duration) revocation.Verdict {
	v := h.table.CheckWith(claims, c.now.Load(), h.part)
	if !c.ready.Load() {
		return notReady(v)
	}
	if v.Cause != revocation.CauseUnanswered {
		f.Judge(&v, c.elapsed, o.Freshness == All, o.Freshness == Any, limit)
		return v
	}
	v, asOf := c.ask(h, claims, o.Freshness == All, limit, o.after)
	f.Judge(&v, c.elapsed, o.Freshness == All, o.Freshness == Any, limit)
	age := view.Oldest
	if asOf > math.MinInt64 {
		age = max(0, c.elapsed.Mono()-asOf)
	}
	if v.Status == revocation.Active && age > limit && o.Freshness != Any && !faults.Mutant("answer-age") {
		return revocation.Verdict{Cause: revocation.CauseStale, Age: age}
	}
	v.Age = max(v.Age, age)
	return v
}

// Allow checks a token and applies [Config.OnUnknown]. It returns nil, or an error that matches [ErrRevoked] or [ErrUnknown].
func (c *Client) Allow(claims *revocation.Claims) error { return c.Decide(c.Check(claims)) }

// Decide applies [Config.OnUnknown] to a verdict. The policy can accept a token only when the view is too old. A token that cannot be judged for another
// reason is refused.
func (c *Client) Decide(v revocation.Verdict) error {
	switch v.Status {
	case revocation.Active:
		return nil
	case revocation.Revoked:
		return fmt.Errorf("%w: rule %s", ErrRevoked, v.Rule.Class)
	}
	if v.Cause == revocation.CauseExpired { // a token without exp passes its verifier
		return ErrExpired
	}
	p := c.cfg.OnUnknown
	if p.allow && v.Cause == revocation.CauseUnanswered {
		return nil // no node can be reached
	}
	if old(v) && (p.allow || p.after > 0 && v.Age > 0 && v.Age <= c.cfg.MaxStaleness+p.after) {
		return nil
	}
	return fmt.Errorf("%w: %s", ErrUnknown, v.Cause)
}

// old reports whether a verdict is Unknown only because the view is too old or incomplete.
func old(v revocation.Verdict) bool {
	return v.Cause == revocation.CauseStale || v.Cause == revocation.CauseNotReady
}

// Ready waits until the replica has caught up with a node, also with what came during a long copy. If the view of that
// node is old, Ready also waits for a better node, unless there is none. It returns an error if ctx ends first.
func (c *Client) Ready(ctx context.Context) error {
	return c.wait(ctx, func() bool {
		switch {
		case !c.ready.Load():
			return false
		case !c.worried() || c.cfg.Freshness == Any || c.otherKey:
			return true
		}
		return !c.lags() && (c.answers() || c.scouting.hopeless)
	})
}

// lags reports whether the view of the node in use is old; mu is held. After a long copy that view is as old as the
// copy, until the node has answered the next question.
func (c *Client) lags() bool {
	return slices.ContainsFunc(c.core.Peers(), func(p replication.PeerStats) bool {
		return c.elapsed.Mono()-p.View > c.worry()
	})
}

// wait waits until ok returns true. Each step of the state machine checks it again.
func (c *Client) wait(ctx context.Context, ok func() bool) error {
	defer context.AfterFunc(ctx, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.reached.Broadcast()
	})()
	c.mu.Lock()
	defer c.mu.Unlock()
	for !ok() {
		if c.closed {
			return ErrClosed
		}
		if err := ctx.Err(); err != nil {
			return fmt.Errorf("%w: %w", ErrUnavailable, err)
		}
		c.reached.Wait()
	}
	return nil
}

// Status describes a replica.
type Status struct {
	Ready     bool
	Node      string // address of the node in use; empty if there is none
	Since     time.Time
	Sessions  uint64 // begun so far
	Records   int    // approximate in Filter mode
	Bytes     int64  // memory used by records
	BytesIn   uint64
	Voters    []VoterStatus
	QuorumAge time.Duration // age of the view that a majority shares; the largest Duration if there is no such view
	AllAge    time.Duration
	RTT       time.Duration
	Behind    uint64        // records that the node has and this replica still lacks
	LastError error         // why the last session ended or failed to begin
	Filter    *FilterStatus // nil in Full mode
}

// FilterStatus has the counters of Filter mode.
type FilterStatus struct {
	Filtered  uint64 // records in the filter
	Recent    int    // records that came after the filter was made
	AsOf      time.Time
	Refreshed uint64 // filters that replaced an older one
	Doubts    uint64 // checks that the filter could not answer
	Asks      uint64 // calls to nodes that these checks caused
}

// VoterStatus is the view that a replica has of one voter.
type VoterStatus struct {
	Name string
	Age  time.Duration // of the view; the largest Duration if there is none
}

// Status returns the current status.
func (c *Client) Status() Status {
	c.mu.Lock()
	defer c.mu.Unlock()
	mono := c.elapsed.Mono()
	f := c.fresh.Load()
	h := c.held.Load()
	items, bytes := h.table.Size()
	defer runtime.KeepAlive(h)
	s := Status{
		Ready: c.ready.Load(), Sessions: c.sessions, Records: items, Bytes: bytes, BytesIn: c.bytesIn,
		QuorumAge: f.Age(mono, false), AllAge: f.Age(mono, true), LastError: c.lastError,
	}
	if c.scouting.otherKey || c.otherKey {
		s.LastError = ErrKeyChanged
	}
	if h.part != nil {
		meta := h.part.filter.Meta()
		s.Filter = &FilterStatus{
			Filtered: meta.Count, Recent: items, AsOf: time.UnixMilli(meta.AsOf), Refreshed: c.filters.Load(), Doubts: c.doubts.Load(), Asks: c.asks.Load(),
		}
		s.Records += int(meta.Count)
		s.Bytes += int64(h.part.filter.M() / 8)
	}
	if c.stream != nil {
		s.Node, s.Since = c.node, c.connected
	}
	for _, p := range c.core.Peers() {
		s.RTT, s.Behind = p.RTT, p.Ahead
	}
	for _, name := range c.core.Voters().Names {
		age := view.Oldest
		if at := c.core.View(name); at > -1<<62 {
			age = mono - at
		}
		s.Voters = append(s.Voters, VoterStatus{name, age})
	}
	return s
}
