package service

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/revokd/revokd/internal/access"
	"github.com/revokd/revokd/internal/refusal"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/shared/wire"
	"github.com/revokd/revokd/internal/token"
)

// IDs identifies tokens by jti, or by their user, session, client or tenant. To check them, the Checker builds a
// synthetic token with these ids for each issuer that they can belong to. It retains none of the strings.
type IDs struct {
	JTI        string
	wire.Roles                // the issuer, user, session, client and tenant
	IssuedAt   int64          // when the token was issued, in Unix milliseconds; 0 means now
	Caller     *access.Caller // who asks; if no issuer is given, the one in its grants is used
	// IgnoreExpired makes the check ignore a revocation of the jti that has expired but has not been evicted yet.
	IgnoreExpired bool
	// OfUserKey says that the check only precedes the lookup of a user's Redis key, so no application gets its verdict.
	OfUserKey bool
	Scratch   *Scratch // reusable memory; required for [Checker.Check]
}

// Scratch is reusable memory for the checks of one connection. With it, a lookup by jti allocates nothing.
type Scratch struct {
	policy   *revocation.Policy // tokens is valid only for this policy and caller
	caller   *access.Caller
	tokens   []revocation.Claims // the synthetic tokens, one for each issuer
	issuedAt int64               // the iat of tokens, Unix milliseconds

	byJTI, byUserKey notedLookup // the last lookup of each kind that the node was told of
}

// checkIDs checks the synthetic tokens for req.IDs, and sets res.Verdict or res.Err.
func (c *Checker) checkIDs(ctx context.Context, req *CheckRequest, res *CheckResult) {
	ids := req.IDs
	writes := c.awaitBarrier(ctx, req.After)

	var tokens []revocation.Claims
	fastPath := ids.Roles == (wire.Roles{}) && ids.IssuedAt == 0 && isCleanID(ids.JTI)
	if fastPath {
		tokens, res.Err = c.syntheticTokensForJTI(ids)
	} else {
		tokens, res.Err = c.syntheticTokens(ids)
	}
	if res.Err != nil {
		return
	}
	res.Verdict = c.checkSyntheticTokens(tokens)
	c.noteLookup(ids)

	// The fast path dates its tokens by the jump-filtered clock, which lags after a start, so a cutoff may revoke them
	// wrongly. If a cutoff has matched, or the jti alone has not sufficed for a verdict (CauseText), check again with
	// the tokens of the slow path.
	if v := &res.Verdict; fastPath &&
		(v.Cause == revocation.CauseText || v.Rule.Class == revocation.ClassIssuedBefore) {
		tokens, res.Err = c.syntheticTokens(ids)
		if res.Err != nil {
			return
		}
		res.Verdict = c.checkSyntheticTokens(tokens)
	}

	// A record stays in the table for a while after it has expired.
	if ids.IgnoreExpired && res.Verdict.Status == revocation.Revoked {
		if now := min(c.Clocks()); int64(res.Verdict.Rule.ExpiresAt)*1000 <= now {
			res.Verdict = c.checkIgnoringExpired(tokens, now)
		}
	}
	writes.apply(&res.Verdict)
}

// checkSyntheticTokens checks the synthetic tokens of a lookup by ids, and combines their verdicts into one.
func (c *Checker) checkSyntheticTokens(tokens []revocation.Claims) (v revocation.Verdict) {
	for i := range tokens {
		next := c.replica.CheckAfter(canceledCtx, &tokens[i], Freshness{Synthetic: true}, nil)
		c.unknownIfNarrowed(&next, &tokens[i])

		switch {
		// A revocation that names the ids decides at once. One of a whole issuer counts only if all issuers agree.
		case next.Status == revocation.Revoked && !slices.Equal(next.Rule.Shape.Names, []string{"iss"}):
			return next
		case i == 0 || next.Status == revocation.Unknown:
			v = next
		// The verdicts differ: one issuer is revoked as a whole, but the ids may belong to another issuer.
		case next.Status != v.Status && v.Status != revocation.Unknown:
			v = revocation.Verdict{Cause: revocation.CauseClaim}
		}
	}
	return v
}

// unknownIfNarrowed changes a synthetic token's verdict from Active to Unknown if the lookup may have missed a
// revocation. For example, a credential that is limited to one tenant adds that tenant to each of its revocations, so a
// lookup by jti alone does not find them.
func (c *Checker) unknownIfNarrowed(v *revocation.Verdict, synthetic *revocation.Claims) {
	if v.Status == revocation.Active && c.replica.Narrowed(synthetic) {
		v.Status, v.Cause = revocation.Unknown, revocation.CauseText
	}
}

