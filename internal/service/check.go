package service

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/revokd/revokd/internal/view"
	"github.com/revokd/revokd/node"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/token"
)

// Question asks about a token in one of four forms: Claims, IDs, Text, or else Token.
type Question struct {
	Claims *revocation.Claims // of a token that the caller has verified
	IDs    *IDs
	With   []revocation.Match // further claims of the tokens of IDs; only for [Checker.Explain]
	Text   Text
	Token  string // may have quotes, blanks or a scheme around it
	// Message has Claims as the caller has sent them, for [Checker.Sampled]. It may be nil.
	Message any

	Freshness Freshness
	Read      *Read    // of the other questions of the call; may be nil
	After     []string // the texts of Revokd-After
	NoWait    bool     // the caller has waited for them before, with [Checker.Await]
}

// Status is the meaning of an answer. Only Active lets a token pass.
type Status uint8

// The statuses. Revoked, Expired and Invalid are final: the user has to log in again.
const (
	Unknown Status = iota // nobody can judge the token now
	Active
	Revoked
	Expired
	Invalid // the token is not genuine or not valid yet, or the question is malformed
	NoToken // a [Text] has no token to judge; this is not counted as a check
)

func (s Status) String() string {
	return [...]string{"unknown", "active", "revoked", "expired", "invalid", "none"}[s]
}

// The causes of Unknown besides those of [revocation.Cause].
const (
	CauseKeys     = "keys"     // the keys of the issuer cannot be loaded
	CauseClock    = "clock"    // the two clocks disagree about the token
	CauseStranger = "stranger" // see [Text.Stranger]
)

// Answer is the answer to a [Question].
type Answer struct {
	Status  Status
	Cause   string             // of Unknown
	Err     error              // why the replica was not asked
	Verdict revocation.Verdict // of the replica, if Err is nil
	Token   *token.Token       // if the token was verified here and is in force

	claims *revocation.Claims
}

// Checker answers questions. It is also the collector of revokd_checks_total.
type Checker struct {
	*prometheus.CounterVec
	counters [NoToken]prometheus.Counter // for the statuses without a cause

	// Sampled is told of each check that a node would learn from. It may be nil, and must be set before any check.
	Sampled func(Sample)

	replica  Replica
	node     *node.Node // nil on a follower, which cannot explain
	table    Table      // nil on a replica that cannot judge IDs
	verifier *token.Verifier
	log      hclog.Logger
	loggedAt atomic.Int64 // when the log last said why tokens cannot be judged
}

// NewChecker returns a Checker. The log gets the hints that a gateway cannot show.
func NewChecker(r Replica, v *token.Verifier, log hclog.Logger) *Checker {
	c := &Checker{replica: r, verifier: v, log: log, CounterVec: prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "revokd_checks_total", Help: "Checks of all fronts, by verdict and the cause of unknown.",
	}, []string{"verdict", "cause"})}
	c.table, _ = r.(Table)
	if on, ok := r.(*nodeReplica); ok {
		c.node = on.Node
	}
	for s := range NoToken {
		c.counters[s] = c.WithLabelValues(s.String(), "")
	}
	// A series must exist before it rises, or a rate misses its first rise.
	for cause := revocation.CauseNotReady; cause.String() != ""; cause++ {
		c.WithLabelValues(Unknown.String(), cause.String())
	}
	for _, cause := range []string{CauseKeys, CauseClock, CauseStranger} {
		c.WithLabelValues(Unknown.String(), cause)
	}
	return c
}

