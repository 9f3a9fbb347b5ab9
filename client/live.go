package client

import (
	"context"
	"encoding/binary"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/revocation"
)

const (
	maxLists      = 128 // lists of claim names that index the registrations; a record with other names makes all registrations be checked
	maxCallbacks  = 16  // that run at once
	watchPiece    = 256 // registrations that are checked before the lock is free for others
	askAgainAfter = time.Second
)

// watch finds the registrations that a record may concern. Its lock may be taken while Client.mu is held, but not the other way round.
type watch struct {
	count atomic.Int64 // number of registrations; while it is 0, records cost nothing here
	wake  chan struct{}

	mu     sync.Mutex // guards the fields below
	kinds  map[kindID]kind
	last   kindID // the key of latest: most records are of the same kind as the one before, and need no map
	latest kind
	lists  []*revocation.Names // index the registrations, or are about to
	byText map[string]int      // position in lists, by fingerprint key and names
	heads  map[uint64]*head
	all    []*registration // in any order
	due    []*head         // groups that records have come for
	sweep  bool            // check all registrations: a list is new, or there are too many lists
	again  []*registration // the last check was Unknown
	lapsed []*registration // revoked; their callbacks are still to run
	busy   int             // goroutines that run callbacks
}

// kindID identifies records that share a tweak of their fingerprints.
type kindID struct {
	shape revocation.ShapeID
	class revocation.Class
	key   uint8 // the number of the fingerprint key
}

type kind struct {
	list  int // position in watch.lists; -1 if the names are not in it
	tweak revocation.Fingerprint
}

// head is the group of registrations with one base fingerprint.
type head struct {
	base    uint64 // the low half of the fingerprint; a collision costs one needless check
	due     bool
	members []member
}

type member struct {
	reg *registration
	at  int // position in reg.links
}

// headLink is the position of a registration among the members of a head.
type headLink struct {
	head *head
	at   int
}

type registration struct {
	claims  *revocation.Claims
	fn      func(revocation.Verdict)
	links   []headLink
	index   int // position in watch.all
	lists   int // the number of lists that index it, from the first
	over    bool
	again   bool // whether it is in watch.again
	lapsed  bool // whether it is in watch.lapsed
	revoked revocation.Verdict
}

func (w *watch) init() {
	w.wake = make(chan struct{}, 1)
	w.kinds, w.byText, w.heads = make(map[kindID]kind), make(map[string]int), make(map[uint64]*head)
}

// OnRevoked calls fn once, from another goroutine, when the token with these claims is revoked. A token that is revoked already leads to a call at once.
// OnRevoked is for connections that outlive the check at their start, such as a WebSocket.
//
// Few callbacks run at the same time, so fn should be brief. It must not call Close, which waits for it. stop ends the registration, but a callback may be
// under way at that moment. The claims must not change after the call.
func (c *Client) OnRevoked(claims *revocation.Claims, fn func(revocation.Verdict)) (stop func()) {
	w := &c.watch
	r := &registration{claims: claims, fn: fn}
	h := c.held.Load()
	shapes, ring := h.table.Shapes(), h.table.Ring()
	runtime.KeepAlive(h)
	w.mu.Lock()
	for i := range shapes {
		for _, k := range ring.Keys() {
			w.listOf(ring, k.Number, &shapes[i])
		}
	}
	w.index(r)
	r.index = len(w.all)
	w.all = append(w.all, r)
	w.count.Add(1)
	w.mu.Unlock()
	// The registration sees every record from here on. The check covers the earlier ones.
	w.judge(r, c.Check(claims))
	signal(w.wake)
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.drop(r)
	}
}

// changed queues the registrations that changed records may concern; mu is held.
func (c *Client) changed(records []replication.Record) {
	w := &c.watch
	if w.count.Load() == 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for i := range records {
		rec := &records[i]
		id := kindID{revocation.ShapeID(binary.BigEndian.Uint64(rec[24:32])), revocation.Class(rec[36]), rec[39]}
		if (revocation.Record{Shape: id.shape}).IsPart() { // it can end a kept token, although its parent has not changed
			w.wakes(rec.Key().Lo)
			continue
		}
		if !id.class.Revokes() || (revocation.Record{Shape: id.shape}).IsMark() {
			continue
		}
		if id != w.last {
			w.last, w.latest = id, w.kind(c, id)
		}
		if w.latest.list < 0 {
			w.sweep = true
			continue
		}
		w.wakes(rec.Key().Lo ^ w.latest.tweak.Lo)
	}
	if len(w.due) > 0 || w.sweep {
		signal(w.wake)
	}
}

// wakes makes the registrations with a base fingerprint due; mu is held.
func (w *watch) wakes(base uint64) {
	if h := w.heads[base]; h != nil && !h.due {
		h.due = true
		w.due = append(w.due, h)
	}
}

// kind returns the list and the tweak of records with this shape and class; mu is held.
func (w *watch) kind(c *Client, id kindID) kind {
	if k, ok := w.kinds[id]; ok {
		return k
	}
	table := c.held.Load().table
	shape, ok := table.Shape(id.shape)
	if !ok {
		return kind{list: -1}
	}
	k := kind{list: w.listOf(table.Ring(), id.key, &shape), tweak: shape.Tweak(id.class)}
	if len(w.kinds) < 4*maxLists {
		w.kinds[id] = k
	}
	return k
}

