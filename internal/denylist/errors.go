package denylist

import (
	"bytes"
	"errors"
	"iter"
	"maps"
	"strings"
)

// Error is an error line as a Redis client gets it: a code such as REFUSED, a space and the reason.
type Error string

func (e Error) Error() string { return string(e) }

// Kind returns the error's label in the metric of refusals, or "" if the error is not one of this package's constants.
func (e Error) Kind() string { return errorKinds[e] }

// Kinds returns every label that [Error.Kind] can return, except the empty one.
func Kinds() iter.Seq[string] { return maps.Values(errorKinds) }

// Metric labels for errors whose text varies. Some of these errors quote the client's arguments and must not be logged,
// so they have an Advice text to log instead.
const (
	KindNode        = "node"
	KindCommand     = "command"
	AdviceCommand   = "revokd does not know the command: use Redis for it"
	KindMalformed   = "malformed"
	AdviceMalformed = "the command has a wrong number of arguments, option or time, " +
		"or is part of a transaction that failed"
)

const onlyTokensPrefix = "REFUSED revokd keeps revoked tokens, "

// redisKeyAdvice is the end of several error messages. It suggests both forms of --redis-key, because only the first
// refusal of each kind is logged, and its advice must also fit the keys that are refused later.
const redisKeyAdvice = "If it is a revocation, state --redis-key '{jti}' for a key that is only the token or its id, " +
	"or else 'prefix:{jti}'"

// The errors for keys, values and commands that do not belong to a denylist. Each says what would help.
const (
	ErrNoToken Error = onlyTokensPrefix + "and this key does not name one. Other data belongs in Redis. If the key " +
		"does name a token or a user, start the node with its layout, such as --redis-key 'app:{jti}' or 'app:{user}'"
	errTwoTokens   Error = "REFUSED the key has more than one token: send a key for each"
	errTaggedCache Error = onlyTokensPrefix + "and no tagged cache. Use the cache without tags. " +
		"For Laravel's jwt-auth use the class RevokdStorage of docs/guide/http.md"
	errValueTooLong     Error = "REFUSED the value is too long: revokd keeps at most 4096 bytes for a key"
	errValueMeansActive Error = "REFUSED the value says that the token is not revoked, and revokd keeps revoked " +
		"tokens only: keep a list of tokens in use in Redis"
	errLooksLikeSession Error = onlyTokensPrefix +
		"and this looks like a session: the value is an object, and the key does " +
		"not say that it is denied. Sessions belong in Redis. " + redisKeyAdvice
	ErrMaybeSession Error = onlyTokensPrefix + "and this key does not say that its token is revoked. " +
		"Sessions belong in Redis. " + redisKeyAdvice
	ErrDelete Error = "REFUSED a revocation cannot be taken back. If this key is a session, keep it in Redis. " +
		"If it has the time of a user's logout, leave it, and compare that time with iat"
	ErrShorten Error = "REFUSED a revocation cannot be shortened: give the key its TTL when you set it, " +
		"as with SETEX"
	ErrSetExpiry Error = "REFUSED a set cannot expire, because revokd does not know its members: " +
		"remove the EXPIRE, or give each token a key of its own with SETEX"
	errValueNotTime Error = "REFUSED the key names a user, so its value must be the time of the logout: " +
		"a Unix time, or RFC 3339. To ban a user, use revokd block. " +
		"If the key names a token, state --redis-key 'prefix:{jti}'"
	errUnknownSet Error = onlyTokensPrefix + "and the name of this set does not say that it has them. Other sets " +
		"belong in Redis. If it does have them, state --redis-key 'name{set}'"
	errInvalidMember Error = "REFUSED a member of the set must be one token or its id"
	errListing       Error = "REFUSED revokd stores fingerprints and cannot list keys or members: " +
		"ask for one token with EXISTS or SISMEMBER"
	errCannotUndo Error = "REFUSED a revocation cannot be taken back"
	errHash       Error = onlyTokensPrefix + "and no hashes. Use SET and EXISTS: in .NET with StackExchange.Redis " +
		"in place of IDistributedCache, in Spring with StringRedisTemplate in place of @RedisHash"
	errCounter Error = onlyTokensPrefix + "and no counters. In place of a version for each user, " +
		"use REVOKD.REVOKE USER id, or SET revoked_before:<id> to the time"
	errScript Error = onlyTokensPrefix + "and runs no scripts. Use SET and EXISTS: in .NET with StackExchange.Redis " +
		"in place of IDistributedCache"
	errOtherData Error = onlyTokensPrefix + "and no other data: use Redis for this command"
)

