package denylist

import "strings"

// Size limits of a command.
const (
	MaxCommand  = 1 << 20  // total bytes of one command
	MaxArgs     = 10_000   // number of arguments of one command
	MaxArgument = 72 << 10 // bytes of one argument; enough for a key that contains a JWT
)

// Command describes the arguments of a Redis command.
type Command struct {
	Name string // in upper case
	// Arity is the number of arguments, including the command's name. As in Redis, -n means at least n.
	Arity  int
	Writes bool // the client needs the right to write

	// keyStep says which arguments are keys: 1 means all, 2 every other one (MSET), -1 only the first, and 0 none.
	keyStep int
	// valueOffset is how many arguments after a key its value comes, or 0 if the command takes no values.
	valueOffset int
	keyIsSet    bool // the key names a set
}

// Takes reports whether the command accepts this number of arguments, including its name.
func (c *Command) Takes(args int) bool { return args == c.Arity || c.Arity < 0 && args >= -c.Arity }

// HasKeys reports whether any argument of the command is a key.
func (c *Command) HasKeys() bool { return c.keyStep != 0 }

// Value returns the value that the command gives to its first key. It must be a command that has values.
func (c *Command) Value(args [][]byte) []byte { return args[1+c.valueOffset] }

// Commands lists the commands that revokd supports. Each needs a handler in internal/front/redis.
var Commands = []Command{
	{Name: "HELLO", Arity: -1},
	{Name: "AUTH", Arity: -2},
	{Name: "QUIT", Arity: -1},
	{Name: "RESET", Arity: 1},
	{Name: "PING", Arity: -1},
	{Name: "ECHO", Arity: 2},
	{Name: "SELECT", Arity: 2},
	{Name: "CLIENT", Arity: -2},
	{Name: "COMMAND", Arity: -1},
	{Name: "CONFIG", Arity: -2},
	{Name: "CLUSTER", Arity: -2},
	{Name: "READONLY", Arity: 1},
	{Name: "READWRITE", Arity: 1},
	{Name: "INFO", Arity: -1},
	{Name: "TIME", Arity: 1},
	{Name: "WAIT", Arity: 3},

	{Name: "GET", Arity: 2, keyStep: -1},
	{Name: "MGET", Arity: -2, keyStep: 1},
	{Name: "EXISTS", Arity: -2, keyStep: 1},
	{Name: "TOUCH", Arity: -2, keyStep: 1},
	{Name: "STRLEN", Arity: 2, keyStep: -1},
	{Name: "TYPE", Arity: 2, keyStep: -1},
	{Name: "TTL", Arity: 2, keyStep: -1},
	{Name: "PTTL", Arity: 2, keyStep: -1},
	{Name: "EXPIRETIME", Arity: 2, keyStep: -1},
	{Name: "PEXPIRETIME", Arity: 2, keyStep: -1},

	{Name: "SET", Arity: -3, Writes: true, keyStep: -1, valueOffset: 1},
	{Name: "SETEX", Arity: 4, Writes: true, keyStep: -1, valueOffset: 2},
	{Name: "PSETEX", Arity: 4, Writes: true, keyStep: -1, valueOffset: 2},
	{Name: "SETNX", Arity: 3, Writes: true, keyStep: -1, valueOffset: 1},
	{Name: "GETSET", Arity: 3, Writes: true, keyStep: -1, valueOffset: 1},
	{Name: "GETEX", Arity: -2, Writes: true, keyStep: -1},
	{Name: "MSET", Arity: -3, Writes: true, keyStep: 2, valueOffset: 1},
	{Name: "EXPIRE", Arity: -3, Writes: true, keyStep: -1},
	{Name: "PEXPIRE", Arity: -3, Writes: true, keyStep: -1},
	{Name: "EXPIREAT", Arity: -3, Writes: true, keyStep: -1},
	{Name: "PEXPIREAT", Arity: -3, Writes: true, keyStep: -1},
	{Name: "PERSIST", Arity: 2, Writes: true, keyStep: -1},
	{Name: "DEL", Arity: -2, Writes: true, keyStep: 1},
	{Name: "UNLINK", Arity: -2, Writes: true, keyStep: 1},

	{Name: "SADD", Arity: -3, Writes: true, keyStep: -1, keyIsSet: true},
	{Name: "SREM", Arity: -3, Writes: true, keyStep: -1, keyIsSet: true},
	{Name: "SISMEMBER", Arity: 3, keyStep: -1, keyIsSet: true},
	{Name: "SMISMEMBER", Arity: -3, keyStep: -1, keyIsSet: true},

	{Name: "MULTI", Arity: 1},
	{Name: "EXEC", Arity: 1},
	{Name: "DISCARD", Arity: 1},
	{Name: "WATCH", Arity: -2, keyStep: 1},
	{Name: "UNWATCH", Arity: 1},

	{Name: "REVOKD.CHECK", Arity: -2},
	{Name: "REVOKD.REVOKE", Arity: -3, Writes: true},
	{Name: "REVOKD.ROTATE", Arity: -2, Writes: true},
}

