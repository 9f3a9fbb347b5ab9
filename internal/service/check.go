package service

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/meter"
	"github.com/revokd/revokd/internal/node"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/view"
	"github.com/revokd/revokd/internal/token"
)

// Checker checks tokens against a [Replica]. It is also the collector of revokd_checks_total.
type Checker struct {
	*meter.CounterVec
	statusCounters [NoToken]*meter.Counter // the series of each Status with an empty cause, resolved in advance

	// OnSample, if not nil, is called with the token of each check, except for checks by ids. A sidecar uses it to tell
	// a node which claims tokens have. It must be set before any check.
	OnSample func(Sample)
	// UserClaim, if not nil, overrides the verifier's setting for the claim that names an issuer's users. known is
	// false if claim is only a guess. The result may change only together with the replica's policy, because a cached
	// token keeps its user until then. UserClaim must be set before any check.
	UserClaim func(issuer string) (claim string, known bool)

	replica      Replica
	node         *node.Node // nil in a gateway or sidecar, where [Checker.Explain] is not available
	verifier     *token.Verifier
	log          hclog.Logger
	hintLoggedAt atomic.Int64    // when a hint was last logged, Unix milliseconds
	lateTokens   view.LateTokens // detects revoked tokens that were issued after their logout

	// These are like hintLoggedAt, for warnings about settings, which must not hide a hint.
	keylessLoggedAt, audienceLoggedAt atomic.Int64
}

// NewChecker returns a Checker. It writes advice on how to avoid Unknown verdicts to log, because a proxy that asks for
// a check shows such advice to nobody.
func NewChecker(r Replica, v *token.Verifier, log hclog.Logger) *Checker {
	c := &Checker{replica: r, verifier: v, log: log, CounterVec: meter.NewCounterVec("revokd_checks_total",
		"Checks over all protocols, except Explain and console lookups. Only \"unknown\" has a cause: the check's "+
			"unknownCause, or a gateway's \"keys\", \"clock\" or \"stranger\". A token with an unknown kid counts as "+
			"\"invalid\" while the provider answers, even if it gets 503. \"revokd gateway\" counts its own "+
			"checks.", "verdict", "cause")}
	if local, ok := r.(*nodeReplica); ok {
		c.node = local.Node
	}
	c.lateTokens.FromProvider = c.isProvider

	for s := range NoToken {
		c.statusCounters[s] = c.WithLabelValues(s.String(), "")
	}
	// Create every series at zero, or Prometheus's rate() would miss its first increment.
	for cause := revocation.CauseNotReady; cause.String() != ""; cause++ {
		c.WithLabelValues(Unknown.String(), cause.String())
	}
	for _, cause := range []string{CauseKeysUnavailable, CauseClock, CauseUntrusted} {
		c.WithLabelValues(Unknown.String(), cause)
	}
	return c
}

// Check reports whether the token of req is accepted, and counts the result. ctx limits the wait for signing keys and
// for earlier writes.
//
// A check has three steps: get the token's claims, look them up in the replica, and turn the outcome into a [Status].
// Two kinds of checks already have their verdict after the first step: a check by ids, and that of a token which the
// verifier's cache shows to be Active.
func (c *Checker) Check(ctx context.Context, req CheckRequest) (res CheckResult) {
	standing := c.awaitStanding(ctx, &req)
	req.skipsCache = !standing.Answers()

	// Get the claims, or else an error or an early verdict.
	if req.IDs != nil {
		c.checkIDs(ctx, &req, &res)
		standing.Judge(&res.Verdict)
	} else {
		c.parseOrVerify(ctx, &req, &res)
		if res.Err == nil && !req.ByCommand {
			c.noteCheck()
		}
	}

	// Look the claims up, unless the first step has decided.
	if res.cacheHit() {
		c.reportSample(&req, &res)
	} else if req.IDs == nil && res.Err == nil {
		didFreshRead, caughtUp := c.freshRead(ctx, &req)
		res.Verdict = c.lookUpAndSample(ctx, &req, &res, standing)
		if req.Text.OnlyIfValid && exceedsLifetime(&res.Verdict) {
			res.Verdict, res.Err = c.ignoreIfUpToDate(ctx, req, res.claims, standing)
		}

		if didFreshRead {
			res.Verdict = view.AfterRead(res.Verdict, caughtUp)
		}
		c.reportSample(&req, &res)
	}

	// Derive the status, and count it.
	res.Waited = *req.waited()
	res.setStatus()
	switch res.Status {
	case NoToken:
	case Unknown:
		// The caller may retry, because the key may be new. But most such key ids are made up, and must not page.
		if errors.Is(res.Err, token.ErrRefetchPending) {
			c.statusCounters[Invalid].Inc()
			break
		}
		c.WithLabelValues(Unknown.String(), res.Cause).Inc()
		c.logHint(&res)
	case Revoked:
		c.statusCounters[Revoked].Inc()
		if req.IDs == nil { // the synthetic token of a check by ids always counts as issued now
			c.warnIfIssuedAfterLogout(res.claims, res.Verdict.Rule)
		}
	default:
		c.statusCounters[res.Status].Inc()
		if req.NeedsToken && errors.Is(res.Err, token.ErrKeyless) {
			c.WarnKeyless()
		}
	}
	return res
}

