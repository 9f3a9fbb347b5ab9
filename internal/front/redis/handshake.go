package redis

import (
	"bytes"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/revokd/revokd/internal/denylist"
)

// redisVersion is the Redis version that revokd reports and imitates.
const redisVersion = "7.0.15"

const numDatabases = 16

// hello answers HELLO, which selects the protocol version and may also log in and name the client.
func (c *conn) hello(args [][]byte) {
	v3 := c.out.resp3
	name := c.name
	user := ""
	token := ""
	hasAuth := false

	if len(args) > 1 {
		n, err := strconv.Atoi(string(args[1]))
		if err != nil {
			c.fail("ERR Protocol version is not an integer or out of range")
			return
		}
		if n != 2 && n != 3 {
			c.fail(errProtocolVersion)
			return
		}
		v3 = n == 3
	}

	for i := 2; i < len(args); i++ {
		switch option := strings.ToUpper(string(args[i])); {
		case option == "AUTH" && i+2 < len(args):
			user = string(args[i+1])
			token = string(args[i+2])
			hasAuth = true
			i += 2
		case option == "SETNAME" && i+1 < len(args):
			i++
			name = string(args[i])
			if !isClientName(name) {
				c.fail(errClientName)
				return
			}
		default:
			c.fail("ERR Syntax error in HELLO option '" + truncate(args[i], 128) + "'")
			return
		}
	}

	if hasAuth && !c.login(user, token) {
		return
	}
	if err := c.authorize(false); err != nil {
		if line := c.countAndFormatError(err, false); line == errNoAuth {
			c.askForLogin(errHelloNoAuth)
		} else {
			c.fail(line)
		}
		return
	}
	c.in.authenticated = true

	r := c.reply()
	r.resp3 = v3
	c.name = name
	r.mapHeader(7)
	r.bulkString("server")
	r.bulkString("redis")
	r.bulkString("version")
	r.bulkString(redisVersion)
	r.bulkString("proto")
	r.integer(2 + int64(b2i(v3)))
	r.bulkString("id")
	r.integer(c.id)
	r.bulkString("mode")
	r.bulkString("standalone")
	r.bulkString("role")
	r.bulkString("master")
	r.bulkString("modules")
	r.array(0)
}

func b2i(b bool) int {
	if b {
		return 1
	}
	return 0
}

// auth answers AUTH. The password is a bearer token, which identifies its owner, so the user name is ignored.
func (c *conn) auth(args [][]byte) {
	switch len(args) {
	case 2:
		if c.login("", string(args[1])) {
			c.reply().ok()
		}
	case 3:
		if c.login(string(args[1]), string(args[2])) {
			c.reply().ok()
		}
	default:
		c.fail(errSyntax)
	}
}

func (c *conn) quit([][]byte) {
	c.reply().ok()
	c.closing = true
}

func (c *conn) reset([][]byte) {
	c.resetTransaction()
	c.name = ""
	c.clearLogin()
	r := c.reply()
	r.resp3 = false
	r.simple("RESET")
}

func (c *conn) ping(args [][]byte) {
	switch len(args) {
	case 1:
		c.reply().simple("PONG")
	case 2:
		c.reply().bulkString(string(args[1]))
	default:
		c.fail(wrongArgCount("ping"))
	}
}

func (c *conn) echo(args [][]byte) { c.reply().bulkString(string(args[1])) }

// selectDB accepts every database of Redis. All of them show the same revocations.
func (c *conn) selectDB(args [][]byte) {
	switch n, err := strconv.Atoi(string(args[1])); {
	case err != nil:
		c.fail(errInteger)
	case n < 0 || n >= numDatabases:
		c.fail("ERR DB index is out of range")
	default:
		c.reply().ok()
	}
}

const errClientName = "ERR Client names cannot contain spaces, newlines or special characters."

func isClientName(name string) bool {
	return !strings.ContainsFunc(name, func(r rune) bool { return r < '!' || r > '~' })
}

// clientCommand answers the subcommands of CLIENT that libraries send when they connect.
func (c *conn) clientCommand(args [][]byte) {
	name := strings.ToLower(string(args[1]))
	sizes := map[string]int{"id": 2, "getname": 2, "setname": 3, "setinfo": 4, "info": 2, "list": 2, "no-evict": 3, "no-touch": 3}
	if size, ok := sizes[name]; ok && len(args) != size {
		c.fail(wrongArgCount("client|" + name))
		return
	}

	switch name {
	case "id":
		c.reply().integer(c.id)
	case "getname":
		if r := c.reply(); c.name == "" {
			r.null()
		} else {
			r.bulkString(c.name)
		}
	case "setname":
		if !isClientName(string(args[2])) {
			c.fail(errClientName)
			return
		}
		c.name = string(args[2])
		c.reply().ok()
	case "setinfo", "no-evict", "no-touch":
		c.reply().ok()
	case "info", "list":
		proto := 2 + b2i(c.out.resp3)
		c.reply().verbatim(fmt.Sprintf("id=%d addr=%s laddr=%s name=%s db=0 resp=%d\n", c.id, c.net.RemoteAddr(),
			c.net.LocalAddr(), c.name, proto))
	case "tracking":
		if err := denylist.Tracking(args); err != nil {
			c.failWithError(err)
			return
		}
		c.reply().ok()
	default:
		c.fail("ERR unknown subcommand '" + truncate(args[1], 128) + "'. Try CLIENT HELP.")
	}
}

func (c *conn) refuseClusterCommand([][]byte) { c.fail(errNoCluster) }

