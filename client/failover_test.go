package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/shared/clock"
	"github.com/revokd/revokd/internal/shared/view"
	"github.com/revokd/revokd/node"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/revocation"
)

func waitFor(t *testing.T, c *Client, what string, ok func() bool) {
	t.Helper()
	for end := time.Now().Add(30 * time.Second); !ok(); time.Sleep(time.Millisecond) { // between polls
		if time.Now().After(end) {
			t.Fatalf("never: %s: %+v", what, c.Status())
		}
	}
}

// network gives one node several addresses, each of which can freeze or be down.
type network struct {
	to           string
	frozen, down sync.Map // by address
}

func (n *network) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	if _, down := n.down.Load(addr); down {
		return nil, errors.New("connection refused")
	}
	c, err := new(net.Dialer).DialContext(ctx, network, n.to)
	if err != nil {
		return nil, err
	}
	return faultyConn{c, n, addr}, nil
}

type faultyConn struct {
	net.Conn
	network *network
	addr    string
}

func (l faultyConn) Read(b []byte) (int, error) {
	for {
		n, err := l.Conn.Read(b)
		if _, frozen := l.network.frozen.Load(l.addr); !frozen || err != nil {
			return n, err
		}
	}
}

func (l faultyConn) Write(b []byte) (int, error) {
	if _, frozen := l.network.frozen.Load(l.addr); frozen {
		return len(b), nil
	}
	return l.Conn.Write(b)
}

var threeNodes = []string{"127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"}

// A write returns when the replica has it, so the session must leave a frozen node too.
func TestWriteLeavesFrozenNode(t *testing.T) {
	t.Parallel()
	n := &network{to: newServer(t, "127.0.0.1:0").addr}
	c := openReady(t, Config{Addrs: threeNodes, Dial: n.dial})
	first := c.Status().Node
	n.frozen.Store(first, true)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
	defer cancel()
	if _, err := c.RevokeSubject(ctx, "i", "alice"); err != nil || c.Status().Node == first {
		t.Fatalf("%v: %+v", err, c.Status())
	}
	wantStatus(t, c, "t", revocation.Revoked)
}

// A silent address holds up a periodic survey, so the other nodes' answers are old when it ends.
func TestSurveyDoesNotUndoFailover(t *testing.T) {
	t.Parallel()
	n := &network{to: newServer(t, "127.0.0.1:0").addr}
	c := openReady(t, Config{Addrs: threeNodes, Dial: n.dial})
	order := c.rankedAddresses()
	locked := func(f func() bool) func() bool {
		return func() bool {
			c.mu.Lock()
			defer c.mu.Unlock()
			return f()
		}
	}
	n.frozen.Store(order[2], true)
	waitFor(t, c, "a survey", locked(func() bool { c.failover.balanceAt = 0; return c.failover.surveying }))
	for i := range 10 {
		if i == 9 { // the writes before have given the current node time to answer the survey
			n.frozen.Store(order[0], true)
		}
		if _, err := c.RevokeSubject(t.Context(), "i", fmt.Sprint("user", i)); err != nil {
			t.Fatalf("RevokeSubject: %v", err)
		}
	}
	waitFor(t, c, "the end of the survey", locked(func() bool { return !c.failover.surveying }))
	if locked(func() bool { return c.target == order[0] || c.attempt != nil && c.attempt.addr == order[0] })() {
		t.Error("the client has returned to the frozen node")
	}
}

// A stale replica does not wait for the end of a periodic survey.
func TestStalenessEndsSurvey(t *testing.T) {
	c, _, _, _ := clientOnLeastPreferredNode(t)
	survey, stop := context.WithCancel(t.Context())
	defer stop()
	c.failover.surveying, c.failover.stopPeriodic = true, stop
	c.planSurvey(0)
	if survey.Err() == nil {
		t.Error("the survey goes on")
	}
}

// The node that took a write may stop before it has delivered it, and the next address may be silent.
func TestWriteLeavesSilentAddressAgain(t *testing.T) {
	t.Parallel()
	c, _, took, _ := clientOnLeastPreferredNode(t)
	ctx, cancel := context.WithCancel(t.Context())
	var waiting sync.WaitGroup
	defer waiting.Wait()
	defer cancel()
	missing := Receipt{positions: []*revokdv1.Position{{Origin: 1, Number: 1}}}
	waiting.Go(func() { _ = c.awaitWrite(ctx, missing, took) }) // no node delivers it
	for _, what := range []string{"the first switch", "the second switch"} {
		waitFor(t, c, what, func() bool {
			c.mu.Lock()
			defer c.mu.Unlock()
			switched := c.target == took
			c.target = ""
			return switched
		})
	}
}

