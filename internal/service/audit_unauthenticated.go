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

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/audit"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/node"
	"github.com/revokd/revokd/token"
	"golang.org/x/time/rate"
)

// recordForUntrusted is [Writer.record] for an unauthenticated caller. Only orders that changed something are sure to
// get an audit line; the others are counted or rate limited.
func (w *Writer) recordForUntrusted(ctx context.Context, j *job, line func(int, *audit.Event)) error {
	var changes []int
	for i, r := range j.results {
		var e audit.Event
		line(i, &e)
		switch {
		case r.Err == nil && (r.Outcome == node.OutcomeCovered || r.Outcome == node.OutcomeAlreadyExpired):
			w.strangers.count(j.by, r.Outcome.String())
		case r.Err != nil, e.Outcome == "refused", j.by.Caller.Idle && r.Outcome == 0:
			w.recordRefusal(ctx, j.by, &e, cmp.Or(r.Err, j.err))
		default:
			changes = append(changes, i)
		}
	}
	return w.append(ctx, len(changes), func(i int, e *audit.Event) { line(changes[i], e) })
}

// Refused audits a request that was refused before it became an order, subject to the rate limit for such lines.
func (w *Writer) Refused(ctx context.Context, by Call, err error) {
	var e audit.Event
	begin(&e, "access", &by)
	failed(&e, err)
	w.recordRefusal(ctx, &by, &e, err)
}

// Ignored counts a verified provider message that asks for no revocation.
func (w *Writer) Ignored(by Call) { w.strangers.count(&by, "ignored") }

// Run writes a summary of the requests that got no audit line of their own: once a minute, and when ctx ends.
func (w *Writer) Run(ctx context.Context) {
	tick := time.NewTicker(sumEvery)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			w.sumUp(ctx)
		case <-ctx.Done():
			w.sumUp(ctx)
			return
		}
	}
}

// The rate limit for audit lines about refused requests, which could otherwise fill the disk.
const (
	strangersPerSecond = 10
	strangersAtOnce    = 100
)

// sumEvery is the interval between the audit lines that summarize requests.
const sumEvery = time.Minute

type strangers struct {
	lines     *rate.Limiter
	unwritten atomic.Uint64 // refusals that the rate limit has dropped since the last line

	mu   sync.Mutex
	idle map[idleKind]idleSum // counts of requests that changed nothing, since the last summary
}

// idleKind groups the requests that changed nothing. Its strings come only from the program and its configuration, so
// its cardinality is low.
type idleKind struct{ method, issuer, outcome string }

type idleSum struct {
	count uint64
	from  string // the address of all these requests; empty if there are several
}

func (s *strangers) count(by *Call, outcome string) {
	kind, from := idleKind{by.Method, by.Caller.Provider(), outcome}, access.HostOf(by.From)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.idle == nil {
		s.idle = map[idleKind]idleSum{}
	}
	sum := s.idle[kind]
	if sum.count > 0 && sum.from != from {
		from = ""
	}
	s.idle[kind] = idleSum{sum.count + 1, from}
}

// aboutCredentials lists the kinds of refusals that may indicate an attempted break-in.
var aboutCredentials = []string{
	"unauthenticated", "attempts", "plaintext", "network", "signature", "unknown_key", "algorithm", "unsigned",
}

// recordRefusal writes an audit line or, over the rate limit, counts the refusal and logs the count with the next line.
// Half of the limiter's burst is reserved for bad credentials, so that a flood of other refusals cannot hide them.
func (w *Writer) recordRefusal(ctx context.Context, by *Call, line *audit.Event, err error) {
	s := &w.strangers
	if errors.Is(err, token.ErrExpired) {
		s.count(by, "expired")
		return
	}
	credential := slices.Contains(aboutCredentials, line.Error) || errors.Is(err, refusal.ErrRole)
	if !credential && s.lines.Tokens() < strangersAtOnce/2 || !s.lines.Allow() {
		s.unwritten.Add(1)
		return
	}
	w.appendAll(ctx, s.withUnwritten([]audit.Event{*line}))
}

func (s *strangers) withUnwritten(lines []audit.Event) []audit.Event {
	if n := s.unwritten.Swap(0); n > 0 {
		return append(lines, audit.Event{Kind: "access", Outcome: "refused", Count: n})
	}
	return lines
}

// appendAll writes audit lines on a best-effort basis. The audit log counts the lines that it loses.
func (w *Writer) appendAll(ctx context.Context, lines []audit.Event) {
	_ = w.append(ctx, len(lines), func(i int, e *audit.Event) { *e = lines[i] })
}

func (w *Writer) sumUp(ctx context.Context) {
	s := &w.strangers
	s.mu.Lock()
	idle := s.idle
	s.idle = nil
	s.mu.Unlock()
	var lines []audit.Event
	for _, k := range slices.SortedFunc(maps.Keys(idle), func(a, b idleKind) int {
		return cmp.Or(cmp.Compare(a.method, b.method), cmp.Compare(a.issuer, b.issuer), cmp.Compare(a.outcome, b.outcome))
	}) {
		lines = append(lines, audit.Event{
			Kind: "unchanged", Method: k.method, Who: k.issuer, From: idle[k].from, Outcome: k.outcome,
			Count: idle[k].count,
		})
	}
	w.appendAll(ctx, s.withUnwritten(lines))
}
