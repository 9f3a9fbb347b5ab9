package redis

import (
	"bytes"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
)

// Many applications take an error for "not revoked". So the operator hears of each kind of refusal too.

const onlyTokens = "REFUSED revokd keeps revoked tokens, "

// ifRevocation has both layouts, because only the first refusal of a kind is logged.
const ifRevocation = "If it is a revocation, state --redis-key '{jti}' for a key that is only the token or its id, " +
	"or else 'prefix:{jti}'"

// The errors about what applications send. Each says what would help.
const (
	errNoToken errorLine = onlyTokens + "and this key does not name one. Other data belongs in Redis. If the key " +
		"does name a token or a user, start the node with its layout, such as --redis-key 'app:{jti}' or 'app:{user}'"
	errTwoTokens errorLine = "REFUSED the key has more than one token: send a key for each"
	errTagged    errorLine = onlyTokens + "and no tagged cache. Use the cache without tags. " +
		"For Laravel's jwt-auth use the class RevokdStorage of docs/guide/php-ruby.md"
	errValue errorLine = "REFUSED the value is too long: revokd keeps at most 4096 bytes for a key"
	errInUse errorLine = "REFUSED the value says that the token is not revoked, and revokd keeps revoked tokens only: " +
		"keep a list of tokens in use in Redis"
	errSession errorLine = onlyTokens + "and this looks like a session: the value is an object, and the key does " +
		"not say that it is denied. Sessions belong in Redis. " + ifRevocation
	errEnds errorLine = "REFUSED a revocation cannot be taken back. If deleting this key is a logout, the key is a " +
		"session and belongs in Redis. " + ifRevocation
	errNoTime errorLine = "REFUSED the key names a user, so its value must be the time of the logout: a Unix time, or " +
		"RFC 3339. To ban a user, use revokd block. If the key names a token, state --redis-key 'prefix:{jti}'"
	errNoSet errorLine = onlyTokens + "and the name of this set does not say that it has them. Other sets belong in " +
		"Redis. If it does have them, state --redis-key 'name{set}'"
	errMember errorLine = "REFUSED a member of the set must be one token or its id"
	errNames  errorLine = "REFUSED revokd stores fingerprints and cannot list keys or members: " +
		"ask for one token with EXISTS or SISMEMBER"
	errUndo errorLine = "REFUSED a revocation cannot be taken back"
	errHash errorLine = onlyTokens + "and no hashes. Use SET and EXISTS: in .NET with StackExchange.Redis in place of " +
		"IDistributedCache, in Spring with StringRedisTemplate in place of @RedisHash"
	errCounter errorLine = onlyTokens + "and no counters. In place of a version for each user, " +
		"use REVOKD.REVOKE USER id, or SET revoked_before:<id> to the time"
	errScript errorLine = onlyTokens + "and runs no scripts. Use SET and EXISTS: in .NET with StackExchange.Redis " +
		"in place of IDistributedCache"
	errOther errorLine = onlyTokens + "and no other data: use Redis for this command"
)

// Kinds of refusals that have no error of their own.
const (
	noValue   = "no_value"
	noCommand = "command"
	malformed = "malformed"
	noAccess  = "access"
	byNode    = "node"
)

// kinds has the label of each error in the metric.
var kinds = map[errorLine]string{
	errNoToken: "key", errTwoTokens: "tokens", errTagged: "tags", errValue: "size", errInUse: "in_use",
	errSession: "session", errEnds: "deletion", errNoTime: "time", errNoSet: "set", errMember: "member",
	errNames: "listing", errUndo: "undo", errHash: "hash", errCounter: "counter", errScript: "script", errOther: "data",
}

// advice is for the kinds whose errors can quote what the client has sent, and for the answer that is no error.
var advice = map[string]string{
	noValue: "a revoked token has no value under this key, and got the value 1, which a cache library may take for a " +
		"missing entry. State one that it reads with --redis-value",
	noCommand: "revokd does not know the command: use Redis for it",
	malformed: "the command has a wrong number of arguments, option or time, or is part of a transaction that failed",
	noAccess:  "the client lacks a credential, or has a wrong one: see --credentials",
}

// Problem returns the kind of a refusal and its reason, for an error of [Keys.Entry] or [Keys.Try].
func Problem(err error) (kind, reason string) {
	line, _ := errors.AsType[errorLine](err)
	_, reason, _ = strings.Cut(string(line), " ")
	if kind = kinds[line]; kind == "" {
		return noCommand, advice[noCommand]
	}
	return kind, reason
}

// unknown says why a key is refused.
func (k *Keys) unknown(key []byte) errorLine {
	if from, to, ok := findJWT(key); ok && hasOtherJWT(key, from, to) {
		return errTwoTokens
	}
	if isTagged(key) {
		return errTagged
	}
	return errNoToken
}

func setProblem(key []byte) errorLine {
	if isTagged(key) {
		return errTagged
	}
	return errNoSet
}

// isTagged recognises the keys in which Laravel and Symfony keep the tags of a cache.
func isTagged(key []byte) bool {
	for _, mark := range []string{"tag:", "_ref", "\x00tags\x00", "\x01tags\x01"} {
		if bytes.Contains(key, []byte(mark)) && (mark != "_ref" || bytes.HasSuffix(key, []byte(mark))) {
			return true
		}
	}
	return false
}

