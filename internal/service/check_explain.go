package service

import (
	"context"
	"slices"

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/view"
)

// Explain is like [Checker.Check], but lists the lookups, updates no metrics, and ignores req.Freshness unless that
// asks for a fresh read. It returns one explanation for req's token, or one for each synthetic token built from
// req.IDs. The Checker must be a node's.
func (c *Checker) Explain(ctx context.Context, req CheckRequest) ([]Explanation, error) {
	var res CheckResult
	var tokens []revocation.Claims
	if req.IDs != nil {
		tokens, res.Err = c.syntheticTokens(req.IDs)
		addClaims(tokens, req.ExtraClaims)
	} else {
		req.NeedsToken = true
		c.parseOrVerify(ctx, &req, &res)
		if res.Err == nil {
			tokens = append(tokens, *res.claims)
		}
	}

	// Wait for the writes that the verdicts must include.
	standing := c.awaitStanding(ctx, &req)
	didFreshRead, caughtUp := c.freshRead(ctx, &req)
	if res.Err != nil {
		return []Explanation{}, res.Err
	}
	writes := c.awaitBarrier(ctx, req.After)

	explanations := make([]Explanation, len(tokens))
	for i := range explanations {
		e := &explanations[i]
		v, steps := c.node.Explain(&tokens[i])
		if didFreshRead {
			v = view.AfterRead(v, caughtUp)
		}
		standing.Judge(&v)
		writes.apply(&v)
		if req.IDs != nil {
			c.unknownIfNarrowed(&v, &tokens[i])
		}
		e.CheckResult = CheckResult{Verdict: v, Token: res.Token, claims: &tokens[i]}
		e.setStatus()

		for _, s := range steps {
			step := Step{Step: s}
			if receipt, ok := c.node.Held(s); ok {
				step.HeldBy = &receipt
			}
			e.Steps = append(e.Steps, step)
		}
	}
	return explanations, nil
}

// addClaims sets the claims of the matches in with on each of the tokens.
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

// Explanation is the result of a check, with a step for every [revocation.Shape] that the check looked up.
type Explanation struct {
	CheckResult
	Steps []Step
}

// Step is the result of looking up one [revocation.Shape].
type Step struct {
	revocation.Step
	HeldBy *Receipt // which nodes hold the record that the lookup found; nil if there is none, or that is unknown
}

// Claims returns the claims of the token that was explained. They are synthetic for a lookup by ids.
func (e *Explanation) Claims() *revocation.Claims { return e.claims }

// LockoutAdvice says how to let new logins in, if a rule that rejects the explained token may reject them too.
// Otherwise it is empty.
func (c *Checker) LockoutAdvice(e *Explanation) string {
	if advice := e.withdrawalAdvice(); advice != "" {
		return advice
	}

	// A rule that is meant for old tokens also rejects new ones if those have no iat, or repeat an id.
	for _, s := range e.Steps {
		switch _, dated := c.Policy().IssuedAt(e.claims); {
		case s.Result != revocation.StepRevokes:
		case !dated && (s.Class == revocation.ClassIssuedBefore || revocation.DeniesID(*s.Found)),
			s.Class == revocation.ClassDeny && c.Policy().TokenRepeats(e.claims):
			return "new logins with the same claims are refused too, because " + revocation.UndatedAdvice(0) +
				". Or an administrator lets them in, and the old ones with them: revokd withdraw TOKEN"
		case revocation.DeniesID(*s.Found) && c.lateTokens.ProviderSession(e.claims, *s.Found):
			return "while this session goes on at the identity provider, new logins in that browser are refused " +
				"too. End it there"
		case revocation.DeniesID(*s.Found):
			return "if new logins get the same session id or jti, they are refused too. An administrator lets them " +
				"in with this token: revokd withdraw TOKEN"
		}
	}
	return ""
}

// withdrawalAdvice says how to withdraw a rule that rejects both this token and the tokens of future logins, such as
// the revocation of a signing key. It is empty if there is no such rule.
func (e *Explanation) withdrawalAdvice() string {
	for _, s := range e.Steps {
		// A record for token.nokid, a claim that no real token has, is found by checks that lack the key id.
		if s.Result == revocation.StepMayRevoke && slices.Contains(s.Shape.Names, "token.nokid") {
			return "a signing key is revoked, and this check does not know the key id of its token: send it. If the " +
				"revocation is a mistake, an administrator takes it back: revokd withdraw with the same --kid"
		}

		if s.Result != revocation.StepRevokes || !s.Found.Withdrawable() {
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
