package replica

import (
	"bytes"
	"context"
	"math"
	"runtime"
	"slices"
	"time"

	"github.com/revokd/revokd/internal/follow"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/view"
)

// maxBatchCalls limits the concurrent calls of CheckAtNode. They share a link with the backlog, and checks that wait
// for their turn share a call.
const maxBatchCalls = 4

// batch is one call for the fingerprints of several checks. It is sent after all of them have begun.
type batch struct {
	table *revocation.Table
	list  []revocation.Fingerprint // guarded by mirror.mu
	after []string

	done    chan struct{}
	answers map[revocation.Fingerprint]answer // valid once done is closed; nil if the call has failed
}

// CheckAtNode checks claims while the table may lack any record: it looks each fingerprint up at a node with a quorum.
// The calls do not queue behind the records in the session. ok is false if no such node has answered within limit.
func (m *mirror) CheckAtNode(
	ctx context.Context, limit time.Duration, claims *revocation.Claims, o view.CheckOptions, after []string,
) (v revocation.Verdict, ok bool) {
	ctx, cancel := view.ReadContext(ctx, limit)
	defer cancel()
	s := m.snap.Load()
	defer runtime.KeepAlive(s)

	// The first call is needed even if the table knows of no records: the node may have them of a new kind.
	q := newFilterQuery(new(filterState), ask{})
	s.table.CheckWith(claims, m.now.Load(), q)
	q.missing = append(q.missing, revocation.Fingerprint{})
	for range maxHeaderRounds {
		asked := q.missing[:min(len(q.missing), maxLookupSize)]
		b := m.joinBatch(s.table, asked, after)
		if b == nil || !b.wait(ctx) {
			return v, false
		}
		for _, f := range asked {
			q.addAnswer(f, b.answers[f])
		}

		q.missing = q.missing[:0]
		v = s.table.CheckWith(claims, m.now.Load(), q)
		if len(q.missing) == 0 {
			view.NewFreshness(q.quorum, q.all).Judge(&v, m.elapsed, o.Freshness == view.All, false, m.limit(o))
			return v, true
		}
	}
	return v, false
}

// checkTogether checks tokens concurrently, so that they share their calls.
func (r *Replica) checkTogether(tokens []*revocation.Claims) []revocation.Verdict {
	verdicts, tokens := make([]revocation.Verdict, len(tokens)), slices.Clone(tokens) // the caller's slice stays put
	view.Together(len(tokens), func(i int) { r.Check(context.Background(), tokens[i], r.Options(), &verdicts[i]) })
	return verdicts
}

// joinBatch adds fingerprints to a call that has yet to be sent. It returns nil if the mirror is closed.
func (m *mirror) joinBatch(table *revocation.Table, list []revocation.Fingerprint, after []string) *batch {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return nil
	}

	b := m.lookups.unsent
	if len(after) > 0 || !b.hasRoom(table, len(list)) {
		b = &batch{table: table, after: after, done: make(chan struct{})}
		m.spawn(func(ctx context.Context) { m.sendBatch(ctx, b) })
	}
	if len(after) == 0 {
		m.lookups.unsent = b
	}
	b.list = append(b.list, list...)
	return b
}

func (b *batch) hasRoom(table *revocation.Table, count int) bool {
	return b != nil && b.table == table && len(b.list)+count <= maxLookupSize
}

// wait reports whether the answers have come before ctx has ended.
func (b *batch) wait(ctx context.Context) bool {
	select {
	case <-b.done:
		return b.answers != nil
	case <-ctx.Done():
		return false
	}
}

// sendBatch makes the call when its turn has come.
func (m *mirror) sendBatch(ctx context.Context, b *batch) {
	defer close(b.done)
	ctx, cancel := context.WithTimeout(ctx, view.MaxReadWait)
	defer cancel()
	if len(b.after) == 0 { // otherwise the node may hold the call, which must not keep the others waiting
		select {
		case m.lookups.turns <- struct{}{}:
			defer func() { <-m.lookups.turns }()
		case <-ctx.Done():
		}
	}

	m.mu.Lock()
	if m.lookups.unsent == b {
		m.lookups.unsent = nil
	}
	if s := m.session; s != nil && s.sharesConn { // the call would queue behind the backlog
		s.sharesConn = false
		m.pool.Reconnect()
	}
	m.mu.Unlock()

	req := m.lookupRequest(b.list, b.after)
	req.Current, req.WantsHeader = true, true
	if found, err := m.lookup(ctx, req); err == nil && awaitKinds(b.table, found.header) {
		b.answers = found.answers
		m.tell(follow.Reached{})
	}
}

// awaitKinds makes checks look for the kinds of records that the header of a filter lists, and reports whether they do.
func awaitKinds(table *revocation.Table, header []byte) bool {
	f, err := view.ReadBrief(bytes.NewReader(header), math.MaxInt32)
	return err == nil && await(table, f) == nil
}
