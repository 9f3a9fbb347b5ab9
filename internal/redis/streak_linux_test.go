package redis

import (
	"context"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/node"
)

const loneSet = "SETEX blacklist:a 10 a\r\n" // a value that is the id needs no file

// rig is one connection. The test stands in for the goroutine that writes.
type rig struct {
	*testing.T
	*Server
	client *net.TCPConn
	served net.Conn
	writes chan func(*node.Receipt, error)
	panics atomic.Bool
	ended  chan struct{}
}

func newRig(t *testing.T) *rig {
	client, s := pair(t)
	r := &rig{T: t, client: client, served: s.(*tcpSocket).Conn, writes: make(chan func(*node.Receipt, error), 1), ended: make(chan struct{})}
	r.Server = New(Config{
		Open: func(_ context.Context, c net.Conn) (net.Conn, Client, error) {
			return c, fake{revoke: func([]Revocation) {}, writes: r.writes}, nil
		},
		Clock: func() (int64, int64) {
			if r.panics.Load() {
				panic("clock")
			}
			return year2000, year2000
		},
		Panicked: func(string, any) {}, Now: time.Now, Logger: hclog.NewNullLogger(),
	})
	return r
}

func (r *rig) start() {
	go func() {
		defer close(r.ended)
		r.answer(r.Context(), r.served)
	}()
	r.Cleanup(func() { r.client.Close(); r.finish() })
}

// finish carries out writes until the goroutine of the connection has ended.
func (r *rig) finish() {
	for limit := time.After(20 * time.Second); ; {
		select {
		case done := <-r.writes:
			done(new(node.Receipt), nil)
		case <-r.ended:
			return
		case <-limit:
			r.Fatal("the connection does not end")
		}
	}
}

func (r *rig) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r *rig) send(text string) {
	r.Helper()
	_, err := io.WriteString(r.client, text)
	r.must(err)
}

func (r *rig) expect(want string) {
	r.Helper()
	got := make([]byte, len(want))
	if _, err := io.ReadFull(r.client, got); err != nil || string(got) != want {
		r.Fatalf("%.80q, %v; want %.80q", got, err, want)
	}
}

// sets has n SETs answered, and returns the end of the write of one more.
func (r *rig) sets(n int) func(*node.Receipt, error) {
	for range n {
		r.send(loneSet)
		(<-r.writes)(new(node.Receipt), nil)
		r.expect(okReply)
	}
	r.send(loneSet)
	return <-r.writes
}

// Whatever follows a SET has its answer after that of the SET, whichever goroutine reads it.
func TestAfterLoneSet(t *testing.T) {
	long := strings.Repeat("x", 3*smallBuffer)
	for name, c := range map[string]struct{ send, want string }{
		"the end":        {"", ""},
		"another one":    {loneSet, okReply},
		"a pipeline":     {loneSet + loneSet + "PING\r\n", okReply + okReply + "+PONG\r\n"},
		"a check":        {"EXISTS bl:b\r\n", ":0\r\n"},
		"a condition":    {"SET bl:b b XX\r\n", "$-1\r\n"},
		"a new value":    {"SET bl:b true\r\n", okReply},
		"a wrong time":   {"SET bl:b b EX soon\r\n", "-" + errInteger + "\r\n"},
		"half a command": {loneSet[:9], ""},
		"a long command": {"ECHO " + long + "\r\n", "$12288\r\n" + long + "\r\n"},
		"no command":     {"*x\r\n", "-ERR Protocol error: invalid multibulk length\r\n"},
	} {
		for by, way := range map[string]struct {
			sets int
			then func(*Server)
		}{
			"handed over": {0, func(*Server) {}},
			"gathered":    {minStreak, (*Server).Gather},
			"released":    {minStreak, (*Server).Release},
			"disk hangs":  {minStreak, func(*Server) {}},
		} {
			t.Run(name+"/"+by, func(t *testing.T) {
				r := newRig(t)
				r.start()
				done := r.sets(way.sets)
				r.send(c.send)
				r.must(r.client.CloseWrite())
				done(new(node.Receipt), nil)
				way.then(r.Server)
				r.finish()
				if got, err := io.ReadAll(r.client); err != nil || string(got) != okReply+c.want {
					t.Errorf("%.80q, %v", got, err)
				}
			})
		}
	}
}

