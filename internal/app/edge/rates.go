package edge

import (
	"cmp"
	"fmt"

	"github.com/revokd/revokd/internal/node"
)

// Rates are the write rate limits, in records per second. Zero fields mean the defaults.
type Rates struct{ Writer, Bulk, Issuer int }

// The default rate limits: per writer in unary calls, per writer in streams, and per issuer across all writers.
const (
	DefaultWriterRate = 1000
	DefaultBulkRate   = 50_000
	DefaultIssuerRate = 50_000
)

// Apply sets the rate limits of a node. Earlier writes count against the new limits.
func (r Rates) Apply(n *node.Node) {
	n.SetRates(cmp.Or(r.Writer, DefaultWriterRate), cmp.Or(r.Bulk, DefaultBulkRate),
		cmp.Or(r.Issuer, DefaultIssuerRate))
}

// minRate is the lowest allowed rate limit. Below it, a full batch of a streaming write could not finish in time.
const minRate = 50

// Validate checks the rates. The error names the flags.
func (r Rates) Validate() error {
	for _, n := range []int{r.Writer, r.Bulk, r.Issuer} {
		if n != 0 && n < minRate {
			const flags = "--writer-rate, --bulk-rate, --issuer-rate"
			return fmt.Errorf("%s: out of range: at least %d records a second", flags, minRate)
		}
	}
	return nil
}
