package redis

import (
	"cmp"
	"strconv"

	"github.com/revokd/revokd/internal/denylist"
	"github.com/revokd/revokd/internal/service"
)

// revokd does not store Redis sets. SADD revokes its members, and SISMEMBER checks a token. So all denylist sets appear
// to have the same members: every revoked token.

// parseMembers returns the tokens that the members of a set name. If the key or a member is refused, it replies with an
// error.
func (c *conn) parseMembers(key []byte, members [][]byte) (names []denylist.Name, ok bool) {
	names, err := c.server.keys.Members(key, members)
	if err != nil {
		c.failWithError(err)
	}
	return names, err == nil
}

// checkMembers reports which of the members are revoked. If one cannot be checked, it replies with an error.
func (c *conn) checkMembers(key []byte, members [][]byte) (revoked []bool, ok bool) {
	names, ok := c.parseMembers(key, members)
	c.flushWrites()
	for i := range names {
		a, err := c.checkTokenOrJTI(&names[i])
		if err != nil {
			c.failWithError(err)
			return nil, false
		}
		revoked = append(revoked, a.Status != service.Active)
	}
	return revoked, ok
}

func (c *conn) sismember(args [][]byte) {
	if revoked, ok := c.checkMembers(args[1], args[2:]); ok {
		c.reply().integer(int64(b2i(revoked[0])))
	}
}

func (c *conn) smismember(args [][]byte) {
	revoked, ok := c.checkMembers(args[1], args[2:])
	if !ok {
		return
	}
	c.reply().array(len(revoked))
	for _, is := range revoked {
		c.reply().integer(int64(b2i(is)))
	}
}

// sadd revokes the members and replies with the number of new ones. If several clients of this node add the same token,
// it counts as new for only one of them.
func (c *conn) sadd(args [][]byte) {
	names, ok := c.parseMembers(args[1], args[2:])
	if !ok {
		return
	}

	c.reply() // may block on a slow client, so call it before taking the locks
	var list []request
	ids := make([]string, len(names))
	added := map[string]bool{}
	for i := range names {
		ids[i] = string(names[i].ID)
		r := requestOf(&names[i])
		r.Endless = !names[i].JWT
		list = append(list, r)
	}
	unlock := c.server.locks.lock(ids...)
	if unlock == nil {
		c.fail(errLockTimeout)
		return
	}
	defer unlock()

	for i := range names {
		a, err := c.checkTokenOrJTI(&names[i])
		if err != nil {
			c.failWithError(err)
			return
		}
		if a.Status == service.Active {
			added[ids[i]] = true
		}
	}
	c.queueRevocations(":"+strconv.Itoa(len(added))+"\r\n", list...)
	c.flushWrites()
}

// srem fails if there is anything to remove, as DEL does.
func (c *conn) srem(args [][]byte) {
	names, ok := c.parseMembers(args[1], args[2:])
	if !ok {
		return
	}
	c.flushWrites()
	for i := range names {
		if a, err := c.checkTokenOrJTI(&names[i]); err != nil || a.Status == service.Revoked {
			c.failWithError(cmp.Or[error](err, denylist.ErrDelete))
			return
		}
	}
	c.reply().integer(0)
}
