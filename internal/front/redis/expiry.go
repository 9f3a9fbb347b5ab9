package redis

import (
	"github.com/revokd/revokd/internal/denylist"
	"github.com/revokd/revokd/internal/revocation"
)

// This file has the commands that change the TTL of a key or delete it. A revocation cannot be shortened, so they fail
// where Redis would do that. The exception is a key that has just been set without a TTL, which is provisional: see
// [revocation.Attachment.Provisional].

// expiryOf returns when the key e expires, in Unix milliseconds, or [denylist.Forever].
func (c *conn) expiryOf(e *keyState) int64 {
	// An expired or forged token has no revocation that could end.
	if e.expiresAt == 0 || revocation.Endless(uint32(e.expiresAt), min(c.server.cfg.Checker.Clocks())) {
		return denylist.Forever
	}
	return e.expiresAt * 1000
}

// thisSecond returns the start of the current second in Unix milliseconds, which is the latest expiry that has passed.
func (c *conn) thisSecond() int64 { return c.now().Wall / 1000 * 1000 }

// isProvisional reports whether the key has no TTL, and can still be given one.
func (e *keyState) isProvisional() bool { return e.expiresAt == int64(revocation.Provisional) }

// extend makes the existing key e last until a time in Unix milliseconds or, if that is 0, for good. Then it sends
// reply.
func (c *conn) extend(e *keyState, until int64, reply string) {
	name, _ := c.server.keys.Find(e.key)
	r := requestOf(&name)
	r.AlsoSession = c.server.keys.MayNameSession(e.key, &name)
	r.Attachment = &revocation.Attachment{Name: string(e.key), Group: string(denylist.AppendGroup(nil, name.Prefix))}
	switch {
	case name.JWT: // the key is kept until the token's exp, and reads as revoked from then on
		c.reply().raw(reply)
		return
	case name.User:
		entry, err := c.server.keys.Entry(e.key, []byte(e.cutoffText))
		if err != nil {
			c.failWithError(err)
			return
		}
		r.Cutoff, r.Attachment = entry.Cutoff, &entry.Attachment
	}

	r.Attachment.Extend = true
	r.setExpiry(until)
	c.queueRevocations(reply, r)
}

// getex answers GETEX. Unlike EXPIRE, it does not fail for a shorter TTL, because an application that ignores errors
// would take the token for not revoked.
func (c *conn) getex(args [][]byte) {
	o, malformed := c.command.Options(args, c.now())
	if malformed == denylist.ErrSyntax {
		c.failWithError(malformed)
		return
	}

	e, err := c.lookUpKey(args[1])
	if err == nil && e.revoked { // Redis validates the expiry only if the key exists
		err = malformed
	}
	switch end := c.expiryOf(&e); {
	case err != nil:
		c.failWithError(err)
	case e.revoked && (o.Until > end || o.Until != 0 && e.isProvisional() || o.Persist && end != denylist.Forever):
		c.extend(&e, o.Until, c.valueReply(&e))
	default:
		c.appendValue(&e)
	}
}

// expire answers EXPIRE and its variants, and PERSIST.
func (c *conn) expire(args [][]byte) {
	o, ok := c.parseOptions(args)
	if !ok {
		return
	}

	e, err := c.lookUpKey(args[1])
	if err == nil && !e.revoked && c.server.cfg.Checker.CatchUp(c.ctx) { // its SET may have gone to another node
		e, err = c.lookUpKey(args[1])
	}
	if err == denylist.ErrNoToken && c.server.keys.IsSet(args[1]) {
		err = denylist.ErrSetExpiry
	}

	end := c.expiryOf(&e)
	o.Until = (max(o.Until, c.thisSecond()) + 999) / 1000 * 1000 // expiries are stored in whole seconds
	switch {
	case err != nil:
		c.failWithError(err)
	case !e.revoked || !o.Changes(end):
		c.reply().integer(0)
	case o.Persist:
		c.extend(&e, 0, oneReply)
	case e.expiresAt != 0 && !e.isProvisional() && o.Shortens(end, e.claims != nil):
		c.failWithError(denylist.ErrShorten)
	default:
		c.extend(&e, o.Until, oneReply)
	}
}

// del answers DEL and UNLINK. They fail if there is anything to delete. A key that is about to expire counts as gone,
// because its expiry was rounded up, and some libraries delete what has expired by their own clock.
func (c *conn) del(args [][]byte) {
	if !c.lookUpKeys(args[1:]) {
		return
	}
	deletion := denylist.Options{Until: c.now().Wall, Delete: true}
	for i := range c.keyStates {
		if e := &c.keyStates[i]; e.expiresAt != 0 && deletion.Shortens(c.expiryOf(e), e.claims != nil) {
			c.failWithError(denylist.ErrDelete)
			return
		}
	}
	c.reply().integer(0)
}
