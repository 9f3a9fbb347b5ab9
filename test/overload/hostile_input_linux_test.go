//go:build long

package overload_test

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/internal/testkit/wait"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
	"github.com/revokd/revokd/test/internal/harness"
)

// hostileWindow is the minimum length of an attack. The quiet window before it is half as long.
const hostileWindow = time.Second

// attacker is the source address of the bad input. The node tells it from ordinary users by that address.
const attacker = "127.0.0.2"

// TestHostile sends bad input without credentials to the ports of a node, with and without TLS. Ordinary users see no
// error meanwhile, memory stays within docs/operations/sizing.md, and no goroutine or descriptor leaks.
func TestHostile(t *testing.T) {
	t.Run("plain", func(t *testing.T) {
		p, _ := harness.NewNode(t, "").Start(t)
		adm := revokdv1connect.NewClusterServiceClient(harness.H2C(t), p.URL)
		res, err := adm.Members(t.Context(), connect.NewRequest(&revokdv1.MembersRequest{}))
		if err != nil {
			t.Fatal(err)
		}
		runAttacks(t, &target{proc: p, gossip: res.Msg.GetMembers()[0].GetGossipAddr()},
			func() *http.Client { return harness.H2C(t) })
	})
	t.Run("tls", func(t *testing.T) {
		s := harness.NewSecured(t, 1)
		n := s.Nodes[0]
		runAttacks(t, &target{
			proc: n.Proc, gossip: n.Gossip,
			tls: &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2", "http/1.1"}}, // the test's own node
		}, func() *http.Client { return harness.HTTPSClient(t, s.Admin) })
	})
}

// runAttacks runs each attack in turn. client returns a new HTTP client for an ordinary user.
func runAttacks(t *testing.T, g *target, client func() *http.Client) {
	g.addr = g.proc.URL[strings.Index(g.proc.URL, "://")+3:]
	u := &users{T: t, url: g.proc.URL, client: client}
	u.call(u.api(client()), 0) // warms the node up
	monitor := client()
	settled := func() (goroutines, fds float64) {
		return metric(t, monitor, g.proc.URL, "go_goroutines"), metric(t, monitor, g.proc.URL, "process_open_fds")
	}
	goroutines, fds := settled()
	quietRSS := harness.RSS(t, g.proc)

	ctx, stop := context.WithCancel(t.Context())
	var using sync.WaitGroup
	u.use(ctx, &using)
	peak := new(atomic.Int64)
	using.Go(func() {
		for ctx.Err() == nil {
			peak.Store(max(peak.Load(), harness.RSS(t, g.proc)))
			time.Sleep(20 * time.Millisecond) // often enough to see memory that a collection takes away again
		}
	})

	var quiet, attacked []time.Duration
	for _, a := range attacks {
		if a.tls && g.tls == nil {
			continue
		}
		before := u.window(func() { time.Sleep(hostileWindow / 2) }) // the window without an attack, to compare with
		attack, end := context.WithCancel(ctx)
		var running sync.WaitGroup
		g.done.Store(0)
		for range a.workers {
			running.Go(func() {
				for attack.Err() == nil {
					a.run(attack, g)
				}
			})
		}
		during := u.window(func() {
			time.Sleep(hostileWindow) // the window under attack
			// A busy machine needs longer to reach the minimum. Missing it is reported below.
			_ = wait.Poll(harness.Patience, 10*time.Millisecond, func() error {
				if int(g.done.Load()) < a.least {
					return errors.New("too few so far")
				}
				return nil
			})
		})
		end()
		running.Wait()

		quiet, attacked = append(quiet, before), append(attacked, during)
		t.Logf("%-22s %8d times; p99 of those who are served: quiet %8s, attacked %8s; memory at most %3d MiB",
			a.name, g.done.Load(), before.Round(10*time.Microsecond), during.Round(10*time.Microsecond),
			peak.Load()>>20)
		if int(g.done.Load()) < a.least {
			t.Errorf("%s: only %d times, want %d: this was no attack", a.name, g.done.Load(), a.least)
		}
	}
	stop()
	using.Wait()
	u.report()

	// docs/operations/sizing.md allows 64 MiB for requests in flight, and more for each connection that sends. All
	// attacks together must fit into the 64 MiB.
	if bound := quietRSS + 64<<20; peak.Load() > bound {
		t.Errorf("peak memory = %d MiB, want at most %d MiB", peak.Load()>>20, bound>>20)
	}
	if n := metric(t, monitor, g.proc.URL, "revokd_api_connections_evicted_total"); n == 0 {
		t.Error("revokd_api_connections_evicted_total = 0, want some connections evicted")
	}

	// The attacks share the processors with the node, so the limit is loose. It catches only a node that lets an
	// attacker block other users.
	q, a := median(quiet), median(attacked)
	t.Logf("median p99: quiet %s, attacked %s, ratio %.1f", q, a, float64(a)/float64(q))
	if a > max(50*q, time.Second) {
		t.Errorf("p99 under attack = %s, want at most 1 s or 50 times the quiet %s", a, q)
	}

	harness.WaitFor(t, "goroutines and descriptors are back", func() error {
		g, f := settled()
		if g > goroutines+10 || f > fds+5 { // connections of this test that are kept
			return fmt.Errorf("%v goroutines, before %v; %v descriptors, before %v", g, goroutines, f, fds)
		}
		return nil
	})
	if n := metric(t, monitor, g.proc.URL, "revokd_api_panics_total"); n != 0 {
		t.Errorf("revokd_api_panics_total = %v, want 0:\n%s", n, g.proc.Stderr())
	}
	if n := strings.Count(g.proc.Stderr(), "\n"); n > 2000+u.revoked {
		t.Errorf("the node has logged %d lines, want at most %d", n, 2000+u.revoked)
	}
}

