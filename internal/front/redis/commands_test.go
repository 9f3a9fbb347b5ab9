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

	"pgregory.net/rapid"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/denylist"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/shared/admission"
)

// jwt has the header {"alg":"HS256","typ":"JWT"} and the claims {"jti":"7"}.
const jwt = "eyJhbGciOiJIUzI1NiIsInR5cCI6IkpXVCJ9.eyJqdGkiOiI3In0.c2ln_bmF0dXJl"

// Every command has both a handler and a row in denylist.Commands.
func TestEveryCommandIsDescribed(t *testing.T) {
	for name, cmd := range commands {
		if cmd.Name != name || cmd.run == nil {
			t.Errorf("commands[%q] = %+v, want a handler and its row of denylist.Commands", name, cmd)
		}
	}
}

// randomNode is a fake node that returns random verdicts and errors.
type randomNode struct{ *rapid.T }

func (m randomNode) randomError() error {
	return rapid.SampledFrom([]error{
		nil, nil, nil, refusal.Because(admission.ErrGrant, "no\r\n+OK"), refusal.ErrNoCredential, refusal.ErrOverload,
	}).Draw(m.T, "error")
}

func (randomNode) Attached(*service.AttachmentLookup) revocation.Attached {
	return revocation.Attached{}
}
func (randomNode) Issuers() []string                { return nil }
func (randomNode) Hint(*service.CheckResult) string { return "no\r\n+OK" }
func (randomNode) CatchUp(context.Context) bool     { return true }

func (randomNode) Clocks() (wall, guarded int64) { return 2 * denylist.Year2000, 2 * denylist.Year2000 }

func (randomNode) Logout(
	context.Context, service.Call, service.LogoutRequest, service.Options,
) (r service.Result, receipt service.Receipt, err error) {
	return r, receipt, nil
}

func (randomNode) Rotate(
	context.Context, service.Call, []service.Renewal,
) ([]service.Rotation, service.Receipt, error) {
	return make([]service.Rotation, 1), service.Receipt{}, nil
}

func (randomNode) AuditRefusal(context.Context, service.Call, error) {}

func (m randomNode) Check(context.Context, service.CheckRequest) service.CheckResult {
	a := service.CheckResult{Status: service.Status(rapid.IntRange(0, int(service.Invalid)).Draw(m.T, "status"))}
	if a.Status != service.Active && a.Status != service.Revoked {
		a.Err = m.randomError()
	}
	return a
}

func (m randomNode) Write(
	_ context.Context, _ service.Call, orders []service.WriteRequest, _ service.Options,
) ([]service.Result, service.Receipt, error) {
	results := make([]service.Result, len(orders))
	for i := range results {
		results[i].Err = m.randomError()
	}
	return results, service.Receipt{}, m.randomError()
}

// recordingConn is a connection that records what is written to it.
type recordingConn struct {
	net.Conn
	bytes.Buffer
}

func (s *recordingConn) Write(b []byte) (int, error) { return s.Buffer.Write(b) }
func (s *recordingConn) Read([]byte) (int, error)    { return 0, io.EOF }
func (s *recordingConn) RemoteAddr() net.Addr        { return new(net.TCPAddr) }
func (s *recordingConn) LocalAddr() net.Addr         { return new(net.TCPAddr) }

func (s *recordingConn) SetWriteDeadline(time.Time) error { return nil }

// skipReply returns what follows the first reply in b. ok is false if b does not begin with a complete reply.
func skipReply(b []byte) (rest []byte, ok bool) {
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
		rest, ok = skipReply(rest)
	}
	return rest, ok && err == nil
}

// Whatever a client sends and the node returns, each command gets exactly one well-formed reply.
func TestEachCommandGetsExactlyOneReply(t *testing.T) {
	// Commands are built at random from these names, some unsupported, and from these argument words.
	names := append(slices.Sorted(maps.Keys(commands)), "FLUSHALL", "HGET", "x", "")
	words := append(slices.Clone(names), strings.Fields(`blacklist:a bl_b revoked:c session:d blacklist revoked_before:7 1893369600 blacklist:`+jwt+` 0 1 -1 3 2 10 99999999999999999999 EX PX EXAT PXAT NX XX GT LT GET KEEPTTL PERSIST AUTH SETNAME
		GETNAME ID INFO LIST TRACKING ON OFF DOCS COUNT * save USER SESSION CLIENT TENANT ISSUER ISSUED TOKEN SCOPE REASON logout AFTER false`)...)

	// One run in four uses a server that requires a login, for which no credential is valid.
	known, err := access.Parse(nil, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	open := newServer(t, access.Config{}, fakeNode{})
	locked := newServer(t, access.Config{Credentials: known, Now: time.Now}, fakeNode{})

	rapid.Check(t, func(t *rapid.T) {
		out, s := new(recordingConn), []*Server{open, open, open, locked}[rapid.IntRange(0, 3).Draw(t, "server")]
		s.cfg.Checker, s.cfg.Writer = randomNode{t}, randomNode{t}
		c := &conn{server: s, ctx: t.Context(), net: out, backlog: backlog{server: s}}
		c.connCtx, c.sender.Addr = t.Context(), "127.0.0.1:1"

		n := rapid.IntRange(1, 50).Draw(t, "commands")
		for range n {
			args := [][]byte{[]byte(rapid.SampledFrom(names).Draw(t, "name"))}
			for range rapid.IntRange(0, 6).Draw(t, "arguments") {
				args = append(args, []byte(rapid.SampledFrom(words).Draw(t, "argument")))
			}
			c.execute(args)
		}
		if !c.send() || !c.backlog.drain() {
			t.Fatal("send or drain = false, want the replies sent")
		}

		// The output must parse as exactly n replies.
		rest := out.Bytes()
		for i := range n {
			var ok bool
			rest, ok = skipReply(rest)
			if !ok {
				t.Fatalf("got %d replies, want %d: %q", i, n, out)
			}
		}
		if len(rest) > 0 {
			t.Fatalf("got extra replies, want %d: %q", n, out)
		}
	})
}