// configParameters are the parameters that CONFIG GET reports, with the values that describe revokd's behaviour.
var configParameters = [][2]string{
	{"appendfsync", "always"},
	{"appendonly", "yes"},
	{"databases", strconv.Itoa(numDatabases)},
	{"maxmemory", "0"},
	{"maxmemory-policy", "noeviction"},
	{"notify-keyspace-events", ""},
	{"replica-read-only", "no"},
	{"save", ""},
	{"slave-read-only", "no"},
	{"timeout", "0"},
}

func (c *conn) config(args [][]byte) {
	if !strings.EqualFold(string(args[1]), "get") {
		c.fail("ERR revokd is configured by the flags of its agent")
		return
	}
	if len(args) < 3 {
		c.fail(wrongArgCount("config|get"))
		return
	}

	var found [][2]string
	for _, s := range configParameters {
		if slices.ContainsFunc(args[2:], func(pattern []byte) bool {
			ok, _ := path.Match(string(bytes.ToLower(pattern)), s[0])
			return ok
		}) {
			found = append(found, s)
		}
	}

	r := c.reply()
	r.mapHeader(len(found))
	for _, s := range found {
		r.bulkString(s[0])
		r.bulkString(s[1])
	}
}

// info answers INFO with the fields that client libraries and monitoring tools commonly read. It ignores section names
// in the arguments.
func (c *conn) info([][]byte) {
	n := c.server.cfg.Info()
	c.reply().verbatim(fmt.Sprintf("# Server\r\nredis_version:%s\r\nredis_mode:standalone\r\n"+
		"revokd_version:%s\r\nrevokd_node:%s\r\nrevokd_records:%d\r\nuptime_in_seconds:%d\r\n\r\n"+
		"# Clients\r\nconnected_clients:%d\r\n\r\n# Memory\r\nmaxmemory_policy:noeviction\r\n\r\n# Persistence\r\nloading:%d\r\n\r\n# Replication\r\nrole:master\r\nconnected_slaves:0\r\n\r\n"+
		"# Cluster\r\ncluster_enabled:0\r\n",
		redisVersion, n.Version, n.Node, n.Records, n.Uptime, c.server.numConns(), b2i(!n.Ready)))
}

func (c *conn) time([][]byte) {
	wall, _ := c.server.cfg.Checker.Clocks()
	r := c.reply()
	r.array(2)
	r.bulkString(strconv.FormatInt(wall/1000, 10))
	r.bulkString(strconv.FormatInt(wall%1000*1000, 10))
}

// wait answers WAIT with the number of other nodes that hold the last write. It does not block, because the write has
// already waited for them.
func (c *conn) wait(args [][]byte) {
	for _, a := range args[1:] {
		if _, err := strconv.Atoi(string(a)); err != nil {
			c.fail(errInteger)
			return
		}
	}
	r := c.reply() // first completes the batched writes, which sets c.confirmedPeers
	r.integer(int64(c.confirmedPeers))
}

// commandCommand answers COMMAND and its subcommands. Only the REVOKD.* commands have documentation.
func (c *conn) commandCommand(args [][]byte) {
	what := ""
	if len(args) > 1 {
		what = strings.ToUpper(string(args[1]))
	}
	asked := make([]string, 0, len(commands))
	if len(args) > 2 && what != "LIST" { // the arguments of LIST are filters, which are ignored
		for _, a := range args[2:] {
			asked = append(asked, strings.ToUpper(string(a)))
		}
	} else {
		for name := range commands {
			asked = append(asked, name)
		}
		slices.Sort(asked)
	}

	switch what {
	case "COUNT":
		c.reply().integer(int64(len(commands)))
	case "LIST":
		r := c.reply()
		r.array(len(commands))
		for _, name := range asked {
			r.bulkString(strings.ToLower(name))
		}
	case "", "INFO":
		c.reply().array(len(asked))
		for _, name := range asked {
			c.appendCommandInfo(commands[name])
		}
	case "DOCS":
		asked = slices.DeleteFunc(asked, func(name string) bool { return commands[name] == nil || commands[name].summary == "" })
		c.reply().mapHeader(len(asked))
		for _, name := range asked {
			c.appendCommandDocs(commands[name])
		}
	default:
		c.fail("ERR unknown subcommand '" + truncate(args[1], 128) + "'. Try COMMAND HELP.")
	}
}

// appendCommandInfo appends a command's entry in the reply to COMMAND INFO.
func (c *conn) appendCommandInfo(cmd *command) {
	r := c.reply()
	if cmd == nil {
		r.nullArray()
		return
	}

	kind := "readonly"
	if cmd.Writes {
		kind = "write"
	}
	r.array(6)
	r.bulkString(strings.ToLower(cmd.Name))
	r.integer(int64(cmd.Arity))
	r.array(1)
	r.simple(kind)
	for range 3 { // first key, last key and step; only Redis Cluster clients need them
		r.integer(0)
	}
}

// appendCommandDocs appends the documentation of a command, as redis-cli reads it.
func (c *conn) appendCommandDocs(cmd *command) {
	r := c.reply()
	r.bulkString(cmd.Name)
	r.mapHeader(4)
	r.bulkString("summary")
	r.bulkString(cmd.summary)
	r.bulkString("group")
	r.bulkString("module")
	r.bulkString("complexity")
	r.bulkString(cmd.complexity)
	r.bulkString("arguments")
	r.array(1)
	r.mapHeader(2)
	r.bulkString("name")
	r.bulkString(cmd.syntax)
	r.bulkString("type")
	r.bulkString("string")
}