func median(d []time.Duration) time.Duration {
	d = slices.Sorted(slices.Values(d))
	return d[len(d)/2]
}

// users are the ordinary clients of a node. It records their latencies and errors.
type users struct {
	*testing.T
	url     string
	client  func() *http.Client
	revoked int // the number of their revocations; set by report

	mu       sync.Mutex
	took     []time.Duration // in this window
	calls    int
	newcomer int
	errs     []error
}

func (u *users) api(c *http.Client) revokdv1connect.RevocationServiceClient {
	return revokdv1connect.NewRevocationServiceClient(c, u.url)
}

// call checks a token, revokes it, and checks it again.
func (u *users) call(api revokdv1connect.RevocationServiceClient, i int) {
	jti := fmt.Sprint("user-", i)
	for _, do := range []func() error{
		func() error { return harness.ExpectVerdict(u.Context(), api, jti, revokdv1.Verdict_VERDICT_ACTIVE) },
		func() error { return harness.Revoke(u.Context(), api, jti, nil) },
		func() error { return harness.ExpectVerdict(u.Context(), api, jti, revokdv1.Verdict_VERDICT_REVOKED) },
	} {
		began := time.Now()
		err := do()
		u.note(time.Since(began), err)
	}
}

func (u *users) note(took time.Duration, err error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.calls++
	u.took = append(u.took, took)
	if err != nil {
		u.errs = append(u.errs, fmt.Errorf("after %s: %w", took, err))
	}
}

// use starts two users with persistent connections, and one who connects anew for each check.
func (u *users) use(ctx context.Context, using *sync.WaitGroup) {
	var next atomic.Int64
	for range 2 {
		using.Go(func() {
			api := u.api(u.client())
			for ctx.Err() == nil {
				u.call(api, int(next.Add(1)))
				time.Sleep(2 * time.Millisecond) // they are not the load
			}
		})
	}
	using.Go(func() {
		for ctx.Err() == nil {
			c := u.client()
			err := harness.ExpectVerdict(u.Context(), u.api(c), "nobody's", revokdv1.Verdict_VERDICT_ACTIVE)
			c.CloseIdleConnections()
			u.mu.Lock()
			u.newcomer++
			if err != nil {
				u.errs = append(u.errs, fmt.Errorf("newcomer: %w", err))
			}
			u.mu.Unlock()
			time.Sleep(50 * time.Millisecond) // keeps their load light
		}
	})
}

