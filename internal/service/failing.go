package service

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/revokd/revokd/internal/meter"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/node"
	"github.com/revokd/revokd/revocation"
)

// A wrong key or an exhausted quota makes all logouts fail, but shows only in the answers to them. So the writer
// watches those.

// Warnings says why logouts fail, and what helps. It leaves out the causes that the readiness shows, and includes
// [Checker.Warnings].
func (w *Writer) Warnings() (list []string) {
	found := w.obstacles()
	for _, cause := range slices.Sorted(maps.Keys(found)) {
		if found[cause] != "" {
			list = append(list, "logouts fail: "+found[cause])
		}
	}
	return append(list, w.checker.Warnings()...)
}

// Collect implements [meter.Collector]. It exports the causes of [Writer.Warnings].
func (w *Writer) Collect(p *meter.Page) {
	for cause, message := range w.obstacles() {
		p.Gauge("revokd_logouts_failing", "1 while logouts fail for this cause; /readyz has the remedy.",
			float64(min(len(message), 1)), "cause", cause)
	}
}

// obstacles is [node.Node.Obstacles] with the causes that only refused requests reveal.
func (w *Writer) obstacles() map[string]string {
	found := w.node.Obstacles()
	found["limit"] = w.overLimit.describe("the last write was", 1)
	found["refused"] = w.failedLogouts.describe("the last logouts were", manyLogouts)
	return found
}

// noteWrite watches the results of all kinds of writes for the limits that stop a writer until records expire.
func (w *Writer) noteWrite(err error) {
	if err == nil || errors.Is(err, node.ErrQuota) || errors.Is(err, revocation.ErrShapes) ||
		errors.Is(err, revocation.ErrWriterShapes) {
		w.overLimit.note(err)
	}
}

// streak counts the refusals since the last success.
type streak struct{ last atomic.Pointer[refusals] }

type refusals struct {
	count int
	kind  string
	at    time.Time
}

// note records the result of a request. Concurrent refusals may count as one.
func (s *streak) note(err error) {
	last := s.last.Load()
	if err == nil {
		if last != nil {
			s.last.Store(nil)
		}
		return
	}
	r := refusal.Of(err)
	if remedies[r.Kind] == "" || r.Kind == "missing" && (r.Field == "token" || r.Field == "who.user") {
		return // no setting helps, as when a visitor logs out who was not logged in
	}
	next := &refusals{1, r.Kind, time.Now()}
	if last != nil && time.Since(last.at) < streakShown {
		next.count += last.count
	}
	s.last.Store(next)
}

// describe returns the cause and the remedy of a recent streak of this length or more, or "".
func (s *streak) describe(what string, least int) string {
	r := s.last.Load()
	if r == nil || r.count < least || time.Since(r.at) >= streakShown {
		return ""
	}
	return fmt.Sprintf("%s refused with %s: %s", what, r.kind, remedies[r.kind])
}

const (
	manyLogouts = 5                // a few may fail for the token alone
	streakShown = 10 * time.Minute // callers may have moved to another node, so no success would end the streak
)

// remedies has the settings that help, by the kind of refusal.
var remedies = map[string]string{
	"signature": keySettings, "algorithm": keySettings, "unknown_key": keySettings, "keys_unavailable": keySettings,
	"unknown_issuer": "check --issuer or --issuers", "audience": "check the audiences in --issuers",
	"type": "check the token types in --issuers", "void": claimSettings, "missing": claimSettings,
	"action": rightsSettings, "grant": rightsSettings, "not_allowed": rightsSettings,
	"lockout": iatSettings, "next_login": iatSettings,
	"quota":  "raise --issuer-records, or records in --credentials",
	"shapes": "revoke by fewer combinations of claim names; each is freed when its revocations expire",
}

const (
	keySettings    = "check --jwt-secret-file, --jwks-url or --issuers"
	claimSettings  = "check --user-claim and --session-claim"
	rightsSettings = "check the caller's actions and grants in --credentials, and --user-claim"
	iatSettings    = "add iat to the tokens, or correct --token-lifetime"
)
