package service

import (
	"slices"
	"strings"
	"time"

	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/shared/health"
	"github.com/revokd/revokd/internal/token"
)

// A wrong key or an exhausted quota makes all logouts fail, but only their callers see the errors. This file tracks
// those errors, so that the operator learns of the cause too.

// minFailedLogouts is how many logouts must fail in a row before a warning. A few may just have a bad token.
const minFailedLogouts = 5

// After a change of the signing key, the users' tokens look like a visitor's forgeries. What differs is that they keep
// coming, and that none succeeds.
const (
	rejectionBurst = 20               // so many rejections in a row are reported at once, for burstTime
	burstTime      = 10 * time.Minute // less than the alert waits, so that one burst raises none
	rejectionTTL   = 24 * time.Hour   // how long rejections are remembered, for a site with few logouts
)

// Conditions is a [health.Source] for the audit log, and for the causes that show only in refused writes.
func (w *Writer) Conditions(l *health.List) {
	l.AddIf(w.Ready() != nil, health.AuditFailed.New())
	l.AddIf(w.cfg.AuditFailOpen && w.cfg.Audit != nil && w.cfg.Audit.Failed() != nil, health.AuditLosesLines.New())

	count, kind := w.limitRefusals.Get(time.Now())
	l.AddIf(count > 0, health.LogoutsLimit.New(kind).For(w.logoutRemedy(kind)))
	if kind, ok := keepsFailing(&w.rejectedSinceGood, time.Now()); ok {
		l.Add(health.LogoutsRejected.New(kind).For(w.logoutRemedy(kind)))
	}

	count, kind = w.failedLogouts.Get(time.Now())
	if count >= minFailedLogouts {
		l.Add(health.LogoutsRefused.New(kind).For(w.logoutRemedy(kind)))
		return
	}

	// Rejected tokens show a fault only if the same settings have never passed one. Otherwise they may be a visitor's.
	count, kind = w.rejectedTokens.Get(time.Now())
	passed := func(k token.KeyState) bool { return k.Verified && (k.Accepted || kind != "audience" && kind != "type") }
	switch {
	case count < minFailedLogouts:
	case slices.ContainsFunc(w.checker.verifier.Keys(), passed), w.seenMarkedLogout():
		l.Add(health.ForeignTokens.New(kind).For(w.logoutRemedy(kind)))
	default:
		l.Add(health.LogoutsRefused.New(kind).For(w.logoutRemedy(kind)))
	}
}

// keepsFailing reports whether the refusals in s are many and recent, or have gone on for longer than a burst. kind is
// that of the last one.
func keepsFailing(s *health.Streak, now time.Time) (kind string, ok bool) {
	count, kind := s.Get(now)
	first, last := s.Times(now)
	return kind, count >= rejectionBurst && now.Sub(last) < burstTime ||
		count >= minFailedLogouts && last.Sub(first) > burstTime
}

// trackLimitRefusal records the outcome of a write. Only success counts, and the refusals that last until records
// expire: for a quota, or for too many combinations of claim names ([revocation.Shape]).
func (w *Writer) trackLimitRefusal(err error) {
	if err == nil {
		w.limitRefusals.End()
	} else if kind := refusal.Of(err).Kind; kind == "quota" || kind == "shapes" {
		w.limitRefusals.Add(kind, time.Now())
	}
}

// trackLogout records the outcome of a logout.
func (w *Writer) trackLogout(plan *logoutPlan, byCommand bool, err error) {
	noKey := w.checker.Keyless()
	if noKey && plan.keyErr != nil {
		w.recordMarkedLogout(byCommand) // even if the logout's other token has failed it
	}

	switch r := refusal.Of(err); {
	case err == nil && plan.keyErr != nil && !noKey:
		// The node's keys have failed here too, so this must not hide that they fail other callers.
		w.failedLogouts.End()
	case err == nil:
		w.failedLogouts.End()
		w.rejectedTokens.End()
		// A logout by id needs no key, so it outweighs only a few rejections.
		if count, _ := w.rejectedSinceGood.Get(time.Now()); !plan.byUserID || count < rejectionBurst {
			w.rejectedSinceGood.End()
		}
	case logoutRemedies[r.Kind] == "", r.Kind == "missing" && r.Field == "who.user",
		r.Cause == nil && (r.Field == "token" || r.Field == "refresh_token"):
		// No setting helps, for example if a visitor who was not logged in logs out.
	case r.BadInput() && slices.Contains(tokenRejections, r.Kind):
		w.rejectedTokens.Add(r.Kind, time.Now())
		w.rejectedSinceGood.Add(r.Kind, time.Now())
	default:
		w.failedLogouts.Add(r.Kind, time.Now())
	}
}

// recordMarkedLogout records that a node without a key has got a logout whose token is marked as verified. The verifier
// saves that, and other nodes learn it, as for a key that has verified a token. But an operator's command shows nothing
// about the applications, and must not silence the alert for good.
func (w *Writer) recordMarkedLogout(byCommand bool) {
	w.worksWithoutKeys.Store(true)
	if !byCommand {
		w.checker.verifier.LearnVerified(func([]string) []string { return []string{token.KeylessProofID} })
	}
}

// seenMarkedLogout reports whether the node has no key, and knows that logouts work without one.
func (w *Writer) seenMarkedLogout() bool {
	return w.worksWithoutKeys.Load() ||
		w.checker.Keyless() && len(w.checker.verifier.WhichVerified([]string{token.KeylessProofID})) > 0
}

// tokenRejections are the kinds of refusals that a foreign token and a wrong setting have in common.
var tokenRejections = strings.Fields("signature algorithm unknown_key keys_unavailable unknown_issuer audience type")

// logoutRemedy returns advice for a kind of refusal.
func (w *Writer) logoutRemedy(kind string) string {
	if kind == "unknown_issuer" && w.checker.Keyless() {
		return "have the application mark the token as verified, or replace --no-issuer by a key"
	}
	return logoutRemedies[kind]
}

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
