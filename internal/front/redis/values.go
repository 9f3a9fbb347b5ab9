package redis

import (
	"cmp"
	"unsafe"

	"github.com/revokd/revokd/internal/denylist"
	"github.com/revokd/revokd/internal/revocation"
)

// unsafeString returns b as a string without copying it. The string is valid only while b is unchanged.
func unsafeString(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// lookUpAttachment looks up the value that is stored with a revocation. The result is valid until the next call.
func (c *conn) lookUpAttachment(l revocation.Lookup, token *revocation.Claims) revocation.Attached {
	l.Buffer = c.valueBuf[:0]
	l.Last = &c.lastSharedValue
	c.valueLookup.Lookup = l
	c.valueLookup.Token = token
	c.valueLookup.Caller = c.caller
	return c.server.cfg.Checker.Attached(&c.valueLookup)
}

// valueOf returns the value of a key that exists. It is valid until the next call.
func (c *conn) valueOf(e *keyState) string {
	value, source := c.storedValue(e)
	if source == guessedValue {
		c.server.refusals.add(kindNoValue, c.command, "")
	}
	return value
}

// valueSource says where the value of a key comes from.
type valueSource int

const (
	ownValue     valueSource = iota // it was set for this key
	defaultValue                    // it is that of other keys, or of --redis-value
	guessedValue                    // it is a fallback, such as "1", that the application may not understand
)

// storedValue returns the value of a key that exists. Unlike valueOf, it does not warn the operator of a guess. All
// nodes with the same flags return the same value.
func (c *conn) storedValue(e *keyState) (value string, source valueSource) {
	if e.cutoffText != "" {
		return e.cutoffText, ownValue
	}

	prefix, id := e.key[:e.idStart], e.key[e.idStart:e.idEnd]
	c.groupBuf = denylist.AppendGroup(c.groupBuf[:0], prefix)
	a := c.lookUpAttachment(revocation.Lookup{
		Name: unsafeString(e.key), Group: unsafeString(c.groupBuf),
		Rule: revocation.Rule{Value: e.revokedAt, Tagged: e.tagged},
	}, e.claims)
	if a.Found && !a.Usual {
		return unsafeString(denylist.Unpack(a.Value, id)), ownValue
	}

	// The key has no value of its own: the token was revoked through another key or another protocol.
	usual := string(denylist.Unpack(a.Value, nil))
	if value, since, ok := c.legacyValue(prefix); ok && e.revokedAt != 0 && e.revokedAt <= since {
		return value, defaultValue
	}
	source = defaultValue
	stated := c.server.cfg.Value
	if a.Lost || !a.Found && stated == "" && e.revokedAt != 0 {
		source = guessedValue
	}
	if a.Found {
		return usual, source
	}
	return cmp.Or(stated, "1"), source
}
