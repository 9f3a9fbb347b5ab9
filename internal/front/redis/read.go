package redis

import (
	"crypto/rand"

	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/wire"
	"github.com/revokd/revokd/revocation"
)

// keyState is what a key shows: the revocation of the token that it names, or the time of a user.
type keyState struct {
	key      []byte // valid as long as the command
	from, to int32  // the place of the id in it
	revoked  bool
	tagged   bool               // see [revocation.Rule]
	until    int64              // end in Unix seconds; 0: not revoked
	made     int64              // the time of the rule that revokes the token, in Unix milliseconds
	token    *revocation.Claims // of a genuine JWT in the key
	time     string             // the value of a user's key
}

// look judges the token that a key names.
func (c *conn) look(key []byte) (e keyState, err error) {
	if len(c.promised) > 0 {
		c.settle() // an earlier command may have revoked it
	}
	name, ok := c.server.keys.Find(key)
	if !ok {
		return e, c.server.keys.unknown(key)
	}
	e.key, e.from, e.to = key, int32(len(name.Prefix)), int32(len(name.Prefix)+len(name.ID))
	if name.User {
		err = c.lookUser(&e)
		return e, err
	}
	a, err := c.judge(&name)
	// An expired or invalid token counts as revoked. The application would refuse it too, but may not expect an error.
	if e.revoked = a.Status != service.Active; e.revoked {
		rule := &a.Verdict.Rule
		e.until, e.made, e.tagged = int64(rule.ExpiresAt), rule.Value, rule.Tagged
		if a.Token != nil {
			e.token = a.Token.Claims
		}
	}
	return e, err
}

func (c *conn) judge(name *Name) (service.Answer, error) {
	if name.JWT {
		return c.check(service.Question{Token: string(name.ID)})
	}
	return c.check(c.about(service.IDs{JTI: text(name.ID), OnTime: true}))
}

// errTimeLost: the records of a user's time have not all arrived.
const errTimeLost errorLine = "LOADING revokd cannot judge: the time of the user is not complete"

// lookUser reads the time of a user. The check tells whether the node can know it.
func (c *conn) lookUser(e *keyState) error {
	id := e.key[e.from:e.to]
	answer, err := c.check(c.about(service.IDs{Roles: wire.Roles{User: string(id)}}))
	if answer.Status == service.Revoked { // as for a blocked user. Only Active says that the view is fresh
		_, err = c.check(c.about(service.IDs{JTI: rand.Text()}))
	}
	if err != nil {
		return err
	}
	a := c.attached(revocation.Lookup{Name: text(e.key), Cutoff: true}, nil)
	switch {
	case !a.Found && !a.Lost:
		return c.earlierTime(e)
	case int64(a.ExpiresAt)*1000 <= min(c.server.cfg.Checker.Clocks()):
	case a.Lost:
		return errTimeLost
	default:
		e.revoked, e.until, e.time = true, int64(a.ExpiresAt), string(unpack(a.Value, id))
	}
	return nil
}

// value appends the value of a key.
func (c *conn) value(e *keyState) {
	r := c.reply()
	if !e.revoked {
		r.null()
		return
	}
	r.text(c.valueOf(e))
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
	c.number(args[1], 0, func(e *keyState) int64 { return int64(len(c.valueOf(e))) })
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