// window returns the p99 latency of the calls that end while open runs.
func (u *users) window(open func()) time.Duration {
	u.mu.Lock()
	u.took = nil
	u.mu.Unlock()
	open()
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.took) == 0 {
		u.Error("nobody was served in a whole window")
		return hostileWindow
	}
	slices.Sort(u.took)
	return u.took[len(u.took)*99/100]
}

func (u *users) report() {
	u.Helper()
	u.Logf("users made %d calls and came anew %d times, %d errors", u.calls, u.newcomer, len(u.errs))
	for _, err := range u.errs[:min(5, len(u.errs))] {
		u.Errorf("a call of an ordinary user: %v, want success", err)
	}
	u.revoked = u.calls / 3
}

// target is the node under test.
type target struct {
	proc   *agentproc.Process
	addr   string // of the API
	gossip string
	tls    *tls.Config  // nil: none
	done   atomic.Int64 // the connections, frames or packets of the current attack
}

// attack is one kind of bad input. Each of its workers calls run in a loop.
type attack struct {
	name    string
	workers int
	least   int  // the count that target.done must reach for the attack to be valid
	tls     bool // only for a node with TLS
	run     func(ctx context.Context, g *target)
}

var attacks = []attack{
	{name: "garbage", workers: 4, least: 20, run: func(ctx context.Context, g *target) {
		g.raw(ctx, g.addr, func(c net.Conn) { writeAndDrain(c, harness.RandomBytes(4096)) })
	}},
	{name: "garbage in TLS", workers: 4, least: 10, tls: true, run: func(ctx context.Context, g *target) {
		g.open(ctx, func(c net.Conn) { writeAndDrain(c, harness.RandomBytes(4096)) })
	}},
	{name: "large headers", workers: 4, least: 4, run: func(ctx context.Context, g *target) {
		g.open(ctx, func(c net.Conn) {
			writeAndDrain(c, fmt.Appendf(nil, "GET /healthz HTTP/1.1\r\nHost: localhost\r\nX: %s\r\n\r\n",
				strings.Repeat("x", 1<<20)))
		})
	}},
	{name: "large bodies", workers: 4, least: 4, run: func(ctx context.Context, g *target) {
		g.open(ctx, func(c net.Conn) {
			_, _ = io.WriteString(c,
				"POST /revokd.v1.RevocationService/Check HTTP/1.1\r\nHost: localhost\r\n"+
					"Content-Type: application/json\r\nTransfer-Encoding: chunked\r\n\r\n")
			chunk := append(fmt.Appendf(nil, "%x\r\n", 64<<10), append(bytes.Repeat([]byte{' '}, 64<<10), "\r\n"...)...)
			for ctx.Err() == nil {
				if _, err := c.Write(chunk); err != nil {
					return
				}
			}
		})
	}},
	{name: "slow headers", workers: 200, least: 200, run: func(ctx context.Context, g *target) {
		g.open(ctx, func(c net.Conn) {
			for _, b := range []byte("GET / HTTP/1.1\r\nHost: localhost\r\nX-Slow: " + strings.Repeat("x", 1000)) {
				if _, err := c.Write([]byte{b}); err != nil || !pause(ctx, 100*time.Millisecond) {
					return
				}
			}
		})
	}},
	{name: "slow bodies", workers: 200, least: 200, run: func(ctx context.Context, g *target) {
		g.open(ctx, func(c net.Conn) {
			_, _ = io.WriteString(c,
				"POST /revokd.v1.RevocationService/Check HTTP/1.1\r\nHost: localhost\r\n"+
					"Content-Type: application/json\r\nContent-Length: 1000000\r\n\r\n")
			for {
				if _, err := c.Write([]byte{' '}); err != nil || !pause(ctx, 100*time.Millisecond) {
					return
				}
			}
		})
	}},
	{name: "half of a handshake", workers: 300, least: 300, run: func(ctx context.Context, g *target) {
		g.raw(ctx, g.addr, func(c net.Conn) {
			begin := []byte(http2.ClientPreface[:20])
			if g.tls != nil {
				// The beginning of a ClientHello of 512 bytes.
				begin = append([]byte{22, 3, 1, 2, 0, 1, 0, 1, 252, 3, 3}, harness.RandomBytes(100)...)
			}
			_, _ = c.Write(begin)
			pause(ctx, hostileWindow)
		})
	}},
	{name: "2 000 connections/s", workers: 4, least: 1200, run: func(ctx context.Context, g *target) {
		var open []net.Conn
		defer func() {
			for _, c := range open {
				_ = c.Close()
			}
		}()
		pace(ctx, 500, func() error {
			if c, err := g.dial(ctx, "tcp", g.addr); err == nil {
				open = append(open, c)
				g.done.Add(1)
			}
			return nil
		})
	}},
	{name: "rapid reset", workers: 2, least: 1000, run: func(ctx context.Context, g *target) {
		g.h2(ctx, func(f *http2.Framer, next func() uint32) error {
			id := next()
			headers := http2.HeadersFrameParam{
				StreamID: id, BlockFragment: request(g.addr), EndHeaders: true, EndStream: true,
			}
			return errors.Join(f.WriteHeaders(headers), f.WriteRSTStream(id, http2.ErrCodeCancel))
		})
	}},
	{name: "CONTINUATION flood", workers: 2, least: 500, run: func(ctx context.Context, g *target) {
		var id uint32
		g.h2(ctx, func(f *http2.Framer, next func() uint32) error {
			if id == 0 {
				id = next()
				return f.WriteHeaders(http2.HeadersFrameParam{StreamID: id, BlockFragment: request(g.addr)})
			}
			return f.WriteContinuation(id, false, literal)
		})
	}},
	{name: "PING flood", workers: 2, least: 1000, run: func(ctx context.Context, g *target) {
		g.h2(ctx, func(f *http2.Framer, _ func() uint32) error { return f.WritePing(false, [8]byte{1}) })
	}},
	{name: "SETTINGS flood", workers: 2, least: 1000, run: func(ctx context.Context, g *target) {
		g.h2(ctx, func(f *http2.Framer, _ func() uint32) error { return f.WriteSettings() })
	}},
	{name: "empty frames", workers: 2, least: 500, run: func(ctx context.Context, g *target) {
		var id uint32
		g.h2(ctx, func(f *http2.Framer, next func() uint32) error {
			if id == 0 {
				id = next()
				return f.WriteHeaders(http2.HeadersFrameParam{
					StreamID: id, BlockFragment: post(g.addr), EndHeaders: true,
				})
			}
			return errors.Join(f.WriteData(id, false, nil), f.WriteWindowUpdate(id, 1),
				f.WritePriority(id, http2.PriorityParam{Weight: 1}))
		})
	}},
	{name: "frames of 16 MiB", workers: 4, least: 4, run: func(ctx context.Context, g *target) {
		g.open(ctx, func(c net.Conn) {
			b := append([]byte(http2.ClientPreface), 0, 0, 0, 4, 0, 0, 0, 0, 0)
			writeAndDrain(c, append(append(b, 0xff, 0xff, 0xff, 0, 0, 0, 0, 0, 1), make([]byte, 1<<20)...))
		})
	}},
	{name: "gossip: packets", workers: 2, least: 1000, run: func(ctx context.Context, g *target) {
		c, err := g.dial(ctx, "udp", g.gossip)
		if err != nil {
			return
		}
		defer c.Close()
		pace(ctx, 5000, func() error {
			_, _ = c.Write(harness.RandomBytes(1 + int(harness.RandomBytes(1)[0])*5)) // packets may be lost
			g.done.Add(1)
			return nil
		})
	}},
	{name: "gossip: streams", workers: 200, least: 200, run: func(ctx context.Context, g *target) {
		g.raw(ctx, g.gossip, func(c net.Conn) {
			// A label or a sealed message that says that it is large, and then nothing.
			b := append([]byte{10}, binary.BigEndian.AppendUint32(nil, 0x7fffffff)...)
			_, _ = c.Write(append(b, harness.RandomBytes(100)...))
			_ = c.SetReadDeadline(time.Now().Add(hostileWindow))
			_, _ = io.Copy(io.Discard, c)
		})
	}},
}

