package redis

import (
	"context"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/service"
)

// identity says who the client of a connection is. The rules are those of the API.
type identity struct {
	marking context.Context // for server.MarkAuthenticated
	sender  access.Sender
	caller  *access.Caller // nil if callers need no credential
	rights  [2]right       // to read and to write
}

// right remembers whether the client may send a kind of command.
type right struct {
	known  bool
	under  *access.Credentials
	caller *access.Caller
	err    error
}

// needsNoLogin reports whether the client is known without a token.
func (c *conn) needsNoLogin() bool {
	return c.server.cfg.Server.Guard.Open() && c.sender.Zone != access.Outside || c.sender.Certified()
}

// allow returns nil if the client may read, or also write. A refused write gets a line in the audit.
func (c *conn) allow(write bool) error {
	guard, r := c.server.cfg.Server.Guard, &c.rights[b2i(write)]
	if known := guard.Credentials(); !r.known || r.under != known || r.err == nil && guard.Ended(r.caller) {
		roles := access.Readers
		if write {
			roles = access.Writers
		}
		*r = right{known: true, under: known}
		if r.caller, r.err = guard.Authorize(c.sender, roles); r.err == nil {
			server.MarkAuthenticated(c.marking)
		}
	}
	if r.err == nil {
		c.caller = r.caller // only now: earlier commands may still have to be written, and nil would mean an admin
	} else if write {
		c.server.cfg.Writer.Refused(c.ctx, c.call(r.caller), r.err)
	}
	return r.err
}

func (c *conn) call(by *access.Caller) service.Call {
	return service.Call{Caller: by, From: c.sender.Addr, Method: "redis"}
}

// login identifies the client by a token, and answers only if it is refused. The client then stays who it was. Without
// credentials it is as in Redis: the default user may have any password, and there is no other user.
func (c *conn) login(user, token string) bool {
	if c.server.cfg.Server.Guard.Credentials() == nil {
		switch {
		case user == "default", c.server.cfg.AnyPassword:
			return true
		case user == "":
			c.fail(errNoPassword)
		default:
			c.fail(errWrongPass)
		}
		return false
	}
	before := c.identity
	c.sender.Secret, c.sender.HasSecret, c.rights = token, true, [2]right{}
	err := c.allow(false)
	if err == nil {
		c.in.known = true
		return true
	}
	c.identity = before
	c.refuseLogin(err, errWrongPass)
	return false
}

// refuseLogin answers with the words that Redis has for a missing credential, or with any other refusal.
func (c *conn) refuseLogin(err error, words string) {
	line := c.lineOf(err, false)
	if line == errNoAuth {
		line = words
	}
	c.fail(line)
}

func (c *conn) logout() {
	c.sender.Secret, c.sender.HasSecret, c.rights = "", false, [2]right{}
	c.in.known = c.needsNoLogin()
}
