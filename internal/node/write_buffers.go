package node

import (
	"sync"

	"github.com/revokd/revokd/internal/revocation"
)

// plannedRequest is a request with its plan and records. The last record is the requested one. The others are
// auxiliary, such as exemptions and equivalent forms of the match (1 and "1").
type plannedRequest struct {
	requestIndex int // the index of the request in the call of Node.Write
	plan         revocation.Plan
	records      []revocation.Record // records[i] is the encoding of plan.Revocations[i]
	stamp        int64               // last-writer-wins timestamp of a block or unblock
}

// mainRecord returns the record that the request asked for.
func (p *plannedRequest) mainRecord() *revocation.Record { return &p.records[len(p.records)-1] }

// stagedRecord is a record that waits for its commit, with the [revocation.Shape] that the table needs to look it up.
type stagedRecord struct {
	record revocation.Record
	shape  revocation.Shape
}

// planBuffer holds the plans of a group of requests while they are prepared. Buffers are pooled, because reused memory
// is likely to be in the CPU cache.
type planBuffer struct {
	plans   [revocation.MaxRun]plannedRequest
	records [revocation.MaxRun]revocation.Record
}

// planBuffers is the pool of *planBuffer.
var planBuffers = sync.Pool{New: func() any { return new(planBuffer) }}

// free returns the buffer to the pool.
func (b *planBuffer) free() {
	clear(b.plans[:]) // the pool must not keep claim values alive
	planBuffers.Put(b)
}
