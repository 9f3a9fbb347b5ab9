//go:build long

package redis_test

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"
	"github.com/google/uuid"

	"github.com/revokd/revokd/test/interop/internal/programs"
)

// session is a list of commands for one connection. In a command, "" is an empty argument and _ is a space. A, B and C
// stand for token keys that no other session uses, and T for a Unix time tomorrow. A command that begins with a
// backquote is sent as raw bytes.
type session struct {
	about    string
	commands []string
}

// sessions are sent to a real Redis and to revokd, which must give the same answers, byte for byte.
//
//	~  before a command: the answers are numbers that depend on the time, and differ by little
//	>  before a command: the answers differ, and the text before the command is in the guide
var sessions = []session{
	{"what applications do", []string{
		"GET A", "EXISTS A", "TTL A", "PTTL A", "TYPE A", "STRLEN A", "EXPIRETIME A", "SET A 1 EX 3600", "GET A", "EXISTS A", "~ TTL A", "~ PTTL A", "TYPE A", "STRLEN A",
		"SETEX B 60 1", "PSETEX C 60000 1", "EXISTS A B C A", "MGET A B", "TOUCH A B",
	}},
	{"empty values", []string{`SET A "" EX 60`, "GET A", "STRLEN A", "EXISTS A", "MGET A B", `SETEX B 60 ""`, "GET B"}},
	{"other values", []string{"SET A true EX 60", "GET A", `SET B {"reason":"logout"} EX 60`, "GET B", "SET A true EX 90", "GET A"}},
	{"options of SET", []string{
		"SET A 1 XX EX 60", "GET A", "SET A 1 NX EX 60", "SET A 1 NX EX 60", "SET A 1 NX GET", "SET B 1 GET EX 60", "SET B 1 GET EX 60", "SET A 1 XX EX 90", "SET A 1 KEEPTTL", "~ TTL A",
		"SET C 1 EXAT T", "SET B 1 PXAT T000", "SETNX A 1", "GETEX A EX 120", "~ TTL A", "GETEX A", "SET A 1 nx ex 60", "GETSET A 1", "GETSET A 1",
	}},
	{"new keys", []string{"SETNX A 1", "SETNX A 1", "GETSET B 1", "GET B", "SET C 1 NX GET EX 60", "EXISTS A B C"}},
	{"sets", []string{
		"SISMEMBER revoked s1", "SADD revoked s1 s2 s1", "SADD revoked s2", "SMISMEMBER revoked s1 s3",
		"SREM revoked s3", "SADD revoked", "`EXPIRE` of a set > EXPIRE revoked 60", "`SREM` > SREM revoked s1",
	}},
	{"several keys", []string{"MSET A 1 B 1", "MGET A B C", "MSET B 1 C 1", "EXISTS A B C"}},
	{"for ever", []string{
		"SET A 1 EX 315360000", "GET A", "SETEX B 315360000 1", "~ TTL B", "EXPIRE B 999999999", "EXISTS A B",
	}},
	{"no TTL", []string{
		"SET A 1", "TTL A", "PTTL A", "EXPIRETIME A", "PERSIST A", "EXPIRE A 100 XX",
		"EXPIRE A 100 GT", "EXPIRE A 100 NX", "~ TTL A",
		"PERSIST A", "TTL A", "SET B 1", "EXPIRE B 0", "EXISTS B", "DEL B C", "UNLINK C", "PERSIST C",
		"MULTI", "SET C 1", "EXPIRE C 100", "EXEC", "~ TTL C", "GETEX C PERSIST", "TTL C",
	}},
	{"mistakes", []string{
		"SET A 1 EX 0", "SET A 1 EX -1", "SETEX A 0 1", "PSETEX A -5 1", "SET A 1 EX abc", "SET A 1 EX", "SET A 1 EX 10 PX 10", "SET A 1 FOO", "SET A 1 NX XX", "SET A 1 EX 10 KEEPTTL", "SETEX A abc 1",
		"SET A 1 EX 9223372036854775807", "SET A", "GET", "GET A B", "EXISTS", "TTL", "MSET A", "SETEX A 60", "GETEX A FOO", "GETEX A EX 0", "EXPIRE A", "EXPIRE A abc", "EXPIRE A 10 FOO", "EXPIRE A 10 NX GT", "EXPIRE A 10 GT LT",
		"FOO", "FOO A B", `FOO ""`, "foo bar", "ECHO", "ECHO a b", "PING a b", "SELECT", "SELECT x", "SELECT 16", "SELECT -1", "WAIT x 0", "WAIT 0", "CLIENT", "CLIENT FOO", "CLIENT SETNAME", "CLIENT SETNAME a_b", "CLUSTER SLOTS", "CLUSTER INFO",
		"GET A",
	}},
	{"times", []string{"EXPIRE A 60", "PEXPIRE A 60000", "SET A 1 EX 60", "EXPIRE A 3600", "~ TTL A", "EXPIRE A 7200 GT", "EXPIRE A 7200 NX", "EXPIRE A 100 GT", "EXPIREAT A T", "EXPIRETIME A", "PEXPIREAT A T000", "PEXPIRETIME A", "PEXPIRE B 5"}},
	{"connections", []string{
		"PING", "ping", "PING hello", `PING ""`, "ECHO hello", "SELECT 0", "SELECT 1", "CLIENT GETNAME", "CLIENT SETNAME me", "CLIENT GETNAME", "READONLY", "READWRITE", "WAIT 0 0", "RESET", "CLIENT GETNAME",
		"AUTH secret", "AUTH default secret", "AUTH other secret", "AUTH", "HELLO 4", "HELLO x", "HELLO 2 FOO", "GET A", "QUIT",
	}},
	{"transactions", []string{
		"EXEC", "DISCARD", "MULTI", "MULTI", "SETEX A 60 1", "GET A", "EXISTS A B", "EXEC", "MULTI", "SETEX B 60 1", "DISCARD", "EXISTS B", "MULTI", "FOO", "SETEX B 60 1", "EXEC", "MULTI", "GET", "EXEC", "EXISTS B",
		"WATCH B", "MULTI", "GET B", "EXEC", "WATCH A", "SETEX A 6000 1", "MULTI", "GET A", "EXEC", "WATCH A", "UNWATCH", "MULTI", "EXEC", "MULTI", "WATCH A", "EXEC", "MULTI", "PING", "ECHO a", "SELECT 0", "EXEC",
	}},
	{"typed lines", []string{"`PING\r\n", "`  get   A  \r\n", "`SET A \"1\" EX 60\r\n", "`\r\nPING\r\n", "`GET 'A'\r\n", "`EXISTS A\n"}},
	{"broken lines", []string{"`GET \"A\r\n"}},
	{"broken bulk", []string{"`*1\r\n:1\r\n"}},
	{"broken length", []string{"`*1\r\n$x\r\n"}},
	{"negative length", []string{"`*1\r\n$-5\r\n"}},
	{"broken array", []string{"`*x\r\n"}},
	{"empty arrays", []string{"`*0\r\n*-1\r\n*1\r\n$4\r\nPING\r\n"}},
	{"pipelines", []string{"`*2\r\n$4\r\nECHO\r\n$1\r\na\r\n*1\r\n$4\r\nPING\r\nECHO b\r\n"}},
	{"RESP3", []string{
		"resp3", "GET A", "MGET A B", "SET A 1 EX 60", "SET A 1 NX", "SET A 1 EX 60 GET", "SET B 1 EX 60 GET", "GET A", "EXISTS A", "CLIENT GETNAME", "MULTI", "GET C", "EXEC", "WATCH A", "FOO", "RESET", "GET C",
	}},
	{"what is different", []string{
		"SETEX B 60 1", "a shorter `EXPIRE` > EXPIRE B 30", "`DEL` > DEL B", "`KEYS` > KEYS *", "`SCAN` > SCAN 0",
		"`FLUSHDB` > FLUSHDB", "other types of data > HGETALL h", "other types of data > SADD s a",
		"`--redis-key > SET session:ann x", "`CLIENT TRACKING` > CLIENT TRACKING ON",
		"SETEX C 60 1", "`UNLINK` > UNLINK C",
		"describe the node > INFO", "describe the node > COMMAND COUNT", "`DBSIZE` > DBSIZE",
		"describe the node > CONFIG GET appendfsync", "CONFIG GET nothing", "~ TIME",
	}},
}

