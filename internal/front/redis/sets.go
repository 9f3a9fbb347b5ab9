package redis

import (
	"strconv"

	"github.com/revokd/revokd/internal/service"
)

// All sets that are a denylist have the same members: the tokens that are revoked.

// members returns what the members of a set name. It answers if the key or a member is refused.
func (c *conn) members(key []byte, members [][]byte) (names []Name, ok bool) {
	if !c.server.keys.IsSet(key) {
		c.refuse(setProblem(key))
		return nil, false
	}
	for _, m := range members {
		name, ok := Member(m)
		if !ok {
			c.refuse(errMember)
			return nil, false
		}
		names = append(names, name)
	}
	return names, true
}

// among reports which of the members are revoked. It answers if one cannot be judged.
func (c *conn) among(key []byte, members [][]byte) (revoked []bool, ok bool) {
	names, ok := c.members(key, members)
	c.settle()
	for i := range names {
		a, err := c.judge(&names[i])
		if err != nil {
			c.refuse(err)
			return nil, false
		}
		revoked = append(revoked, a.Status != service.Active)
	}
	return revoked, ok
}

func (c *conn) sismember(args [][]byte) {
	if revoked, ok := c.among(args[1], args[2:]); ok {
		c.reply().integer(int64(b2i(revoked[0])))
	}
}

func (c *conn) smismember(args [][]byte) {
	revoked, ok := c.among(args[1], args[2:])
	if !ok {
		return
	}
	c.reply().array(len(revoked))
	for _, is := range revoked {
		c.reply().integer(int64(b2i(is)))
	}
}

// sadd counts the new members. Of several clients that add one token, only one hears that it is new.
func (c *conn) sadd(args [][]byte) {
	names, ok := c.members(args[1], args[2:])
	if !ok {
		return
	}
	c.reply() // may wait for the client, so it comes before the lock
	var list []request
	ids, added := make([]string, len(names)), map[string]bool{}
	for i := range names {
		ids[i], list = string(names[i].ID), append(list, requestOf(&names[i]))
	}
	unlock := c.server.locks.lock(ids...)
	if unlock == nil {
		c.fail(errLocked)
		return
	}
	defer unlock()
	for i := range names {
		a, err := c.judge(&names[i])
		if err != nil {
			c.refuse(err)
			return
		}
		if a.Status == service.Active {
			added[ids[i]] = true
		}
	}
	c.revoke(":"+strconv.Itoa(len(added))+"\r\n", list...)
	c.settle()
}

// srem answers like DEL: nothing has changed.
func (c *conn) srem(args [][]byte) {
	if _, ok := c.members(args[1], args[2:]); ok {
		c.reply().integer(0)
	}
}
