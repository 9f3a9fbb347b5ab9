package redis

import (
	"crypto/rand"

	"github.com/revokd/revokd/internal/denylist"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/shared/wire"
	"github.com/revokd/revokd/revocation"
)

// keyState is the result of reading a key: the revocation of the token that it names, or a user's cutoff.
type keyState struct {
	key      []byte // points into the read buffer, so it is valid only while the command runs
	from, to int32  // the id is key[from:to]
	revoked  bool
	tagged   bool               // the rule's time also identifies its stored value; see [revocation.Rule]
	until    int64              // expiry in Unix seconds; 0: not revoked
	made     int64              // the time of the rule that revokes the token, in Unix milliseconds
	token    *revocation.Claims // the claims, if the key has a JWT with a valid signature
	time     string             // for a user's key: its value, the cutoff as the client wrote it
}

// look checks the token or the user that a key names.
func (c *conn) look(key []byte) (e keyState, err error) {
	if len(c.deferred) > 0 {
		c.flushWrites() // an earlier command may have revoked it
	}

	name, ok := c.server.keys.Find(key)
	if !ok {
		return e, denylist.KeyError(key)
	}
	e.key, e.from, e.to = key, int32(len(name.Prefix)), int32(len(name.Prefix)+len(name.ID))
	if name.User {
		err = c.lookUser(&e)
		return e, err
	}

	a, err := c.checkName(&name)
	// An expired or invalid token counts as revoked. The application would refuse it too, but may not expect an error.
	e.revoked = a.Status != service.Active
	if e.revoked {
		rule := &a.Verdict.Rule
		e.until, e.made, e.tagged = int64(rule.ExpiresAt), rule.Value, rule.Tagged
		if a.Token != nil {
			e.token = a.Token.Claims
		}

		// Warn if the key looks like a session rather than a denylist entry. This reads the stored value, so that all
		// nodes warn, and not only the one that received the write.
		if err == nil && name.MaybeSession(nil) {
			if value, _ := c.stored(&e); name.MaybeSession([]byte(value)) {
				c.server.hazards.add(denylist.Sessions)
			}
		}
	}
	return e, err
}

func (c *conn) checkName(name *denylist.Name) (service.CheckResult, error) {
	if name.JWT {
		return c.check(service.CheckRequest{Token: string(name.ID)})
	}
	return c.check(c.about(service.IDs{JTI: text(name.ID), IgnoreExpired: true}))
}

// errTimeLost means that some of the records that store a user's cutoff have not been replicated to this node yet.
const errTimeLost denylist.Error = "LOADING revokd cannot judge: the time of the user is not complete"

// lookUser reads a user's cutoff. It first runs a check, which fails if the replica is too stale to be trusted.
func (c *conn) lookUser(e *keyState) error {
	id := e.key[e.from:e.to]
	answer, err := c.check(c.about(service.IDs{Roles: wire.Roles{User: string(id)}}))
	// Even a stale replica answers Revoked. Check a random jti, which is not revoked, to learn whether it is stale.
	if answer.Status == service.Revoked {
		_, err = c.check(c.about(service.IDs{JTI: rand.Text()}))
	}
	if err != nil {
		return err
	}

	a := c.attached(revocation.Lookup{Name: text(e.key), Cutoff: true}, nil)
	switch {
	case !a.Found && !a.Lost:
		return c.legacyCutoff(e)
	case int64(a.ExpiresAt)*1000 <= min(c.server.cfg.Checker.Clocks()):
	case a.Lost:
		return errTimeLost
	default:
		e.revoked, e.until, e.time = true, int64(a.ExpiresAt), string(denylist.Unpack(a.Value, id))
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
	if err != nil && !denylist.IsProbe(args) { // a client library's probe gets a null reply instead of the error
		c.refuse(err)
		return
	}
	c.value(&e)
}

// lookAll checks several keys and stores the results in c.found. If one cannot be checked, it replies with an error.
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

// number replies with the integer that compute returns for the key, or with missing if the key does not exist.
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

const noKey = -2 // the reply of TTL and similar commands for a missing key

// left returns the milliseconds until a time in Unix seconds. If the wall clock and the jump-filtered clock
// differ, the earlier one counts.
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