// wire is a connection that returns RESP replies as raw bytes.
type wire struct {
	net.Conn
	in *bufio.Reader
}

func dialWire(t *testing.T, port string) *wire {
	t.Helper()
	c, err := net.Dial("tcp", "127.0.0.1:"+port)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return &wire{c, bufio.NewReader(c)}
}

// answer returns the next reply. If reading fails, it appends "(end)" or the error.
func (w *wire) answer() string {
	if err := w.SetReadDeadline(time.Now().Add(programs.Patience)); err != nil {
		return err.Error()
	}
	var b bytes.Buffer
	if err := w.copy(&b); err == io.EOF {
		return b.String() + "(end)"
	} else if err != nil {
		return b.String() + err.Error()
	}
	return b.String()
}

func (w *wire) copy(to *bytes.Buffer) error {
	line, err := w.in.ReadString('\n')
	to.WriteString(line)
	if err != nil {
		return err
	}

	n, _ := strconv.Atoi(strings.TrimSpace(line[1:]))
	switch line[0] {
	case '$', '=':
		if n >= 0 {
			_, err = io.CopyN(to, w.in, int64(n)+2)
		}
	case '%':
		n *= 2
		fallthrough
	case '*', '~', '>':
		for ; n > 0 && err == nil; n-- {
			err = w.copy(to)
		}
	}
	return err
}

