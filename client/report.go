package client

import (
	"context"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/view"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
)

const (
	sampleInterval = 100 * time.Millisecond // at most one token of each kind is sampled per interval
	reportInterval = time.Minute            // how often a report is resent to update its token counts
	reportTimeout  = time.Second
	// maxStreamedReport is the size of the largest report that a node reads. A much larger one would end the session.
	maxStreamedReport = 256 << 10
)

// reports holds what the client tells the nodes about the tokens it checks, which the nodes never see. A node uses that
// to warn when a logout matches no token, or would reject the next login too. Claim values are never sent.
type reports struct {
	sampler revocation.Sampler
	seen    *revocation.TokenStats
	wake    chan struct{} // signaled by tick, at most once in sampleInterval

	mu         sync.Mutex
	lastReport reportID // the last report that a call has delivered to the current node
	streamed   reportID // the last report in the stream
	// streamedAt is when that was sent, and resendAt when it is sent again, on Client.elapsed.
	streamedAt, resendAt time.Duration

	// The state of the warnings that decide logs. They are not sent to nodes.
	late                 view.LateTokens
	providers            sync.Map  // the issuers, or patterns, that are identity providers
	permanentCauseLogged sync.Once // for the first token that is Unknown for a permanent cause
}

func (r *reports) isProvider(issuer string) bool {
	for pattern := range r.providers.Range {
		if revocation.MatchIssuer(pattern.(string), issuer) {
			return true
		}
	}
	return false
}

// reportID identifies a delivered report: the replication session at the time, and the version of reports.seen.
type reportID struct{ session, version uint64 }

// decide is [Client.Decide]. It also logs what a node would log about the token, because no node may ever see it.
func (c *Client) decide(claims *revocation.Claims, v revocation.Verdict) error {
	switch {
	case v.Status == revocation.Active:
		return nil
	case v.Status == revocation.Revoked && claims != nil:
		c.reports.late.Note(c.cfg.adviceLog, c.data.Load().table.Policy(), claims, v.Rule, c.now.Load())
	case isPermanentCause(v.Cause.String()):
		c.reports.permanentCauseLogged.Do(func() {
			hint := c.data.Load().table.Policy().Hint(claims, v.Cause)
			c.cfg.adviceLog.Warn("tokens cannot be checked", "cause", v.Cause.String(), "hint", hint)
		})
	}
	return c.Decide(v)
}

// drainSamples adds the sampled tokens to the report.
func (c *Client) drainSamples() {
	if r := &c.reports; c.now.Load() > 0 { // 0 until the first sync, when the policy becomes known
		r.sampler.Drain(r.seen, c.data.Load().table.Policy(), c.cfg.clock.Now().UnixMilli())
	}
}

// promptReport has a report with news sent at once, because the process may end before its next probe.
func (c *Client) promptReport() {
	r := &c.reports
	r.mu.Lock()
	known := r.seen.Version() == r.streamed.version
	r.mu.Unlock()
	if !known {
		c.promptNode(func() bool { return !c.stream.takesRequests })
	}
}

// dueReport returns the report for the next message of a session, or nil if the node has it.
func (c *Client) dueReport(session uint64) []byte {
	r := &c.reports
	id, now := reportID{session, r.seen.Version()}, c.elapsed.Mono()
	r.mu.Lock()
	defer r.mu.Unlock()
	if id.version == 0 || id == r.streamed && now < r.resendAt {
		return nil
	}

	r.streamed, r.streamedAt, r.resendAt = id, now, now+jitter(reportInterval)
	if report := r.seen.ReportAt(c.cfg.clock.Now().UnixMilli()); len(report) <= maxStreamedReport {
		return report
	}
	return nil
}

// sendReport describes the sampled tokens to the node at addr, in a call. Unless force is set, it skips a report that
// the node already has. It returns false if a later call may do better. Errors are only logged: without the report the
// node merely gives fewer warnings about writes.
func (c *Client) sendReport(ctx context.Context, addr string, force bool) (done bool) {
	r := &c.reports
	c.drainSamples()

	// Find out whether the node already has this version.
	state := reportID{version: r.seen.Version()}
	if state.version == 0 || addr == "" {
		return true
	}
	var answeredAt time.Duration // the node has read all that was streamed before this time
	c.mu.Lock()
	if c.stream != nil && c.node == addr { // only an open session proves that the node has not restarted
		state.session = c.sessions
		for _, p := range c.core.NodePeers() {
			answeredAt = p.View
		}
	}
	c.mu.Unlock()
	r.mu.Lock()
	known := r.lastReport == state || r.streamed == state && r.streamedAt < answeredAt
	r.mu.Unlock()
	if known && !force {
		return true
	}

	ctx, cancel := context.WithTimeout(ctx, c.timeShare(ctx, reportTimeout, 4))
	defer cancel()
	service := revokdv1connect.NewReplicationServiceClient(c.http, c.url(addr))
	seen := r.seen.ReportAt(c.cfg.clock.Now().UnixMilli())
	_, err := service.Report(ctx, connect.NewRequest(&revokdv1.ReportRequest{Seen: seen}))
	if err != nil {
		c.log.Debug("the node has not taken the report on tokens", "node", addr, "error", err)
	}

	// Remember the report if the node has taken it, or never will.
	done = err == nil || !retriable(err)
	if state.session != 0 && done {
		r.mu.Lock()
		r.lastReport = state
		r.mu.Unlock()
	}
	return done
}

// runReports keeps the report on checked tokens current, until ctx ends. It also calls a node that does not take
// reports in the stream. The node can then warn about other callers' writes too.
func (c *Client) runReports(ctx context.Context) {
	due := c.cfg.clock.Mono() + jitter(reportInterval)
	var notBefore time.Duration
	for failures := 0; ; {
		select {
		case <-ctx.Done():
			return
		case <-c.reports.wake:
		}
		c.drainSamples()
		c.promptReport()

		addr, now := "", c.cfg.clock.Mono()
		c.mu.Lock()
		// A call needs a second connection. Delay it after a failover, when many clients arrive at the node at once.
		if c.stream != nil && !c.stream.takesRequests && (c.sessions == 1 || now-c.attempt.began > stableSessionTime) {
			addr = c.node
		}
		c.mu.Unlock()
		if addr == "" || now < notBefore {
			continue
		}

		if !c.sendReport(ctx, addr, now >= due) {
			notBefore = c.cfg.clock.Mono() + jitter(min(reportTimeout<<min(failures, 16), reportInterval))
			failures++
			continue
		}
		failures = 0
		if now >= due {
			due = now + jitter(reportInterval)
		}
	}
}
