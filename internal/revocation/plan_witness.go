package revocation

import (
	"cmp"
	"slices"
)

// A stored write is incomplete only if there is a witness: a token, or a kind of token, that
//
//  1. a trusted caller has shown, which the node ensures by the [TokenStats] that it passes;
//  2. the write is meant to cover; and
//  3. is still active.
//
// A kind is a witness only if several users have shown it, or the user of the write.

// Intent says which tokens a stored write is meant to cover.
type Intent struct {
	*Request
	CutAt int64 // the time of the cutoff in Unix milliseconds, if the write has one that stands for "now"
	// AllOfUser is set if the write means all tokens of its user, and not only those that it matches.
	AllOfUser bool
	// Login is set if the write means the login of this access token, and has not got the refresh token.
	Login *Claims
}

// Witness returns the cause and the cure if s has a witness against the write, and otherwise "". now is in Unix
// milliseconds.
func (t *Table) Witness(s *TokenStats, w Intent, now int64) (why string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := t.Policy()
	if w.Login != nil {
		return t.loginWitness(s, w.Login, now)
	}

	// A write for several issuers fails for a kind only if each has one, because the user may be of any.
	excused := false
	for issuer, entry := range s.entriesFor(p, w.Match) {
		settings := p.settings(issuer)
		user := hashID(userIn(w.Match, settings))
		if user == 0 || len(entry.Kinds) == 0 {
			continue
		}
		for _, r := range s.recent.refreshOf(entry, user) {
			if w.misses(p, &r.kind) && t.isActive(r, now) {
				return w.refreshAdvice(p, &r.kind)
			}
		}

		cause := ""
		for _, k := range entry.Kinds {
			// A logout means the newest tokens of each issuer that it matches, and not only of its token's.
			everyIssuer, scope := k.Ahead && w.AllOfUser, w.Request
			if everyIssuer {
				scope = &Request{Match: w.Match}
			}
			mayBeTheirs := k.holder == user || k.Shared >= now && (everyIssuer || !w.mayMeanOthers(entry, &k, now))
			if k.Until >= now && mayBeTheirs && !k.Issuers.excludes(scope) {
				cause = cmp.Or(t.kindWitness(s, entry, &k, w, now), cause)
			}
		}
		why, excused = cause, excused || cause == ""
	}
	if excused {
		return ""
	}
	return why
}

// misses reports whether the write means refresh tokens of kind k, and cannot reach them. A caller that adds a
// condition, such as the type of token, does not mean all tokens of the user.
func (w Intent) misses(p *Policy, k *tokenKind) bool {
	narrows := func(c claim) bool {
		_, inScope := w.Within.Get(c.name)
		return c.name != "iss" && !inScope && !p.namesUser(w.Match, c.name)
	}
	reaches := func(m Match) bool { return k.lackedClaim(p, m, w.Request) == "" }
	return w.AllOfUser && k.Refresh && !reaches(w.Match) && !slices.ContainsFunc(w.Also, reaches) &&
		!slices.ContainsFunc(w.Match.claims, narrows) && !k.Issuers.excludes(w.Request)
}

// refreshAdvice returns the cause and the cure if the write misses refresh tokens of kind k.
func (w Intent) refreshAdvice(p *Policy, k *tokenKind) string {
	return "the refresh tokens lack " + k.lackedClaim(p, w.Match, w.Request) + ", so they stay valid: add that claim " +
		"to them. If you end them yourself, revoke the user, or block by a match"
}

// mayMeanOthers reports whether the write may be for a user of another issuer than those with tokens of kind k.
func (w Intent) mayMeanOthers(entry *issuerStats, k *tokenKind, now int64) bool {
	_, named := w.issuer()
	ofOthers := func(o tokenKind) bool { return o.Until >= now && k.Issuers != 0 && o.Issuers&^k.Issuers != 0 }
	return !k.Issuers.isExact() || !named && slices.ContainsFunc(entry.Kinds, ofOthers)
}

// kindWitness is [Table.Witness] for the tokens of kind k, which may be the user's. The caller holds s.mu.
func (t *Table) kindWitness(s *TokenStats, entry *issuerStats, k *tokenKind, w Intent, now int64) (why string) {
	p := t.Policy()
	reached := func(o tokenKind) bool {
		return o.Until >= now && o.Refresh && !o.Issuers.excludes(w.Request) && !w.misses(p, &o)
	}

	var counts func(*witnessToken) bool
	switch {
	// 0.10 does not report Newest, so its tokens count as just issued.
	case w.CutAt != 0 && k.tooFarAhead() && (!k.mayBeLinks() || !entry.hasKindWithSub()) &&
		cmp.Or(k.Newest, now+k.Lead-MaxRounding.Milliseconds()) >= w.CutAt:
		counts = func(r *witnessToken) bool { return r.issued >= w.CutAt }
		why = "tokens are dated over 5 s ahead of the node's clock, so the user's newest ones may stay valid: " +
			FastClockAdvice
	// Refresh tokens that name no user may be those of guests, if there are others.
	case w.Token == nil && k.Newest != 0 && !k.Ahead && w.misses(p, k) && !slices.ContainsFunc(entry.Kinds, reached):
		counts = func(r *witnessToken) bool { return r.kind.Newest != 0 && r.used+sharedTTL >= now }
		why = w.refreshAdvice(p, k)
	default:
		return ""
	}

	// Of tokens that others have seen, this node can only tell if all tokens were revoked.
	newest := Claims{iat: cmp.Or(k.Newest, w.CutAt), hasIAT: true}
	newest.known[placeIssuer], _ = w.Match.Get("iss")
	active := t.Check(&newest, now).Status != Revoked
	for i := range s.recent.witnesses {
		if r := &s.recent.witnesses[i]; r.entry == entry && r.kind.isLike(k) && counts(r) {
			if t.isActive(r, now) {
				return why
			}
			active = active && !k.local
		}
	}
	if !active {
		return ""
	}
	return why
}

