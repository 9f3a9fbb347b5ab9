package service

import (
	"context"
	"slices"

	"github.com/revokd/revokd/internal/shared/stepresult"
	"github.com/revokd/revokd/internal/shared/view"
	"github.com/revokd/revokd/revocation"
)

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

func addClaims(tokens []revocation.Claims, with []revocation.Match) {
	for i := range tokens {
		for _, m := range with {
			for _, name := range m.Names() {
				value, _ := m.Get(name)
				_ = tokens[i].Set(name, value) // a match has valid names and no lists
			}
		}
	}
}

// Explanation is an answer with a step for every shape (set of claim names) that the check looked up.
type Explanation struct {
	CheckResult
	Steps []Step
}

// Step is the result of the lookup for one shape (set of claim names).
type Step struct {
	revocation.Step
	Held *Receipt // which nodes hold the record that was found; may be nil
}

// Claims returns the claims of the token that was explained. They are synthetic for a lookup by ids.
func (e *Explanation) Claims() *revocation.Claims { return e.claims }

// Advice says how to let new logins in, if a rule that rejects this token may reject them too. Otherwise it is empty.
func (c *Checker) Advice(e *Explanation) string {
	if advice := e.Remedy(); advice != "" {
		return advice
	}
	for _, s := range e.Steps {
		switch _, dated := c.Policy().IssuedAt(e.claims); {
		case s.Result != stepresult.Revokes:
		case !dated && (s.Class == revocation.ClassIssuedBefore || s.Found.DeniesID()),
			s.Class == revocation.ClassDeny && c.Policy().TokenRepeats(e.claims):
			return "new logins with the same claims are refused too, because " + revocation.UndatedAdvice(0) +
				". Or an administrator lets them in, and the old ones with them: revokd withdraw TOKEN"
		case s.Found.DeniesID():
			return "if new logins get the same session id or jti, they are refused too. An administrator lets them " +
				"in with this token: revokd withdraw TOKEN"
		}
	}
	return ""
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