// literal is a field of 1 KiB in HPACK that is not indexed.
var literal = append([]byte{0, 1, 'x', 0x7f, 0x81, 7}, bytes.Repeat([]byte{'y'}, 1024)...)

// request is the header block of a request that needs no credentials.
func request(addr string) []byte { return block("GET", "/healthz", addr) }

func post(addr string) []byte {
	return block("POST", "/"+"grpc.health.v1.Health/Check", addr, "content-type", "application/grpc", "te", "trailers")
}

func block(method, path, addr string, more ...string) []byte {
	var b bytes.Buffer
	e := hpack.NewEncoder(&b)
	fields := append([]string{":method", method, ":scheme", "http", ":path", path, ":authority", addr}, more...)
	for f := range slices.Chunk(fields, 2) {
		_ = e.WriteField(hpack.HeaderField{Name: f[0], Value: f[1], Sensitive: true}) // into memory
	}
	return b.Bytes()
}

func (g *target) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	d := net.Dialer{Timeout: time.Second, LocalAddr: &net.TCPAddr{IP: net.ParseIP(attacker)}}
	if network == "udp" {
		d.LocalAddr = &net.UDPAddr{IP: net.ParseIP(attacker)}
	}
	return d.DialContext(ctx, network, addr)
}

// raw calls do with a TCP connection to addr, which times out when ctx ends.
func (g *target) raw(ctx context.Context, addr string, do func(net.Conn)) {
	c, err := g.dial(ctx, "tcp", addr)
	if err != nil {
		pause(ctx, time.Millisecond)
		return
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { _ = c.SetDeadline(time.Now()) })()
	g.done.Add(1)
	do(c)
}

