package client

import (
	"runtime"

	"github.com/revokd/revokd/revocation"
)

// checksAtOnce is the number of checks that wait for memory together. A processor follows about as many reads.
const checksAtOnce = 16

// CheckBatch appends the verdict of [Client.Check] for each token to dst, and returns the result. With a large [Full] replica it is faster than single checks,
// because they wait for memory together. It allocates only if Check does, or if dst is too small.
func (c *Client) CheckBatch(dst []revocation.Verdict, tokens []*revocation.Claims) []revocation.Verdict {
	var pending [checksAtOnce]revocation.Pending
	for len(tokens) > 0 {
		f := c.fresh.Load() // before the records, as in check
		h := c.held.Load()
		if h.part != nil || h.blank {
			dst, tokens = append(dst, c.Check(tokens[0])), tokens[1:]
			continue
		}
		n, now := min(len(tokens), len(pending)), c.now.Load()
		for i := range n {
			h.table.Begin(tokens[i], now, &pending[i])
		}
		for i := range n {
			dst = append(dst, pending[i].End())
			c.judge(&dst[len(dst)-1], f, c.cfg.Freshness, c.cfg.MaxStaleness)
		}
		runtime.KeepAlive(h)
		tokens = tokens[n:]
	}
	return dst
}
