package replica

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/cluster/replication"
	"github.com/revokd/revokd/internal/follow"
	"github.com/revokd/revokd/internal/nodepool"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/backoff"
	"github.com/revokd/revokd/internal/shared/wake"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
)

const (
	sampleInterval = 100 * time.Millisecond // at most one token of each kind is sampled per interval
	reportInterval = time.Minute            // how often a report is resent to update its token counts
	reportTimeout  = time.Second
	// maxStreamedReport is the size of the largest report that a node reads. A much larger one would end the session.
	maxStreamedReport = 256 << 10
)

// reporter tells the nodes about the tokens that a replica checks, which they never see. A node uses that to warn when
// a logout matches no token, or would reject the next login too. Claim values are never sent.
type reporter struct {
	sampler revocation.Sampler
	m       *mirror
	stats   *revocation.TokenStats
	version atomic.Uint64 // of stats, which takes long to compute
	wake    wake.Chan     // signaled by tick, at most once in sampleInterval

	mu       sync.Mutex
	called   reportID // the last report that a call has delivered to the current node
	streamed reportID // the last report in the stream
	// streamedAt is when that was sent, and resendAt when it is sent again, by mirror.elapsed.
	streamedAt, resendAt time.Duration
}

// reportID identifies a delivered report by the session at the time, and the version of the statistics.
type reportID struct {
	session replication.PeerID
	version uint64
}

func newReporter(m *mirror) *reporter {
	return &reporter{m: m, stats: revocation.NewTokenStats(), wake: wake.New()}
}

// drainSamples adds the sampled tokens to the statistics.
func (r *reporter) drainSamples() {
	if r.m.now.Load() > 0 { // 0 until the first sync, when the policy becomes known
		s := r.m.snap.Load()
		r.sampler.Drain(r.stats, r.m.Policy(), s.table.UseOf, r.m.clock.Now().UnixMilli())
		runtime.KeepAlive(s)
		r.mu.Lock() // so that the version never falls
		defer r.mu.Unlock()
		r.version.Store(r.stats.Version())
	}
}

func (r *reporter) encode() []byte { return r.stats.ReportAt(r.m.clock.Now().UnixMilli()) }

// due returns the report for the next message of a session, or nil if the node has it.
func (r *reporter) due(session replication.PeerID) []byte {
	id, now := reportID{session, r.version.Load()}, r.m.elapsed.Mono()
	r.mu.Lock()
	defer r.mu.Unlock()
	if id.version == 0 || id == r.streamed && now < r.resendAt {
		return nil
	}

	r.streamed, r.streamedAt, r.resendAt = id, now, now+backoff.Jitter(reportInterval)
	if report := r.encode(); len(report) <= maxStreamedReport {
		return report
	}
	return nil
}

// send describes the sampled tokens to a node, in a call. Unless force is set, it skips a report that the node already
// has. It returns false if a later call may do better. Errors are only logged: without the report the node merely gives
// fewer warnings about writes.
func (r *reporter) send(ctx context.Context, n nodepool.Node, force bool) (done bool) {
	m := r.m
	r.drainSamples()

	// Find out whether the node already has this version.
	id := reportID{version: r.version.Load()}
	if id.version == 0 {
		return true
	}
	var answeredAt time.Duration // the node has read all that was streamed before this time
	m.mu.Lock()
	if s := m.openSessionLocked(); s != nil && s.addr == n.Addr { // only that proves that the node has not restarted
		id.session = s.id
		for _, p := range m.core.NodePeers() {
			answeredAt = p.View
		}
	}
	m.mu.Unlock()
	r.mu.Lock()
	known := r.called == id || r.streamed == id && r.streamedAt < answeredAt
	r.mu.Unlock()
	if known && !force {
		return true
	}

	ctx, cancel := context.WithTimeout(ctx, m.pool.TimeShare(ctx, reportTimeout, 4))
	defer cancel()
	_, err := replicationService(n).Report(ctx, connect.NewRequest(&revokdv1.ReportRequest{Seen: r.encode()}))
	if err != nil {
		m.log.Debug("the node has not taken the report on tokens", "node", n.Addr, "error", err)
	}

	// Remember the report if the node has taken it, or never will.
	done = err == nil || !nodepool.Retriable(err)
	if id.session != 0 && done {
		r.mu.Lock()
		r.called = id
		r.mu.Unlock()
	}
	return done
}

// run keeps the report current, until ctx ends. It also calls a node that does not take reports in the stream. The node
// can then warn about other callers' writes too.
func (r *reporter) run(ctx context.Context) {
	m, retry := r.m, backoff.Exponential{Min: reportTimeout, Max: reportInterval}
	due := m.clock.Mono() + backoff.Jitter(reportInterval)
	var notBefore time.Duration
	for failures := 0; ; {
		select {
		case <-ctx.Done():
			return
		case <-r.wake:
		}
		r.drainSamples()

		addr, now := r.promptOrChoose(), m.clock.Mono()
		switch {
		case addr == "", now < notBefore:
		case !r.send(ctx, m.pool.Node(addr), now >= due):
			notBefore = m.clock.Mono() + retry.Delay(failures)
			failures++
		case now >= due:
			failures, due = 0, now+backoff.Jitter(reportInterval)
		default:
			failures = 0
		}
	}
}

// promptOrChoose has a report with news streamed at once, because the process may end before its next probe. If the
// node takes none in the stream, it returns the address to call.
func (r *reporter) promptOrChoose() (addr string) {
	r.mu.Lock()
	hasNews := r.version.Load() != r.streamed.version
	r.mu.Unlock()

	m := r.m
	m.mu.Lock()
	defer m.mu.Unlock()
	switch s := m.openSessionLocked(); {
	case s == nil:
	case s.takesRequests:
		if hasNews {
			m.promptLocked()
		}
	// A call needs a second connection. Delay it after a failover, when many replicas arrive at the node at once.
	case m.sessions == 1, m.clock.Mono()-m.link.Session().Began > follow.PromptTime:
		return s.addr
	}
	return ""
}