// A connection is held only while another SET is to be expected, and hears short commands again afterwards.
func TestHeld(t *testing.T) {
	for name, c := range map[string]struct {
		sets    int
		receipt node.Receipt
		err     error
		held    int
	}{
		"a streak":    {sets: minStreak, held: 1},
		"too short":   {sets: minStreak - 1},
		"other nodes": {sets: minStreak, receipt: node.Receipt{Confirmed: []string{"a", "b"}}},
		"refused":     {sets: minStreak, err: errNoToken},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.streaks.timer = time.NewTimer(time.Hour) // no tick comes
			r.start()
			r.sets(c.sets)(&c.receipt, c.err)
			if len(r.streaks.held) != c.held {
				t.Errorf("%d are held", len(r.streaks.held))
			}
			r.Release()
			if c.err != nil {
				r.expect("-" + lineOf(c.err) + "\r\n")
			} else {
				r.expect(okReply)
			}
			for range 3 {
				r.send("PING\r\n")
				r.expect("+PONG\r\n")
			}
			if r.sets(0)(new(node.Receipt), nil); len(r.streaks.held) > 0 {
				t.Error("a streak goes on after another command")
			}
		})
	}
}

// gather calls Gather until the held connection has been read.
func (r *rig) gather() {
	for limit := time.Now().Add(20 * time.Second); len(r.streaks.held) > 0; r.Gather() {
		if time.Now().After(limit) {
			r.Fatal("the connection is not read")
		}
	}
}

// Gather itself starts the next write. When the server ends, the command that has arrived is still answered.
func TestGather(t *testing.T) {
	r := newRig(t)
	r.streaks.timer = time.NewTimer(time.Hour) // no tick comes
	r.start()
	r.sets(minStreak)(new(node.Receipt), nil)
	r.send(loneSet)
	if r.gather(); len(r.writes) != 1 {
		t.Fatal("no write has begun")
	}
	(<-r.writes)(new(node.Receipt), nil)
	r.send(loneSet)
	r.ending.Store(true)
	r.gather()
	r.finish()
	r.expect(strings.Repeat(okReply, 3))
}

func TestPanicInStreak(t *testing.T) {
	r := newRig(t)
	r.streaks.timer = time.NewTimer(time.Hour) // no tick comes
	r.start()
	done := r.sets(minStreak)
	r.panics.Store(true)
	r.send(loneSet)
	done(new(node.Receipt), nil)
	r.gather()
	r.finish()
	if got, err := io.ReadAll(r.client); err != nil || string(got) != okReply {
		t.Errorf("%q, %v", got, err)
	}
}

// The system announces the last bytes of a client and its end together. The connection ends all the same.
func TestEndWithLastBytes(t *testing.T) {
	for _, last := range []string{"PING\r\n", "PI", "\r\n", loneSet} {
		for _, reset := range []bool{false, true} {
			r := newRig(t)
			r.send(last)
			if reset {
				r.must(r.client.SetLinger(0))
				r.must(r.client.Close())
			} else {
				r.must(r.client.CloseWrite())
			}
			time.Sleep(5 * time.Millisecond) // lets the runtime use up the announcement
			r.start()
			r.finish()
		}
	}
}

// A client that does not read its answers does not hold up the goroutine that answers others.
func TestSlowReader(t *testing.T) {
	r := newRig(t)
	r.start()
	done := r.sets(0)
	long := &Refusal{Text: strings.Repeat("x", 16<<20)} // more than the buffers of the system hold
	done(new(node.Receipt), long)
	r.send("PING\r\n")
	r.expect("-" + lineOf(long) + "\r\n+PONG\r\n")
}
