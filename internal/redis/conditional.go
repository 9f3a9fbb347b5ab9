package redis

import (
	"hash/maphash"
	"sync"
)

// idLocks orders the writes whose answer depends on an earlier revocation. Of several clients that set one key with NX, only one may succeed.
type idLocks [1024]sync.Mutex

var lockSeed = maphash.MakeSeed()

func (l *idLocks) of(id string) *sync.Mutex {
	return &l[maphash.String(lockSeed, id)%uint64(len(l))]
}

// putIf is put for options that depend on whether the key exists.
func (c *conn) putIf(key, value []byte, r Revocation, o options, reply string) {
	out := c.reply() // may wait for the client, so it comes before the lock
	lock := c.server.locks.of(r.JWT + r.JTI)
	lock.Lock()
	defer lock.Unlock()
	e, err := c.look(key)
	if err != nil {
		c.wrong(lineOf(err))
		return
	}
	if o.get {
		reply = c.valueText(&e)
	}
	if o.nx && e.revoked || o.xx && !e.revoked {
		switch {
		case o.get:
			out.raw(reply)
		case reply == oneReply: // SETNX
			out.integer(0)
		default:
			out.null()
		}
		return
	}
	if o.keepTTL && e.revoked && r.JWT == "" {
		r.Until = e.until * 1000
	}
	c.revoke(reply, c.server.values.lesson(e.prefix, r.JWT+r.JTI, value), r)
	c.settle()
}
