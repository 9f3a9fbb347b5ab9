package redis

import "github.com/revokd/revokd/internal/denylist"

// command is a Redis command with its handler.
type command struct {
	denylist.Command
	run func(*conn, [][]byte) // nil if revokd refuses the command

	noAuth      bool // the command is allowed without a credential
	neverQueued bool // inside MULTI, the command runs at once instead of being queued

	// These fields are the help text that redis-cli shows. Only the REVOKD.* commands have them.
	syntax, summary, complexity string

	index int // the command's index in counters.byCommandIndex
}

// commands maps the names in [denylist.Commands], in upper case, to their handlers.
var commands map[string]*command

// The table is filled in init to avoid an initialization cycle: the handler of COMMAND reads it.
func init() {
	commands = map[string]*command{
		"HELLO":     {run: (*conn).hello, noAuth: true},
		"AUTH":      {run: (*conn).auth, noAuth: true},
		"QUIT":      {run: (*conn).quit, noAuth: true, neverQueued: true},
		"RESET":     {run: (*conn).reset, noAuth: true, neverQueued: true},
		"PING":      {run: (*conn).ping},
		"ECHO":      {run: (*conn).echo},
		"SELECT":    {run: (*conn).selectDB},
		"CLIENT":    {run: (*conn).clientCommand},
		"COMMAND":   {run: (*conn).commandCommand},
		"CONFIG":    {run: (*conn).config},
		"CLUSTER":   {run: (*conn).refuseClusterCommand},
		"READONLY":  {run: (*conn).refuseClusterCommand},
		"READWRITE": {run: (*conn).refuseClusterCommand},
		"INFO":      {run: (*conn).info},
		"TIME":      {run: (*conn).time},
		"WAIT":      {run: (*conn).wait},

		"GET":         {run: (*conn).get},
		"MGET":        {run: (*conn).mget},
		"EXISTS":      {run: (*conn).exists},
		"TOUCH":       {run: (*conn).exists},
		"STRLEN":      {run: (*conn).strlen},
		"TYPE":        {run: (*conn).typeOf},
		"TTL":         {run: (*conn).ttl},
		"PTTL":        {run: (*conn).ttl},
		"EXPIRETIME":  {run: (*conn).ttl},
		"PEXPIRETIME": {run: (*conn).ttl},

		"SET":       {run: (*conn).set},
		"SETEX":     {run: (*conn).set},
		"PSETEX":    {run: (*conn).set},
		"SETNX":     {run: (*conn).set},
		"GETSET":    {run: (*conn).set},
		"GETEX":     {run: (*conn).getex},
		"MSET":      {run: (*conn).mset},
		"EXPIRE":    {run: (*conn).expire},
		"PEXPIRE":   {run: (*conn).expire},
		"EXPIREAT":  {run: (*conn).expire},
		"PEXPIREAT": {run: (*conn).expire},
		"PERSIST":   {run: (*conn).expire},
		"DEL":       {run: (*conn).del},
		"UNLINK":    {run: (*conn).del},

		"SADD":       {run: (*conn).sadd},
		"SREM":       {run: (*conn).srem},
		"SISMEMBER":  {run: (*conn).sismember},
		"SMISMEMBER": {run: (*conn).smismember},

		"MULTI":   {run: (*conn).multi, neverQueued: true},
		"EXEC":    {run: (*conn).exec, neverQueued: true},
		"DISCARD": {run: (*conn).discard, neverQueued: true},
		"WATCH":   {run: (*conn).watch, neverQueued: true},
		"UNWATCH": {run: (*conn).unwatch},

		"REVOKD.CHECK": {
			run: (*conn).checkCommand, complexity: "O(1)",
			syntax:  "<token | [ID jti] [USER id] [SESSION id] [CLIENT id] [TENANT id] [ISSUER issuer] [ISSUED unix-time-seconds]> [AFTER after]",
			summary: "Tells whether a token is revoked, or a token with these ids would be",
		},
		"REVOKD.REVOKE": {
			run: (*conn).revokeCommand, complexity: "O(1)",
			syntax: "TOKEN token [SCOPE TOKEN | SESSION | USER] | " +
				"<[ID jti] [USER id] [SESSION id] [CLIENT id] [TENANT id]> [ISSUER issuer] " +
				"[EX seconds | EXAT unix-time-seconds] " +
				"[LOGOUT SESSION | EVERYWHERE | OTHER-DEVICES [REFRESH token]] [REASON reason]",
			summary: "Logs out, or revokes a token, or all tokens of a user, a session, a client or a tenant",
		},
		"REVOKD.ROTATE": {
			run: (*conn).rotateCommand, complexity: "O(1)",
			syntax:  "token [GRACE seconds]",
			summary: "Spends a refresh token, and tells the claims of the next one",
		},
	}

	for i := range denylist.Commands {
		cmd := commands[denylist.Commands[i].Name]
		cmd.Command = denylist.Commands[i]
		cmd.index = i
	}
}

// maxCommandNameLen is an upper bound on the length of a command name.
const maxCommandNameLen = 32

// findCommand returns the command with this name in any case, or nil. It does not allocate.
func findCommand(name []byte) *command {
	if len(name) > maxCommandNameLen {
		return nil
	}

	var upper [maxCommandNameLen]byte
	for i, c := range name {
		if 'a' <= c && c <= 'z' {
			c -= 'a' - 'A'
		}
		upper[i] = c
	}
	return commands[string(upper[:len(name)])]
}
