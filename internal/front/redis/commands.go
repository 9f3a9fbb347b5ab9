package redis

// command is a command that revokd carries out.
type command struct {
	name  string
	arity int // number of arguments with the name; negative: at least that many
	run   func(*conn, [][]byte)

	writes   bool // only writers may send it
	free     bool // it needs no credential
	controls bool // it is carried out at once in a transaction

	keys  int  // from one key to the next; -1: only the first argument is a key; 0: none is
	value int  // from a key to its value; 0: there is none
	ofSet bool // the key is a set

	// The documentation of our own commands, as redis-cli shows it.
	syntax, summary, complexity string

	index int // in the counters
}

func (c *command) takes(args int) bool { return args == c.arity || c.arity < 0 && args >= -c.arity }

// commands has all commands by their names in capital letters.
var commands map[string]*command

// An initialiser would refer to itself, because COMMAND lists the commands.
func init() {
	list := []command{
		{name: "HELLO", arity: -1, run: (*conn).hello, free: true},
		{name: "AUTH", arity: -2, run: (*conn).auth, free: true},
		{name: "QUIT", arity: -1, run: (*conn).quit, free: true, controls: true},
		{name: "RESET", arity: 1, run: (*conn).reset, free: true, controls: true},
		{name: "PING", arity: -1, run: (*conn).ping},
		{name: "ECHO", arity: 2, run: (*conn).echo},
		{name: "SELECT", arity: 2, run: (*conn).selectDB},
		{name: "CLIENT", arity: -2, run: (*conn).clientCommand},
		{name: "COMMAND", arity: -1, run: (*conn).commandCommand},
		{name: "CONFIG", arity: -2, run: (*conn).config},
		{name: "CLUSTER", arity: -2, run: (*conn).cluster},
		{name: "READONLY", arity: 1, run: (*conn).cluster},
		{name: "READWRITE", arity: 1, run: (*conn).cluster},
		{name: "INFO", arity: -1, run: (*conn).info},
		{name: "TIME", arity: 1, run: (*conn).time},
		{name: "DBSIZE", arity: 1, run: (*conn).dbsize},
		{name: "WAIT", arity: 3, run: (*conn).wait},

		{name: "GET", arity: 2, run: (*conn).get, keys: -1},
		{name: "MGET", arity: -2, run: (*conn).mget, keys: 1},
		{name: "EXISTS", arity: -2, run: (*conn).exists, keys: 1},
		{name: "TOUCH", arity: -2, run: (*conn).exists, keys: 1},
		{name: "STRLEN", arity: 2, run: (*conn).strlen, keys: -1},
		{name: "TYPE", arity: 2, run: (*conn).typeOf, keys: -1},
		{name: "TTL", arity: 2, run: (*conn).ttl, keys: -1},
		{name: "PTTL", arity: 2, run: (*conn).pttl, keys: -1},
		{name: "EXPIRETIME", arity: 2, run: (*conn).expireTime, keys: -1},
		{name: "PEXPIRETIME", arity: 2, run: (*conn).pexpireTime, keys: -1},

		{name: "SET", arity: -3, run: (*conn).set, writes: true, keys: -1, value: 1},
		{name: "SETEX", arity: 4, run: (*conn).setex, writes: true, keys: -1, value: 2},
		{name: "PSETEX", arity: 4, run: (*conn).psetex, writes: true, keys: -1, value: 2},
		{name: "SETNX", arity: 3, run: (*conn).setnx, writes: true, keys: -1, value: 1},
		{name: "GETSET", arity: 3, run: (*conn).getset, writes: true, keys: -1, value: 1},
		{name: "GETEX", arity: -2, run: (*conn).getex, writes: true, keys: -1},
		{name: "MSET", arity: -3, run: (*conn).mset, writes: true, keys: 2, value: 1},
		{name: "EXPIRE", arity: -3, run: (*conn).expire, writes: true, keys: -1},
		{name: "PEXPIRE", arity: -3, run: (*conn).pexpire, writes: true, keys: -1},
		{name: "EXPIREAT", arity: -3, run: (*conn).expireAt, writes: true, keys: -1},
		{name: "PEXPIREAT", arity: -3, run: (*conn).pexpireAt, writes: true, keys: -1},
		{name: "PERSIST", arity: 2, run: (*conn).keepAll, writes: true, keys: -1},
		{name: "DEL", arity: -2, run: (*conn).keepAll, writes: true, keys: 1},
		{name: "UNLINK", arity: -2, run: (*conn).keepAll, writes: true, keys: 1},

		{name: "SADD", arity: -3, run: (*conn).sadd, writes: true, keys: -1, ofSet: true},
		{name: "SREM", arity: -3, run: (*conn).srem, writes: true, keys: -1, ofSet: true},
		{name: "SISMEMBER", arity: 3, run: (*conn).sismember, keys: -1, ofSet: true},
		{name: "SMISMEMBER", arity: -3, run: (*conn).smismember, keys: -1, ofSet: true},

		{name: "MULTI", arity: 1, run: (*conn).multi, controls: true},
		{name: "EXEC", arity: 1, run: (*conn).exec, controls: true},
		{name: "DISCARD", arity: 1, run: (*conn).discard, controls: true},
		{name: "WATCH", arity: -2, run: (*conn).watch, controls: true, keys: 1},
		{name: "UNWATCH", arity: 1, run: (*conn).unwatch},

		{
			name: "REVOKD.CHECK", arity: -2, run: (*conn).checkCommand, complexity: "O(1)",
			syntax:  "<token | [ID jti] [USER id] [SESSION id] [CLIENT id] [TENANT id] [ISSUER issuer] [ISSUED unix-time-seconds]> [AFTER after]",
			summary: "Tells whether a token is revoked, or a token with these ids would be",
		},
		{
			name: "REVOKD.REVOKE", arity: -3, run: (*conn).revokeCommand, writes: true, complexity: "O(1)",
			syntax:  "TOKEN token [SCOPE TOKEN | SESSION | USER] | <[ID jti] [USER id] [SESSION id] [CLIENT id] [TENANT id]> [ISSUER issuer] [EX seconds | EXAT unix-time-seconds] [REASON reason]",
			summary: "Revokes a token, or all tokens of a user, a session, a client or a tenant",
		},
		{
			name: "REVOKD.ROTATE", arity: -2, run: (*conn).rotateCommand, writes: true, complexity: "O(1)",
			syntax:  "token [GRACE seconds]",
			summary: "Spends a refresh token, and tells the claims of the next one",
		},
	}
	commands = make(map[string]*command, len(list))
	for i := range list {
		list[i].index = i
		commands[list[i].name] = &list[i]
	}
}

// maxName is at least the length of the longest name.
const maxName = 32

// find returns the command with a name in any spelling, or nil.
func find(name []byte) *command {
	if len(name) > maxName {
		return nil
	}
	var upper [maxName]byte
	for i, c := range name {
		if 'a' <= c && c <= 'z' {
			c -= 'a' - 'A'
		}
		upper[i] = c
	}
	return commands[string(upper[:len(name)])]
}
