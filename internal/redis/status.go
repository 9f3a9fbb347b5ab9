package redis

import (
	"errors"
	"strings"

	"github.com/revokd/revokd/revocation"
)

// Refusal is an error in words for the client. It contains no token and no value of a claim.
type Refusal struct {
	Kind  string // as in the ErrorDetail of the API
	Text  string
	Again bool // the same command may succeed soon
}

func (r *Refusal) Error() string { return r.Kind + ": " + r.Text }

// codes has the first words of errors, by which client libraries choose what to do. Libraries repeat a command after LOADING and TRYAGAIN.
var codes = map[string]string{
	"attempts":    "WRONGPASS",
	"plaintext":   "NOPERM",
	"not_allowed": "NOPERM",
	"grant":       "NOPERM",
	"network":     "NOPERM",
	"full":        "OOM",
	"shapes":      "OOM",
	"quota":       "OOM",
	"disk_full":   "OOM",
	kindUnknown:   "LOADING",
}

const (
	kindUnknown      = "unknown"
	kindExpired      = "expired"
	kindNoCredential = "unauthenticated"
)

// notGenuine returns the refusal of a token with which nobody is let in, whether it is revoked or not. It returns nil if the error may pass.
func notGenuine(err error) *Refusal {
	if refusal, ok := errors.AsType[*Refusal](err); ok && !refusal.Again {
		return refusal
	}
	return nil
}

// KindOpen is the kind of the refusal of a token where nobody needs one.
const KindOpen = "open"

// lineOf returns an error of a [Client] as Redis would write it.
func lineOf(err error) string { return refusalOf(err).line() }

// refusalOf returns what the client is told about an error.
func refusalOf(err error) *Refusal {
	if refusal, ok := errors.AsType[*Refusal](err); ok {
		return refusal
	}
	return &Refusal{Kind: "internal", Text: "internal error"}
}

// line returns the error as Redis would write it.
func (r *Refusal) line() string {
	code, known := codes[r.Kind]
	switch {
	case r.Kind == kindNoCredential:
		return errNoAuth
	case known:
	case r.Again:
		code = "TRYAGAIN"
	default:
		code = "REFUSED"
	}
	return code + " " + r.Text
}

// Unjudged is the refusal of a question that nobody can answer. It is never nil, which would mean that the token is not revoked.
func Unjudged(cause revocation.Cause, hint string) *Refusal {
	why := cause.String()
	if why == "" {
		why = "unknown"
	}
	if hint != "" {
		why += ": " + hint
	}
	return &Refusal{Kind: kindUnknown, Text: "revokd cannot judge: " + why, Again: true}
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

// Errors of our own. phpredis returns false for those that begin with ERR, as it does for a missing key. So what an application could take for "not revoked" begins otherwise.
const (
	errMemory   = "TRYAGAIN too many long commands at once"
	errLocked   = "TRYAGAIN an earlier write has not ended"
	errValue    = "REFUSED the value is too long: revokd remembers at most 1024 bytes"
	errInUse    = "REFUSED the value says that the token is not revoked, and revokd keeps revoked tokens only: keep a list of tokens in use in Redis"
	errNames    = "REFUSED revokd stores fingerprints and cannot list keys"
	errUndo     = "REFUSED a revocation cannot be taken back"
	errOther    = "REFUSED revokd keeps revoked tokens, and no other data: use Redis for this command"
	errTracking = "ERR revokd does not support client-side caching: a client that has lost touch would go on accepting revoked tokens. Turn it off"
)

// errNoToken: a key names no token.
var errNoToken = &Refusal{Kind: "key", Text: "revokd keeps revoked tokens, and this key does not name one. Other data belongs in Redis. " +
	"If the key does name a token, start the node with its layout, such as --redis-key 'app:{jti}'"}

// refused has the commands of Redis that revokd does not carry out, with the reason.
var refused = func() map[string]string {
	m := map[string]string{}
	for why, names := range map[string]string{
		errNames: "KEYS SCAN RANDOMKEY",
		errUndo:  "FLUSHDB FLUSHALL GETDEL RENAME RENAMENX MOVE",
		errOther: "APPEND BITCOUNT BITOP BLPOP BRPOP DECR DECRBY EVAL EVALSHA EVALSHA_RO EVAL_RO FCALL HDEL HEXISTS HGET HGETALL HINCRBY HKEYS HLEN HMGET HMSET HSET HSETNX INCR INCRBY INCRBYFLOAT " +
			"LLEN LPOP LPUSH LRANGE LREM LTRIM MSETNX PFADD PSUBSCRIBE PUBLISH RPOP RPUSH SADD SCARD SCRIPT SETBIT SETRANGE SISMEMBER SMEMBERS SREM SSCAN SUBSCRIBE XADD XREAD " +
			"ZADD ZCARD ZCOUNT ZRANGE ZRANGEBYSCORE ZREM ZREMRANGEBYSCORE ZSCAN ZSCORE",
	} {
		for _, name := range strings.Fields(names) {
			m[name] = why
		}
	}
	return m
}()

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
