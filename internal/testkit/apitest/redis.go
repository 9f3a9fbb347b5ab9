package apitest

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"
)

// RedisConn is a minimal Redis client.
type RedisConn struct {
	testing.TB
	net.Conn
	reader *bufio.Reader
}

// ServeRedis starts the Redis protocol of the node, and returns its address.
func (f *Fixture) ServeRedis() string {
	f.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		f.Fatal(err)
	}

	ctx, cancel := context.WithCancel(context.Background())
	served := make(chan error, 1)
	go func() { served <- f.Server.Redis.Serve(ctx, ln) }()
	f.Cleanup(func() {
		cancel()
		if err := <-served; err != nil {
			f.Errorf("ServeRedis: %v", err)
		}
	})
	return ln.Addr().String()
}

// DialRedis connects to a Redis address without TLS.
func DialRedis(t testing.TB, addr string) *RedisConn {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	return NewRedisConn(t, c)
}

// NewRedisConn wraps a connection, and closes it at the end of the test.
func NewRedisConn(t testing.TB, c net.Conn) *RedisConn {
	t.Cleanup(func() { c.Close() })
	conn := &RedisConn{t, c, bufio.NewReader(c)}
	conn.renewDeadline()
	return conn
}

// renewDeadline limits the next command and its reply, so that a server that hangs fails the test.
func (c *RedisConn) renewDeadline() {
	if err := c.SetDeadline(time.Now().Add(30 * time.Second)); err != nil {
		c.Fatal(err)
	}
}

// Do sends a command and returns its reply in the form of [RedisConn.Answer].
func (c *RedisConn) Do(args ...string) string {
	c.Helper()
	c.Send(args...)
	return c.Answer()
}

// Send sends a command without reading the reply.
func (c *RedisConn) Send(args ...string) {
	b := fmt.Appendf(nil, "*%d\r\n", len(args))
	for _, a := range args {
		b = fmt.Appendf(b, "$%d\r\n%s\r\n", len(a), a)
	}

	c.renewDeadline()
	if _, err := c.Write(b); err != nil {
		c.Fatal(err)
	}
}

// Answer reads one reply and formats it: bulk strings in quotes, arrays in brackets, maps in braces. It returns
// "closed" if the connection has ended, and "timeout" if no reply came in time.
func (c *RedisConn) Answer() string {
	c.Helper()
	line, err := c.reader.ReadString('\n')
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return "timeout"
	}
	if err != nil {
		return "closed"
	}

	// In RESP, the first byte is the type of the reply. For bulk strings, arrays and maps, a length follows.
	mark, rest := line[0], strings.TrimSuffix(line[1:], "\r\n")
	n, _ := strconv.Atoi(rest)
	switch mark {
	case '$', '=':
		if n < 0 {
			return "nil"
		}
		b := make([]byte, n+2)
		if _, err := io.ReadFull(c.reader, b); err != nil {
			c.Fatal(err)
		}
		return strconv.Quote(string(b[:n]))
	case '_':
		return "null"
	case '*', '%':
		if n < 0 {
			return "nil"
		}
		if mark == '%' {
			n *= 2
		}
		parts := make([]string, n)
		for i := range parts {
			parts[i] = c.Answer()
		}
		if mark == '%' {
			return "{" + strings.Join(parts, " ") + "}"
		}
		return "[" + strings.Join(parts, " ") + "]"
	case '+', '-':
		return string(mark) + rest
	}
	return rest
}

// Script runs lines of the form "command -> reply". An expected reply that ends in "..." is a prefix.
func (c *RedisConn) Script(lines string) {
	c.Helper()
	for line := range strings.Lines(lines) {
		command, want, ok := strings.Cut(strings.TrimSpace(line), " -> ")
		if !ok {
			continue
		}

		var args []string
		for _, a := range strings.Fields(command) {
			args = append(args, strings.Trim(a, `"`))
		}
		got := c.Do(args...)
		if begin, short := strings.CutSuffix(want, "..."); got != want && (!short || !strings.HasPrefix(got, begin)) {
			c.Errorf("the reply to %s is %s, want %s", command, got, want)
		}
	}
}