// open is like raw for the API's port, with TLS if the node uses it.
func (g *target) open(ctx context.Context, do func(net.Conn)) { g.openAs(ctx, "http/1.1", do) }

func (g *target) openAs(ctx context.Context, protocol string, do func(net.Conn)) {
	g.raw(ctx, g.addr, func(c net.Conn) {
		if g.tls != nil {
			cfg := g.tls.Clone()
			cfg.NextProtos = []string{protocol}
			t := tls.Client(c, cfg)
			if t.HandshakeContext(ctx) != nil {
				return
			}
			c = t
		}
		do(c)
	})
}

// h2 calls step 5 000 times a second to send HTTP/2 frames, until a write fails. next returns a new stream id.
func (g *target) h2(ctx context.Context, step func(f *http2.Framer, next func() uint32) error) {
	g.openAs(ctx, "h2", func(c net.Conn) {
		g.done.Add(-1) // steps are counted
		go func() { _, _ = io.Copy(io.Discard, c) }()
		var b bytes.Buffer
		b.WriteString(http2.ClientPreface)
		f := http2.NewFramer(&b, nil)
		_ = f.WriteSettings() // into memory
		id := uint32(1)
		next := func() uint32 { id += 2; return id - 2 }
		pace(ctx, 5000, func() error {
			if err := step(f, next); err != nil {
				return err
			}
			g.done.Add(1)
			_, err := b.WriteTo(c)
			return err
		})
	})
}

// writeAndDrain writes b, and waits up to 200 ms for the node to close the connection.
func writeAndDrain(c net.Conn, b []byte) {
	_ = c.SetDeadline(time.Now().Add(200 * time.Millisecond))
	_, _ = c.Write(b) // it may be refused in the middle
	_, _ = io.Copy(io.Discard, c)
}

// pace calls do rate times a second, until ctx ends or do fails.
func pace(ctx context.Context, rate int, do func() error) {
	began := time.Now()
	for n := 0; ctx.Err() == nil; {
		due := int(time.Since(began).Seconds() * float64(rate))
		for ; n < due; n++ {
			if do() != nil {
				return
			}
		}
		pause(ctx, 2*time.Millisecond)
	}
}

// pause waits and reports whether ctx has not ended.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

// metric returns a metric without labels of a node.
func metric(t *testing.T, client *http.Client, url, name string) float64 {
	t.Helper()
	res, err := client.Get(url + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	text, err := io.ReadAll(res.Body)
	if err = cmp.Or(err, res.Body.Close()); err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		if value, ok := strings.CutPrefix(line, name+" "); ok {
			v, err := strconv.ParseFloat(strings.TrimSpace(value), 64)
			if err != nil {
				t.Fatal(err)
			}
			return v
		}
	}
	t.Fatalf("no metric %s", name)
	return 0
}
