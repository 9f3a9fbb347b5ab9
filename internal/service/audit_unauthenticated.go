package service

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/audit"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/token"
)

// auditUntrustedJob audits the job of an unauthenticated caller; line fills in the audit line of the i-th write
// request. Only requests that changed something are sure to get a line. Refused ones are rate limited, and the others
// are counted for the next summary.
func (w *Writer) auditUntrustedJob(ctx context.Context, j *job, line func(int, *audit.Event)) error {
	var changed []int
	for i, r := range j.results {
		var e audit.Event
		line(i, &e)
		switch {
		case r.Err == nil && (r.Outcome == node.OutcomeCovered || r.Outcome == node.OutcomeAlreadyExpired):
			w.auditThrottle.countUnchanged(j.by, r.Outcome.String())
		case r.Err != nil, e.Outcome == "refused", j.by.Caller.Idle && r.Outcome == 0:
			w.auditRateLimited(ctx, j.by, &e, cmp.Or(r.Err, j.err))
		default:
			changed = append(changed, i)
		}
	}
	return w.appendAudit(ctx, len(changed), func(i int, e *audit.Event) { line(changed[i], e) })
}

// AuditRefusal audits a call that was refused before it became a write request, for example for a wrong credential.
// Such lines are rate limited.
func (w *Writer) AuditRefusal(ctx context.Context, by Call, err error) {
	var e audit.Event
	describeCall(&e, "access", &by)
	describeError(&e, err)
	w.auditRateLimited(ctx, &by, &e, err)
}

// CountIgnored counts a verified message of an identity provider that asks for no revocation. The count appears in the
// next summary in the audit log.
func (w *Writer) CountIgnored(by Call) { w.auditThrottle.countUnchanged(&by, "ignored") }

// RunAuditSummaries writes a summary to the audit log of the requests that got no line of their own: once a minute, and
// when ctx ends.
func (w *Writer) RunAuditSummaries(ctx context.Context) {
	tick := time.NewTicker(auditSummaryInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			w.writeAuditSummary(ctx)
		case <-ctx.Done():
			w.writeAuditSummary(ctx)
			return
		}
	}
}

// The rate limit for audit lines about refused requests, which could otherwise fill the disk.
const (
	refusalLinesPerSecond = 10
	refusalLinesBurst     = 100
)

// auditSummaryInterval is the interval between the audit lines that summarize requests.
const auditSummaryInterval = time.Minute

// untrustedAuditThrottle keeps unauthenticated callers from flooding the audit log. It limits the lines about refusals,
// and counts the requests that changed nothing for a periodic summary.
type untrustedAuditThrottle struct {
	refusalLimiter  *rate.Limiter // limits the lines about refusals
	droppedRefusals atomic.Uint64 // refusals that the rate limit has dropped since the last line

	mu              sync.Mutex                      // guards unchangedCounts
	unchangedCounts map[unchangedKey]unchangedCount // counts of requests that changed nothing, since the last summary
}

// unchangedKey groups the requests that changed nothing, for one line of the summary. Its strings come only from the
// program and its configuration, so a caller cannot create ever more groups.
type unchangedKey struct{ method, issuer, outcome string }

// unchangedCount counts the requests with one unchangedKey.
type unchangedCount struct {
	count      uint64
	callerHost string // the address of all these requests; empty if there are several
}

// countUnchanged adds a request that changed nothing to the next summary.
func (s *untrustedAuditThrottle) countUnchanged(by *Call, outcome string) {
	key := unchangedKey{by.Method, by.Caller.Provider(), outcome}
	from := access.HostOf(by.From)

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.unchangedCounts == nil {
		s.unchangedCounts = map[unchangedKey]unchangedCount{}
	}
	sum := s.unchangedCounts[key]
	if sum.count > 0 && sum.callerHost != from {
		from = ""
	}
	s.unchangedCounts[key] = unchangedCount{sum.count + 1, from}
}

// credentialRefusalKinds lists the kinds of refusals that may indicate an attempted break-in.
var credentialRefusalKinds = []string{
	"unauthenticated", "attempts", "plaintext", "network", "signature", "unknown_key", "algorithm", "unsigned",
}

// auditRateLimited writes an audit line or, over the rate limit, counts the refusal and logs the count with the next
// line. Half of the limiter's burst is reserved for bad credentials, so that a flood of other refusals cannot hide
// them.
func (w *Writer) auditRateLimited(ctx context.Context, by *Call, line *audit.Event, err error) {
	s := &w.auditThrottle
	if errors.Is(err, token.ErrExpired) {
		s.countUnchanged(by, "expired")
		return
	}

	aboutCredential := slices.Contains(credentialRefusalKinds, line.Error) || errors.Is(err, refusal.ErrRole)
	reserved := !aboutCredential && s.refusalLimiter.Tokens() < refusalLinesBurst/2
	allowed := !reserved && s.refusalLimiter.Allow()
	if !allowed {
		s.droppedRefusals.Add(1)
		return
	}
	w.auditBestEffort(ctx, s.withDroppedCount([]audit.Event{*line}))
}

// withDroppedCount appends a line with the number of refusals that the rate limit has dropped, if there are any, and
// resets that number.
func (s *untrustedAuditThrottle) withDroppedCount(lines []audit.Event) []audit.Event {
	if n := s.droppedRefusals.Swap(0); n > 0 {
		return append(lines, audit.Event{Kind: "access", Outcome: "refused", Count: n})
	}
	return lines
}

// auditBestEffort writes audit lines and ignores a failure. The audit log itself counts the lines that it loses.
func (w *Writer) auditBestEffort(ctx context.Context, lines []audit.Event) {
	_ = w.appendAudit(ctx, len(lines), func(i int, e *audit.Event) { *e = lines[i] })
}

// writeAuditSummary writes one audit line for each group of requests that changed nothing, and resets the counts.
func (w *Writer) writeAuditSummary(ctx context.Context) {
	s := &w.auditThrottle
	s.mu.Lock()
	unchanged := s.unchangedCounts
	s.unchangedCounts = nil
	s.mu.Unlock()

	var lines []audit.Event
	for _, k := range slices.SortedFunc(maps.Keys(unchanged), func(a, b unchangedKey) int {
		return cmp.Or(
			cmp.Compare(a.method, b.method), cmp.Compare(a.issuer, b.issuer), cmp.Compare(a.outcome, b.outcome),
		)
	}) {
		lines = append(lines, audit.Event{
			Kind: "unchanged", Method: k.method, Who: k.issuer, From: unchanged[k].callerHost, Outcome: k.outcome,
			Count: unchanged[k].count,
		})
	}
	w.auditBestEffort(ctx, s.withDroppedCount(lines))
}
