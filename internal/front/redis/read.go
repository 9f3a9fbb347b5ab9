package redis

import (
	"unsafe"

	"github.com/revokd/revokd/internal/service"
)

// keyState is what a key shows: the revocation of the token that it names.
type keyState struct {
	prefix  []byte // of the key, valid as long as the command
	revoked bool
	until   int64 // end in Unix seconds; 0: not revoked
}

// look judges the token that a key names.
func (c *conn) look(key []byte) (e keyState, err error) {
	if len(c.promised) > 0 {
		c.settle() // an earlier command may have revoked it
	}
	name, ok := c.server.keys.Find(key)
	if !ok {
		return e, errNoToken
	}
	q := c.about(service.IDs{JTI: unsafe.String(unsafe.SliceData(name.ID), len(name.ID)), OnTime: true})
	if name.JWT {
		q = service.Question{Token: string(name.ID)}
	}
	a, err := c.check(q)
	// An expired or invalid token counts as revoked. The application would refuse it too, but may not expect an error.
	return keyState{name.Prefix, a.Status != service.Active, int64(a.Verdict.Rule.ExpiresAt)}, err
}

// value appends the value of a key.
func (c *conn) value(e *keyState) {
	r := c.reply()
	if !e.revoked {
		r.null()
		return
	}
	r.text(c.server.values.get(e.prefix))
}

func (c *conn) get(args [][]byte) {
	e, err := c.look(args[1])
	if err != nil {
		c.refuse(err)
		return
	}
	c.value(&e)
}

// lookAll judges the tokens of several keys. It answers if one of them cannot be judged.
func (c *conn) lookAll(keys [][]byte) (ok bool) {
	c.found = reuse(c.found)
	for _, key := range keys {
		e, err := c.look(key)
		if err != nil {
			c.refuse(err)
			return false
		}
		c.found = append(c.found, e)
	}
	return true
}

func (c *conn) mget(args [][]byte) {
	if !c.lookAll(args[1:]) {
		return
	}
	c.reply().array(len(c.found))
	for i := range c.found {
		c.value(&c.found[i])
	}
}

func (c *conn) exists(args [][]byte) {
	if !c.lookAll(args[1:]) {
		return
	}
	n := 0
	for i := range c.found {
		n += b2i(c.found[i].revoked)
	}
	c.reply().integer(int64(n))
}

func (c *conn) strlen(args [][]byte) {
	c.number(args[1], 0, func(e *keyState) int64 { return int64(len(c.server.values.get(e.prefix))) })
}

// number answers with a number for a key, or with another one if the key does not exist.
func (c *conn) number(key []byte, missing int64, of func(*keyState) int64) {
	e, err := c.look(key)
	switch {
	case err != nil:
		c.refuse(err)
	case e.revoked:
		c.reply().integer(of(&e))
	default:
		c.reply().integer(missing)
	}
}

const noKey = -2 // of TTL and similar commands

// left returns the milliseconds until a time in Unix seconds. If the clocks differ, the earlier one counts.
func (c *conn) left(until int64) int64 {
	wall, guarded := c.server.cfg.Checker.Clocks()
	return max(0, until*1000-min(wall, guarded))
}

func (c *conn) ttl(args [][]byte) {
	c.number(args[1], noKey, func(e *keyState) int64 { return c.left(e.until) / 1000 })
}

func (c *conn) pttl(args [][]byte) {
	c.number(args[1], noKey, func(e *keyState) int64 { return c.left(e.until) / 1000 * 1000 })
}

func (c *conn) expireTime(args [][]byte) {
	c.number(args[1], noKey, func(e *keyState) int64 { return e.until })
}

func (c *conn) pexpireTime(args [][]byte) {
	c.number(args[1], noKey, func(e *keyState) int64 { return e.until * 1000 })
}

func (c *conn) typeOf(args [][]byte) {
	e, err := c.look(args[1])
	switch {
	case err != nil:
		c.refuse(err)
	case e.revoked:
		c.reply().simple("string")
	default:
		c.reply().simple("none")
	}
}
