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
	"github.com/revokd/revokd/internal/revocation"
)

const (
	// maxLists limits watch.lists. Past it, a record with new claim names rechecks all registrations.
	maxLists     = 128
	maxCallbacks = 16          // callbacks that run at once
	watchBatch   = 256         // registrations collected per hold of the lock
	recheckDelay = time.Second // before a registration whose check was Unknown is checked again
)

// watch indexes the registrations of OnRevoked, so that an arriving record rechecks only the tokens that it may revoke.
// A record's fingerprint is a base, which hashes the claims it matches, XOR a tweak for its kind. Each registration is
// indexed under the bases of its own claims.
//
// watch.mu may be taken while Client.mu is held, but not the other way round.
type watch struct {
	count atomic.Int64 // number of registrations; while it is 0, arriving records skip the watch
	wake  chan struct{}

	nilAdvice sync.Once // logs the warning about nil claims

	mu              sync.Mutex // guards the fields below
	kinds           map[kindID]kind
	lastKindID      kindID // with lastKind, caches one entry of kinds: consecutive records are mostly of one kind
	lastKind        kind
	lists           []*revocation.Names // the lists of claim names by which registrations are indexed
	byNames         map[string]int      // position in lists, by fingerprint key and names
	buckets         map[uint64]*bucket
	all             []*registration // in any order
	due             []*bucket       // buckets to recheck, because a record for them has arrived
	recheckAllDue   bool            // a list is new, or there are too many lists
	retries         []*registration // to be retried, because their last check was Unknown
	fired           []*registration // revoked; their callbacks are still to run
	callbackWorkers int             // goroutines that run callbacks
}

// kindID identifies a kind of record: those with the same [revocation.Shape], [revocation.Class] and key. Their
// fingerprints share one tweak.
type kindID struct {
	shape revocation.ShapeID
	class revocation.Class
	key   uint8 // the number of the fingerprint key
}

// kind says how to find the bucket for a record of one kind.
type kind struct {
	list  int // position in watch.lists; -1 if the names are not in it
	tweak revocation.Fingerprint
}

// bucket holds the registrations with one base fingerprint.
type bucket struct {
	base    uint64 // the low half of the fingerprint; a collision costs one needless check
	due     bool   // whether it is in watch.due
	members []member
}

// member is a registration in a bucket.
type member struct {
	reg *registration
	at  int // position in reg.links
}

// bucketLink is the position of a registration among the members of a bucket.
type bucketLink struct {
	bucket *bucket
	at     int
}

// registration is one call of [Client.OnRevoked]. All fields but claims and fn are guarded by watch.mu.
type registration struct {
	claims      *revocation.Claims
	fn          func(revocation.Verdict)
	links       []bucketLink       // one for each bucket that it is in
	index       int                // position in watch.all
	lists       int                // indexed under watch.lists[:lists]
	stopped     bool               // whether drop has removed it
	retryQueued bool               // whether it is in watch.retries
	fired       bool               // whether it is in watch.fired
	verdict     revocation.Verdict // what fn gets; set with fired
}

func (w *watch) init() {
	w.wake = make(chan struct{}, 1)
	w.kinds = make(map[kindID]kind)
	w.byNames = make(map[string]int)
	w.buckets = make(map[uint64]*bucket)
}

// OnRevoked calls fn once, from another goroutine, when the token with these claims is revoked. A token that is revoked
// already leads to a call at once. OnRevoked is for connections that outlive the check at their start, such as a
// WebSocket.
//
// Nil claims count as revoked, because they may stand for a token that the caller has lost track of, as by passing the
// wrong context to revokdauth.Claims. Do not register a connection that may stay open without a token.
//
// Few callbacks run at the same time, so fn should be brief. It must not call Close, which waits for it. If it panics,
// that is logged. stop ends the registration, but a callback may be under way at that moment. The claims must not
// change after the call.
func (c *Client) OnRevoked(claims *revocation.Claims, fn func(revocation.Verdict)) (stop func()) {
	w := c.watch
	r := &registration{claims: claims, fn: fn}
	if claims == nil {
		w.nilAdvice.Do(func() {
			c.cfg.adviceLog.Named("revokd").Warn("OnRevoked got nil claims, which count as revoked")
		})
		r.claims = new(revocation.Claims)
	}
	c.register(r)

	v := revocation.Verdict{Status: revocation.Revoked}
	if claims != nil {
		v = c.Check(claims) // records that arrive from here on find the registration; this covers the earlier ones
	}
	w.handleVerdict(r, v)
	signal(w.wake)

	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.drop(r)
	}
}