// A node that reaches no other one answers, but its view is of no use.
func TestClientLeavesLonelyNode(t *testing.T) {
	t.Parallel()
	lonely := newServerWith(t, "127.0.0.1:0", node.Config{Key: testKey, Cluster: &node.ClusterConfig{}})
	healthy := newServer(t, "127.0.0.1:0")
	healthy.revoke(t, denyOldTokens(t, 0, 1)...)
	var reachable atomic.Bool
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		if addr == healthy.addr && !reachable.Load() {
			return nil, errors.New("connection refused")
		}
		return new(net.Dialer).DialContext(ctx, network, addr)
	}
	c, err := Open(t.Context(), Config{Addrs: []string{lonely.addr, healthy.addr}, Dial: dial, MaxStaleness: time.Second})
	if err != nil {
		t.Fatalf("Open: %v", err)
	}
	defer c.Close()
	waitFor(t, c, "on the lonely node", func() bool { return c.Status().Node == lonely.addr })
	wantStatus(t, c, "old0", revocation.Unknown)
	reachable.Store(true)
	waitFor(t, c, "on the healthy node", func() bool { return c.Status().Node == healthy.addr && c.canAnswer() })
	wantStatus(t, c, "old0", revocation.Revoked)
}

// A client finds the last healthy node, and returns to the one that it prefers when that is back.
func TestClientReturns(t *testing.T) {
	t.Parallel()
	n := &network{to: newServer(t, "127.0.0.1:0").addr}
	c := openReady(t, Config{Addrs: threeNodes, Dial: n.dial, MaxStaleness: 300 * time.Millisecond})
	order := c.rankedAddresses()
	n.down.Store(order[1], true)
	n.frozen.Store(order[0], true)
	waitFor(t, c, "on the healthy node", func() bool { return c.Status().Node == order[2] && c.canAnswer() })

	n = &network{to: n.to}
	n.down.Store(threeNodes[0], true)
	n.down.Store(threeNodes[1], true)
	var all []*Client
	for range 20 {
		all = append(all, openReady(t, Config{Addrs: threeNodes, Dial: n.dial, firstBalanceInterval: 20 * time.Millisecond}))
	}
	n.down.Clear()
	waitFor(t, all[0], "spread out", func() bool {
		for _, c := range all {
			if node := c.Status().Node; node != "" && node != threeNodes[2] {
				return true
			}
		}
		return false
	})
}

// clientOnLeastPreferredNode returns a client that takes itself to be on node a, and prefers b to c to a.
func clientOnLeastPreferredNode(t *testing.T) (c *Client, a, b, other string) {
	c = unopenedClient(t, Config{})
	c.cfg.Addrs = threeNodes
	order := c.rankedAddresses()
	c.attempt = &connAttempt{addr: order[2], cancel: func() {}}
	if err := c.initPlaceholder(); err != nil {
		t.Fatalf("initPlaceholder: %v", err)
	}
	return c, order[2], order[0], order[1]
}

func TestRescue(t *testing.T) {
	const s, none = time.Second, view.Oldest
	for _, test := range []struct {
		name string
		ages [3]time.Duration // the node in use, the preferred one, the third
		want int              // 0: the client stays
	}{
		{"cut off", [3]time.Duration{4 * s, 2 * s, 0}, 1},
		{"not ready, or frozen", [3]time.Duration{none, s, s}, 1},
		{"two are cut off", [3]time.Duration{4 * s, 4 * s, s}, 2},
		{"the client is only behind", [3]time.Duration{2 * s, 0, 0}, 0},
		{"no majority anywhere", [3]time.Duration{20 * s, 19 * s, 21 * s}, 0},
		{"nothing answers", [3]time.Duration{none, none, none}, 0},
		{"a stale node is better than none", [3]time.Duration{none, none, 20 * s}, 2},
	} {
		c, a, b, other := clientOnLeastPreferredNode(t)
		c.failOver([]surveyReport{{addr: a, age: test.ages[0]}, {addr: b, age: test.ages[1]}, {addr: other, age: test.ages[2]}}, 0)
		if want := []string{"", b, other}[test.want]; c.target != want {
			t.Errorf("%s: goes to %q, want %q", test.name, c.target, want)
		}
	}
}

func TestBalance(t *testing.T) {
	const ms = time.Millisecond
	for _, test := range []struct {
		name  string
		rtts  [3]time.Duration // the node in use, the preferred one, the third
		stale bool             // the preferred one
		want  int
	}{
		{"one network", [3]time.Duration{ms / 10, 2 * ms, ms}, false, 1},
		{"in the own region", [3]time.Duration{ms, 30 * ms, 80 * ms}, false, 0},
		{"in another region", [3]time.Duration{80 * ms, 30 * ms, ms}, false, 2},
		{"all far away", [3]time.Duration{80 * ms, 100 * ms, 90 * ms}, false, 1},
		{"near, but cut off", [3]time.Duration{30 * ms, ms, 80 * ms}, true, 0},
	} {
		c, a, b, other := clientOnLeastPreferredNode(t)
		reports := []surveyReport{{addr: a, rtt: test.rtts[0]}, {addr: b, rtt: test.rtts[1]}, {addr: other, rtt: test.rtts[2]}}
		if test.stale {
			reports[1].age = time.Minute
		}
		c.rebalance(reports)
		if c.target != []string{"", b, other}[test.want] {
			t.Errorf("%s: goes to %q", test.name, c.target)
		}
	}
}

