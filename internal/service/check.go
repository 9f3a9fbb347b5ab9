package service

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/meter"
	"github.com/revokd/revokd/internal/shared/stepresult"
	"github.com/revokd/revokd/internal/shared/view"
	"github.com/revokd/revokd/node"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/token"
)

// CheckRequest is the input of a check. It gives the token in one of four forms: Claims, IDs, Text, or else Token.
type CheckRequest struct {
	Claims *revocation.Claims // of a token that the caller has verified
	IDs    *IDs
	With   []revocation.Match // further claims for the synthetic tokens of IDs; only for [Checker.Explain]
	Text   Text
	Token  string // the raw token; may have quotes, spaces or an auth scheme around it
	// Message is the request message that Claims came from, for [Checker.Sampled]. It may be nil.
	Message any

	Freshness Freshness
	Read      *Read    // lets the questions of one call share a quorum read; may be nil
	After     []string // from the Revokd-After header: names the writes that the check must see
	NoWait    bool     // do not wait for After: the caller has done so with [Checker.Await]
	Parse     bool     // the caller needs [CheckResult.Token] also if the answer is Active
}

// Status is the outcome of a check. Only Active means that the token is accepted.
type Status uint8

// The statuses. Revoked, Expired and Invalid are final: the user has to log in again.
const (
	Unknown Status = iota // the token cannot be checked at the moment
	Active
	Revoked
	Expired
	Invalid // the token has no valid signature or is not valid yet, or the question is malformed
	NoToken // a [Text] contains no token; this is not counted as a check
)

func (s Status) String() string {
	return [...]string{"unknown", "active", "revoked", "expired", "invalid", "none"}[s]
}

// The causes of Unknown besides those of [revocation.Cause].
const (
	CauseKeys      = "keys"     // the keys of the issuer cannot be loaded
	CauseClock     = "clock"    // the wall clock may have jumped, and the token's validity depends on it
	CauseUntrusted = "stranger" // an untrusted caller sent an unverified token; see [Text.Untrusted]
)

// CheckResult is the answer to a [CheckRequest].
type CheckResult struct {
	Status  Status
	Cause   string             // why Status is Unknown
	Err     error              // why the check ended before the lookup, such as a bad signature
	Verdict revocation.Verdict // the replica's verdict, if Err is nil
	// Token is set if the token was verified here and has not expired. An Active answer may lack it, unless
	// [CheckRequest.Parse] is set.
	Token *token.Token

	claims *revocation.Claims
	cached token.Cached // in place of Token and claims, if the token was found Active without parsing it
}

// Verified reports whether the token was verified here and has not expired.
func (a *CheckResult) Verified() bool { return a.Token != nil || a.cacheHit() }

// User returns [token.Token.User] of a verified token.
func (a *CheckResult) User() string {
	if a.cacheHit() {
		return a.cached.User()
	}
	return a.Token.User
}

// IsRefresh reports whether the token calls itself a refresh token. It is false if Err is set.
func (a *CheckResult) IsRefresh() bool { return a.claims != nil && a.claims.IsRefresh() }

func (a *CheckResult) cacheHit() bool { return a.cached.Raw != "" }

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

// noteRevoked reports a token that was issued after its logout.
func (c *Checker) noteRevoked(claims *revocation.Claims, by revocation.Rule) {
	c.late.Note(c.log, c.replica.Policy(), claims, by, c.replica.Now())
}

// Warnings says what the checks have shown to be wrong with the application's tokens, and what helps.
func (c *Checker) Warnings() []string { return c.late.Warnings(c.replica.Now()) }

// ended is a canceled context, for calls that must not wait.
var ended = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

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

// agedOut reports whether an Unknown verdict means that the token has expired. A token without exp passes every
// verifier, but ends when it is older than its issuer's maximum lifetime.
func agedOut(v *revocation.Verdict) bool { return v.Cause == revocation.CauseExpired }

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

// Hint says which setting or claim would let the token of an Unknown answer be checked, or has made it expire. It is
// empty if there is none.
func (c *Checker) Hint(a *CheckResult) string {
	if a.Status != Unknown && a.Status != Expired || a.claims == nil {
		return ""
	}
	return c.replica.Policy().Hint(a.claims, a.Verdict.Cause)
}