// register indexes r under the claim names of all present records.
func (c *Client) register(r *registration) {
	w := c.watch
	h := c.data.Load()
	shapes, ring := h.table.Shapes(), h.table.Ring()
	runtime.KeepAlive(h)

	w.mu.Lock()
	defer w.mu.Unlock()
	for i := range shapes {
		for _, k := range ring.Keys() {
			w.listOf(ring, k.Number, &shapes[i])
		}
	}
	w.index(r)
	r.index = len(w.all)
	w.all = append(w.all, r)
	w.count.Add(1)
}

// queueRechecks queues a recheck of the registrations that these records may revoke; Client.mu is held.
func (c *Client) queueRechecks(records []replication.Record) {
	w := c.watch
	if w.count.Load() == 0 {
		return
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	for i := range records {
		rec := &records[i]
		// Read the shape, class and key number from the encoded record, without parsing all of it.
		id := kindID{revocation.ShapeID(binary.BigEndian.Uint64(rec[24:32])), revocation.Class(rec[36]), rec[39]}
		// A part (see [revocation.Record.IsPart]) can end a token's exemption, and so revoke it.
		if (revocation.Record{Shape: id.shape}).IsPart() {
			w.markDue(rec.Key().Lo)
			continue
		}
		if !id.class.Revokes() || (revocation.Record{Shape: id.shape}).IsMark() {
			continue
		}

		if id != w.lastKindID {
			w.lastKindID, w.lastKind = id, w.kind(c, id)
		}
		if w.lastKind.list < 0 {
			w.recheckAllDue = true
			continue
		}
		w.markDue(rec.Key().Lo ^ w.lastKind.tweak.Lo)
	}

	if len(w.due) > 0 || w.recheckAllDue {
		signal(w.wake)
	}
}

// markDue queues the bucket of a base fingerprint for a recheck; mu is held.
func (w *watch) markDue(base uint64) {
	if h := w.buckets[base]; h != nil && !h.due {
		h.due = true
		w.due = append(w.due, h)
	}
}

// kind returns the position in w.lists and the fingerprint tweak for the records of this kind; mu is held.
func (w *watch) kind(c *Client, id kindID) kind {
	if k, ok := w.kinds[id]; ok {
		return k
	}

	table := c.data.Load().table
	shape, ok := table.Shape(id.shape)
	if !ok {
		return kind{list: -1}
	}
	k := kind{list: w.listOf(table.Ring(), id.key, &shape), tweak: revocation.Tweak(shape, id.class)}
	if len(w.kinds) < 4*maxLists {
		w.kinds[id] = k
	}
	return k
}

// listOf returns the position in w.lists of a shape's claim names, and adds them if they are new. The next recheckAll
// then indexes and checks all registrations. listOf returns -1 if it cannot add them; mu is held.
func (w *watch) listOf(ring revocation.Ring, key uint8, s *revocation.Shape) int {
	text := string(rune(key)) + "\x00" + strings.Join(s.Names, "\x00")
	if i, ok := w.byNames[text]; ok {
		return i
	}

	names, ok := ring.Names(*s, key)
	if !ok || len(w.lists) >= maxLists {
		return -1
	}
	i := len(w.lists)
	w.lists = append(w.lists, names)
	w.byNames[text] = i
	w.recheckAllDue = w.recheckAllDue || len(w.all) > 0
	return i
}

// index adds a registration to the buckets for all lists that do not index it yet; mu is held.
func (w *watch) index(r *registration) {
	var bases []revocation.Fingerprint
	for ; r.lists < len(w.lists); r.lists++ {
		bases = w.lists[r.lists].AppendBases(bases, r.claims)
	}

	r.links = slices.Grow(r.links, len(bases))
	for _, b := range bases {
		h := w.buckets[b.Lo]
		if h == nil {
			h = &bucket{base: b.Lo}
			w.buckets[b.Lo] = h
		}
		h.members = append(h.members, member{r, len(r.links)})
		r.links = append(r.links, bucketLink{h, len(h.members) - 1})
	}
}

// drop ends a registration; mu is held.
func (w *watch) drop(r *registration) {
	if r.stopped {
		return
	}
	r.stopped = true

	// Remove r from each bucket and from w.all by moving the last element into its place.
	for _, p := range r.links {
		last := len(p.bucket.members) - 1
		moved := p.bucket.members[last]
		p.bucket.members[p.at] = moved
		moved.reg.links[moved.at].at = p.at
		p.bucket.members[last] = member{}
		p.bucket.members = p.bucket.members[:last]
		if last == 0 {
			delete(w.buckets, p.bucket.base)
		}
	}
	r.links = nil

	last := w.all[len(w.all)-1]
	w.all[r.index], last.index = last, r.index
	w.all[len(w.all)-1] = nil
	w.all = w.all[:len(w.all)-1]
	w.count.Add(-1)
}

// handleVerdict queues the callback of a registration whose token is revoked, or a retry if the replica could not
// answer.
func (w *watch) handleVerdict(r *registration, v revocation.Verdict) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case r.stopped || r.fired:
	case v.Status == revocation.Revoked:
		r.fired, r.verdict = true, v
		w.fired = append(w.fired, r)
	case r.retryQueued:
	case v.Cause == revocation.CauseUnanswered || v.Cause == revocation.CauseNotReady:
		r.retryQueued = true
		w.retries = append(w.retries, r)
	}
}