// Clients spread evenly without knowing of each other.
func TestPreferencesDiffer(t *testing.T) {
	count := map[string]int{}
	for range 900 {
		_, _, preferred, _ := clientOnLeastPreferredNode(t)
		count[preferred]++
	}
	for _, addr := range threeNodes {
		if count[addr] < 200 {
			t.Errorf("%v", count)
		}
	}
}

// Only a majority can say that the cluster has begun again.
func TestRecovered(t *testing.T) {
	for _, test := range []struct {
		name            string
		before, earlier []string
		want            bool
	}{
		{"a stray node", []string{"n1", "n2", "n3"}, []string{"n1"}, false},
		{"two of three", []string{"n1", "n2", "n3"}, []string{"n1", "n2"}, true},
		{"the only voter", []string{"n1"}, []string{"n1"}, true},
		{"a stranger", []string{"n1"}, []string{"n2"}, false},
		{"other names", []string{"n1", "n2", "n3"}, []string{"m1", "m2"}, true},
	} {
		c, _, _, _ := clientOnLeastPreferredNode(t)
		c.core.Step(c.clockNow(), replication.SetVoters{Voters: replication.Voters{Number: 9, Hash: 9, Names: test.before}})
		for i, name := range test.earlier {
			c.failover.outdated[threeNodes[i]] = outdatedNode{name: name}
		}
		if got := c.clusterRecovered(len(threeNodes)); got != test.want {
			t.Errorf("%s: %t", test.name, got)
		}
	}
}

// logBuffer keeps the lines of a log.
type logBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *logBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(b)
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

func (l *logBuffer) logger() hclog.Logger  { return hclog.New(&hclog.LoggerOptions{Output: l}) }
func (l *logBuffer) count(text string) int { return strings.Count(l.String(), text) }

// A client that knows a later list of voters follows a recovered cluster, and keeps what the cluster has lost.
func TestFollowsRecoveredCluster(t *testing.T) {
	t.Parallel()
	s := newServer(t, "127.0.0.1:0")
	var log logBuffer
	var away atomic.Bool
	n := &network{to: s.addr}
	after := &network{to: newServer(t, "127.0.0.1:0").addr}
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		if away.Load() {
			return after.dial(ctx, network, addr)
		}
		return n.dial(ctx, network, addr)
	}
	c := openReady(t, Config{Addrs: threeNodes, Dial: dial, MaxStaleness: 300 * time.Millisecond, Logger: log.logger()})
	if _, err := c.Revoke(t.Context(), Match{"iss": "i", "jti": "lost"}); err != nil {
		t.Fatalf("Revoke: %v", err)
	}
	away.Store(true)
	s.stop()
	c.mu.Lock()
	later := replication.Voters{Number: 1 << 40, Hash: 99, Names: []string{"n1", "n2", "n3"}}
	_ = c.step(replication.SetVoters{Voters: later})
	c.mu.Unlock()
	waitFor(t, c, "follows again", func() bool {
		return log.count("begun again") == 1 && c.Check(aliceClaims(t, "good")).Status == revocation.Active
	})
	wantStatus(t, c, "lost", revocation.Revoked)
}

// The log has one line when checks become Unknown, and one when they recover.
func TestUnknownIsLogged(t *testing.T) {
	t.Parallel()
	s := newServer(t, "127.0.0.1:0")
	var log logBuffer
	clk := &shiftedWallClock{Clock: clock.System()}
	c := openReady(t, Config{Addrs: []string{s.addr}, MaxBackoff: time.Millisecond, MinBackoff: time.Millisecond, Logger: log.logger(), clock: clk})
	s.stop()
	waitFor(t, c, "no session", func() bool { return c.Status().Node == "" })
	c.logStatus()
	clk.offset.Store(int64(time.Minute))
	const unknown, again = "checks are answered Unknown", "real answers again"
	waitFor(t, c, "logged", func() bool { return log.count(unknown) > 0 })
	c.logStatus()
	newServer(t, s.addr)
	waitFor(t, c, "recovered", func() bool { return log.count(again) > 0 })
	c.logStatus()
	if log.count(unknown) != 1 || log.count(again) != 1 || log.count(fmt.Sprint("no node can be reached: ", s.addr)) != 1 {
		t.Error(&log)
	}
}
