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
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/server"
	"github.com/revokd/revokd/internal/service"
	"github.com/revokd/revokd/internal/testkit/leaktest"
)

func TestMain(m *testing.M) { os.Exit(leaktest.Run(m)) }

// fakeNode is a node on which nothing is revoked.
type fakeNode struct{ onWrite func([]service.WriteRequest) }

func (fakeNode) Attached(*service.AttachmentLookup) revocation.Attached { return revocation.Attached{} }
func (fakeNode) Issuers() []string                                      { return nil }
func (fakeNode) Hint(*service.CheckResult) string                       { return "" }
func (fakeNode) CatchUp(context.Context) bool                           { return true }

func (fakeNode) Clocks() (wall, guarded int64) { return denylist.Year2000, denylist.Year2000 }

func (fakeNode) Logout(
	context.Context, service.Call, service.LogoutRequest, service.Options,
) (r service.Result, receipt service.Receipt, err error) {
	return r, receipt, nil
}

func (fakeNode) Rotate(context.Context, service.Call, []service.Renewal) ([]service.Rotation, service.Receipt, error) {
	return make([]service.Rotation, 1), service.Receipt{}, nil
}

func (fakeNode) AuditRefusal(context.Context, service.Call, error) {}

// Check finds every id active, except that it panics for the jti "panic".
func (fakeNode) Check(_ context.Context, q service.CheckRequest) service.CheckResult {
	if q.IDs.JTI == "panic" {
		panic("panic")
	}
	return service.CheckResult{Status: service.Active}
}

func (f fakeNode) Write(
	_ context.Context, _ service.Call, orders []service.WriteRequest, _ service.Options,
) ([]service.Result, service.Receipt, error) {
	f.onWrite(orders)
	return make([]service.Result, len(orders)), service.Receipt{}, nil
}

// newServer returns a Server that uses a fake node. If guard has no credentials, clients need not log in.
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

// serve starts a server on a fake node. dial connects and sends text. stop ends the server and returns its error.
func serve(t *testing.T, f fakeNode) (dial func(send string) net.Conn, stop func() error) {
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

// At shutdown, the commands that have arrived are answered, and idle connections are closed.
func TestShutdownAnswersReceivedCommands(t *testing.T) {
	writing, finish := make(chan bool), make(chan bool)
	dial, stop := serve(t, fakeNode{onWrite: func([]service.WriteRequest) { writing <- true; <-finish }})
	idle, busy := dial("PING\r\n"), dial("SETEX blacklist:a 10 1\r\nSETEX blacklist:b 10 1\r\n")
	if _, err := io.ReadFull(idle, make([]byte, len("+PONG\r\n"))); err != nil {
		t.Fatal(err)
	}

	// Stop the server while the busy connection's write is in progress.
	<-writing
	stopped := make(chan error, 1)
	go func() { stopped <- stop() }()
	if rest, err := io.ReadAll(idle); err != nil || len(rest) > 0 {
		t.Errorf("the idle connection reads %q, %v, want it closed without a reply", rest, err)
	}

	close(finish)
	if answers, err := io.ReadAll(busy); err != nil || string(answers) != "+OK\r\n+OK\r\n" {
		t.Errorf("the busy connection reads %q, %v, want +OK twice", answers, err)
	}
	if err := <-stopped; err != nil {
		t.Errorf("Serve = %v, want nil", err)
	}
}

// A panic in a command closes its connection, and no other one.
func TestPanicClosesOnlyItsConnection(t *testing.T) {
	dial, stop := serve(t, fakeNode{})
	other := dial("")

	// fakeNode panics when it checks the id "panic". The buffered reply to PING is lost with the connection.
	if answers, err := io.ReadAll(dial("PING\r\nGET blacklist:panic\r\n")); err != nil || len(answers) > 0 {
		t.Errorf("the panicking connection reads %q, %v, want it closed without a reply", answers, err)
	}

	if _, err := io.WriteString(other, "GET blacklist:a\r\nQUIT\r\n"); err != nil {
		t.Fatal(err)
	}
	if answers, err := io.ReadAll(other); err != nil || string(answers) != "$-1\r\n+OK\r\n" {
		t.Errorf("the other connection reads %q, %v, want null and +OK", answers, err)
	}
	if err := stop(); err != nil {
		t.Errorf("Serve = %v, want nil", err)
	}
}

// Replies that exceed the reply buffer arrive whole.
func TestLongReplyArrivesWhole(t *testing.T) {
	dial, stop := serve(t, fakeNode{})

	// Read n missing keys with MGET, and again in a transaction. Each gives an array of n nulls ("$-1").
	const n = 5000
	answers, err := io.ReadAll(dial("MGET" + strings.Repeat(" bl:a", n) + "\r\nMULTI\r\n" +
		strings.Repeat("GET bl:a\r\n", n) + "EXEC\r\nQUIT\r\n"))
	want := "*5000\r\n" + strings.Repeat("$-1\r\n", n) + "+OK\r\n" + strings.Repeat("+QUEUED\r\n", n) + "*5000\r\n" + strings.Repeat("$-1\r\n", n) + "+OK\r\n"
	if err != nil || string(answers) != want {
		t.Errorf("ReadAll = %d bytes, %v, want the %d bytes of all replies", len(answers), err, len(want))
	}
	if err := stop(); err != nil {
		t.Errorf("Serve = %v, want nil", err)
	}
}

// A connection's queued commands and watched keys have size limits. Empty arguments count too.
func TestTransactionAndWatchSizesAreLimited(t *testing.T) {
	dial, stop := serve(t, fakeNode{})

	// Each case sends first once, and then 20 copies of command, which together exceed the limit.
	for name, test := range map[string]struct{ first, command, want string }{
		"many empty arguments": {"MULTI\r\n", "*10000\r\n$4\r\nMGET\r\n" + strings.Repeat("$0\r\n\r\n", 9999), "-ERR the transaction is too long"},
		"long watched keys":    {"", "WATCH blacklist:" + strings.Repeat("x", 60_000) + "\r\n", "-ERR too many watched keys"},
	} {
		if answers, err := io.ReadAll(dial(test.first + strings.Repeat(test.command, 20) + "QUIT\r\n")); err != nil || !strings.Contains(string(answers), test.want) {
			t.Errorf("%s: the replies are %q, %v, want %q among them", name, answers, err, test.want)
		}
	}
	if err := stop(); err != nil {
		t.Errorf("Serve = %v, want nil", err)
	}
}

// Even on a node without credentials, a client from a network that it does not serve counts as unauthenticated, and so
// gets the small input limits.
func TestOutsideClientsCountAsUnauthenticated(t *testing.T) {
	s := newServer(t, access.Config{}, fakeNode{})
	// Usual is loopback, Apps a network that is trusted for applications, and Outside any other network.
	for zone, want := range map[access.Zone]bool{access.Usual: true, access.Apps: true, access.Outside: false} {
		if got := (&conn{server: s, identity: identity{sender: access.Sender{Zone: zone}}}).needsNoLogin(); got != want {
			t.Errorf("needsNoLogin() in zone %d = %t, want %t", zone, got, want)
		}
	}
}
