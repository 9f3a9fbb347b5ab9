//go:build long && nightly

package overload_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"runtime"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	replica "github.com/revokd/revokd/client"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/agentproc"
	"github.com/revokd/revokd/internal/testkit/wait"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
	"github.com/revokd/revokd/test/internal/faultlab"
	"github.com/revokd/revokd/test/internal/harness"
)

// The default size of the loads. The subscribers share the cores with the nodes, so a crowd that is too large for the
// machine starves them.
const (
	loadPerCore = 50
	maxLoad     = 2000 // each subscriber needs 3 MiB
)

// connsPerSubscriber is how many connections a replica keeps open, as docs/reference/node-details.md says: one for
// its replication stream, and one for its reports on the tokens that it checks.
const connsPerSubscriber = 2

// loadRun puts one load after another on a cluster of real nodes.
type loadRun struct {
	*harness.Secured
	users *users
	size  int

	subscribers []*replica.Client
	conns       sync.Map         // each open *throttledConn of the subscribers, with the index of its owner
	peakConns   map[string]int64 // the peak number of connections, by node
	quiet, busy []time.Duration  // the users' p99 before and during each load
}

// TestNightlyLoad: under heavy load, ordinary users see no error, acknowledged revocations are enforced, memory stays
// within docs/operations/sizing.md, and the nodes release their resources afterwards.
//
// REVOKD_LOAD is the size n of the loads (default loadPerCore for each core): n subscribers, n idle connections, n/50
// slow subscribers, a burst of 20n records, and 40n logouts of one account. The subscribers together receive about two
// million records.
func TestNightlyLoad(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(30)) // with thousands of replicas, memory is scarcer than time
	size := harness.FromEnv(t, "REVOKD_LOAD", min(loadPerCore*runtime.GOMAXPROCS(0), maxLoad))
	l := &loadRun{Secured: harness.NewSecured(t, 3), size: size, peakConns: map[string]int64{}}
	l.users = &users{
		T: t, url: l.Nodes[0].Proc.URL, client: func() *http.Client { return harness.HTTPSClient(t, l.Admin) },
	}
	ctx, stop := context.WithCancel(t.Context())
	var using sync.WaitGroup
	l.users.use(ctx, &using)
	defer using.Wait()
	defer stop()

	l.during("nothing", func() {})
	empty := l.footprints()
	l.during("a crowd comes", l.openSubscribers)
	defer l.closeSubscribers()
	idle := l.openIdleConns()
	l.openSecondConns()
	crowded := l.footprints()
	l.during("it is told", func() { l.revokeAndAwait("told") })
	l.during("some of it are slow", l.slow)
	l.awaitFootprint(crowded)
	l.during("it loses its connections", l.cutConnections)
	l.awaitFootprint(crowded)
	l.revokeAndAwait("last")
	idle()
	l.closeSubscribers()
	l.awaitFootprint(empty)

	l.during("a burst", func() { l.burst("burst", 20*l.size) })
	l.during("an account logs out", l.logouts)
	l.awaitFootprint(empty)
	l.awaitMemoryReleased()

	stop()
	using.Wait()
	l.users.report()
	// As in TestHostile, the limit is loose because the load shares the processors with the nodes.
	q, b := median(l.quiet), median(l.busy)
	t.Logf("median p99 of those who are served: quiet %s, under load %s, ratio %.1f", q, b, float64(b)/float64(q))
	if b > max(50*q, time.Second) {
		t.Errorf("p99 under load = %s, want at most 1 s or 50 times the quiet %s", b, q)
	}
}

// during runs a load, and records the users' p99 before and during it.
func (l *loadRun) during(name string, load func()) {
	l.Helper()
	quiet := l.users.window(func() {
		time.Sleep(hostileWindow) // a window
	})
	began := time.Now()
	busy := l.users.window(func() {
		load()
		time.Sleep(hostileWindow - time.Since(began)) // some must have been served
	})

	l.quiet, l.busy = append(l.quiet, quiet), append(l.busy, busy)
	u := l.footprints()
	l.Logf("%s, %.1f s: p99 of those who are served: quiet %s, meanwhile %s; then %d goroutines, %d open files, "+
		"%d MiB of all nodes, %d records",
		name, time.Since(began).Seconds(), quiet.Round(10*time.Microsecond), busy.Round(10*time.Microsecond),
		u.Goroutines, u.Files, u.RSS>>20, u.Records)
}

