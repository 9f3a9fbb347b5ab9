package service

import (
	"runtime"

	"github.com/revokd/revokd/internal/shared/jwtpart"
	"github.com/revokd/revokd/internal/shared/tagfilter"
)

// WithTable calls fn with the table that r comes from, unless the replica had none. fn must not keep it.
func (r *SyncResult) WithTable(fn func(tagfilter.Source)) {
	defer runtime.KeepAlive(r.feed) // a sidecar frees a replaced table with its last feed
	if table := tagfilter.SourceOf(r.feed.Changes()); table != nil {
		fn(table)
	}
}

// AddStencil sets Stencil or NoStencil in r.Results[i], which is the result for t, if that token is active. A stencil
// gives the fingerprint key away.
func (c *Checker) AddStencil(r *SyncResult, i int, t *VerifiedToken) {
	res := &r.Results[i]
	if res.Status != Active {
		return
	}

	payload := t.Payload
	if t.Signed != "" {
		payload = string(jwtpart.Payload(t.Signed))
	}
	wall, now := c.Clocks()
	r.WithTable(func(table tagfilter.Source) {
		res.Stencil, res.NoStencil = table.Stencil(payload, res.claims, wall, now)
	})
}
