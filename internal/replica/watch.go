package replica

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
	"github.com/revokd/revokd/internal/shared/wake"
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
// watch.mu may be taken while mirror.mu is held, but not the other way round.
type watch struct {
	replica *Replica
	count   atomic.Int64 // number of registrations; while it is 0, arriving records skip the watch
	wake    wake.Chan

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

// registration is one call of [Replica.OnRevoked]. All fields but claims and fn are guarded by watch.mu.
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

func newWatch(r *Replica) *watch {
	return &watch{
		replica: r, wake: wake.New(),
		kinds: map[kindID]kind{}, byNames: map[string]int{}, buckets: map[uint64]*bucket{},
	}
}

// OnRevoked calls fn once, from another goroutine, when the token with these claims is revoked. Nil claims count as
// revoked. stop ends the registration.
func (r *Replica) OnRevoked(claims *revocation.Claims, fn func(revocation.Verdict)) (stop func()) {
	return r.watch.add(claims, fn)
}

func (w *watch) add(claims *revocation.Claims, fn func(revocation.Verdict)) (stop func()) {
	r := &registration{claims: claims, fn: fn}
	if claims == nil {
		w.nilAdvice.Do(func() { w.replica.cfg.Advice.Warn("OnRevoked got nil claims, which count as revoked") })
		r.claims = new(revocation.Claims)
	}
	w.register(r)

	w.check(r, claims, false) // records that arrive from here on find the registration; this covers the earlier ones
	w.wake.Signal()

	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.dropLocked(r)
	}
}

// register indexes r under the claim names of all present records.
func (w *watch) register(r *registration) {
	s := w.replica.snap.Load()
	shapes, ring := s.table.Shapes(), s.table.Ring()
	runtime.KeepAlive(s)

	w.mu.Lock()
	defer w.mu.Unlock()
	for i := range shapes {
		for _, k := range ring.Keys() {
			w.listOfLocked(ring, k.Number, &shapes[i])
		}
	}
	w.indexLocked(r)
	r.index = len(w.all)
	w.all = append(w.all, r)
	w.count.Add(1)
}

// queueRechecks queues a recheck of the registrations that these records may revoke.
func (w *watch) queueRechecks(table *revocation.Table, records []replication.Record) {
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
			w.markDueLocked(rec.Key().Lo)
			continue
		}
		if !id.class.Revokes() || (revocation.Record{Shape: id.shape}).IsMark() {
			continue
		}

		if id != w.lastKindID {
			w.lastKindID, w.lastKind = id, w.kindLocked(table, id)
		}
		if w.lastKind.list < 0 {
			w.recheckAllDue = true
			continue
		}
		w.markDueLocked(rec.Key().Lo ^ w.lastKind.tweak.Lo)
	}

	if len(w.due) > 0 || w.recheckAllDue {
		w.wake.Signal()
	}
}

// queueAll queues a recheck of all registrations.
func (w *watch) queueAll() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.recheckAllDue = true
	w.wake.Signal()
}

// markDueLocked queues the bucket of a base fingerprint for a recheck.
func (w *watch) markDueLocked(base uint64) {
	if h := w.buckets[base]; h != nil && !h.due {
		h.due = true
		w.due = append(w.due, h)
	}
}

// kindLocked returns the position in w.lists and the fingerprint tweak for the records of this kind.
func (w *watch) kindLocked(table *revocation.Table, id kindID) kind {
	if k, ok := w.kinds[id]; ok {
		return k
	}

	shape, ok := table.Shape(id.shape)
	if !ok {
		return kind{list: -1}
	}
	k := kind{list: w.listOfLocked(table.Ring(), id.key, &shape), tweak: revocation.Tweak(shape, id.class)}
	if len(w.kinds) < 4*maxLists {
		w.kinds[id] = k
	}
	return k
}

// listOfLocked returns the position in w.lists of a shape's claim names, and adds them if they are new. The next
// recheckAll then indexes and checks all registrations. It returns -1 if it cannot add them.
func (w *watch) listOfLocked(ring revocation.Ring, key uint8, s *revocation.Shape) int {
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

// indexLocked adds a registration to the buckets for all lists that do not index it yet.
func (w *watch) indexLocked(r *registration) {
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

// dropLocked ends a registration.
func (w *watch) dropLocked(r *registration) {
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

// check queues the callback of a registration if its token is revoked, or a retry if the replica cannot answer.
// Only the first check may sample the token.
func (w *watch) check(r *registration, claims *revocation.Claims, again bool) {
	var v revocation.Verdict
	o := w.replica.Options()
	o.Repeated, o.Synthetic = true, again
	w.replica.Check(context.Background(), claims, o, &v)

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

// run rechecks the registrations that arriving records may revoke, and starts their callbacks, until ctx ends.
func (w *watch) run(ctx context.Context) {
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
			w.checkAll(ctx, list)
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
				w.checkAll(ctx, batch)
			}
		}
		if recheckAll {
			w.recheckAll(ctx)
		}

		// Schedule the retries, and start goroutines for the callbacks.
		w.mu.Lock()
		if retry == nil && len(w.retries) > 0 {
			retry = time.After(recheckDelay)
		}
		for n := len(w.fired); n > 0 && w.callbackWorkers < maxCallbacks; n-- {
			w.callbackWorkers++
			w.replica.spawn(w.runCallbacks)
		}
		w.mu.Unlock()
	}
}

// recheckAll indexes and checks all registrations.
func (w *watch) recheckAll(ctx context.Context) {
	w.mu.Lock()
	i := len(w.all)
	w.mu.Unlock()

	for i > 0 && ctx.Err() == nil {
		var batch []*registration
		w.mu.Lock()
		i = min(i, len(w.all))
		for n := 0; n < watchBatch && i > 0; n++ {
			i--
			w.indexLocked(w.all[i])
			batch = append(batch, w.all[i])
		}
		w.mu.Unlock()
		w.checkAll(ctx, batch)
	}
}

// checkAll checks the tokens of these registrations, and handles the verdicts.
func (w *watch) checkAll(ctx context.Context, list []*registration) {
	for _, r := range list {
		if ctx.Err() != nil {
			return
		}
		w.check(r, r.claims, true)
	}
}

// runCallbacks runs the callbacks of the registrations in watch.fired until none is left, or one ends the goroutine.
func (w *watch) runCallbacks(ctx context.Context) {
	defer func() {
		LogPanic(w.replica.cfg.Advice, "the callback of OnRevoked", recover())
		w.mu.Lock()
		defer w.mu.Unlock()
		w.callbackWorkers--
		if len(w.fired) > 0 { // another goroutine takes what is left, or has come meanwhile
			w.wake.Signal()
		}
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

		w.dropLocked(r) // each registration is called once
		w.mu.Unlock()
		r.fn(r.verdict)
	}
}
