package cli

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
)

// fakeRedis is a Redis server with only the commands that import sends.
type fakeRedis struct {
	password string
	begun    time.Time
	keys     []redisKey
	cluster  []string // addresses of the masters
	hangUpAt string   // if set, a command with this prefix makes the server hang up
}

type redisKey struct {
	name, value string
	ttl         string // milliseconds; empty: none
}

// pageSize is the number of keys in a SCAN reply. It is small, so that a few keys need several pages.
const pageSize = 3

func (r *fakeRedis) start() (addr string, stop func(), err error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", nil, err
	}
	r.begun = time.Now()
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer conn.Close()
				if err := r.serve(conn); err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, net.ErrClosed) {
					fmt.Fprintf(conn, "-ERR %v\r\n", err)
				}
			}()
		}
	}()
	return l.Addr().String(), func() { l.Close() }, nil
}

func (r *fakeRedis) serve(conn net.Conn) error {
	in := bufio.NewReader(conn)
	authenticated := r.password == ""
	for {
		var n int
		if _, err := fmt.Fscanf(in, "*%d\r\n", &n); err != nil {
			return err
		}
		args := make([]string, n)
		for i := range args {
			var size int
			if _, err := fmt.Fscanf(in, "$%d\r\n", &size); err != nil {
				return err
			}
			b := make([]byte, size+2)
			if _, err := io.ReadFull(in, b); err != nil {
				return err
			}
			args[i] = string(b[:size])
		}

		if r.hangUpAt != "" && strings.HasPrefix(strings.Join(args, " "), r.hangUpAt) {
			return nil
		}

		answer := "-NOAUTH Authentication required.\r\n"
		if args[0] == "AUTH" {
			authenticated = args[len(args)-1] == r.password
			if authenticated {
				answer = "+OK\r\n"
			}
		} else if authenticated {
			answer = r.answer(args)
		}
		if _, err := io.WriteString(conn, answer); err != nil {
			return err
		}
	}
}

// answer returns the reply to a command, in the Redis protocol.
func (r *fakeRedis) answer(args []string) string {
	bulk := func(s string) string { return fmt.Sprintf("$%d\r\n%s\r\n", len(s), s) }
	switch args[0] {
	case "MONITOR":
		return "-NOPERM this user has no permissions to run the 'monitor' command\r\n"
	case "SELECT":
		return "+OK\r\n"
	case "DBSIZE":
		return fmt.Sprintf(":%d\r\n", len(r.keys))
	case "CLUSTER":
		if r.cluster == nil {
			return "-ERR This instance has cluster support disabled\r\n"
		}
		out := fmt.Sprintf("*%d\r\n", len(r.cluster))
		for i, addr := range r.cluster {
			host, port, _ := strings.Cut(addr, ":")
			out += fmt.Sprintf("*3\r\n:%d\r\n:%d\r\n*3\r\n%s:%s\r\n%s", i, i, bulk(host), port, bulk("id"))
		}
		return out
	case "TIME":
		now := time.Now().UnixMicro()
		return "*2\r\n" + bulk(strconv.FormatInt(now/1e6, 10)) + bulk(strconv.FormatInt(now%1e6, 10))
	case "SCAN":
		from, _ := strconv.Atoi(args[1])
		page, next := r.keys[from:], 0
		if len(page) > pageSize {
			page, next = page[:pageSize], from+pageSize
		}
		out := fmt.Sprintf("*2\r\n%s*%d\r\n", bulk(strconv.Itoa(next)), len(page))
		for _, k := range page {
			out += bulk(k.name)
		}
		return out
	}

	// The other commands are about one key. A value such as "(set)x" or "(hash)" stands for a key of that type.
	i := slices.IndexFunc(r.keys, func(k redisKey) bool { return k.name == args[1] })
	if i < 0 {
		return ":-2\r\n"
	}
	switch k := r.keys[i]; {
	case args[0] == "SSCAN" && strings.HasPrefix(k.value, "(set)"):
		return "*2\r\n" + bulk("0") + "*1\r\n" + bulk(k.value[len("(set)"):])
	case args[0] == "TYPE":
		return "+" + strings.Trim(k.value, "()") + "\r\n"
	case args[0] == "SSCAN", args[0] == "GETRANGE" && strings.HasPrefix(k.value, "("):
		return "-WRONGTYPE Operation against a key holding the wrong kind of value\r\n"
	case args[0] == "GETRANGE":
		return bulk(k.value)
	case args[0] == "PEXPIRETIME" && k.ttl == "":
		return ":-1\r\n"
	case args[0] == "PEXPIRETIME":
		left, err := strconv.ParseInt(k.ttl, 10, 64)
		switch {
		case err != nil:
			return ":" + k.ttl + "\r\n" // a malformed reply
		case left > 0:
			left += r.begun.UnixMilli()
		}
		return fmt.Sprintf(":%d\r\n", left)
	}
	return "-ERR unknown command\r\n"
}

// cmdRedis, as in "redis NAME key=value[=milliseconds]...", starts a fake Redis with these keys and the password
// "secret". It sets the variable NAME to its address.
func cmdRedis(ts *testscript.TestScript, _ bool, args []string) {
	r := &fakeRedis{password: "secret"}
	for _, arg := range args[1:] {
		parts := append(strings.Split(arg, "="), "", "")
		r.keys = append(r.keys, redisKey{parts[0], parts[1], parts[2]})
	}
	addr, stop, err := r.start()
	ts.Check(err)
	ts.Defer(stop)
	ts.Setenv(args[0], addr)
}