// checkIgnoringExpired is like checkSyntheticTokens, but ignores revocations of the jti whose TTL has ended by now.
func (c *Checker) checkIgnoringExpired(tokens []revocation.Claims, now int64) revocation.Verdict {
	for i := range tokens {
		_, steps := c.replica.Explain(&tokens[i])
		for _, s := range steps {
			if s.Result == revocation.StepRevokes && slices.Contains(s.Shape.Names, "jti") &&
				int64(s.Found.ExpiresAt)*1000 > now {
				return revocation.Verdict{Status: revocation.Revoked, Rule: *s.Found}
			}
		}
		_ = tokens[i].Set("jti", revocation.Value{}) // remove the jti; this cannot fail for a claim that was set before
	}
	return c.checkSyntheticTokens(tokens) // revocations of whole issuers and staleness still apply
}

// isCleanID is a fast test for ids that [revocation.Clean] would not change: ASCII letters, digits, '-' and '_'. It
// also returns false for some ids that are clean.
func isCleanID(id string) bool {
	for _, c := range []byte(id) {
		// c|0x20 is the lower case of an ASCII letter.
		if (c|0x20 < 'a' || 'z' < c|0x20) && (c < '0' || '9' < c) && c != '-' && c != '_' {
			return false
		}
	}
	return id != "" && len(id) <= revocation.MaxValueBytes
}

// syntheticTokensForJTI is the fast path of syntheticTokens for ids that consist of a jti for which [isCleanID] is
// true. It reuses the tokens in ids.Scratch.
func (c *Checker) syntheticTokensForJTI(ids *IDs) (_ []revocation.Claims, err error) {
	s, now := ids.Scratch, c.replica.Now()

	// Build the tokens anew if the policy or the caller has changed.
	if policy := c.replica.Policy(); s.policy != policy || s.caller != ids.Caller {
		s.policy = nil
		if s.tokens, err = c.syntheticTokens(&IDs{JTI: "any", Caller: ids.Caller}); err != nil {
			return nil, err
		}
		s.policy = policy
		s.caller = ids.Caller
		s.issuedAt = 0
	}

	for i := range s.tokens {
		if s.issuedAt != now {
			s.tokens[i].SetIssuedAt(now)
			s.tokens[i].SetExpiresAt(now + syntheticLifetimeMillis)
		}
		if err := s.tokens[i].Set("jti", revocation.String(ids.JTI)); err != nil {
			return nil, err
		}
	}
	s.issuedAt = now
	return s.tokens, nil
}

// syntheticLifetimeMillis is how far ahead the exp of a synthetic token is. It needs an exp, or its verdict would be
// Unknown.
const syntheticLifetimeMillis = 1000

// ErrTooOld reports a token that counts as expired because it is older than its issuer's maximum token lifetime.
var ErrTooOld = refusal.Because(token.ErrExpired,
	"those of its issuer live no longer, by max_token_lifetime or --token-lifetime")

// syntheticTokens builds the claims of each token that ids can refer to: one for each issuer, and for each choice of
// claim names (see claimLayouts). It normalizes the ids as a write does, so that a check finds what was written.
func (c *Checker) syntheticTokens(ids *IDs) (tokens []revocation.Claims, err error) {
	who, err := ids.Who()
	jti := ids.JTI
	if err == nil && jti != "" {
		jti, err = revocation.Clean("jti", jti)
	}
	if err != nil {
		return nil, err
	}

	issuers, err := c.issuersFor(who.Issuer, ids.Caller)
	if err != nil {
		return nil, err
	}

	policy, now := c.replica.Policy(), c.replica.Now()
	issued := cmp.Or(ids.IssuedAt, max(c.Clocks())) // real tokens are dated by the wall clock, which may be ahead
	for _, who.Issuer = range issuers {
		// A jti without further ids needs one token, with no other claims.
		layouts := [][]revocation.Match{{{}}}
		if ids.JTI == "" || ids.hasUserSessionClientOrTenant() {
			if layouts, err = claimLayouts(policy, who); err != nil {
				return nil, err
			}
		}

		for _, layout := range layouts {
			var t revocation.Claims
			// SetLookup tells the check that the token's times are made up. They are real enough if the caller has
			// given both a user and a time of issue, which tell apart the tokens that share a jti.
			if ids.IssuedAt == 0 || who.User.Kind() == revocation.KindMissing {
				revocation.SetLookup(&t)
			}
			err := errors.Join(t.Set("iss", who.Issuer), t.Set("jti", revocation.String(jti)))
			for _, m := range layout {
				err = cmp.Or(err, fillSyntheticToken(&t, m, issued, now))
			}
			if err != nil {
				return nil, err
			}

			// Leave out a token that would be older than its issuer's maximum lifetime.
			iat, _ := policy.IssuedAt(&t)
			if ids.IssuedAt == 0 ||
				now+syntheticLifetimeMillis-iat <= policy.Settings(t.Issuer()).MaxTokenLifetime.Milliseconds() {
				tokens = append(tokens, t)
			}
		}
	}

	if len(tokens) == 0 {
		return nil, ErrTooOld
	}
	return tokens, nil
}

