package redis

import (
	"hash/maphash"
	"time"
)

// idLocks orders the writes whose answer depends on an earlier revocation. Of several clients that set one key with NX,
// only one may succeed.
type idLocks struct {
	seed  maphash.Seed
	taken [1024]chan struct{}
}

// lockWait limits the wait for a lock. While writes hang, the repeats of a client would otherwise each wait for all
// earlier ones.
const lockWait = 10 * time.Second

func newIDLocks() *idLocks {
	l := &idLocks{seed: maphash.MakeSeed()}
	for i := range l.taken {
		l.taken[i] = make(chan struct{}, 1)
	}
	return l
}

// lock returns nil if the lock stays taken for too long.
func (l *idLocks) lock(id string) (unlock func()) {
	taken := l.taken[maphash.String(l.seed, id)%uint64(len(l.taken))]
	select {
	case taken <- struct{}{}:
		return func() { <-taken }
	case <-time.After(lockWait):
		return nil
	}
}

// putIf is put for options that depend on whether the key exists.
func (c *conn) putIf(key, value []byte, r request, o options, reply string) {
	out := c.reply() // may wait for the client, so it comes before the lock
	unlock := c.server.locks.lock(r.JWT + r.JTI)
	if unlock == nil {
		c.wrong(errLocked)
		return
	}
	defer unlock()
	e, err := c.look(key)
	if err != nil {
		c.wrong(c.lineOf(err, false))
		return
	}
	switch {
	case o.get:
		reply = c.valueText(&e)
	case o.nx && e.revoked && reply == oneReply: // SETNX
		reply = zeroReply
	case o.nx && e.revoked, o.xx && !e.revoked:
		reply = c.valueText(&keyState{})
	}
	if o.xx && !e.revoked {
		out.raw(reply)
		return
	}
	learned := c.server.values.lesson(e.prefix, r.JWT+r.JTI, value)
	if o.nx && e.revoked {
		// The client takes the token for revoked, so the write is made all the same. It waits for other nodes, and it
		// refuses a token that is not genuine.
		learned = nil
		o.keepTTL = r.Until == 0 || r.Until > e.until*1000
	}
	if o.keepTTL && e.revoked && r.JWT == "" {
		r.Until = e.until * 1000
	}
	c.revoke(reply, learned, r)
	c.settle()
}
