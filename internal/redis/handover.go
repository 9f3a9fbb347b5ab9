package redis

import "github.com/revokd/revokd/node"

// lone reports whether a single SET of an id is all that is due, and whether another goroutine can answer it.
func (c *conn) lone() bool {
	return c.socket != nil && len(c.out.b) == 0 && len(c.promised) == 1 && c.promised[0].reply != "" && c.promised[0].value == nil &&
		len(c.revocations) == 1 && c.revocations[0].OnlyID() && c.backlog.idle()
}

// handOver starts the write of a lone SET, and leaves the answer to the goroutine that writes. That goroutine answers many clients in a row, which costs less
// than waking the goroutine of each.
func (c *conn) handOver() {
	if c.onWritten == nil {
		c.onWritten = c.written
	}
	c.away.Add(1)
	c.revokeLone()
}

func (c *conn) revokeLone() {
	c.client.RevokeID(c.ctx, c.revocations[0].JTI, c.revocations[0].Until, c.onWritten)
}

// written answers the command that was handed over. It must not wait for this client, because the answers to others follow.
func (c *conn) written(receipt *node.Receipt, err error) {
	if err != nil {
		c.wrong(lineOf(err))
	} else {
		c.confirmed = max(0, len(receipt.Confirmed)-1)
		c.out.raw(c.promised[0].reply)
	}
	c.streak++
	if err != nil || len(receipt.Confirmed)+len(receipt.Unconfirmed) > 1 { // with other nodes, the next write does not wait for these answers
		c.streak = 0
	}
	clear(c.revocations)
	c.revocations, c.promised = c.revocations[:0], c.promised[:0]
	c.post() // no further SET is handed over while a backlog exists
	if c.lent && c.streak > 0 {
		c.server.streaks.hold(c)
	} else {
		c.away.Done()
	}
}