// hintEvery is the shortest interval between two log lines of logHint.
const hintEvery = time.Minute

// logHint logs the setting that makes a token Unknown. A proxy shows no hint, so its users would be locked out and
// nobody would know why.
func (c *Checker) logHint(a *CheckResult) {
	switch a.Verdict.Cause {
	case revocation.CauseLifetime, revocation.CauseClaim, revocation.CauseText:
	default:
		return // no setting helps
	}
	now, last := c.replica.Now(), c.loggedAt.Load()
	if a.claims == nil || now >= last && now-last < hintEvery.Milliseconds() || !c.loggedAt.CompareAndSwap(last, now) {
		return
	}
	issuer, known := c.replica.Policy().KnownIssuer(a.claims.Issuer())
	if !known {
		issuer = "" // an unknown issuer is a claim value, which must not be logged
	}
	c.log.Warn("tokens cannot be checked", "cause", a.Cause, "issuer", issuer, "hint", c.Hint(a))
}

// Clocks returns the wall clock and guarded time (the clock that is protected against jumps) in Unix milliseconds.
func (c *Checker) Clocks() (wall, guarded int64) {
	wall, _ = c.replica.Wall()
	return wall, c.replica.Now()
}

// Policy returns the settings of the issuers, such as token lifetimes and claim names.
func (c *Checker) Policy() *revocation.Policy { return c.replica.Policy() }

// Explanation is an answer with a step for every shape (set of claim names) that the check looked up.
type Explanation struct {
	CheckResult
	Steps []Step
}

// Remedy returns advice on how to withdraw a rule that rejects both this token and the tokens of future logins, such as
// the revocation of a signing key. It is empty if there is no such rule.
func (e *Explanation) Remedy() string {
	for _, s := range e.Steps {
		if s.Result == stepresult.MayRevoke && slices.Contains(s.Shape.Names, "token.nokid") {
			return "a signing key is revoked, and this check does not know the key id of its token: send it. If the " +
				"revocation is a mistake, an administrator takes it back: revokd withdraw with the same --kid"
		}
		if s.Result != stepresult.Revokes || !s.Found.Withdrawable() {
			continue
		}
		command := "revokd withdraw with the same --kid"
		if s.Found.Class == revocation.ClassBelow {
			command = "revokd withdraw with the same match and --below " + s.Shape.Compared + "=N, where N is the " +
				"threshold that remains, or none"
		}
		return "this rule refuses new logins too. If it is a mistake, an administrator takes it back: " + command
	}
	return ""
}

// Step is the result of the lookup for one shape (set of claim names).
type Step struct {
	revocation.Step
	Held *Receipt // which nodes hold the record that was found; may be nil
}

// Explain is like [Checker.Check], but lists the lookups, updates no metrics, and ignores q.Freshness unless that asks
// for a quorum read. It explains q's token, or each synthetic token built from q.IDs. The Checker must be a node's.
func (c *Checker) Explain(ctx context.Context, q CheckRequest) ([]Explanation, error) {
	var a CheckResult
	var tokens []revocation.Claims
	if q.IDs != nil {
		tokens, a.Err = c.tokensOf(q.IDs)
		addClaims(tokens, q.With)
	} else {
		q.Parse = true
		c.parseOrVerify(ctx, &q, &a)
		if a.Err == nil {
			tokens = append(tokens, *a.claims)
		}
	}
	now, complete := c.readNow(ctx, &q)
	if a.Err != nil {
		return []Explanation{}, a.Err
	}
	after := c.awaitBarrier(ctx, q.After)
	list := make([]Explanation, len(tokens))
	for i := range list {
		e := &list[i]
		v, steps := c.node.Explain(&tokens[i])
		if now {
			v = view.AfterRead(v, complete)
		}
		after.apply(&v)
		if q.IDs != nil {
			c.unlessNarrowed(&v, &tokens[i])
		}
		e.CheckResult = CheckResult{Verdict: v, Token: a.Token, claims: &tokens[i]}
		e.settle()
		for _, s := range steps {
			step := Step{Step: s}
			if receipt, ok := c.node.Held(s); ok {
				step.Held = &receipt
			}
			e.Steps = append(e.Steps, step)
		}
	}
	return list, nil
}
