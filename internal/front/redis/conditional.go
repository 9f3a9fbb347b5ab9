package redis

import (
	"hash/maphash"
	"slices"
	"time"

	"github.com/revokd/revokd/internal/denylist"
)

// idLocks is a striped lock by token or user id. It serializes the writes whose reply depends on an earlier revocation:
// of several clients that set one key with NX, only one may succeed.
type idLocks struct {
	seed  maphash.Seed
	taken [1024]chan struct{}
}

// lockWait limits the wait for a lock. While writes hang, a client's retries would otherwise queue up without bound.
const lockWait = 10 * time.Second

func newIDLocks() *idLocks {
	l := &idLocks{seed: maphash.MakeSeed()}
	for i := range l.taken {
		l.taken[i] = make(chan struct{}, 1)
	}
	return l
}

// lock takes the locks of all ids. It returns nil if that takes longer than lockWait.
func (l *idLocks) lock(ids ...string) (unlock func()) {
	places := make([]uint64, len(ids))
	for i, id := range ids {
		places[i] = maphash.String(l.seed, id) % uint64(len(l.taken))
	}
	slices.Sort(places) // a fixed order prevents deadlock
	places, held := slices.Compact(places), 0

	unlock = func() {
		for _, at := range places[:held] {
			<-l.taken[at]
		}
	}
	for late := time.After(lockWait); held < len(places); held++ {
		select {
		case l.taken[places[held]] <- struct{}{}:
		case <-late:
			unlock()
			return nil
		}
	}
	return unlock
}

// putIf executes a SET whose effect depends on whether the key exists: one with NX, XX, GET or KEEPTTL. reply is the
// reply if the key is set.
func (c *conn) putIf(key []byte, r request, o denylist.Options, reply string) {
	out := c.reply() // may block on a slow client, so call it before taking the lock
	unlock := c.server.locks.lock(r.id())
	if unlock == nil {
		c.fail(errLocked)
		return
	}
	defer unlock()

	e, err := c.look(key)
	if err != nil {
		c.refuse(err)
		return
	}

	// Choose the reply from the key's state before the write.
	switch {
	case o.Get:
		reply = c.valueText(&e)
	case o.NX && e.revoked && reply == oneReply: // SETNX
		reply = zeroReply
	case o.NX && e.revoked, o.XX && !e.revoked:
		reply = c.valueText(&keyState{})
	}
	if o.XX && !e.revoked || o.NX && e.time != "" {
		out.raw(reply)
		return
	}

	if o.NX && e.revoked {
		// NX found the key, but write anyway. The reply says that the token is revoked, and only a write waits for a
		// quorum and refuses a token with an invalid signature. The stored value is not replaced.
		r.Attachment = nil
		o.KeepTTL = r.Until == 0 || r.Until > e.until*1000
	}
	if o.KeepTTL && e.revoked && r.JWT == "" {
		r.Until = e.until * 1000
	}
	c.revoke(reply, r)
	c.flushWrites()
}