// loginWitness is [Table.Witness] for the logout of c's session. The caller holds s.mu.
func (t *Table) loginWitness(s *TokenStats, c *Claims, now int64) string {
	settings, entry := s.entryOf(t.Policy(), c)
	for _, r := range s.recent.refreshOf(entry, settings.tokenIDs(c).user) {
		theirs, own := r.session != 0, settings.hasSession(c)
		// Where there are other kinds too, as after sid was added to the logins, c need not belong with r.
		otherKind := func(o tokenKind) bool {
			likeR := o.hasSession(settings) == theirs
			return o.Until >= now-sharedTTL && (o.Refresh && !likeR || !o.Refresh && likeR && theirs != own)
		}
		if (!theirs || !own) && r.mayHaveYielded(settings, c) && !slices.ContainsFunc(entry.Kinds, otherKind) &&
			t.isActive(r, now) {
			return "the refresh token of this login stays valid: " + RefreshAdvice +
				". If you end it yourself, pass the access token in its place"
		}
	}
	return ""
}

// RefreshAdvice says how a logout can reach the refresh token.
const RefreshAdvice = "pass it to the logout, or give all tokens of a login the same random session id"

// UseOf returns the [Use] of a check of c at the wall clock now. A token that is dated ahead so as to just pass its
// user's cutoff says nothing about the issuer's clock. Otherwise each cutoff would move the next one further.
func (t *Table) UseOf(c *Claims, now int64) Use {
	issued, _ := t.Policy().IssuedAt(c)
	if issued <= now {
		return 0
	}
	_, steps := t.Explain(c, now)
	if slices.ContainsFunc(steps, func(s Step) bool {
		return s.Class == ClassIssuedBefore && s.Found != nil && UsableAfter(s.Found.Value) == issued
	}) {
		return postdated
	}
	return 0
}

// Remember adds a token to s as [TokenStats.Add] does, and remembers it as a possible witness. now is the wall clock in
// Unix milliseconds.
func (t *Table) Remember(s *TokenStats, c *Claims, use Use, now int64) {
	var bases []Fingerprint
	if issued, _ := t.Policy().IssuedAt(c); use&AsRefresh != 0 || IsRefresh(c) || issued > now+MaxAhead.Milliseconds() {
		bases = t.basesOf(c)
	}
	s.add(t.Policy(), c, use, now, func(entry *issuerStats, k tokenKind) {
		s.recent.add(t.Policy().settings(c.Issuer()), c, entry, &k, bases, now)
	})
}

// basesOf returns the base fingerprints of c for the usual revocations, beginning with that of the token itself, and
// for all shapes that the table has.
func (t *Table) basesOf(c *Claims) (bases []Fingerprint) {
	v := t.snapshot.Load()
	roles := v.policy.settings(c.Issuer()).roleClaims()
	user, session := roles[userRole], roles[sessionRole]
	var shapes [][]string
	for _, names := range [][]string{{TokenSHA256}, {"jti"}, {session}, {user}, {session, user}, nil} {
		shapes = append(shapes, slices.Sorted(slices.Values(names)), slices.Sorted(slices.Values(append(names, "iss"))))
	}
	for i := range v.steps {
		shapes = append(shapes, v.steps[i].shape.Names)
	}

	for i, names := range shapes {
		if hasher, ok := v.ring.Names(Shape{Names: names}, v.ring.primary); ok &&
			!slices.ContainsFunc(shapes[:i], func(o []string) bool { return slices.Equal(o, names) }) {
			bases = hasher.appendBases(bases, c)
		}
	}
	return bases
}

// isActive reports whether r is unexpired, and the table has no rule that revokes it, or may. It ignores exemptions.
func (t *Table) isActive(r *witnessToken, now int64) bool {
	return r.until >= now && !slices.ContainsFunc(t.snapshot.Load().steps, func(st step) bool {
		return slices.ContainsFunc(r.bases, func(base Fingerprint) bool {
			found, ok := t.Get(base.Xor(st.tweak), now)
			return ok && ruleEffect(&found, st.shape, new(Claims), r.issued, unixSeconds(now)) == revokes
		})
	})
}
