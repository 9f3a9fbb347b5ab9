package service

import (
	"context"

	"github.com/revokd/revokd/node"
)

// Read is a fresh read that the questions of one call share, so that the call waits only once. The zero Read has not
// been made yet.
type Read struct{ made, complete bool }

// readNow makes the fresh read if a question asks for one, and then lets the question accept a view of any age.
func (c *Checker) readNow(ctx context.Context, q *Question) (asked, complete bool) {
	if q.Freshness.Freshness != node.FreshnessNow {
		return false, false
	}
	q.Freshness = Freshness{Freshness: node.FreshnessAny}
	if q.Read != nil && q.Read.made {
		return true, q.Read.complete
	}
	complete = c.table != nil && c.table.ReadNow(ctx) == nil
	if q.Read != nil {
		*q.Read = Read{true, complete}
	}
	return true, complete
}
