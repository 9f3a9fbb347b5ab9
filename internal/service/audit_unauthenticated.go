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
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/node"
	"github.com/revokd/revokd/token"
)

// auditUntrustedJob is [Writer.auditJob] for an unauthenticated caller. Only write requests that changed something are
// sure to get an audit line; the others are counted or rate limited.
func (w *Writer) auditUntrustedJob(ctx context.Context, j *job, line func(int, *audit.Event)) error {
	var changed []int
	for i, r := range j.results {
		var e audit.Event
		line(i, &e)
		switch {
		case r.Err == nil && (r.Outcome == node.OutcomeCovered || r.Outcome == node.OutcomeAlreadyExpired):
			w.untrusted.count(j.by, r.Outcome.String())
		case r.Err != nil, e.Outcome == "refused", j.by.Caller.Idle && r.Outcome == 0:
			w.auditRateLimited(ctx, j.by, &e, cmp.Or(r.Err, j.err))
		default:
			changed = append(changed, i)
		}
	}
	return w.appendAudit(ctx, len(changed), func(i int, e *audit.Event) { line(changed[i], e) })
}

// Refused audits a request that was refused before it became a write request, subject to the rate limit for such lines.
func (w *Writer) Refused(ctx context.Context, by Call, err error) {
	var e audit.Event
	describeCall(&e, "access", &by)
	describeError(&e, err)
	w.auditRateLimited(ctx, &by, &e, err)
}

// CountIgnored counts a verified provider message that asks for no revocation.
func (w *Writer) CountIgnored(by Call) { w.untrusted.count(&by, "ignored") }

// Run writes a summary of the requests that got no audit line of their own: once a minute, and when ctx ends.
func (w *Writer) Run(ctx context.Context) {
	tick := time.NewTicker(summaryInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			w.writeSummary(ctx)
		case <-ctx.Done():
			w.writeSummary(ctx)
			return
		}
	}
}

// The rate limit for audit lines about refused requests, which could otherwise fill the disk.
const (
	refusalLinesPerSecond = 10
	refusalLinesBurst     = 100
)

// summaryInterval is the interval between the audit lines that summarize requests.
const summaryInterval = time.Minute

// untrustedAudit keeps unauthenticated callers from flooding the audit log. It limits the lines about refusals, and
// counts the requests that changed nothing for a periodic summary.
type untrustedAudit struct {
	lines   *rate.Limiter // limits the lines about refusals
	dropped atomic.Uint64 // refusals that the rate limit has dropped since the last line

	mu        sync.Mutex                      // guards unchanged
	unchanged map[unchangedKey]unchangedCount // counts of requests that changed nothing, since the last summary
}

// unchangedKey groups the requests that changed nothing. Its strings come only from the program and its configuration,
// so its cardinality is low.
type unchangedKey struct{ method, issuer, outcome string }

// unchangedCount counts the requests with one unchangedKey.
type unchangedCount struct {
	count uint64
	from  string // the address of all these requests; empty if there are several
}

// count adds a request that changed nothing to the next summary.
func (s *untrustedAudit) count(by *Call, outcome string) {
	kind := unchangedKey{by.Method, by.Caller.Provider(), outcome}
	from := access.HostOf(by.From)

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.unchanged == nil {
		s.unchanged = map[unchangedKey]unchangedCount{}
	}
	sum := s.unchanged[kind]
	if sum.count > 0 && sum.from != from {
		from = ""
	}
	s.unchanged[kind] = unchangedCount{sum.count + 1, from}
}

// credentialRefusals lists the kinds of refusals that may indicate an attempted break-in.
var credentialRefusals = []string{
	"unauthenticated", "attempts", "plaintext", "network", "signature", "unknown_key", "algorithm", "unsigned",
}

// auditRateLimited writes an audit line or, over the rate limit, counts the refusal and logs the count with the next
// line. Half of the limiter's burst is reserved for bad credentials, so that a flood of other refusals cannot hide
// them.
func (w *Writer) auditRateLimited(ctx context.Context, by *Call, line *audit.Event, err error) {
	s := &w.untrusted
	if errors.Is(err, token.ErrExpired) {
		s.count(by, "expired")
		return
	}

	aboutCredential := slices.Contains(credentialRefusals, line.Error) || errors.Is(err, refusal.ErrRole)
	reserved := !aboutCredential && s.lines.Tokens() < refusalLinesBurst/2
	allowed := !reserved && s.lines.Allow()
	if !allowed {
		s.dropped.Add(1)
		return
	}
	w.auditBestEffort(ctx, s.withDroppedCount([]audit.Event{*line}))
}

// withDroppedCount appends a line with the number of refusals that the rate limit has dropped, if there are any, and
// resets that number.
func (s *untrustedAudit) withDroppedCount(lines []audit.Event) []audit.Event {
	if n := s.dropped.Swap(0); n > 0 {
		return append(lines, audit.Event{Kind: "access", Outcome: "refused", Count: n})
	}
	return lines
}

// auditBestEffort writes audit lines on a best-effort basis. The audit log counts the lines that it loses.
func (w *Writer) auditBestEffort(ctx context.Context, lines []audit.Event) {
	_ = w.appendAudit(ctx, len(lines), func(i int, e *audit.Event) { *e = lines[i] })
}

// writeSummary writes one audit line for each group of requests that changed nothing, and resets the counts.
func (w *Writer) writeSummary(ctx context.Context) {
	s := &w.untrusted
	s.mu.Lock()
	unchanged := s.unchanged
	s.unchanged = nil
	s.mu.Unlock()

	var lines []audit.Event
	for _, k := range slices.SortedFunc(maps.Keys(unchanged), func(a, b unchangedKey) int {
		return cmp.Or(
			cmp.Compare(a.method, b.method), cmp.Compare(a.issuer, b.issuer), cmp.Compare(a.outcome, b.outcome),
		)
	}) {
		lines = append(lines, audit.Event{
			Kind: "unchanged", Method: k.method, Who: k.issuer, From: unchanged[k].from, Outcome: k.outcome,
			Count: unchanged[k].count,
		})
	}
	w.auditBestEffort(ctx, s.withDroppedCount(lines))
}
