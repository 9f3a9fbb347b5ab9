package redis

import (
	"crypto/rand"
	"errors"
	"strings"

	"github.com/revokd/revokd/internal/denylist"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/shared/wire"
	"github.com/revokd/revokd/internal/token"
)

// keyState is the result of looking up a Redis key. The key exists if revoked is true: either its token is revoked, or
// a logout time is stored for its user.
type keyState struct {
	key            []byte // points into the read buffer, so it is valid only while the command runs
	idStart, idEnd int32  // the id is key[idStart:idEnd]
	revoked        bool
	// tagged is true if the key's value is stored once for many keys, and the last three digits of revokedAt say which
	// of those shared values it is; see [revocation.Rule.Tagged].
	tagged    bool
	expiresAt int64              // when the revocation expires in Unix seconds, or 0 if there is none
	revokedAt int64              // the time of the rule that revokes the token, in Unix milliseconds
	claims    *revocation.Claims // the claims, if the key has a JWT with a valid signature
	// cutoffText is the value of a key that names a user: the logout time, exactly as the client wrote it.
	cutoffText string
}

// lookUpKey looks up whether the token or the user that a key names is revoked.
func (c *conn) lookUpKey(key []byte) (e keyState, err error) {
	if len(c.deferredReplies) > 0 {
		c.flushWrites() // a batched command may revoke this key's token
	}

	name, ok := c.server.keys.Find(key)
	if !ok {
		return e, denylist.KeyError(key)
	}
	e.key = key
	e.idStart = int32(len(name.Prefix))
	e.idEnd = int32(len(name.Prefix) + len(name.ID))
	if name.User {
		err = c.lookUpUserKey(&e)
		return e, err
	}

	a, err := c.checkTokenOrJTI(&name)
	// An expired or invalid token reads as revoked, and not as an error. The application must refuse such a token
	// anyway, and may not handle a Redis error.
	e.revoked = a.Status != service.Active
	if e.revoked {
		rule := &a.Verdict.Rule
		e.expiresAt = int64(rule.ExpiresAt)
		e.revokedAt = rule.Value
		e.tagged = rule.Tagged
		if a.Token != nil {
			e.claims = a.Token.Claims
		}

		// If the key may be a session, one that nobody has set must not exist: its value would log the token in.
		if err == nil && name.JWT && name.Neutral {
			if value, source := c.storedValue(&e); source != ownValue && name.MaybeSession([]byte(value)) {
				err = denylist.ErrMaybeSession
			}
		}
	}
	return e, err
}

func (c *conn) checkTokenOrJTI(name *denylist.Name) (service.CheckResult, error) {
	if name.JWT {
		a, err := c.check(service.CheckRequest{Token: string(name.ID)})
		if errors.Is(a.Err, token.ErrKeyless) { // every token would read as revoked
			err = a.Err
		}
		return a, err
	}
	return c.check(c.checkRequestFor(service.IDs{JTI: unsafeString(name.ID), IgnoreExpired: true}))
}

// errCutoffIncomplete means that some of the records that store a user's cutoff have not been replicated to this node
// yet.
const errCutoffIncomplete denylist.Error = "LOADING revokd cannot judge: the time of the user is not complete"

// lookUpUserKey fills in e for a key that names a user, such as revoked_before:42, from the stored logout time. It
// first runs a check, only to fail if this node's data is too stale to be trusted.
func (c *conn) lookUpUserKey(e *keyState) error {
	id := e.key[e.idStart:e.idEnd]
	answer, err := c.check(c.checkRequestFor(service.IDs{Roles: wire.Roles{User: string(id)}, OfUserKey: true}))
	// A stale node reports an error only for ids that it does not know as revoked. So if the user is revoked, test for
	// staleness with a random jti.
	if answer.Status == service.Revoked {
		_, err = c.check(c.checkRequestFor(service.IDs{JTI: rand.Text(), OfUserKey: true}))
	}
	if err != nil {
		return err
	}

	a := c.lookUpAttachment(revocation.Lookup{Name: unsafeString(e.key), Cutoff: true}, nil)
	switch {
	case !a.Found && !a.Lost:
		return c.lookUpLegacyUserKey(e)
	case int64(a.ExpiresAt)*1000 <= min(c.server.cfg.Checker.Clocks()):
	case a.Lost:
		return errCutoffIncomplete
	default:
		e.revoked = true
		e.expiresAt = int64(a.ExpiresAt)
		e.cutoffText = string(denylist.Unpack(a.Value, id))
	}
	return nil
}

// appendValue appends the value of a key.
func (c *conn) appendValue(e *keyState) {
	r := c.reply()
	if !e.revoked {
		r.null()
		return
	}
	r.bulkString(c.valueOf(e))
}

func (c *conn) get(args [][]byte) {
	e, err := c.lookUpKey(args[1])
	if err != nil && !denylist.IsProbe(args) { // a client library's probe gets a null reply instead of the error
		c.failWithError(err)
		return
	}
	c.appendValue(&e)
}

// lookUpKeys checks several keys and stores the results in c.keyStates. If one cannot be checked, it replies with an
// error.
func (c *conn) lookUpKeys(keys [][]byte) (ok bool) {
	c.keyStates = resetForReuse(c.keyStates)
	for _, key := range keys {
		e, err := c.lookUpKey(key)
		if err != nil {
			c.failWithError(err)
			return false
		}
		c.keyStates = append(c.keyStates, e)
	}
	return true
}

func (c *conn) mget(args [][]byte) {
	if !c.lookUpKeys(args[1:]) {
		return
	}
	c.reply().array(len(c.keyStates))
	for i := range c.keyStates {
		c.appendValue(&c.keyStates[i])
	}
}

func (c *conn) exists(args [][]byte) {
	if !c.lookUpKeys(args[1:]) {
		return
	}
	n := 0
	for i := range c.keyStates {
		n += b2i(c.keyStates[i].revoked)
	}
	c.reply().integer(int64(n))
}

func (c *conn) strlen(args [][]byte) {
	c.replyKeyInteger(args[1], 0, func(e *keyState) int64 { return int64(len(c.valueOf(e))) })
}

// replyKeyInteger replies with the integer that compute returns for the key, or with missing if the key does not exist.
func (c *conn) replyKeyInteger(key []byte, missing int64, compute func(*keyState) int64) {
	e, err := c.lookUpKey(key)
	switch {
	case err != nil:
		c.failWithError(err)
	case e.revoked:
		c.reply().integer(compute(&e))
	default:
		c.reply().integer(missing)
	}
}

// The replies of TTL and similar commands that are no times.
const (
	noTTL         = -1
	missingKeyTTL = -2
)

// ttl answers TTL, PTTL, EXPIRETIME and PEXPIRETIME. All have a resolution of a second.
func (c *conn) ttl(args [][]byte) {
	c.replyKeyInteger(args[1], missingKeyTTL, func(e *keyState) int64 {
		ms := c.expiryOf(e)
		if ms == denylist.Forever {
			return noTTL
		}
		if strings.HasSuffix(c.command.Name, "TTL") { // if the two clocks differ, the earlier one counts
			ms = max(0, ms-min(c.server.cfg.Checker.Clocks()))
		}
		if c.command.Name[0] == 'P' {
			return ms / 1000 * 1000
		}
		return ms / 1000
	})
}

func (c *conn) typeOf(args [][]byte) {
	e, err := c.lookUpKey(args[1])
	switch {
	case err != nil:
		c.failWithError(err)
	case e.revoked:
		c.reply().simple("string")
	default:
		c.reply().simple("none")
	}
}
