package service

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/meter"
	"github.com/revokd/revokd/internal/shared/view"
	"github.com/revokd/revokd/node"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/token"
)

// Checker answers questions. It is also the collector of revokd_checks_total.
type Checker struct {
	*meter.CounterVec
	counters [NoToken]*meter.Counter // for the statuses without a cause

	// Sampled is called for each check of a real token, so that a sidecar can pass samples on to a node, which learns
	// from them which claims tokens have. It may be nil, and must be set before any check.
	Sampled func(Sample)
	// UserClaim returns the claim that names the users of an issuer, in place of the verifier's setting. Its result may
	// change only with the replica's policy, because cached tokens keep their user until then. It may be nil, and must
	// be set before any check.
	UserClaim func(issuer string) (claim string, known bool)

	replica  Replica
	node     *node.Node // nil in a gateway or sidecar, where [Checker.Explain] is not available
	verifier *token.Verifier
	log      hclog.Logger
	loggedAt atomic.Int64 // when logHint last logged, Unix milliseconds
	late     view.LateTokens
}

// NewChecker returns a Checker. Hints on how to avoid Unknown verdicts go to log, because a gateway cannot show them.
func NewChecker(r Replica, v *token.Verifier, log hclog.Logger) *Checker {
	c := &Checker{replica: r, verifier: v, log: log, CounterVec: meter.NewCounterVec("revokd_checks_total",
		"Checks over all protocols, by verdict and the cause of unknown.", "verdict", "cause")}
	if on, ok := r.(*nodeReplica); ok {
		c.node = on.Node
	}
	for s := range NoToken {
		c.counters[s] = c.WithLabelValues(s.String(), "")
	}
	// Create every series at zero, or Prometheus's rate() would miss its first increment.
	for cause := revocation.CauseNotReady; cause.String() != ""; cause++ {
		c.WithLabelValues(Unknown.String(), cause.String())
	}
	for _, cause := range []string{CauseKeys, CauseClock, CauseUntrusted} {
		c.WithLabelValues(Unknown.String(), cause)
	}
	return c
}

// Check answers a question and counts it. ctx limits the wait for keys and for earlier writes.
func (c *Checker) Check(ctx context.Context, q CheckRequest) (a CheckResult) {
	if q.IDs != nil {
		c.checkIDs(ctx, &q, &a)
	} else {
		c.parseOrVerify(ctx, &q, &a)
	}
	if a.cacheHit() {
		c.sample(&q, &a)
	} else if q.IDs == nil && a.Err == nil {
		now, complete := c.readNow(ctx, &q)
		if q.NoWait {
			ctx = ended
		}
		a.Verdict = c.replica.CheckAfter(ctx, a.claims, q.Freshness, q.After)
		// At a gateway the token's holder controls Revokd-After, and some proxies let Unknown pass. So that header must
		// not turn Revoked into Unknown.
		if q.Text.Value != "" && a.Verdict.Cause == revocation.CauseAfter {
			if v := c.replica.CheckAfter(ctx, a.claims, q.Freshness, nil); v.Status == revocation.Revoked {
				a.Verdict = v
			}
		}
		if now {
			a.Verdict = view.AfterRead(a.Verdict, complete)
		}
		c.sample(&q, &a)
	}
	a.settle()
	switch a.Status {
	case NoToken:
	case Unknown:
		c.WithLabelValues(Unknown.String(), a.Cause).Inc()
		c.logHint(&a)
	case Revoked:
		c.counters[Revoked].Inc()
		if q.IDs == nil { // a lookup by ids counts as issued now
			c.noteRevoked(a.claims, a.Verdict.Rule)
		}
	default:
		c.counters[a.Status].Inc()
	}
	return a
}

// parseOrVerify parses or verifies the token of a question that is not about IDs, and sets a.claims or a.Err. If the cache is
// enough to find the token Active, it sets a.cached and a.Verdict instead.
func (c *Checker) parseOrVerify(ctx context.Context, q *CheckRequest, a *CheckResult) {
	var t *token.Token
	var s *shortcut
	// Only a check of the claims waits for writes.
	if !q.Parse && len(q.After) == 0 && q.Freshness.Freshness != node.FreshnessNow {
		s = &shortcut{q.Freshness, a}
	}
	switch {
	case q.Claims != nil:
		a.claims = q.Claims
	case q.Text.Value == "":
		t, a.Err = c.verifyField(ctx, "token", q.Token, s)
	case q.Text.Verified:
		a.claims, a.Err = q.Text.parse()
	default:
		t, a.Err = c.verifyText(ctx, &q.Text, s)
	}
	if t != nil && a.Err == nil {
		a.Token, a.claims = t, t.Claims
	}
}

// settle derives the status from the error or the verdict.
func (a *CheckResult) settle() {
	switch err := a.Err; {
	case err == nil && a.Verdict.Status == revocation.Active:
		a.Status = Active
	case err == nil && a.Verdict.Status == revocation.Revoked:
		a.Status = Revoked
	case agedOut(&a.Verdict):
		a.Status = Expired
	case err == nil:
		a.Cause = a.Verdict.Cause.String()
	case errors.Is(err, errNoToken):
		a.Status = NoToken
	case errors.Is(err, token.ErrExpired):
		a.Status = Expired
	case errors.Is(err, node.ErrClock):
		a.Cause = CauseClock
	case errors.Is(err, errUntrusted):
		a.Cause = CauseUntrusted
	case errors.Is(err, token.ErrKeysUnavailable), errors.Is(err, context.Canceled),
		errors.Is(err, context.DeadlineExceeded):
		a.Cause = CauseKeys
	default:
		a.Status = Invalid
	}
}

// agedOut reports whether an Unknown verdict means that the token has expired. A token without exp passes every
// verifier, but ends when it is older than its issuer's maximum lifetime.
func agedOut(v *revocation.Verdict) bool { return v.Cause == revocation.CauseExpired }

// ended is a canceled context, for calls that must not wait.
var ended = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

// Clocks returns the wall clock and guarded time (the clock that is protected against jumps) in Unix milliseconds.
func (c *Checker) Clocks() (wall, guarded int64) {
	wall, _ = c.replica.Wall()
	return wall, c.replica.Now()
}

// Policy returns the settings of the issuers, such as token lifetimes and claim names.
func (c *Checker) Policy() *revocation.Policy { return c.replica.Policy() }
