package replica

import (
	"bytes"
	"context"
	"math"
	"runtime"
	"time"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/view"
)

// CheckAtNode checks claims while the table may lack any record: it looks each fingerprint up at a node with a quorum,
// for at most limit. The calls do not queue behind the records in the session. ok is false if no such node has answered.
func (m *mirror) CheckAtNode(
	ctx context.Context, limit time.Duration, claims *revocation.Claims, o view.CheckOptions, after []string,
) (v revocation.Verdict, ok bool) {
	ctx, cancel := view.ReadContext(ctx, limit)
	defer cancel()
	s := m.snap.Load()
	defer runtime.KeepAlive(s)

	q := newFilterQuery(new(filterState), ask{after: after})
	// The first call is needed even if the table knows of no records: the node may have them of a new kind.
	q.missing = append(q.missing, revocation.Fingerprint{})
	s.table.CheckWith(claims, m.now.Load(), q)
	for round := range maxHeaderRounds {
		req := m.lookupRequest(q.missing[:min(len(q.missing), maxLookupSize)], after)
		req.Current, req.WantsHeader = true, round == 0
		found, err := m.lookup(ctx, req)
		if err != nil || req.WantsHeader && !awaitKinds(s.table, found.header) {
			return v, false
		}
		q.addAnswers(found.answers)

		q.missing = q.missing[:0]
		v = s.table.CheckWith(claims, m.now.Load(), q)
		if len(q.missing) == 0 {
			view.NewFreshness(q.quorum, q.all).Judge(&v, m.elapsed, o.Freshness == view.All, false, m.limit(o))
			return v, true
		}
	}
	return v, false
}

// awaitKinds makes checks look for the kinds of records that the header of a filter lists, and reports whether they do.
func awaitKinds(table *revocation.Table, header []byte) bool {
	f, err := view.ReadBrief(bytes.NewReader(header), math.MaxInt32)
	return err == nil && await(table, f) == nil
}
