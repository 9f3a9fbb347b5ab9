package inside

import (
	"context"
	"time"

	"github.com/revokd/revokd/revocation"
)

// Feed is what callers that remember verdicts need of one table. The methods are those of a node.
type Feed interface {
	Changes() *revocation.Changes
	Holds(ctx context.Context, after []string) bool
	FreshFor() time.Duration
	Lease(c *revocation.Claims, verdict revocation.Status) revocation.Lease
}
