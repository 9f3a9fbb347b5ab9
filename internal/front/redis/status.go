package redis

import (
	"errors"
	"strings"

	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/service"
)

// errorLine is an error as the client gets it. It contains no token and no value of a claim.
type errorLine string

func (e errorLine) Error() string { return string(e) }

// codes has the first words of errors, by which client libraries choose what to do. Libraries repeat a command after
// LOADING and TRYAGAIN.
var codes = map[string]string{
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

// The methods under which the metrics count refusals.
var methods = [2]string{"/revokd.v1.RevocationService/Check", "/revokd.v1.RevocationService/Revoke"}

// lineOf counts the error of a read or a write, and returns it as Redis would write it.
func (c *conn) lineOf(err error, write bool) string {
	if line, ok := errors.AsType[errorLine](err); ok {
		return string(line)
	}
	r := c.server.cfg.Server.Refusal(err, methods[b2i(write)], "")
	code, known := codes[r.Kind]
	switch {
	case r.Code == refusal.Unauthenticated:
		return errNoAuth
	case known:
	case r.Final():
		code = "REFUSED"
	default:
		code = "TRYAGAIN"
	}
	return code + " " + textOf(r)
}

func textOf(r refusal.Refusal) string {
	if strings.Contains(r.Message, r.Limit) {
		return r.Message
	}
	return r.Message + ": " + r.Limit
}

// check asks the service. It returns an error if nobody can judge the token, because nil would mean "not revoked". A
// token that is expired or invalid is an answer. Invalid ids are an error.
func (c *conn) check(q service.Question) (a service.Answer, err error) {
	switch a = c.server.cfg.Checker.Check(c.ctx, q); {
	case a.Status == service.Unknown:
		why := strings.TrimSuffix(a.Cause+": "+c.server.cfg.Checker.Hint(new(a)), ": ") // a copy, so that a stays on the stack
		return a, errorLine("LOADING revokd cannot judge: " + why)
	case a.Status == service.Invalid && q.IDs != nil:
		return a, a.Err
	case a.Err != nil:
		r := c.server.cfg.Server.Refusal(a.Err, methods[0], "")
		if a.Status == service.Invalid && c.server.warnings.Allow() {
			const warning = "a client of Redis asks about a token that is not genuine"
			c.server.cfg.Logger.Warn(warning, "kind", r.Kind, "reason", textOf(r))
		}
	}
	return a, nil
}

// about returns the question about ids. The ids are in the connection, so that the question allocates nothing.
func (c *conn) about(ids service.IDs) service.Question {
	c.ids = ids
	c.ids.Caller, c.ids.Scratch = c.caller, &c.scratch
	return service.Question{IDs: &c.ids}
}

// Errors of Redis that clients know by their text.
const (
	errNoAuth      = "NOAUTH Authentication required."
	errHelloNoAuth = "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time"
	errWrongPass   = "WRONGPASS invalid username-password pair or user is disabled."
	errNoPassword  = "ERR AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?"
	errProto       = "NOPROTO unsupported protocol version"
	errInteger     = "ERR value is not an integer or out of range"
	errSyntax      = "ERR syntax error"
	errExecAbort   = "EXECABORT Transaction discarded because of previous errors."
	errNoCluster   = "ERR This instance has cluster support disabled"
)

// Errors of our own. phpredis returns false for those that begin with ERR, as it does for a missing key. So what an
// application could take for "not revoked" begins otherwise.
const (
	errMemory   = "TRYAGAIN too many long commands at once"
	errKept     = "TRYAGAIN the open transactions of all clients together have reached 64 MiB"
	errLocked   = "TRYAGAIN an earlier write has not ended"
	errTracking = "ERR revokd does not support client-side caching: a client that has lost touch would go on accepting revoked tokens. Turn it off"
)

// errCommand stands in the audit for the errors of the front.
var errCommand = refusal.Bad("command", "malformed", "", "")

// unknownCommand is the answer of Redis to a command that it does not know.
func unknownCommand(args [][]byte) string {
	const most = 128
	var list strings.Builder
	for _, a := range args[1:] {
		if list.Len() >= most {
			break
		}
		list.WriteString("'" + cut(a, most-list.Len()) + "' ")
	}
	return "ERR unknown command '" + cut(args[0], most) + "', with args beginning with: " + list.String()
}

func cut(b []byte, most int) string { return string(b[:min(len(b), most)]) }

func wrongNumber(name string) string {
	return "ERR wrong number of arguments for '" + strings.ToLower(name) + "' command"
}