// Check answers a question and counts it. ctx limits the wait for keys and for earlier writes.
func (c *Checker) Check(ctx context.Context, q Question) (a Answer) {
	if q.IDs != nil {
		c.checkIDs(ctx, &q, &a)
	} else if c.read(ctx, &q, &a); a.Err == nil {
		now, complete := c.readNow(ctx, &q)
		if q.NoWait {
			ctx = ended
		}
		a.Verdict = c.replica.CheckAfter(ctx, a.claims, q.Freshness, q.After)
		// At a gateway the header comes from the holder of the token, and some proxies let Unknown pass.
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
	switch a.settle(); a.Status {
	case NoToken:
	case Unknown:
		c.WithLabelValues(Unknown.String(), a.Cause).Inc()
		c.logHint(&a)
	default:
		c.counters[a.Status].Inc()
	}
	return a
}

// ended is a context in which nothing waits.
var ended = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

// read finds the claims of a question that is not about IDs.
func (c *Checker) read(ctx context.Context, q *Question, a *Answer) {
	var t *token.Token
	switch {
	case q.Claims != nil:
		a.claims = q.Claims
	case q.Text.Value == "":
		t, a.Err = c.verify(ctx, "token", q.Token)
	case q.Text.Verified:
		a.claims, a.Err = q.Text.parse()
	default:
		t, a.Err = c.verifyText(ctx, &q.Text)
	}
	if t != nil && a.Err == nil {
		a.Token, a.claims = t, t.Claims
	}
}

// settle derives the status from the error or the verdict.
func (a *Answer) settle() {
	switch err := a.Err; {
	case err == nil && a.Verdict.Status == revocation.Active:
		a.Status = Active
	case err == nil && a.Verdict.Status == revocation.Revoked:
		a.Status = Revoked
	case a.Verdict.Cause == revocation.CauseExpired: // a token without exp passes every verifier, but ends by its age
		a.Status = Expired
	case err == nil:
		a.Cause = a.Verdict.Cause.String()
	case errors.Is(err, errNoToken):
		a.Status = NoToken
	case errors.Is(err, token.ErrExpired):
		a.Status = Expired
	case errors.Is(err, node.ErrClock):
		a.Cause = CauseClock
	case errors.Is(err, errStranger):
		a.Cause = CauseStranger
	case errors.Is(err, token.ErrKeysUnavailable), errors.Is(err, context.Canceled),
		errors.Is(err, context.DeadlineExceeded):
		a.Cause = CauseKeys
	default:
		a.Status = Invalid
	}
}

// Await waits a moment for the writes in after, and reports whether the node has them.
func (c *Checker) Await(ctx context.Context, after []string) bool {
	return len(after) == 0 || c.table != nil && c.table.Holds(ctx, after)
}

// unlessHeld corrects a verdict if the node lacks a write in after; see [view.Lacking].
func unlessHeld(v *revocation.Verdict, held bool, after []string) {
	if !held {
		view.Lacking(v, view.Readable(after))
	}
}

// Hint says how the token of an Unknown answer could be judged. It is empty if there is no way.
func (c *Checker) Hint(a *Answer) string {
	if a.Status != Unknown || a.claims == nil {
		return ""
	}
	return c.replica.Policy().Hint(a.claims, a.Verdict.Cause)
}

// hintEvery is how often the log says why tokens cannot be judged.
const hintEvery = time.Minute

// logHint logs the setting that makes a token unknown. A proxy shows no hint, so its users would be locked out and
// nobody would know why.
func (c *Checker) logHint(a *Answer) {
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
		issuer = "" // it is the value of a claim
	}
	c.log.Warn("tokens cannot be judged", "cause", a.Cause, "issuer", issuer, "hint", c.Hint(a))
}

// Clocks returns the wall clock and guarded time in Unix milliseconds.
func (c *Checker) Clocks() (wall, guarded int64) {
	wall, _ = c.replica.Wall()
	return wall, c.replica.Now()
}

// Policy returns what is known of the issuers.
func (c *Checker) Policy() *revocation.Policy { return c.replica.Policy() }

// Explanation is an answer with every shape that was tried.
type Explanation struct {
	Answer
	Steps []Step
}

// WayOut names the command that takes back a rule which refuses the token and later ones too. It is empty if there is
// no such rule.
func (e *Explanation) WayOut() string {
	for _, s := range e.Steps {
		if s.Result == "may_revoke" && slices.Contains(s.Shape.Names, "token.nokid") {
			return "a signing key is revoked, and this check does not know the key id of its token: send it. If the " +
				"revocation is a mistake, an administrator takes it back: revokd withdraw with the same --kid"
		}
		if s.Result != "revokes" || !s.Found.Withdrawable() {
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

// Step is the result for one shape.
type Step struct {
	revocation.Step
	Held *Receipt // which nodes hold the record that was found; may be nil
}

// Explain answers like [Checker.Check] with the default freshness or a fresh read, and says why. It counts nothing.
// There is one explanation for a token, and one for each token that IDs can mean. The Checker must be that of a node.
func (c *Checker) Explain(ctx context.Context, q Question) ([]Explanation, error) {
	var a Answer
	var tokens []revocation.Claims
	if q.IDs != nil {
		tokens, a.Err = c.tokensOf(q.IDs)
		addClaims(tokens, q.With)
	} else if c.read(ctx, &q, &a); a.Err == nil {
		tokens = append(tokens, *a.claims)
	}
	now, complete := c.readNow(ctx, &q)
	held := a.Err == nil && c.Await(ctx, q.After)
	list := make([]Explanation, len(tokens))
	for i := range list {
		e := &list[i]
		v, steps := c.node.Explain(&tokens[i])
		if now {
			v = view.AfterRead(v, complete)
		}
		if unlessHeld(&v, held, q.After); q.IDs != nil {
			c.unlessNarrowed(&v, &tokens[i])
		}
		e.Answer = Answer{Verdict: v, Token: a.Token, claims: &tokens[i]}
		e.settle()
		for _, s := range steps {
			step := Step{Step: s}
			if receipt, ok := c.node.Held(s); ok {
				step.Held = &receipt
			}
			e.Steps = append(e.Steps, step)
		}
	}
	return list, a.Err
}