// claimLayouts returns each combination of claims in which a token can carry the ids of who, such as sub or user_id for
// the user. A match holds only a few claims, so if who has both a tenant and a client, the tenant gets a second match.
func claimLayouts(policy *revocation.Policy, who revocation.Who) (layouts [][]revocation.Match, err error) {
	var tenant revocation.Place
	if none := (revocation.Value{}); who.Tenant != none && who.Client != none {
		if tenant, err = policy.Find(revocation.Who{Issuer: who.Issuer, Tenant: who.Tenant}); err != nil {
			return nil, err
		}
		who.Tenant = none
	}

	place, err := policy.Find(who)
	for _, m := range append(place.Also, place.Match) {
		for _, tenantMatch := range append(tenant.Also, tenant.Match) {
			layouts = append(layouts, []revocation.Match{m, tenantMatch})
		}
	}
	slices.Reverse(layouts) // the usual layout comes first
	return layouts, err
}

// hasUserSessionClientOrTenant reports whether ids names a user, session, client or tenant.
func (ids *IDs) hasUserSessionClientOrTenant() bool {
	return ids.Roles != wire.Roles{Issuer: ids.Issuer}
}

// fillSyntheticToken gives t the claims of m, issued as its iat, and an exp shortly after now. Both times are in Unix
// milliseconds.
func fillSyntheticToken(t *revocation.Claims, m revocation.Match, issued, now int64) error {
	t.SetIssuedAt(issued)
	t.SetExpiresAt(now + syntheticLifetimeMillis)
	for _, name := range m.Names() {
		value, _ := m.Get(name)
		if err := t.Set(name, value); err != nil {
			return err
		}
	}
	return nil
}

// maxListedIssuers is the largest number of issuers that a check by ids tries if it names no issuer. An error message
// lists no more than that either.
const maxListedIssuers = 16

// issuersFor returns the issuers that a lookup by ids can refer to. A single zero Value stands for any issuer, when
// none is configured or the policy treats all issuers as one.
func (c *Checker) issuersFor(stated revocation.Value, caller *access.Caller) ([]revocation.Value, error) {
	policy := c.replica.Policy()
	if name, ok := stated.AsString(); ok {
		name, _ = policy.KnownIssuer(name)
		return []revocation.Value{revocation.String(name)}, nil
	}
	if iss, ok := caller.GrantedIssuer(); ok {
		return []revocation.Value{iss}, nil
	}

	names := c.Issuers()
	unlistable := len(names) > maxListedIssuers || slices.ContainsFunc(names, isIssuerPattern)
	switch {
	case len(names) == 0, unlistable && policy.Together:
		return []revocation.Value{{}}, nil
	case unlistable:
		return nil, refusal.Because(refusal.ErrAnyIssuer, "use a credential whose grants name one iss, or whole tokens")
	}

	values := make([]revocation.Value, len(names))
	for i, name := range names {
		values[i] = revocation.String(name)
	}
	return values, nil
}

// isIssuerPattern reports whether a configured issuer name has a wildcard.
func isIssuerPattern(issuer string) bool { return strings.Contains(issuer, "*") }

// Issuers returns the accepted values of iss, or none if every value is accepted.
func (c *Checker) Issuers() (names []string) {
	if policy := c.replica.Policy(); !policy.Together {
		return policy.IssuerNames()
	}
	for _, k := range c.verifier.Keys() {
		if k.Issuer == "" {
			return nil
		}
		names = append(names, k.Issuer)
	}
	return names
}

// WriteRequest returns the write request that revokes the tokens with these ids.
func (ids *IDs) WriteRequest() (req WriteRequest) {
	// addClaim adds a claim to the match. After an error it only records the names, for the audit log.
	addClaim := func(name, text string) {
		var v revocation.Value
		if req.Err == nil {
			v, req.Err = wire.Claim(name, text)
		}
		if req.Err != nil {
			req.ClaimNames = append(req.Match.Names(), name)
		} else {
			req.Match, req.Err = req.Match.With(name, v)
		}
	}

	if ids.Issuer != nil && !ids.hasUserSessionClientOrTenant() {
		addClaim("iss", *ids.Issuer)
	}
	if ids.JTI != "" {
		addClaim("jti", ids.JTI)
	}
	req.Target = ByMatch

	// Which claims hold a user, session, client or tenant depends on the policy, so the Writer resolves those.
	if req.Err == nil && ids.hasUserSessionClientOrTenant() {
		who, err := ids.Who()
		who.Match = req.Match
		return WriteRequest{Target: ByWho, Who: &who, Err: err}
	}
	return req
}
