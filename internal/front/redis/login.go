package redis

import (
	"context"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/service"
)

// identity says who the client of a connection is. Clients are authenticated and authorized as in the HTTP API.
type identity struct {
	connCtx        context.Context // identifies the connection to the API server, as in [server.MarkCaller]
	sender         access.Sender
	caller         *access.Caller  // nil if callers need no credential
	loginRequested bool            // the client was asked to log in, and has not done so yet
	decisions      [2]authDecision // cached decisions for reads (0) and for writes (1)
}

// authDecision is a cached result of [conn.authorize]. It is valid until the node reloads its credentials or the
// caller's credential expires.
type authDecision struct {
	cached      bool                // false until a decision is cached
	credentials *access.Credentials // the node's credentials at the time of the decision
	caller      *access.Caller
	err         error
}

// needsNoLogin reports whether the client needs no AUTH: it has a client certificate, or the node requires no
// credential.
func (c *conn) needsNoLogin() bool {
	return c.server.cfg.Server.Guard.Open() && c.sender.Zone != access.Outside || c.sender.Certified()
}

// authorize returns nil if the client may read or, if write is true, write. A refused write gets an entry in the audit
// log.
func (c *conn) authorize(write bool) error {
	guard := c.server.cfg.Server.Guard
	r := &c.decisions[b2i(write)]
	if known := guard.Credentials(); !r.cached || r.credentials != known || r.err == nil && guard.Ended(r.caller) {
		roles := access.Readers
		if write {
			roles = access.Writers
		}
		*r = authDecision{cached: true, credentials: known}
		r.caller, r.err = guard.Authorize(c.sender, roles)
		if r.err == nil {
			server.MarkCaller(c.connCtx, r.caller)
		}
	}

	if r.err == nil {
		// Update c.caller only on success. Writes that are already batched will run as c.caller, and the nil caller of
		// a failed authorization would give them all rights.
		c.caller = r.caller
	} else if write {
		c.server.cfg.Writer.AuditRefusal(c.ctx, c.serviceCall(r.caller), r.err)
	}
	return r.err
}

func (c *conn) serviceCall(by *access.Caller) service.Call {
	return service.Call{Caller: by, From: c.sender.Addr, Method: "redis", MustBeSeen: true}
}

// login authenticates the client with a bearer token. On failure it replies with an error, and the client keeps its
// previous identity. A node without credentials behaves as Redis does: the default user may give any password, and
// there is no other user.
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
	c.sender.Secret = token
	c.sender.HasSecret = true
	c.decisions = [2]authDecision{}
	err := c.authorize(false)
	if err == nil {
		c.in.authenticated = true
		c.loginRequested = false
		return true
	}

	c.identity = before
	line := c.countAndFormatError(err, false)
	if line == errNoAuth {
		line = errWrongPass
	}
	c.fail(line)
	return false
}

func (c *conn) clearLogin() {
	c.sender.Secret = ""
	c.sender.HasSecret = false
	c.decisions = [2]authDecision{}
	c.in.authenticated = c.needsNoLogin()
}

// askForLogin replies with an error to a handshake command that was sent before the login. Some libraries probe like
// that and then log in, so the operator is only told if the connection ends without a login.
func (c *conn) askForLogin(line string) {
	c.reply()
	c.appendExpectedError(line)
	c.loginRequested = true
}

// reportNoLogin counts a refusal if the client was asked to log in and has not. It is called when the connection ends.
func (c *conn) reportNoLogin() {
	if c.loginRequested {
		c.server.refusals.add(kindAccess, nil, "")
	}
}