// footprints returns the total usage of all nodes. It fails the test if one exceeds [faultlab.MemoryLimit].
func (l *loadRun) footprints() (sum faultlab.Footprint) {
	l.Helper()
	for _, n := range l.Nodes {
		u := faultlab.Footprint{
			RSS: harness.RSS(l.T, n.Proc), Records: int64(metric(l.T, n.HTTP, n.Proc.URL, "revokd_records")),
			Goroutines: int64(metric(l.T, n.HTTP, n.Proc.URL, "go_goroutines")),
			Files:      int64(metric(l.T, n.HTTP, n.Proc.URL, "process_open_fds")),
		}
		// net/http keeps what a connection had for up to two minutes after its end.
		l.peakConns[n.Name] = max(l.peakConns[n.Name], int64(metric(l.T, n.HTTP, n.Proc.URL, "revokd_api_connections")))
		if limit := faultlab.MemoryLimit(u.Records, 512<<10*l.peakConns[n.Name]); u.RSS > limit {
			l.Errorf("%s uses %d bytes for %d records and %d connections, want at most %d",
				n.Name, u.RSS, u.Records, l.peakConns[n.Name], limit)
		}
		sum.RSS += u.RSS
		sum.Records += u.Records
		sum.Goroutines += u.Goroutines
		sum.Files += u.Files
	}
	return sum
}

// awaitFootprint waits until the nodes have about as many goroutines and open files as in to. It allows for new journal
// files.
func (l *loadRun) awaitFootprint(to faultlab.Footprint) {
	l.Helper()
	harness.WaitFor(l.T, "goroutines and open files are back", func() error {
		if u := l.footprints(); u.Goroutines > to.Goroutines*21/20+30 || u.Files > to.Files+50 {
			return fmt.Errorf("%d goroutines, %d before; %d open files, %d before",
				u.Goroutines, to.Goroutines, u.Files, to.Files)
		}
		return nil
	})
}

// awaitMemoryReleased waits until the nodes use no more memory than their records need. An idle process collects
// garbage only every two minutes.
func (l *loadRun) awaitMemoryReleased() {
	l.Helper()
	began := time.Now()
	err := wait.Poll(10*harness.Patience, time.Second, func() error {
		var over []string
		for _, n := range l.Nodes {
			used, records := harness.RSS(l.T, n.Proc), int64(metric(l.T, n.HTTP, n.Proc.URL, "revokd_records"))
			if limit := faultlab.MemoryLimit(records, 0); used > limit {
				over = append(over, fmt.Sprintf("%s uses %d bytes for %d records, limit %d",
					n.Name, used, records, limit))
			}
		}
		if len(over) > 0 {
			return fmt.Errorf("%v", over)
		}
		return nil
	})
	if err != nil {
		l.Fatalf("memory is not given back: %v", err)
	}
	l.Logf("the memory of all nodes is back %.0f s after the last load", time.Since(began).Seconds())
}

// throttledConn is the connection of a subscriber.
type throttledConn struct {
	net.Conn
	slow    *atomic.Int64 // the bytes a second that it reads; 0: no limit, -1: nothing
	onClose func()        // called by Close
}

func (c *throttledConn) Read(b []byte) (int, error) {
	for rate := c.slow.Load(); rate != 0; rate = c.slow.Load() {
		time.Sleep(50 * time.Millisecond) // as slow as it is to be
		if rate > 0 {
			return c.Conn.Read(b[:min(len(b), int(rate/20))])
		}
	}
	return c.Conn.Read(b)
}

func (c *throttledConn) Close() error {
	c.onClose()
	return c.Conn.Close()
}

// subscribe opens a replica that reads at the rate in slow. index is its place in l.subscribers, under which its
// connections are tracked in l.conns, or -1 if it has none.
func (l *loadRun) subscribe(ctx context.Context, slow *atomic.Int64, index int) (*replica.Client, error) {
	cfg := replica.Config{TLS: l.Admin, ProbeEvery: 2 * time.Second, MaxStaleness: 10 * time.Second}
	cfg.Dial = func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := (&net.Dialer{Timeout: harness.Patience}).DialContext(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		c := &throttledConn{Conn: conn, slow: slow}
		c.onClose = func() { l.conns.Delete(c) }
		if index >= 0 {
			l.conns.Store(c, index)
		}
		return c, nil
	}
	for _, n := range l.Nodes {
		cfg.Addrs = append(cfg.Addrs, n.Host())
	}

	c, err := replica.Open(ctx, cfg)
	if err != nil {
		return nil, err
	}
	return c, errors.Join(c.Ready(ctx), ctx.Err())
}

// inParallel calls do n times, with up to 64 calls at once.
func inParallel(n int, do func(i int)) {
	var running sync.WaitGroup
	places := make(chan struct{}, 64)
	for i := range n {
		places <- struct{}{}
		running.Go(func() {
			defer func() { <-places }()
			do(i)
		})
	}
	running.Wait()
}