// parseOrVerify gets the claims for a request without IDs, and sets res.claims or res.Err. If the verifier's cache
// shows that the token is Active, it sets res.cached and res.Verdict instead.
func (c *Checker) parseOrVerify(ctx context.Context, req *CheckRequest, res *CheckResult) {
	// The shortcut answers Active from the verifier's cache. It neither parses the token nor waits for writes, so it
	// serves only requests that need neither.
	var shortcut *cacheShortcut
	if !req.NeedsToken && !req.skipsCache && len(req.After) == 0 && req.Freshness.Freshness != view.Now {
		shortcut = &cacheShortcut{req.Freshness, res}
	}

	var t *token.Token
	switch {
	case req.Claims != nil:
		res.claims = req.Claims
	case req.Verified:
		t, res.Err = c.verify(ctx, "token", req.Token, statedOptions, nil)
	case req.Text.Value == "":
		t, res.Err = c.verify(ctx, "token", req.Token, token.Options{}, shortcut)
	case req.Text.Verified:
		res.claims, res.Err = req.Text.parse(c.replica.Now())
	default:
		t, res.Err = c.verifyText(ctx, &req.Text, shortcut)
	}
	if t != nil && res.Err == nil {
		res.Token = t
		res.claims = t.Claims
	}
}

// setStatus derives r.Status and r.Cause from the error or the verdict. The cases that set only a cause leave the
// status at its zero value, Unknown.
func (r *CheckResult) setStatus() {
	switch err := r.Err; {
	case err == nil && r.Verdict.Status == revocation.Active:
		r.Status = Active
	case err == nil && r.Verdict.Status == revocation.Revoked:
		r.Status = Revoked
	case expiredByAge(&r.Verdict):
		r.Status = Expired
	case err == nil:
		r.Cause = r.Verdict.Cause.String()
	case errors.Is(err, errNoToken):
		r.Status = NoToken
	case errors.Is(err, token.ErrExpired):
		r.Status = Expired
	case errors.Is(err, node.ErrClock):
		r.Cause = CauseClock
	case errors.Is(err, errUntrusted):
		r.Cause = CauseUntrusted
	case errors.Is(err, token.ErrKeysUnavailable), errors.Is(err, context.Canceled),
		errors.Is(err, context.DeadlineExceeded):
		r.Cause = CauseKeysUnavailable
	default:
		r.Status = Invalid
	}
}

// expiredByAge reports whether an Unknown verdict means that the token has expired. A token without exp passes every
// verifier, but ends when it is older than its issuer's maximum lifetime.
func expiredByAge(v *revocation.Verdict) bool { return v.Cause == revocation.CauseExpired }

// canceledCtx is an already canceled context, for calls that must not wait.
var canceledCtx = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

// Clocks returns the time of the wall clock and of the jump-filtered clock ([node.Node.Now]), in Unix milliseconds.
func (c *Checker) Clocks() (wall, filtered int64) {
	wall, _ = c.replica.Wall()
	return wall, c.replica.Now()
}

// Keyless reports whether the Checker has no issuer with keys, and so can verify no token.
func (c *Checker) Keyless() bool { return len(c.verifier.Issuers()) == 0 }

// Policy returns the settings of the issuers, such as token lifetimes and claim names.
func (c *Checker) Policy() *revocation.Policy { return c.replica.Policy() }
