package redis

import (
	"errors"
	"strings"

	"github.com/revokd/revokd/internal/denylist"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/shared/keyless"
	"github.com/revokd/revokd/internal/token"
)

// errorCodes maps the Kind of a [refusal.Refusal] to a Redis error code. The code is the first word of an error reply,
// and tells a client library whether to retry. [conn.countAndFormatError] chooses the code for all other kinds.
var errorCodes = map[string]string{
	"attempts":    "WRONGPASS",
	"plaintext":   "NOPERM",
	"not_allowed": "NOPERM",
	"action":      "NOPERM",
	"grant":       "NOPERM",
	"network":     "NOPERM",
	"full":        "OOM",
	"shapes":      "OOM",
	"quota":       "OOM",
	"disk_full":   "OOM",
}

// methodLabels has the labels under which the metrics count refused reads (0) and writes (1).
var methodLabels = [2]string{"/revokd.v1.RevocationService/Check", "/revokd.v1.RevocationService/Revoke"}

// countAndFormatError counts the error of a read or a write in the metrics, and formats it as a Redis error line.
func (c *conn) countAndFormatError(err error, write bool) string {
	if line, ok := errors.AsType[denylist.Error](err); ok {
		return string(line)
	}

	r := c.server.cfg.Server.Refusal(err, methodLabels[b2i(write)], "")
	code, known := errorCodes[r.Kind]
	switch {
	case r.Code == refusal.Unauthenticated:
		return errNoAuth
	case known:
	case r.Final():
		code = "REFUSED"
	default:
		code = "TRYAGAIN"
	}
	return code + " " + refusalText(r)
}

// errNoKey replaces the API's message for [token.ErrKeyless], because no command of this protocol marks a token as
// verified.
const errNoKey = "there is no key to verify the token: use its jti or other ids instead, or replace --no-issuer by " +
	token.KeyFlags

func refusalText(r refusal.Refusal) string {
	if r.ValueKind == keyless.ValueKind {
		return errNoKey
	}
	if strings.Contains(r.Message, r.Limit) {
		return r.Message
	}
	return r.Message + ": " + r.Limit
}

// check runs a check. An unknown verdict becomes an error, because a nil reply would mean "not revoked". An expired or
// invalid token is a normal result, but invalid ids are an error.
func (c *conn) check(q service.CheckRequest) (a service.CheckResult, err error) {
	a = c.server.cfg.Checker.Check(c.ctx, q)
	switch {
	case a.Status == service.Unknown:
		// The API server may have marked this connection to be closed, so that its client moves to another node. Now is
		// a good time: closing can make a client's command fail, but its checks are failing anyway.
		c.closeWhenIdle = server.IsShed(c.connCtx)
		hint := c.server.cfg.Checker.Hint(new(a)) // passing &a would make every check allocate a on the heap
		why := strings.TrimSuffix(a.Cause+": "+hint, ": ")
		return a, denylist.Error("LOADING revokd cannot judge: " + why)
	case a.Status == service.Invalid && q.IDs != nil:
		return a, a.Err
	case a.Err != nil:
		r := c.server.cfg.Server.Refusal(a.Err, methodLabels[0], "")
		if a.Status == service.Invalid && c.server.warningLimiter.Allow() {
			const warning = "a client of Redis asks about a token that cannot be verified"
			c.server.cfg.Logger.Warn(warning, "kind", r.Kind, "reason", refusalText(r))
		}
	}
	return a, nil
}

// checkRequestFor returns the request for a check by ids. The ids are stored in c, so that the request does not
// allocate.
func (c *conn) checkRequestFor(ids service.IDs) service.CheckRequest {
	c.checkIDs = ids
	c.checkIDs.Caller = c.caller
	c.checkIDs.Scratch = &c.scratch
	return service.CheckRequest{IDs: &c.checkIDs}
}

// Error lines of Redis that clients recognise by their exact wording.
const (
	errNoAuth          = "NOAUTH Authentication required."
	errHelloNoAuth     = "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time"
	errWrongPass       = "WRONGPASS invalid username-password pair or user is disabled."
	errNoPassword      = "ERR AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?"
	errProtocolVersion = "NOPROTO unsupported protocol version"
	errInteger         = string(denylist.ErrInteger)
	errSyntax          = string(denylist.ErrSyntax)
	errExecAbort       = "EXECABORT Transaction discarded because of previous errors."
	errNoCluster       = "ERR This instance has cluster support disabled"
)

// Error lines of revokd's own. phpredis returns false for an error that begins with ERR, as it does for a missing key.
// So errors that an application could mistake for "not revoked" use another code.
const (
	errReadBufferMemory  = "TRYAGAIN too many long commands at once"
	errTransactionMemory = "TRYAGAIN the open transactions of all clients together have reached 64 MiB"
	errLockTimeout       = "TRYAGAIN an earlier write has not ended"
)

// errRefusedCommand is recorded in the audit log for a write that this package refuses before it reaches the service.
var errRefusedCommand = refusal.Bad("command", "malformed", "", "")

func truncate(b []byte, most int) string { return string(b[:min(len(b), most)]) }

func wrongArgCount(name string) string { return string(denylist.WrongNumber(name)) }