// openSubscribers opens l.size replicas.
func (l *loadRun) openSubscribers() {
	ctx, cancel := context.WithTimeout(l.Context(), 10*harness.Patience)
	defer cancel()
	l.subscribers = make([]*replica.Client, l.size)
	fast := new(atomic.Int64)
	inParallel(l.size, func(i int) {
		c, err := l.subscribe(ctx, fast, i)
		if err != nil {
			l.Errorf("subscriber %d: %v", i, err)
		}
		l.subscribers[i] = c
	})
	if l.Failed() {
		l.FailNow()
	}
}

// openSecondConns has each subscriber check a token, and waits until it has opened the connection for its reports.
// Before that, the nodes have fewer open files and goroutines than a crowd at work needs.
func (l *loadRun) openSecondConns() {
	l.Helper()
	waiting := map[int]bool{}
	for i, c := range l.subscribers {
		harness.Verdict(c, "nobody's")
		waiting[i] = true
	}

	// Each counts once, because a replica closes its idle connections when it begins another session.
	harness.WaitFor(l.T, "each subscriber has opened its second connection", func() error {
		open := map[int]int{}
		for conn, owner := range l.conns.Range {
			i := owner.(int)
			if conn.(*throttledConn).RemoteAddr().String() == l.subscribers[i].Status().Node {
				open[i]++
			}
		}
		maps.DeleteFunc(waiting, func(i int, _ bool) bool { return open[i] >= connsPerSubscriber })
		if len(waiting) > 0 {
			return fmt.Errorf("%d have not", len(waiting))
		}
		return nil
	})
}

// closeSubscribers closes the replicas, and checks that their connections are closed.
func (l *loadRun) closeSubscribers() {
	inParallel(len(l.subscribers), func(i int) {
		if c := l.subscribers[i]; c != nil {
			if err := c.Close(); err != nil {
				l.Error(err)
			}
		}
	})
	l.subscribers = nil
	l.conns.Range(func(any, any) bool {
		l.Error("a connection of a closed client is open")
		return false
	})
}

// openIdleConns opens as many connections as there are subscribers, with a call on each, and returns what closes them.
func (l *loadRun) openIdleConns() (end func()) {
	clients := make([]*http.Client, l.size)
	inParallel(l.size, func(i int) {
		clients[i] = &http.Client{Transport: &http.Transport{TLSClientConfig: l.Admin.Clone(), ForceAttemptHTTP2: true}}
		n := l.Nodes[i%len(l.Nodes)]
		api := revokdv1connect.NewRevocationServiceClient(clients[i], n.Proc.URL)
		if err := harness.ExpectVerdict(l.Context(), api, "nobody's", revokdv1.Verdict_VERDICT_ACTIVE); err != nil {
			l.Errorf("idle connection %d: %v", i, err)
		}
	})
	return func() {
		for _, c := range clients {
			c.CloseIdleConnections()
		}
	}
}

// write writes n revocations in a stream and waits until all are acknowledged by a majority.
func (l *loadRun) write(n int, item func(i int) *revokdv1.RevokeRequest) {
	l.Helper()
	ctx, cancel := context.WithTimeout(l.Context(), 10*harness.Patience)
	defer cancel()
	acked := 0
	for acked < n { // in several streams, so that none reaches its deadline
		s := l.Nodes[1].API.RevokeStream(ctx)
		begin := acked
		var sending sync.WaitGroup
		sending.Go(func() {
			defer func() { _ = s.CloseRequest() }() // Receive says what was wrong
			for i := begin; i < min(n, begin+50_000); {
				req := &revokdv1.RevokeStreamRequest{}
				if i == begin {
					req.Options = &revokdv1.WriteOptions{Ack: revokdv1.AckLevel_ACK_LEVEL_QUORUM}
				}
				for ; i < n && len(req.Items) < 500; i++ {
					req.Items = append(req.Items, item(i))
				}
				if s.Send(req) != nil {
					return
				}
			}
		})

		for {
			res, err := s.Receive()
			if errors.Is(err, io.EOF) {
				break
			}
			if err != nil {
				l.Fatalf("RevokeStream after %d of %d revocations: %v", acked, n, err)
			}
			if res.GetRefused() > 0 {
				l.Fatalf("RevokeStream refuses %v, want all accepted", res.GetErrors())
			}
			acked = begin + int(res.GetAcknowledged())
		}
		_ = s.CloseResponse() // it has ended
		sending.Wait()
	}
}

// burst writes many records.
func (l *loadRun) burst(name string, n int) {
	l.write(n, func(i int) *revokdv1.RevokeRequest { return harness.RevokeByID(fmt.Sprint(name, "-", i)) })
}

