package node

import (
	"sync"

	"github.com/revokd/revokd/revocation"
)

// planned is a request with its plan and records. The last record is the requested one. The others are auxiliary, such
// as exemptions and other spellings.
type planned struct {
	request int // index in the call
	plan    revocation.Plan
	records []revocation.Record
	stamp   int64 // last-writer-wins timestamp of a block or unblock
}

func (p *planned) main() *revocation.Record { return &p.records[len(p.records)-1] }

// stagedRecord is a record that waits for its commit, with its shape (the claim names that it matches).
type stagedRecord struct {
	record revocation.Record
	shape  revocation.Shape
}

// planBuffer holds the plans of a run of requests while they are prepared. Buffers are pooled, because reused memory is
// likely to be in the CPU cache.
type planBuffer struct {
	plans   [revocation.MaxRun]planned
	records [revocation.MaxRun]revocation.Record
}

var planBuffers = sync.Pool{New: func() any { return new(planBuffer) }}

func (r *planBuffer) free() {
	clear(r.plans[:]) // the pool must not keep claim values alive
	planBuffers.Put(r)
}