// Error lines of Redis that clients recognise by their exact wording.
const (
	ErrInteger Error = "ERR value is not an integer or out of range"
	ErrSyntax  Error = "ERR syntax error"
)

// WrongNumber returns the error of Redis for a command with too few or too many arguments.
func WrongNumber(name string) Error {
	return Error("ERR wrong number of arguments for '" + strings.ToLower(name) + "' command")
}

const errClientSideCaching Error = "ERR revokd does not support client-side caching: a client that has lost " +
	"touch would go on accepting revoked tokens. Turn it off"

// These errors are used only by [Trial]. A real node refuses the same commands in other packages, with different
// messages.
const (
	badIDPrefix             = "REFUSED the key has no usable id: "
	errCutoffAhead    Error = "REFUSED a user's cutoff may be at most 5 s ahead: store the time of the logout"
	errCommandTooLong Error = "REFUSED the command is too long: at most 72 KiB for an argument, " +
		"1 MiB and 10000 arguments"
)

// errorKinds maps each error to its label in the metric revokd_redis_refusals_total.
var errorKinds = map[Error]string{
	ErrNoToken: "key", errTwoTokens: "tokens", errTaggedCache: "tags", errValueTooLong: "size",
	errValueMeansActive: "in_use", errLooksLikeSession: "session", ErrDelete: "deletion", errValueNotTime: "time",
	ErrMaybeSession: "session", ErrShorten: "deletion", ErrSetExpiry: "deletion",
	errUnknownSet: "set", errInvalidMember: "member",
	errListing: "listing", errCannotUndo: "undo", errHash: "hash", errCounter: "counter", errScript: "script",
	errOtherData: "data",
}

// Problem returns the metric label ([Error.Kind]) and the explanation of an error from [Keys.Entry] or [Trial.Try].
// The explanation has no data from the client.
func Problem(err error) (kind, reason string) {
	line, _ := errors.AsType[Error](err)
	code, reason, _ := strings.Cut(string(line), " ")
	switch {
	case errorKinds[line] != "":
		return errorKinds[line], reason
	case code == "REFUSED", line == errClientSideCaching:
		return KindNode, reason
	case strings.HasPrefix(reason, "unknown command"):
		return KindCommand, AdviceCommand
	}
	return KindMalformed, AdviceMalformed
}

// KeyError returns the error for a key that [Keys.Find] does not recognise.
func KeyError(key []byte) Error {
	if from, to, ok := findJWT(key); ok && hasOtherJWT(key, from, to) {
		return errTwoTokens
	}
	if isCacheTagKey(key) {
		return errTaggedCache
	}
	return ErrNoToken
}

// unknownSetError returns the error for a key that [Keys.IsSet] does not recognise.
func unknownSetError(key []byte) Error {
	if isCacheTagKey(key) {
		return errTaggedCache
	}
	return errUnknownSet
}

// isCacheTagKey recognises the keys in which Laravel and Symfony keep the tags of a cache.
func isCacheTagKey(key []byte) bool {
	for _, mark := range []string{"tag:", "_ref", "\x00tags\x00", "\x01tags\x01"} {
		if bytes.Contains(key, []byte(mark)) && (mark != "_ref" || bytes.HasSuffix(key, []byte(mark))) {
			return true
		}
	}
	return false
}