// revokeAndAwait revokes a token, and waits until all subscribers reject it.
func (l *loadRun) revokeAndAwait(name string) {
	l.Helper()
	began := time.Now()
	if err := harness.Revoke(l.Context(), l.Nodes[2].API, name, nil); err != nil {
		l.Fatal(err)
	}
	acked := time.Now()
	harness.WaitFor(l.T, "all enforce "+name, func() error {
		left := 0
		for _, c := range l.subscribers {
			if harness.Verdict(c, name) != revocation.Revoked {
				left++
			}
		}
		if left > 0 {
			return fmt.Errorf("%d do not", left)
		}
		return nil
	})
	l.Logf("%s is enforced by all %d subscribers %s after the acknowledgement, which took %s",
		name, len(l.subscribers), time.Since(acked).Round(time.Millisecond), acked.Sub(began).Round(time.Millisecond))
}

// slow adds subscribers that read little or nothing during a burst. They must not delay the others, must stop accepting
// a token whose revocation they have missed, and must catch up afterwards.
func (l *loadRun) slow() {
	ctx, cancel := context.WithTimeout(l.Context(), 10*harness.Patience)
	defer cancel()
	var clients []*replica.Client
	rates := []*atomic.Int64{new(atomic.Int64), new(atomic.Int64)} // of half of them each
	for i := range max(2, l.size/50) {
		c, err := l.subscribe(ctx, rates[i%2], -1)
		if err != nil {
			l.Fatal(err)
		}
		defer func() {
			if err := c.Close(); err != nil {
				l.Error(err)
			}
		}()
		clients = append(clients, c)
	}

	rates[0].Store(-1)
	rates[1].Store(1024)
	l.burst("slow", max(200, 2_000_000/l.size))
	l.revokeAndAwait("beside the slow")

	awaitVerdicts := func(what string, ok func(revocation.Status) bool) {
		harness.WaitFor(l.T, what, func() error {
			for i, c := range clients {
				if s := harness.Verdict(c, "beside the slow"); !ok(s) {
					return fmt.Errorf("subscriber %d says %s", i, s)
				}
			}
			return nil
		})
	}
	awaitVerdicts("who is behind does not call active what was revoked", func(s revocation.Status) bool {
		return s != revocation.Active
	})
	l.footprints()

	for _, r := range rates {
		r.Store(0)
	}
	awaitVerdicts("they are level again", func(s revocation.Status) bool { return s == revocation.Revoked })
}

// cutConnections closes the connections of all subscribers at once, and waits until they have resumed.
func (l *loadRun) cutConnections() {
	sessions := func() (all []uint64) {
		for _, c := range l.subscribers {
			all = append(all, c.Status().Sessions)
		}
		return all
	}
	before := sessions()

	began := time.Now()
	cut := 0
	l.conns.Range(func(c, _ any) bool {
		cut++
		_ = c.(*throttledConn).Conn.Close() // the client notices
		return true
	})
	if cut < l.size {
		l.Errorf("%d connections were cut, want at least %d", cut, l.size)
	}

	harness.WaitFor(l.T, "all have a session again", func() error {
		for i, n := range sessions() {
			if n <= before[i] || l.subscribers[i].Status().Node == "" {
				return fmt.Errorf("subscriber %d has none", i)
			}
		}
		return nil
	})
	l.revokeAndAwait("after the storm")
	resumed := time.Since(began)

	var nodes []*agentproc.Process
	for _, n := range l.Nodes {
		nodes = append(nodes, n.Proc)
	}
	used := harness.CPUTime(nodes...)
	const while = 3 * time.Second
	time.Sleep(while) // the window in which the nodes' CPU time is measured
	l.Logf("%d subscribers have resumed and are level after %.1f s; then all nodes need %.0f %% of a processor",
		l.size, resumed.Seconds(), 100*float64(harness.CPUTime(nodes...)-used)/float64(while))
}

// logouts revokes everything of one account again and again: that is one record at most.
func (l *loadRun) logouts() {
	records := func() int64 {
		return int64(metric(l.T, l.Nodes[1].HTTP, l.Nodes[1].Proc.URL, "revokd_records")) - l.users.revocations()
	}
	before := records()
	began := time.Now()
	n := 40 * l.size
	l.write(n, func(i int) *revokdv1.RevokeRequest {
		return &revokdv1.RevokeRequest{
			Target: &revokdv1.RevokeRequest_Match{
				Match: &revokdv1.Match{Claims: map[string]string{"iss": harness.Issuer, "sub": "victim"}},
			},
			IssuedBefore: timestamppb.New(began.Add(time.Duration(i) * time.Millisecond / 100)),
		}
	})
	took := time.Since(began)

	grown := records() - before
	l.Logf("%d logouts of one account, %.0f a second: %d records more", n, float64(n)/took.Seconds(), grown)
	if grown > 10 { // allows for the users' writes in flight
		l.Errorf("%d logouts of one account have made %d records, want at most 10", n, grown)
	}
}

// revocations returns about how many revocations the users have made.
func (u *users) revocations() int64 {
	u.mu.Lock()
	defer u.mu.Unlock()
	return int64(u.calls / 3)
}
