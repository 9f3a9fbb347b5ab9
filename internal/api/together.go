package api

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/internal/audit"
	"github.com/revokd/revokd/internal/credentials"
	"github.com/revokd/revokd/node"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/revocation"
)

// together joins revocations of one id each, so that clients of Redis share the cost of a write. A client that comes alone writes at once. Those that come
// meanwhile share the next write, which begins when the first one is answered or waits for other nodes.
type together struct {
	server *Server

	mu      sync.Mutex
	waiting []*single
	writing int // goroutines that will look for waiting revocations
}

// single is the revocation of one id, and its result.
type single struct {
	jti    string
	until  int64 // Unix milliseconds; 0: as long as such a token can live
	from   string
	caller *credentials.Caller // nil if callers need no credential

	result  node.Result
	receipt node.Receipt
	done    func() // is called once, when the result is there; it must not wait
}

// revoke adds w to the next write. If no write is under way, the caller carries that one out.
func (t *together) revoke(ctx context.Context, w *single) {
	t.mu.Lock()
	t.waiting = append(t.waiting, w)
	first, full := t.writing == 0, len(t.waiting) == maxUrgent+1
	if first || full {
		t.writing++
	}
	t.mu.Unlock()
	switch {
	case first:
		runtime.Gosched() // clients that are about to come share the write
		if t.write(ctx) {
			t.passOn(ctx)
		}
	case full:
		go t.run(ctx)
	}
}

// take returns revocations that can be one write, because they have the same author. Another write begins for the rest.
func (t *together) take(ctx context.Context) []*single {
	t.mu.Lock()
	defer t.mu.Unlock()
	list, n := t.waiting, 0
	for i, w := range list {
		if n < maxUrgent && (w.caller == list[0].caller || w.caller != nil && list[0].caller != nil && w.caller.Equal(list[0].caller)) {
			list[n], list[i] = w, list[n]
			n++
		}
	}
	if t.waiting = list[n:]; len(t.waiting) > 0 {
		t.writing++
		go t.run(ctx)
	}
	return list[:n:n]
}

// more reports whether revocations are waiting. If not, the next one that comes begins a write.
func (t *together) more() bool {
	t.server.redis.Gather()
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.waiting) == 0 {
		t.writing--
		t.server.redis.Release()
	}
	return len(t.waiting) > 0
}

// passOn leaves the next writes to another goroutine.
func (t *together) passOn(ctx context.Context) {
	if t.more() {
		go t.run(ctx)
	}
}

// run writes until nothing is waiting.
func (t *together) run(ctx context.Context) {
	for t.write(ctx) && t.more() {
	}
}

// write carries out what is waiting. It returns false if it has passed the next writes on.
func (t *together) write(ctx context.Context) (goOn bool) {
	var over atomic.Bool
	t.finish(ctx, t.take(ctx), func() {
		if !over.Swap(true) {
			t.passOn(ctx)
		}
	})
	return !over.Swap(true)
}

// slowAudit is how long the audit may hold back the next write.
const slowAudit = 20 * time.Millisecond

// finish gives each revocation its result, even after a panic.
func (t *together) finish(ctx context.Context, list []*single, onDisk func()) {
	apart := false
	defer func() {
		p := recover()
		if p != nil {
			t.server.panicked("redis", p)
		}
		for i, w := range list {
			if p != nil {
				w.result = node.Result{Err: errPanic}
			}
			if apart {
				go t.finish(ctx, list[i:i+1], func() {})
			} else {
				w.done()
			}
		}
	}()
	apart = t.server.revokeIDs(ctx, list, onDisk)
}

// revokeIDs carries out revocations of one author in one durable write, and records them. It calls onDisk if it has to wait for other nodes or a slow audit.
// A shared write may fail because of one client. Then revokeIDs gives no results, and reports that the revocations must be written apart.
func (s *Server) revokeIDs(ctx context.Context, list []*single, onDisk func()) (apart bool) {
	if len(list) == 0 {
		return false
	}
	made := new(call)
	ctx, cancel := context.WithTimeout(context.WithValue(ctx, callKey{}, made), s.cfg.Limits.Deadline)
	defer cancel()
	if caller := list[0].caller; caller != nil {
		ctx = context.WithValue(ctx, callerKey{}, caller)
	}
	err := s.auditor.ready()
	if err == nil {
		_, _, err = s.writeEach(ctx, len(list), func(i int) (revocation.Request, error) { return s.idRequest(ctx, list[i]) }, node.WriteOptions{Ack: node.AckLocal, NoAfter: true})
		if err != nil && len(list) > 1 && ctx.Err() == nil {
			return true
		}
		if w := made.wrote; err == nil && len(w.receipt.Confirmed)+len(w.receipt.Unconfirmed) > 1 { // there are other nodes
			onDisk()
			w.receipt, err = s.node.Confirm(ctx, w.receipt.Positions, node.AckDefault, 0)
		}
		defer time.AfterFunc(slowAudit, onDisk).Stop()
		t := s.trail(ctx, redisWrite, "", "")
		t.base.Method, t.base.Item = "redis", 1
		if failed := t.ids(ctx, list, made.wrote, err); err == nil {
			err = failed
		}
	}
	for i, w := range list {
		w.result = node.Result{Err: err}
		if made.wrote != nil && (err == nil || made.wrote.results[i].Err != nil) { // whatever became of the others, this one was refused
			w.result, w.receipt = made.wrote.results[i], made.wrote.receipt
		}
	}
	return false
}

// idRequest returns the request for an id, by the rules for a match with a jti.
func (s *Server) idRequest(ctx context.Context, w *single) (r revocation.Request, err error) {
	id, err := revocation.CleanClaim("jti", w.jti)
	if err != nil {
		return r, &inField{"match.jti", err}
	}
	r.ExpiresAt = w.until
	if r.Match, err = r.Match.With("jti", revocation.String(id)); err == nil {
		r.Match, err = s.issuerOf(ctx, r.Match)
	}
	return r, err
}

// byID stands for each idRequest in the audit, which has only the names of claims.
var byID = &revokdv1.RevokeRequest{Target: &revokdv1.RevokeRequest_Match{Match: &revokdv1.Match{Claims: map[string]string{"jti": ""}}}}

// ids records revocations of one id each.
func (t *trail) ids(ctx context.Context, list []*single, w *wrote, err error) error {
	return t.append(ctx, len(list), func(i int, e *audit.Event) {
		*e = t.base
		e.Request, e.From = newRequestID(), list[i].from
		t.revoke(e, byID, i, w, err)
	})
}
