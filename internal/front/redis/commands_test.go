package redis

import (
	"bytes"
	"context"
	"io"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"pgregory.net/rapid"

	"github.com/revokd/revokd/node"
	"github.com/revokd/revokd/revocation"
)

// moody is a node that answers everything there is.
type moody struct{ *rapid.T }

func (m moody) fails() error {
	return rapid.SampledFrom([]error{nil, nil, nil, &Refusal{Kind: "grant", Text: "no\r\n+OK"}, &Refusal{Kind: kindNoCredential}, &Refusal{Kind: KindOpen}, &Refusal{Kind: "busy", Again: true}}).Draw(m.T, "error")
}

func (m moody) verdict() (revocation.Verdict, error) {
	return revocation.Verdict{Status: rapid.SampledFrom([]revocation.Status{revocation.Unknown, revocation.Active, revocation.Revoked}).Draw(m.T, "verdict")}, m.fails()
}

func (m moody) Known() bool        { return true }
func (m moody) Login(string) error { return m.fails() }
func (m moody) Logout()            {}
func (m moody) Allow(bool) error   { return m.fails() }

func (m moody) CheckID(string) (revocation.Verdict, error) { return m.verdict() }

func (m moody) CheckPast(int64) revocation.Verdict {
	v, _ := m.verdict()
	return v
}

func (m moody) CheckToken(context.Context, string) (revocation.Verdict, error) { return m.verdict() }

func (m moody) CheckClaims(Subject) (revocation.Verdict, error) { return m.verdict() }

func (m moody) Holds(context.Context, string) bool { return rapid.Bool().Draw(m.T, "holds") }

func (m moody) RevokeID(ctx context.Context, jti string, until int64, done func(*node.Receipt, error)) {
	_, receipt, err := m.Revoke(ctx, []Revocation{{Subject: Subject{JTI: jti}, Until: until}})
	done(&receipt, err)
}

func (m moody) Revoke(_ context.Context, list []Revocation) ([]node.Result, node.Receipt, error) {
	results := make([]node.Result, len(list))
	for i := range results {
		results[i].Err = m.fails()
	}
	return results, node.Receipt{}, m.fails()
}

// sent is a connection that keeps what is written.
type sent struct {
	net.Conn
	bytes.Buffer
}

func (s *sent) Write(b []byte) (int, error) { return s.Buffer.Write(b) }
func (s *sent) Read([]byte) (int, error)    { return 0, io.EOF }
func (s *sent) RemoteAddr() net.Addr        { return new(net.TCPAddr) }
func (s *sent) LocalAddr() net.Addr         { return new(net.TCPAddr) }

func (s *sent) SetWriteDeadline(time.Time) error { return nil }

// skip returns what follows the first answer in b. ok is false if there is none.
func skip(b []byte) (rest []byte, ok bool) {
	line, rest, ok := bytes.Cut(b, []byte("\r\n"))
	if !ok || len(line) == 0 {
		return nil, false
	}
	n, err := strconv.Atoi(string(line[1:]))
	switch line[0] {
	case '+', '-', '_':
		return rest, true
	case ':':
		return rest, err == nil
	case '$', '=':
		if n < 0 {
			return rest, true
		}
		if err != nil || len(rest) < n+2 || string(rest[n:n+2]) != "\r\n" {
			return nil, false
		}
		return rest[n+2:], true
	case '%':
		n *= 2
	case '*':
	default:
		return nil, false
	}
	for ; n > 0 && ok; n-- {
		rest, ok = skip(rest)
	}
	return rest, ok && err == nil
}

// Whatever a client sends and the node says, each command has one answer.
func TestOneAnswer(t *testing.T) {
	names := append(slices.Sorted(maps.Keys(commands)), "FLUSHALL", "HGET", "x", "")
	words := append(slices.Clone(names), strings.Fields(`blacklist:a bl_b revoked:c session:d blacklist:`+jwt+` 0 1 -1 3 2 10 99999999999999999999 EX PX EXAT PXAT NX XX GT LT GET KEEPTTL PERSIST AUTH SETNAME
		GETNAME ID INFO LIST TRACKING ON OFF DOCS COUNT * save USER SESSION CLIENT TENANT ISSUER ISSUED TOKEN SCOPE REASON logout AFTER false`)...)
	s := New(Config{Clock: func() (int64, int64) { return 2 * year2000, 2 * year2000 }, Info: func() Info { return Info{} }, Now: time.Now, Logger: hclog.NewNullLogger()})
	rapid.Check(t, func(t *rapid.T) {
		out := new(sent)
		c := &conn{server: s, ctx: t.Context(), client: moody{t}, net: out, backlog: backlog{server: s}}
		n := rapid.IntRange(1, 50).Draw(t, "commands")
		for range n {
			args := [][]byte{[]byte(rapid.SampledFrom(names).Draw(t, "name"))}
			for range rapid.IntRange(0, 6).Draw(t, "arguments") {
				args = append(args, []byte(rapid.SampledFrom(words).Draw(t, "argument")))
			}
			c.execute(args)
		}
		if !c.send() || !c.backlog.drain() {
			t.Fatal("not sent")
		}
		rest := out.Bytes()
		for i := range n {
			var ok bool
			if rest, ok = skip(rest); !ok {
				t.Fatalf("%d answers to %d commands: %q", i, n, out)
			}
		}
		if len(rest) > 0 {
			t.Fatalf("more than %d answers: %q", n, out)
		}
	})
}