// listOf returns the position of a shape's names in lists, or -1. If the names are new, the next sweep indexes and checks all registrations; mu is held.
func (w *watch) listOf(ring revocation.Ring, key uint8, s *revocation.Shape) int {
	text := string(rune(key)) + "\x00" + strings.Join(s.Names, "\x00")
	if i, ok := w.byText[text]; ok {
		return i
	}
	names, ok := ring.Names(*s, key)
	if !ok || len(w.lists) >= maxLists {
		return -1
	}
	i := len(w.lists)
	w.lists = append(w.lists, names)
	w.byText[text] = i
	w.sweep = w.sweep || len(w.all) > 0
	return i
}

// index enters a registration under all lists that do not index it yet; mu is held.
func (w *watch) index(r *registration) {
	var bases []revocation.Fingerprint
	for ; r.lists < len(w.lists); r.lists++ {
		bases = w.lists[r.lists].AppendBases(bases, r.claims)
	}
	r.links = slices.Grow(r.links, len(bases))
	for _, b := range bases {
		h := w.heads[b.Lo]
		if h == nil {
			h = &head{base: b.Lo}
			w.heads[b.Lo] = h
		}
		h.members = append(h.members, member{r, len(r.links)})
		r.links = append(r.links, headLink{h, len(h.members) - 1})
	}
}

// drop ends a registration; mu is held.
func (w *watch) drop(r *registration) {
	if r.over {
		return
	}
	r.over = true
	for _, p := range r.links {
		last := len(p.head.members) - 1
		moved := p.head.members[last]
		p.head.members[p.at] = moved
		moved.reg.links[moved.at].at = p.at
		p.head.members[last] = member{}
		if p.head.members = p.head.members[:last]; last == 0 {
			delete(w.heads, p.head.base)
		}
	}
	r.links = nil
	last := w.all[len(w.all)-1]
	w.all[r.index], last.index = last, r.index
	w.all[len(w.all)-1] = nil
	w.all = w.all[:len(w.all)-1]
	w.count.Add(-1)
}

// judge acts on the verdict about a registration: it queues the callback, or another check.
func (w *watch) judge(r *registration, v revocation.Verdict) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case r.over || r.lapsed:
	case v.Status == revocation.Revoked:
		r.lapsed, r.revoked = true, v
		w.lapsed = append(w.lapsed, r)
	case r.again:
	case v.Cause == revocation.CauseUnanswered || v.Cause == revocation.CauseNotReady:
		r.again = true
		w.again = append(w.again, r)
	}
}

// look checks the registrations that records may concern, until ctx ends.
func (c *Client) look(ctx context.Context) {
	w := &c.watch
	again := time.NewTicker(askAgainAfter)
	defer again.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-w.wake:
		case <-again.C:
			w.mu.Lock()
			list := w.again
			w.again = nil
			for _, r := range list {
				r.again = false
			}
			w.mu.Unlock()
			c.checkAll(ctx, list)
		}
		w.mu.Lock()
		due, sweep := w.due, w.sweep
		w.due, w.sweep = nil, false
		w.mu.Unlock()
		for _, h := range due {
			// The loop runs backwards. A member that moves into the gap of a dropped one has been checked, and a new member was checked when it registered.
			w.mu.Lock()
			h.due = false // a record that comes from here on makes it due again
			i := len(h.members)
			w.mu.Unlock()
			for i > 0 && ctx.Err() == nil {
				var piece []*registration
				w.mu.Lock()
				i = min(i, len(h.members))
				for n := 0; n < watchPiece && i > 0; n++ {
					i--
					piece = append(piece, h.members[i].reg)
				}
				w.mu.Unlock()
				c.checkAll(ctx, piece)
			}
		}
		if sweep {
			c.lookAll(ctx)
		}
		w.mu.Lock()
		for n := len(w.lapsed); n > 0 && w.busy < maxCallbacks; n-- {
			w.busy++
			c.ended.Go(func() { c.callBack(ctx) })
		}
		w.mu.Unlock()
	}
}

// lookAll indexes and checks all registrations.
func (c *Client) lookAll(ctx context.Context) {
	w := &c.watch
	w.mu.Lock()
	i := len(w.all)
	w.mu.Unlock()
	for i > 0 && ctx.Err() == nil {
		var piece []*registration
		w.mu.Lock()
		i = min(i, len(w.all))
		for n := 0; n < watchPiece && i > 0; n++ {
			i--
			w.index(w.all[i])
			piece = append(piece, w.all[i])
		}
		w.mu.Unlock()
		c.checkAll(ctx, piece)
	}
}

// checkAll checks a list of registrations.
func (c *Client) checkAll(ctx context.Context, list []*registration) {
	for _, r := range list {
		if ctx.Err() != nil {
			return
		}
		c.watch.judge(r, c.Check(r.claims))
	}
}

// callBack runs callbacks until none is left.
func (c *Client) callBack(ctx context.Context) {
	w := &c.watch
	for {
		w.mu.Lock()
		var r *registration
		for r == nil && len(w.lapsed) > 0 && ctx.Err() == nil {
			last := len(w.lapsed) - 1
			if r = w.lapsed[last]; r.over {
				r = nil
			}
			w.lapsed[last] = nil
			w.lapsed = w.lapsed[:last]
		}
		if r == nil {
			w.busy--
			w.mu.Unlock()
			return
		}
		w.drop(r) // each registration is called once
		w.mu.Unlock()
		r.fn(r.revoked)
	}
}