// runWatcher rechecks the registrations that arriving records may revoke, and starts their callbacks, until ctx ends.
func (c *Client) runWatcher(ctx context.Context) {
	w := c.watch
	var retry <-chan time.Time // nil while there is nothing to retry, so that an idle client sleeps
	for {
		select {
		case <-ctx.Done():
			return
		case <-w.wake:
		case <-retry:
			retry = nil
			w.mu.Lock()
			list := w.retries
			w.retries = nil
			for _, r := range list {
				r.retryQueued = false
			}
			w.mu.Unlock()
			c.checkAll(ctx, list)
		}

		// Recheck the buckets for which records have arrived.
		w.mu.Lock()
		due, recheckAll := w.due, w.recheckAllDue
		w.due, w.recheckAllDue = nil, false
		w.mu.Unlock()
		for _, h := range due {
			// The loop runs backwards, so that concurrent changes skip no member: drop fills a gap with the last
			// member, which has been checked already, and a new member was checked when it registered.
			w.mu.Lock()
			h.due = false // a record that arrives from here on queues the bucket again
			i := len(h.members)
			w.mu.Unlock()
			for i > 0 && ctx.Err() == nil {
				var batch []*registration
				w.mu.Lock()
				i = min(i, len(h.members))
				for n := 0; n < watchBatch && i > 0; n++ {
					i--
					batch = append(batch, h.members[i].reg)
				}
				w.mu.Unlock()
				c.checkAll(ctx, batch)
			}
		}
		if recheckAll {
			c.recheckAll(ctx)
		}

		// Schedule the retries, and start goroutines for the callbacks.
		w.mu.Lock()
		if retry == nil && len(w.retries) > 0 {
			retry = time.After(recheckDelay)
		}
		for n := len(w.fired); n > 0 && w.callbackWorkers < maxCallbacks; n-- {
			w.callbackWorkers++
			c.goroutines.Go(func() { c.runCallbacks(ctx) })
		}
		w.mu.Unlock()
	}
}

// recheckAll indexes and checks all registrations.
func (c *Client) recheckAll(ctx context.Context) {
	w := c.watch
	w.mu.Lock()
	i := len(w.all)
	w.mu.Unlock()

	for i > 0 && ctx.Err() == nil {
		var batch []*registration
		w.mu.Lock()
		i = min(i, len(w.all))
		for n := 0; n < watchBatch && i > 0; n++ {
			i--
			w.index(w.all[i])
			batch = append(batch, w.all[i])
		}
		w.mu.Unlock()
		c.checkAll(ctx, batch)
	}
}

// checkAll checks the tokens of these registrations, and handles the verdicts.
func (c *Client) checkAll(ctx context.Context, list []*registration) {
	for _, r := range list {
		if ctx.Err() != nil {
			return
		}
		c.watch.handleVerdict(r, c.Check(r.claims))
	}
}

// runCallbacks runs the callbacks of the registrations in watch.fired until none is left, or one ends the goroutine.
func (c *Client) runCallbacks(ctx context.Context) {
	w := c.watch
	defer func() {
		c.cfg.logPanic("the callback of OnRevoked", recover())
		w.mu.Lock()
		w.callbackWorkers--
		w.mu.Unlock()
		signal(w.wake) // another goroutine takes what is left, or has come meanwhile
	}()

	for {
		w.mu.Lock()
		var r *registration
		for r == nil && len(w.fired) > 0 && ctx.Err() == nil {
			last := len(w.fired) - 1
			r = w.fired[last]
			if r.stopped {
				r = nil
			}
			w.fired[last] = nil
			w.fired = w.fired[:last]
		}
		if r == nil {
			w.mu.Unlock()
			return
		}

		w.drop(r) // each registration is called once
		w.mu.Unlock()
		r.fn(r.verdict)
	}
}