// findCommand returns the entry of [Commands] with this name, ignoring case, or nil.
func findCommand(name []byte) *Command {
	for i := range Commands {
		// EqualFold also equates some multi-byte letters with ASCII ones. The length check rules those out.
		if c := &Commands[i]; len(name) == len(c.Name) && strings.EqualFold(string(name), c.Name) {
			return c
		}
	}
	return nil
}

// unsupportedCommand is a Redis command that revokd knows and refuses.
type unsupportedCommand struct {
	Command
	err Error
}

// unsupportedCommands maps names in upper case to the unsupported commands.
var unsupportedCommands = func() map[string]*unsupportedCommand {
	m := map[string]*unsupportedCommand{}
	for why, names := range map[Error][2]string{ // names of commands that read, and of commands that write
		errListing:    {"KEYS SCAN DBSIZE RANDOMKEY SMEMBERS SSCAN SCARD", ""},
		errCannotUndo: {"", "FLUSHDB FLUSHALL GETDEL RENAME RENAMENX MOVE"},
		errHash:       {"HEXISTS HGET HGETALL HKEYS HLEN HMGET", "HDEL HINCRBY HMSET HSET HSETNX"},
		errCounter:    {"", "DECR DECRBY INCR INCRBY INCRBYFLOAT"},
		errScript:     {"EVAL_RO EVALSHA_RO SCRIPT", "EVAL EVALSHA FCALL"},
		errOtherData: {
			"BITCOUNT LLEN LRANGE PSUBSCRIBE SUBSCRIBE XREAD ZCARD ZCOUNT ZRANGE ZRANGEBYSCORE ZSCAN ZSCORE",
			"APPEND BITOP BLPOP BRPOP LPOP LPUSH LREM LTRIM MSETNX PFADD PUBLISH RPOP RPUSH SETBIT SETRANGE XADD " +
				"ZADD ZREM ZREMRANGEBYSCORE",
		},
	} {
		for writes, list := range names {
			for name := range strings.FieldsSeq(list) {
				m[name] = &unsupportedCommand{Command{Name: name, Writes: writes == 1, keyStep: -1}, why}
			}
		}
	}
	return m
}()

// Unsupported returns the error for a command that is not in [Commands]. If it is a Redis command that revokd knows,
// Unsupported also returns its description, without the arity.
func Unsupported(args [][]byte) (*Command, Error) {
	u, ok := unsupportedCommands[strings.ToUpper(string(args[0]))]
	switch {
	case !ok:
		return nil, unknownCommand(args)
	case len(args) > 1 && isCacheTagKey(args[1]):
		return &u.Command, errTaggedCache
	}
	return &u.Command, u.err
}

// unknownCommand returns the error that Redis gives for an unknown command.
func unknownCommand(args [][]byte) Error {
	const most = 128
	cut := func(b []byte, n int) string { return string(b[:min(len(b), n)]) }
	var list strings.Builder
	for _, a := range args[1:] {
		if list.Len() >= most {
			break
		}
		list.WriteString("'" + cut(a, most-list.Len()) + "' ")
	}
	return Error("ERR unknown command '" + cut(args[0], most) + "', with args beginning with: " + list.String())
}

// Tracking returns the error for CLIENT TRACKING, or nil if the command turns tracking off.
func Tracking(args [][]byte) error {
	if len(args) > 2 && strings.EqualFold(string(args[2]), "off") {
		return nil
	}
	return errClientSideCaching
}
