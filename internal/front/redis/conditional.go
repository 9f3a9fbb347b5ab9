package redis

import (
	"cmp"
	"hash/maphash"
	"slices"
	"time"

	"github.com/revokd/revokd/internal/denylist"
)

// idLocks is a striped lock by token or user id. It serializes the writes whose reply depends on an earlier revocation:
// of several clients that set one key with NX, only one may succeed.
type idLocks struct {
	seed    maphash.Seed
	stripes [1024]chan struct{}
}

// lockTimeout limits the wait for a lock. While writes hang, a client's retries would otherwise queue up without bound.
const lockTimeout = 10 * time.Second

func newIDLocks() *idLocks {
	l := &idLocks{seed: maphash.MakeSeed()}
	for i := range l.stripes {
		l.stripes[i] = make(chan struct{}, 1)
	}
	return l
}

// lock takes the locks of all ids. It returns nil if that takes longer than lockTimeout.
func (l *idLocks) lock(ids ...string) (unlock func()) {
	places := make([]uint64, len(ids))
	for i, id := range ids {
		places[i] = maphash.String(l.seed, id) % uint64(len(l.stripes))
	}
	slices.Sort(places) // a fixed order prevents deadlock
	places = slices.Compact(places)
	held := 0

	unlock = func() {
		for _, at := range places[:held] {
			<-l.stripes[at]
		}
	}

	timeout := time.After(lockTimeout)
	for ; held < len(places); held++ {
		select {
		case l.stripes[places[held]] <- struct{}{}:
		case <-timeout:
			unlock()
			return nil
		}
	}
	return unlock
}

// setConditionally executes a SET whose effect depends on whether the key exists: one with NX, XX, GET or KEEPTTL.
// reply is the reply if the key is set.
func (c *conn) setConditionally(key []byte, r request, o denylist.Options, reply string) {
	out := c.reply() // may block on a slow client, so call it before taking the lock
	unlock := c.server.locks.lock(r.id())
	if unlock == nil {
		c.fail(errLockTimeout)
		return
	}
	defer unlock()

	e, err := c.lookUpKey(key)
	if err != nil {
		c.failWithError(err)
		return
	}

	// Choose the reply from the key's state before the write.
	switch {
	case o.Get:
		reply = c.valueReply(&e)
	case o.NX && e.revoked && reply == oneReply: // SETNX
		reply = zeroReply
	case o.NX && e.revoked, o.XX && !e.revoked:
		reply = c.valueReply(&keyState{})
	}
	if o.XX && !e.revoked || o.NX && e.cutoffText != "" {
		out.raw(reply)
		return
	}

	if o.NX && e.revoked {
		// The key exists, so Redis would not write. Revoke anyway, but keep the stored value. The client takes the
		// reply as proof that the token is revoked, and only a write verifies that: it waits for a quorum, and it
		// refuses a forged token, whose key always reads as existing.
		r.Attachment = nil
	}
	switch {
	case !e.revoked || r.JWT != "" || !o.NX && !o.KeepTTL:
	case e.isProvisional():
		r.Until = c.thisSecond() // such a key stays provisional
	default:
		r.setExpiry(min(e.expiresAt*1000, cmp.Or(o.Until, denylist.Forever)))
	}
	c.queueRevocations(reply, r)
	c.flushWrites()
}
