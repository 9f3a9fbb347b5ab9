package redis

import (
	"unsafe"

	"github.com/revokd/revokd/internal/denylist"
	"github.com/revokd/revokd/revocation"
)

// text returns b as a string without copying it. The string is valid only while b is unchanged.
func text(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// attached looks up the value that is stored with a revocation. The result is valid until the next call.
func (c *conn) attached(l revocation.Lookup, token *revocation.Claims) revocation.Attached {
	l.Buffer, l.Last = c.room[:0], &c.shared
	c.wanted.Lookup, c.wanted.Token, c.wanted.Caller = l, token, c.caller
	return c.server.cfg.Checker.Attached(&c.wanted)
}

// valueOf returns the value of a key that exists. It is valid until the next call.
func (c *conn) valueOf(e *keyState) string {
	value, guessed := c.stored(e)
	if guessed {
		c.server.refusals.add(noValue, c.command, "")
	}
	return value
}

// stored is like valueOf, but reports nothing to the operator. guessed is true if the value is a fallback that the
// application may not understand. It depends only on replicated records and flags, so all nodes agree on it.
func (c *conn) stored(e *keyState) (value string, guessed bool) {
	if e.time != "" {
		return e.time, false
	}

	prefix, id := e.key[:e.from], e.key[e.from:e.to]
	c.group = denylist.AppendGroup(c.group[:0], prefix)
	a := c.attached(revocation.Lookup{
		Name: text(e.key), Group: text(c.group), Rule: revocation.Rule{Value: e.made, Tagged: e.tagged},
	}, e.token)
	if a.Found && !a.Usual {
		return text(denylist.Unpack(a.Value, id)), false
	}

	// The key has no value of its own: the token was revoked through another key or another protocol.
	usual := string(denylist.Unpack(a.Value, nil))
	if value, since, ok := c.legacy(prefix); ok && e.made != 0 && e.made <= since {
		return value, false
	}
	switch stated := c.server.cfg.Value; {
	case a.Found:
		return usual, a.Lost
	case stated != "":
		return stated, a.Lost
	}
	return "1", a.Lost || e.made != 0
}
