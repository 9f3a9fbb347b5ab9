package client

import (
	"context"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/revokd/revokd/internal/shared/view"
	revokdv1 "github.com/revokd/revokd/proto/revokd/v1"
	"github.com/revokd/revokd/proto/revokd/v1/revokdv1connect"
	"github.com/revokd/revokd/revocation"
)

const (
	sampleInterval = 100 * time.Millisecond // at most one token of each kind is sampled per interval
	reportInterval = time.Minute            // how often a report is resent to update its token counts
	reportTimeout  = time.Second
)

// reports holds what the client tells the nodes about the tokens it checks, which the nodes never see. A node uses that
// to warn when a logout matches no token, or would reject the next login too. Claim values are never sent.
type reports struct {
	sampler revocation.Sampler
	seen    *revocation.Seen
	wake    chan struct{} // signaled by tick, at most once in sampleInterval

	mu         sync.Mutex
	lastReport reportID // the last report delivered to the current node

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

// sendReport describes the sampled tokens to the node at addr. Unless force is set, it skips a report that the node
// already has. Errors are only logged: without the report the node merely gives fewer warnings about writes.
func (c *Client) sendReport(ctx context.Context, addr string, force bool) {
	r := &c.reports
	if c.now.Load() > 0 { // 0 until the first sync, when the policy becomes known
		r.sampler.Drain(r.seen, c.data.Load().table.Policy(), c.cfg.clock.Now().UnixMilli())
	}

	// Find out whether the node already has this version.
	state := reportID{version: r.seen.Version()}
	if state.version == 0 || addr == "" {
		return
	}
	c.mu.Lock()
	if c.stream != nil && c.node == addr { // only an open session proves that the node has not restarted
		state.session = c.sessions
	}
	c.mu.Unlock()
	r.mu.Lock()
	known := r.lastReport == state
	r.mu.Unlock()
	if known && !force {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, c.timeShare(ctx, reportTimeout, 4))
	defer cancel()
	service := revokdv1connect.NewReplicationServiceClient(c.http, c.url(addr))
	_, err := service.Report(ctx, connect.NewRequest(&revokdv1.ReportRequest{Seen: r.seen.Report()}))
	if err != nil { // nodes of earlier releases do not have the method
		c.log.Debug("the node has not taken the report on tokens", "node", addr, "error", err)
	}

	// Remember the report if the node has taken it, or never will.
	if state.session != 0 && (err == nil || !retriable(err)) {
		r.mu.Lock()
		r.lastReport = state
		r.mu.Unlock()
	}
}

// runReports sends the current node the claim names of checked tokens, until ctx ends. The node can then warn about
// other callers' writes too.
func (c *Client) runReports(ctx context.Context) {
	due := c.cfg.clock.Mono() + jitter(reportInterval)
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.reports.wake:
		}

		addr, now := "", c.cfg.clock.Mono()
		c.mu.Lock()
		// A report needs a second connection. Delay it after a failover, when many clients arrive at the node at once.
		if c.stream != nil && (c.sessions == 1 || now-c.attempt.began > stableSessionTime) {
			addr = c.node
		}
		c.mu.Unlock()

		c.sendReport(ctx, addr, now >= due)
		if now >= due {
			due = now + jitter(reportInterval)
		}
	}
}
