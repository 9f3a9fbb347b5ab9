package redis

import (
	"hash/maphash"
	"slices"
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

// lock returns nil if a lock stays taken for too long.
func (l *idLocks) lock(ids ...string) (unlock func()) {
	places := make([]uint64, len(ids))
	for i, id := range ids {
		places[i] = maphash.String(l.seed, id) % uint64(len(l.taken))
	}
	slices.Sort(places) // all clients take them in one order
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

// putIf is put for options that depend on whether the key exists.
func (c *conn) putIf(key []byte, r request, o options, reply string) {
	out := c.reply() // may wait for the client, so it comes before the lock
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
	switch {
	case o.get:
		reply = c.valueText(&e)
	case o.nx && e.revoked && reply == oneReply: // SETNX
		reply = zeroReply
	case o.nx && e.revoked, o.xx && !e.revoked:
		reply = c.valueText(&keyState{})
	}
	if o.xx && !e.revoked || o.nx && e.time != "" {
		out.raw(reply)
		return
	}
	if o.nx && e.revoked {
		// The client takes the token for revoked, so the write is made all the same. It waits for other nodes, and it
		// refuses a token that is not genuine.
		r.Attachment = nil
		o.keepTTL = r.Until == 0 || r.Until > e.until*1000
	}
	if o.keepTTL && e.revoked && r.JWT == "" {
		r.Until = e.until * 1000
	}
	c.revoke(reply, r)
	c.settle()
}
