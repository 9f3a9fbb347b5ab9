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

// A wrong key or an exhausted quota makes all logouts fail, but only their callers see the errors. This file tracks
// those errors, so that the operator learns of the cause too.

// Warnings returns a message for each cause that makes logouts fail, with its remedy, followed by [Checker.Warnings].
// It leaves out the causes that already make the node not ready.
func (w *Writer) Warnings() (list []string) {
	causes := w.logoutObstacles()
	for _, cause := range slices.Sorted(maps.Keys(causes)) {
		if causes[cause] != "" {
			list = append(list, "logouts fail: "+causes[cause])
		}
	}
	return append(list, w.checker.Warnings()...)
}

// Collect implements [meter.Collector]. It exports the causes of [Writer.Warnings].
func (w *Writer) Collect(p *meter.Page) {
	for cause, message := range w.logoutObstacles() {
		p.Gauge("revokd_logouts_failing", "1 while logouts fail for this cause; /readyz has the remedy.",
			float64(min(len(message), 1)), "cause", cause)
	}
}

// logoutObstacles maps each possible cause of failing logouts to a message, which is empty if the cause does not apply
// now. To the causes that the node knows, it adds two that show only in recently refused requests.
func (w *Writer) logoutObstacles() map[string]string {
	causes := w.node.Obstacles()
	causes["limit"] = w.limitRefusals.describe("the last write was", 1)
	causes["refused"] = w.failedLogouts.describe("the last logouts were", minFailedLogouts)
	return causes
}

// trackLimitRefusal records the outcome of a write for [Writer.Warnings]. Only success counts, and the refusals that
// last until records expire: for a quota, or for too many combinations of claim names ([revocation.Shape]).
func (w *Writer) trackLimitRefusal(err error) {
	if err == nil || errors.Is(err, node.ErrQuota) || errors.Is(err, revocation.ErrShapes) ||
		errors.Is(err, revocation.ErrWriterShapes) {
		w.limitRefusals.record(err)
	}
}

// refusalStreak counts the refusals since the last success. It holds nil if there are none.
type refusalStreak struct{ state atomic.Pointer[streakState] }

// streakState is the immutable state of a refusalStreak.
type streakState struct {
	count         int
	kind          string    // the kind of the last refusal
	lastRefusedAt time.Time // the time of the last refusal
}

// record ends the streak if err is nil, and extends it if err is a refusal that a setting can remedy. Concurrent
// refusals may count as one.
func (s *refusalStreak) record(err error) {
	last := s.state.Load()
	if err == nil {
		if last != nil {
			s.state.Store(nil)
		}
		return
	}

	r := refusal.Of(err)
	if logoutRemedies[r.Kind] == "" || r.Kind == "missing" && (r.Field == "token" || r.Field == "who.user") {
		return // no setting helps, for example if a visitor who was not logged in logs out
	}

	next := &streakState{1, r.Kind, time.Now()}
	if last != nil && time.Since(last.lastRefusedAt) < streakTTL {
		next.count += last.count
	}
	s.state.Store(next)
}

// describe returns the cause and the remedy of a recent streak of at least minCount refusals, or "". subject begins the
// message, as in "the last write was".
func (s *refusalStreak) describe(subject string, minCount int) string {
	r := s.state.Load()
	if r == nil || r.count < minCount || time.Since(r.lastRefusedAt) >= streakTTL {
		return ""
	}
	return fmt.Sprintf("%s refused with %s: %s", subject, r.kind, logoutRemedies[r.kind])
}

const (
	// minFailedLogouts is how many logouts must fail in a row before a warning. A few may just have a bad token.
	minFailedLogouts = 5
	// streakTTL is how long a streak lasts after its last refusal. Callers may have moved to another node, and then no
	// success would end it.
	streakTTL = 10 * time.Minute
)

// logoutRemedies maps a kind of refusal to advice on the settings that help. Other kinds cause no warning.
var logoutRemedies = map[string]string{
	"signature": keyRemedy, "algorithm": keyRemedy, "unknown_key": keyRemedy, "keys_unavailable": keyRemedy,
	"unknown_issuer": "check --issuer or --issuers", "audience": "check the audiences in --issuers",
	"type": "check the token types in --issuers", "void": claimRemedy, "missing": claimRemedy,
	"action": rightsRemedy, "grant": rightsRemedy, "not_allowed": rightsRemedy,
	"lockout": iatRemedy, "next_login": iatRemedy,
	"quota":  "raise --issuer-records, or records in --credentials",
	"shapes": "revoke by fewer combinations of claim names; each is freed when its revocations expire",
}

const (
	// Advice that several entries of logoutRemedies share.
	keyRemedy    = "check --jwt-secret-file, --jwks-url or --issuers"
	claimRemedy  = "check --user-claim and --session-claim"
	rightsRemedy = "check the caller's actions and grants in --credentials, and --user-claim"
	iatRemedy    = "add iat to the tokens, or correct --token-lifetime"
)
