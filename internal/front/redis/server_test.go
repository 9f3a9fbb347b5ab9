package redis

import (
	"context"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/denylist"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/testkit/leaktest"
	"github.com/revokd/revokd/revocation"
)

func TestMain(m *testing.M) { os.Exit(leaktest.Run(m)) }

// fake is a node on which nothing is revoked.
type fake struct{ revoke func([]service.WriteRequest) }

func (fake) Attached(*service.AttachmentLookup) revocation.Attached { return revocation.Attached{} }
func (fake) Issuers() []string                                      { return nil }
func (fake) Hint(*service.CheckResult) string                       { return "" }
func (fake) Policy() *revocation.Policy                             { return new(revocation.Policy) }

func (fake) Clocks() (wall, guarded int64) { return denylist.Year2000, denylist.Year2000 }

func (fake) Logout(
	context.Context, service.Call, service.LogoutRequest, service.Options,
) (r service.Result, receipt service.Receipt, err error) {
	return r, receipt, nil
}

func (fake) Rotate(context.Context, service.Call, []service.Renewal) ([]service.Rotation, service.Receipt, error) {
	return make([]service.Rotation, 1), service.Receipt{}, nil
}

func (fake) AuditRefusal(context.Context, service.Call, error) {}

func (fake) Check(_ context.Context, q service.CheckRequest) service.CheckResult {
	if q.IDs.JTI == "panic" {
		panic("panic")
	}
	return service.CheckResult{Status: service.Active}
}

func (f fake) Write(
	_ context.Context, _ service.Call, orders []service.WriteRequest, _ service.Options,
) ([]service.Result, service.Receipt, error) {
	f.revoke(orders)
	return make([]service.Result, len(orders)), service.Receipt{}, nil
}

// newServer returns a Server on a stand-in for the service. Without credentials its clients need none.
func newServer(t testing.TB, guard access.Config, node interface {
	Checker
	Writer
},
) *Server {
	t.Helper()
	log := hclog.NewNullLogger()
	host, err := server.New(server.Config{Guard: access.NewGuard(guard), Drain: 20 * time.Second, Logger: log})
	if err != nil {
		t.Fatal(err)
	}
	s, err := New(Config{Server: host, Checker: node, Writer: node, Info: func() Info { return Info{} }, Now: time.Now, Logger: log})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// serve answers with a fake. stop ends the server and returns its error.
func serve(t *testing.T, f fake) (dial func(send string) net.Conn, stop func() error) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := newServer(t, access.Config{}, f)
	ctx, cancel := context.WithCancel(context.Background())
	served := make(chan error, 1)
	go func() { served <- s.Serve(ctx, ln) }()
	dial = func(send string) net.Conn {
		t.Helper()
		c, err := net.Dial("tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		if err := c.SetDeadline(time.Now().Add(20 * time.Second)); err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(c, send); err != nil {
			t.Fatal(err)
		}
		return c
	}
	return dial, func() error { cancel(); return <-served }
}

// At the end of the server the commands that have arrived are answered, and connections without one are closed.
func TestEnd(t *testing.T) {
	writing, finish := make(chan bool), make(chan bool)
	dial, stop := serve(t, fake{revoke: func([]service.WriteRequest) { writing <- true; <-finish }})
	idle, busy := dial("PING\r\n"), dial("SETEX blacklist:a 10 1\r\nSETEX blacklist:b 10 1\r\n")
	if _, err := io.ReadFull(idle, make([]byte, len("+PONG\r\n"))); err != nil {
		t.Fatal(err)
	}
	<-writing
	stopped := make(chan error, 1)
	go func() { stopped <- stop() }()
	if rest, err := io.ReadAll(idle); err != nil || len(rest) > 0 {
		t.Errorf("a connection without a command: %q, %v", rest, err)
	}
	close(finish)
	if answers, err := io.ReadAll(busy); err != nil || string(answers) != "+OK\r\n+OK\r\n" {
		t.Errorf("a connection with commands: %q, %v", answers, err)
	}
	if err := <-stopped; err != nil {
		t.Error(err)
	}
}

// A panic ends its connection and no other one.
func TestPanic(t *testing.T) {
	dial, stop := serve(t, fake{})
	other := dial("")
	if answers, err := io.ReadAll(dial("PING\r\nGET blacklist:panic\r\n")); err != nil || len(answers) > 0 {
		t.Errorf("%q, %v", answers, err)
	}
	if _, err := io.WriteString(other, "GET blacklist:a\r\nQUIT\r\n"); err != nil {
		t.Fatal(err)
	}
	if answers, err := io.ReadAll(other); err != nil || string(answers) != "$-1\r\n+OK\r\n" {
		t.Errorf("%q, %v", answers, err)
	}
	if err := stop(); err != nil {
		t.Error(err)
	}
}

// An answer that is longer than the buffer arrives whole.
func TestLongAnswer(t *testing.T) {
	dial, stop := serve(t, fake{})
	const n = 5000
	answers, err := io.ReadAll(dial("MGET" + strings.Repeat(" bl:a", n) + "\r\nMULTI\r\n" + strings.Repeat("GET bl:a\r\n", n) + "EXEC\r\nQUIT\r\n"))
	want := "*5000\r\n" + strings.Repeat("$-1\r\n", n) + "+OK\r\n" + strings.Repeat("+QUEUED\r\n", n) + "*5000\r\n" + strings.Repeat("$-1\r\n", n) + "+OK\r\n"
	if err != nil || string(answers) != want {
		t.Errorf("%d bytes, want %d: %v", len(answers), len(want), err)
	}
	if err := stop(); err != nil {
		t.Error(err)
	}
}

// What a connection keeps for later has a limit, however it is made up.
func TestKept(t *testing.T) {
	dial, stop := serve(t, fake{})
	for name, test := range map[string]struct{ first, command, want string }{
		"many empty arguments": {"MULTI\r\n", "*10000\r\n$4\r\nMGET\r\n" + strings.Repeat("$0\r\n\r\n", 9999), "-ERR the transaction is too long"},
		"long watched keys":    {"", "WATCH blacklist:" + strings.Repeat("x", 60_000) + "\r\n", "-ERR too many watched keys"},
	} {
		if answers, err := io.ReadAll(dial(test.first + strings.Repeat(test.command, 20) + "QUIT\r\n")); err != nil || !strings.Contains(string(answers), test.want) {
			t.Errorf("%s: %q, %v", name, answers, err)
		}
	}
	if err := stop(); err != nil {
		t.Error(err)
	}
}

// Clients from networks that the node does not serve get little memory.
func TestFromOutside(t *testing.T) {
	s := newServer(t, access.Config{}, fake{})
	for zone, want := range map[access.Zone]bool{access.Usual: true, access.Apps: true, access.Outside: false} {
		if got := (&conn{server: s, identity: identity{sender: access.Sender{Zone: zone}}}).needsNoLogin(); got != want {
			t.Errorf("zone %d: %t", zone, got)
		}
	}
}