// unsupported is a command of Redis that revokd does not carry out.
type unsupported struct {
	command // has no function
	why     errorLine
}

// refused has them by their names.
var refused = func() map[string]*unsupported {
	m := map[string]*unsupported{}
	for why, names := range map[errorLine][2]string{ // those that read, and those that write
		errNames:   {"KEYS SCAN RANDOMKEY SMEMBERS SSCAN SCARD", ""},
		errUndo:    {"", "FLUSHDB FLUSHALL GETDEL RENAME RENAMENX MOVE"},
		errHash:    {"HEXISTS HGET HGETALL HKEYS HLEN HMGET", "HDEL HINCRBY HMSET HSET HSETNX"},
		errCounter: {"", "DECR DECRBY INCR INCRBY INCRBYFLOAT"},
		errScript:  {"EVAL_RO EVALSHA_RO SCRIPT", "EVAL EVALSHA FCALL"},
		errOther: {
			"BITCOUNT LLEN LRANGE PSUBSCRIBE SUBSCRIBE XREAD ZCARD ZCOUNT ZRANGE ZRANGEBYSCORE ZSCAN ZSCORE",
			"APPEND BITOP BLPOP BRPOP LPOP LPUSH LREM LTRIM MSETNX PFADD PUBLISH RPOP RPUSH SETBIT SETRANGE XADD ZADD " +
				"ZREM ZREMRANGEBYSCORE",
		},
	} {
		for writes, list := range names {
			for name := range strings.FieldsSeq(list) {
				m[name] = &unsupported{command{name: name, writes: writes == 1, keys: -1}, why}
			}
		}
	}
	return m
}()

// unknown returns the answer to a command that revokd does not carry out, and the command if Redis has it.
func unknown(args [][]byte) (*command, errorLine) {
	u, ok := refused[strings.ToUpper(string(args[0]))]
	switch {
	case !ok:
		return nil, errorLine(unknownCommand(args))
	case len(args) > 1 && isTagged(args[1]):
		return &u.command, errTagged
	}
	return &u.command, u.why
}

// refusals remembers what clients were refused.
type refusals struct {
	counter *prometheus.CounterVec
	log     hclog.Logger
	now     func() time.Time

	mu   sync.Mutex
	seen []refusedKind // in the order of their first time
}

type refusedKind struct {
	kind, command, reason string
	count                 int64
	last                  time.Time
}

// shownFor is how long the status shows a kind after its last refusal. The next one is then logged again.
const shownFor = 24 * time.Hour

func newRefusals(log hclog.Logger, now func() time.Time) *refusals {
	r := &refusals{log: log, now: now, counter: prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "revokd_redis_refusals_total", Help: "Commands of clients of Redis that were refused, by the reason.",
	}, []string{"kind"})}
	// A series must exist before it rises, or the alert misses its first rise.
	r.counter.WithLabelValues(byNode)
	for _, kind := range kinds {
		r.counter.WithLabelValues(kind)
	}
	for kind := range advice {
		r.counter.WithLabelValues(kind)
	}
	return r
}

// heard takes note of an error that a client gets. cmd may be nil.
func (r *refusals) heard(line string, cmd *command) {
	code, reason, _ := strings.Cut(line, " ")
	switch kind := kinds[errorLine(line)]; {
	case kind != "":
		r.add(kind, cmd, reason)
	case code == "LOADING": // it is counted with the checks
	case code == "NOAUTH", code == "NOPERM", code == "WRONGPASS", line == errNoPassword:
		r.add(noAccess, cmd, "")
	case strings.HasPrefix(reason, "unknown command"):
		r.add(noCommand, nil, "")
	case code == "REFUSED", code == "TRYAGAIN", code == "OOM":
		r.add(byNode, cmd, reason)
	case cmd != nil && (cmd.keys != 0 || cmd.writes): // libraries try other commands, and go on without them
		r.add(malformed, cmd, "")
	}
}

// add counts a refusal. The reason has nothing that the client has sent.
func (r *refusals) add(kind string, cmd *command, reason string) {
	r.counter.WithLabelValues(kind).Inc()
	if reason == "" {
		reason = advice[kind]
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	i := 0
	for i < len(r.seen) && r.seen[i].kind != kind {
		i++
	}
	if i == len(r.seen) {
		r.seen = append(r.seen, refusedKind{})
	}
	k, now := &r.seen[i], r.now()
	if k.count == 0 || now.Sub(k.last) > shownFor {
		if *k = (refusedKind{kind: kind, reason: reason, command: "a command"}); cmd != nil {
			k.command = cmd.name
		}
		r.log.Warn("a client of Redis is refused; if it ignores errors, revoked tokens pass",
			"kind", kind, "command", k.command, "reason", reason)
	}
	k.count, k.last = k.count+1, now
}

// Notes adds the refusals of the last day to the status of the node.
func (s *Server) Notes(add func(kind, format string, args ...any)) {
	r := s.refusals
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, k := range r.seen {
		if r.now().Sub(k.last) <= shownFor {
			add("redis_refused", "clients of Redis were refused (%s: %d, the last at %s). If they ignore errors, "+
				"revoked tokens pass. The first was %s: %s",
				k.kind, k.count, k.last.UTC().Format(time.RFC3339), k.command, k.reason)
		}
	}
}