var word = regexp.MustCompile(`\b[ABCT](000)?\b`)

// encode returns a command in RESP, with its placeholders replaced from stand, and the number of replies to expect.
func encode(command string, stand map[string]string) (text string, answers int) {
	command = word.ReplaceAllStringFunc(command, func(w string) string { return stand[w] })
	if raw, ok := strings.CutPrefix(command, "`"); ok {
		return raw, max(1, strings.Count(raw, "PING")+strings.Count(raw, "ECHO"))
	}
	args := strings.Fields(command)
	text = fmt.Sprintf("*%d\r\n", len(args))
	for _, arg := range args {
		arg = strings.ReplaceAll(strings.ReplaceAll(arg, `""`, ""), "_", " ")
		text += fmt.Sprintf("$%d\r\n%s\r\n", len(arg), arg)
	}
	return text, 1
}

var digits = regexp.MustCompile(`[0-9]+`)

// near reports whether two answers are numbers that differ by no more than a slow test takes, or lists of numbers.
func near(a, b string) bool {
	if strings.HasPrefix(a, "*") {
		return digits.ReplaceAllString(a, "0") == digits.ReplaceAllString(b, "0")
	}
	n, errA := strconv.Atoi(strings.TrimSpace(strings.TrimPrefix(a, ":")))
	m, errB := strconv.Atoi(strings.TrimSpace(strings.TrimPrefix(b, ":")))
	most := 30
	if n > 30_000 { // milliseconds
		most *= 1000
	}
	return errA == nil && errB == nil && a[0] == ':' && n > 0 && m > 0 && n-m <= most && m-n <= most
}

// Redis and revokd give the same replies to the same commands, apart from the differences that the manual lists.
func TestRedisOracle(t *testing.T) {
	guide, err := os.ReadFile("../../../docs/guide/redis.md")
	if err != nil {
		t.Fatal(err)
	}
	details, err := os.ReadFile("../../../docs/reference/api-details.md")
	if err != nil {
		t.Fatal(err)
	}
	_, details, _ = bytes.Cut(details, []byte("\n## The Redis protocol\n"))
	guide = append(guide, details...)

	_, port := startNode(t, t.TempDir())
	old := realRedis(t)

	// The sessions must cover every Redis command that revokd has.
	sent := map[string]bool{"HELLO": true}
	for _, s := range sessions {
		for _, step := range s.commands {
			for _, w := range strings.FieldsFunc(step, func(r rune) bool { return r < 'A' || r > 'Z' }) {
				sent[w] = true
			}
		}
	}
	list := dialRedis(t, "127.0.0.1:"+port)
	names, err := redis.Strings(list.Do("COMMAND", "LIST"))
	if err != nil || len(names) == 0 {
		t.Fatalf("COMMAND LIST = %d commands, %v; want some", len(names), err)
	}
	for _, name := range names {
		name = strings.ToUpper(name)
		if !sent[name] && !strings.HasPrefix(name, "REVOKD.") {
			t.Errorf("%s is not compared with Redis", name)
		}
	}

	for _, s := range sessions {
		t.Run(s.about, func(t *testing.T) {
			want, have := dialWire(t, old), dialWire(t, port)
			tomorrow := strconv.FormatInt(time.Now().Add(24*time.Hour).Unix(), 10)
			words := map[string]string{"T": tomorrow, "T000": tomorrow + "000"}
			for _, key := range []string{"A", "B", "C"} {
				words[key] = "blacklist:" + uuid.NewString()
			}

			for _, step := range s.commands {
				phrase, command, differs := strings.Cut(step, " > ")
				if !differs {
					command = step
				}
				command, number := strings.CutPrefix(command, "~ ")
				if command == "resp3" { // the reply has the server's version, so only its start is compared
					for _, w := range []*wire{want, have} {
						fmt.Fprint(w, "HELLO 3\r\n")
						if got := w.answer(); !strings.HasPrefix(got, "%7\r\n$6\r\nserver\r\n$5\r\nredis\r\n$7\r\nversion\r\n") {
							t.Errorf("HELLO 3 = %q, want a map of 7 entries that begins with server and version", got)
						}
					}
					continue
				}

				text, answers := encode(command, words)
				for _, w := range []*wire{want, have} {
					if _, err := io.WriteString(w, text); err != nil {
						t.Fatal(err)
					}
				}
				for range answers {
					a, b := want.answer(), have.answer()
					switch {
					case differs && a == b:
						t.Errorf("%s = %q on both servers, want the documented difference", command, a)
					case differs && !bytes.Contains(guide, []byte(phrase)):
						t.Errorf("%s: %q, Redis: %q, and the guide does not have %q", command, b, a, phrase)
					case !differs && a != b && !(number && near(a, b)):
						t.Errorf("%s = %q, want %q as from Redis", command, b, a)
					}
				}
			}
		})
	}
}
