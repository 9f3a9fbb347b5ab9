package edge

import (
	"cmp"
	"fmt"

	"github.com/revokd/revokd/node"
)

// Rates are the numbers of records that may be written per second. Zero fields mean the defaults.
type Rates struct{ Writer, Bulk, Issuer int }

// The default rates: of one writer in single calls and in streams, and of all writers of one issuer.
const (
	DefaultWriterRate = 1000
	DefaultBulkRate   = 50_000
	DefaultIssuerRate = 50_000
)

// Apply sets the rates of a node. Earlier writes count against the new rates.
func (r Rates) Apply(n *node.Node) {
	n.SetRates(cmp.Or(r.Writer, DefaultWriterRate), cmp.Or(r.Bulk, DefaultBulkRate),
		cmp.Or(r.Issuer, DefaultIssuerRate))
}

// minRate is high enough for one message of a stream to pass within the time limit of a call.
const minRate = 50

// Validate returns an error that names the flags.
func (r Rates) Validate() error {
	for _, n := range []int{r.Writer, r.Bulk, r.Issuer} {
		if n != 0 && n < minRate {
			const flags = "--writer-rate, --bulk-rate, --issuer-rate"
			return fmt.Errorf("%s: out of range: at least %d records a second", flags, minRate)
		}
	}
	return nil
}
