package revocation

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// A write that matches some tokens of a user can still miss others: those from before the application changed its
// format, or refresh tokens with fewer claims. So TokenStats also lists the kinds of people's tokens that are in use.

// maxTokenKinds limits the kinds of one issuer. A further kind replaces the one that expires first.
const maxTokenKinds = 32

// tokenKind describes a group of tokens that name their user, session, client and tenant in the same way, so that the
// same matches find them. Its fields are stored and sent as JSON.
type tokenKind struct {
	// IDs has each claim name under which a match finds a user, session, client or tenant. The value is the format of
	// the id for a user, and otherwise 0.
	IDs     map[string]idFormat
	User    string `json:",omitempty"` // the claim that holds the user id: sub, or one that stands in for it
	Refresh bool   `json:",omitempty"` // these are refresh tokens
	Ahead   bool   `json:",omitempty"` // they are dated in the future, so a cutoff at now misses the newest
	Until   int64  // when the last of those seen will have expired, in Unix milliseconds

	kindEvidence
}

// isServiceToken reports whether c evidently belongs to a service and not to a person. An unclear token counts as a
// person's, because that mistake only causes a needless warning.
func (s *Settings) isServiceToken(c *Claims) bool {
	user := c.known[placeUser]
	configuredUser := c.Find(s.roleClaims()[0])
	client := c.known[placeClient]

	// A token that names a user is a service's if the name says so, or if it is the id of the client.
	if !user.isMissingOrEmpty() || !configuredUser.isMissingOrEmpty() {
		return serviceIDPattern.MatchString(user.s) ||
			client.s != "" && !allDigits(client.s) &&
				strings.TrimSuffix(user.s, "@clients") == client.s // RFC 9068, Auth0
	}

	// Otherwise judge by the other claims. hasClaim looks for a name that matches the pattern, or one that does not.
	hasClaim := func(names *regexp.Regexp, matching bool) bool {
		return slices.ContainsFunc(c.others, func(o claim) bool { return names.MatchString(o.name) == matching })
	}
	switch {
	case s.hasSession(c), hasClaim(personClaimPattern, true),
		!idFormatOf(c.known[placeIssuer]).canOccurIn(formatText): // such an iss may really be the user's id
		return false
	case client.isID(), hasClaim(machineClaimPattern, true),
		slices.ContainsFunc(c.others, func(o claim) bool { return serviceIDPattern.MatchString(o.value.s) }):
		return true
	}

	// The token counts as a service's only if all its other claims are generic, and it has a scope or a long jti.
	// Without a scope, a short jti may really be the user's id.
	return !hasClaim(genericClaimPattern, false) &&
		(hasClaim(scopeClaimPattern, true) || len(c.known[placeJTI].s) >= minRandomIDBytes)
}

// recordKind records the [tokenKind] of c and returns it, or else the zero kind. It skips expired tokens. Unless c is a
// refresh token, it also skips tokens of services, and checks that gave only ids. The caller holds s.mu.
func (s *TokenStats) recordKind(t *issuerStats, p *Policy, c *Claims, use Use, now int64) (k tokenKind) {
	refresh := use&AsRefresh != 0 || IsRefresh(c)
	settings := p.settings(c.Issuer())
	remaining := settings.lifetimeLeft(c, now)
	if remaining <= 0 || !refresh && (settings.isServiceToken(c) || *c.knownValue(placeGivenInput) == givenOnlyIDs) {
		return k
	}

	ids := map[string]idFormat{}
	for role, place := range rolePlaces {
		for _, name := range [...]string{knownClaims[place], settings.roleClaims()[role]} {
			if v := c.idValue(name, settings); !v.isMissingOrEmpty() && place == placeUser {
				ids[name] = idFormatOf(v)
			} else if !v.isMissingOrEmpty() {
				ids[name] = 0 // only the formats of users matter, and 0 fits any id
			}
		}
	}
	for _, o := range c.others {
		if place, ok := placeOfAliasClaim(o.name); ok && place == placeUser && !o.value.isMissingOrEmpty() {
			ids[o.name] = idFormatOf(o.value)
		}
	}

	// Anybody can get a guest's token, so it says nothing about the ids of users, or the clock that dates their logins.
	user, _ := UserID(c, settings.UserClaim)
	issued, guest := settings.issuedAt(c), c.isGuest()
	k = tokenKind{User: c.sourceClaim(placeUser), Refresh: refresh}
	holder := c.idText(cmp.Or(c.known[placeUser], c.known[placeSession], c.known[placeJTI]))
	k.Issuers, k.holder = issuerSetOf(c.Issuer()), hashID(cmp.Or(user, holder))
	switch {
	case guest:
	case user != "":
		s.recordUser(t, c, user)
		s.recordSwitch(&t.Users, c.idValue(settings.roleClaims()[userRole], settings), settings.tokenIDs(c).session)
	case refresh:
		k.Newest = max(issued, 1) // a token without a time of issue counts as the oldest
	}
	k.IDs = s.addKind(t, k, ids, now+remaining, remaining/8, now)

	if use&postdated != 0 {
		return k
	}
	ahead := tokenKind{User: k.User, Refresh: refresh, Ahead: true}
	if issued <= settings.newestIssue(now) {
		s.addRounding(t, rounding{max(issued, now) - now, now + roundingTTL, k.Issuers}, settings, now)
		return k
	}
	// A token without iat that is far ahead may just have another lifetime.
	if user != "" && !guest && (issued-now <= MaxAhead.Milliseconds() || settings.hasUsableIAT(c)) {
		ahead.kindEvidence = kindEvidence{Lead: issued - now, Newest: issued, Issuers: k.Issuers, holder: k.holder}
	}
	s.addKind(t, ahead, ids, now+fastClockTTL, fastClockTTL/8, now)
	return k
}

// guestPattern matches the name of a flag, or the value of a claim such as role, that marks the token of a guest.
var guestPattern = regexp.MustCompile(`(?i)^(?:is_?)?(?:guest|anon|anonymous)$`)

// isGuest reports whether c says that it belongs to a visitor who has not logged in.
func (c *Claims) isGuest() bool {
	return slices.ContainsFunc(c.others, func(o claim) bool {
		return o.value == Bool(true) && guestPattern.MatchString(o.name) || guestPattern.MatchString(o.value.s)
	})
}

// addKind records that tokens of kind k, with these ids and k's evidence, are valid until the time until. It adds
// margin to that time, so that s changes less often, and allocates only if s changes. It returns its own copy of
// ids, or nil if there is no room. The caller holds s.mu.
func (s *TokenStats) addKind(
	t *issuerStats, k tokenKind, ids map[string]idFormat, until, margin, now int64,
) (stored map[string]idFormat) {
	i := slices.IndexFunc(t.Kinds, func(o tokenKind) bool {
		return o.User == k.User && o.Refresh == k.Refresh && o.Ahead == k.Ahead &&
			o.tooFarAhead() == k.tooFarAhead() && (o.Lead == 0) == (k.Lead == 0) &&
			(o.Newest == 0) == (k.Newest == 0) && maps.Equal(o.IDs, ids)
	})

	// A new kind goes to index 0: into a new element, or if the list is full, in place of the one that expires first.
	if i < 0 && len(t.Kinds) < maxTokenKinds {
		t.Kinds = slices.Insert(t.Kinds, 0, tokenKind{})
		s.hasNewKind = s.hasNewKind || len(t.Kinds) > 1
	}
	held := &t.Kinds[max(i, 0)]
	if i < 0 && held.Until >= until {
		return nil
	}
	if i < 0 || held.Until < now {
		*held = tokenKind{IDs: make(map[string]idFormat, len(ids)), User: k.User, Refresh: k.Refresh, Ahead: k.Ahead}
		for name, f := range ids {
			held.IDs[strings.Clone(name)] = f
		}
	}

	stored = held.IDs
	s.addEvidence(held, k.kindEvidence, now)
	if held.Until < until {
		held.Until = until + margin
		slices.SortStableFunc(t.Kinds, func(a, b tokenKind) int { return cmp.Compare(a.Until, b.Until) })
		s.changedIf(true)
	}
	return stored
}

// Urgent reports whether s should be saved soon, because it has learned of a further kind of token since the last
// [TokenStats.Marshal]. That kind may be rare, so a restart should not forget it.
func (s *TokenStats) Urgent() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.hasNewKind
}

// mergeKinds adds the token kinds of another process's report to t. It skips those that are malformed, expired, or
// valid for implausibly long. The caller holds s.mu.
func (s *TokenStats) mergeKinds(t *issuerStats, r *issuerReport, settings *Settings, now int64) {
	for _, k := range r.Kinds[:min(len(r.Kinds), maxTokenKinds)] {
		if k.Lead != 0 { // the sender's clock may be the wrong one
			k.Lead += r.Now - now
			if k.Lead <= settings.newestIssue(0) {
				continue
			}
		}
		maps.DeleteFunc(k.IDs, func(name string, f idFormat) bool { return !isPrintableName(name) || f > formatText })
		if isPrintableName(k.User) && len(k.IDs) <= maxStatsNames &&
			k.Until > now && k.Until < now+2*maxFiniteLifetime {
			s.addKind(t, k, k.IDs, k.Until, 0, now)
		}
	}
}

// Survivors returns a warning if some of a user's tokens may stay valid after r, a write for a user or a session,
// because r misses a kind of token that is in use. class is the rule that r writes, and now is in Unix milliseconds.
func (s *TokenStats) Survivors(p *Policy, r *Request, class Class, now int64) []Note {
	if slices.ContainsFunc(r.Match.claims, func(c claim) bool { return isTokenIDClaim(c.name) || NodeClaim(c.name) }) {
		return nil
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	missed := s.missedKinds(p, r.Match, r, class, now)
	for _, m := range p.matchesForOtherNames(r.Match) {
		missed = append(missed, s.missedKinds(p, m, r, class, now)...)
	}

	if len(missed) == 0 {
		return nil
	}
	slices.Sort(missed)
	missed = slices.Compact(missed)
	which := strings.Join(missed[:min(len(missed), 4)], "; ")
	return []Note{{NoteMayMiss, "tokens of this user may stay valid: " + which}}
}

// RefreshSurvives reports whether refresh tokens are in use that would stay valid if c's session were revoked, because
// either they or c have no session id. now is in Unix milliseconds.
func (s *TokenStats) RefreshSurvives(p *Policy, c *Claims, now int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	settings, t := s.entryOf(p, c)
	return !settings.isServiceToken(c) && slices.ContainsFunc(t.Kinds, func(k tokenKind) bool {
		return k.Refresh && k.Until >= now && (!k.hasSession(settings) || !settings.hasSession(c))
	})
}

// missedKinds returns a phrase for each kind of token that m and r.Also may miss. If m covers several issuers and
// matches tokens of some, it leaves out the other issuers, because the user is most likely not theirs. The caller holds
// s.mu.
func (s *TokenStats) missedKinds(p *Policy, m Match, r *Request, class Class, now int64) (missed []string) {
	var ofUnmatchedIssuers []string
	anyIssuerMatched := false
	oneSession := p.OneSession(m)
	for issuer, t := range s.entriesFor(p, m) {
		var causes []string
		issuerMatched := false
		for _, k := range t.Kinds {
			if k.Until < now || oneSession && !k.hasSession(p.settings(issuer)) {
				continue
			}

			why := func(m Match) string { return t.whyMissed(&k, p, p.settings(issuer), m, r) }
			cause := why(m)
			if cause == "" || slices.ContainsFunc(r.Also, func(m Match) bool { return why(m) == "" }) {
				issuerMatched = true
				cause = ""
			}
			if k.Ahead && class == ClassIssuedBefore && (k.Lead == 0 || r.IssuedBefore < now+k.Lead) {
				cause = "are dated ahead of a node's or replica's clock (" + FastClockAdvice + ")"
			}

			if cause != "" && k.Refresh {
				causes = append(causes, "some refresh tokens "+cause)
			} else if cause != "" {
				causes = append(causes, "some tokens "+cause)
			}
		}

		if issuerMatched {
			missed = append(missed, causes...)
			anyIssuerMatched = true
		} else {
			ofUnmatchedIssuers = append(ofUnmatchedIssuers, causes...)
		}
	}

	if !anyIssuerMatched {
		return ofUnmatchedIssuers
	}
	return missed
}

// hasSession reports whether tokens of kind k have a session id under the settings s.
func (k *tokenKind) hasSession(s *Settings) bool {
	return k.hasIDClaim(DefaultSessionClaim) || k.hasIDClaim(s.SessionClaim)
}

// isLike reports whether the same matches find the tokens of both kinds.
func (k *tokenKind) isLike(o *tokenKind) bool {
	return k.Refresh == o.Refresh && maps.Equal(k.IDs, o.IDs)
}

// mayBeLinks reports whether tokens of kind k take their user from a claim that share links and mail links have too.
func (k *tokenKind) mayBeLinks() bool { return isRowIDClaim(k.User) || k.User == "email" }

// isRowIDClaim reports whether name is a fallback claim for sub that may as well hold the id of any other thing.
func isRowIDClaim(name string) bool { return name == "id" || name == "_id" }

// hasKindWithSub reports whether some people's tokens have sub itself.
func (t *issuerStats) hasKindWithSub() bool {
	return slices.ContainsFunc(t.Kinds, func(k tokenKind) bool { return k.User == "sub" && k.hasIDClaim("sub") })
}

// hasIDClaim reports whether a match finds an id under this claim name in tokens of kind k.
func (k *tokenKind) hasIDClaim(name string) bool {
	_, ok := k.IDs[name]
	return ok
}

// namesUser reports whether the claim of m with this name holds the id of a user.
func (p *Policy) namesUser(m Match, name string) bool {
	place, known := placeOfAliasClaim(name)
	role := p.roleOfClaim(m, name)
	return role == userRole || role < 0 && known && place == placeUser
}

// lackedClaim returns a claim that m, one of the matches of r, needs and tokens of kind k lack, or "". Only the user's
// claim counts, and those to which the credential is limited. The writer chose any other, and does not mean tokens
// without it.
func (k *tokenKind) lackedClaim(p *Policy, m Match, r *Request) string {
	for _, c := range m.claims {
		_, inScope := r.Within.Get(c.name)
		if !k.hasIDClaim(c.name) && (p.namesUser(m, c.name) || inScope && p.roleOfClaim(m, c.name) > 0) {
			return c.name
		}
	}
	return ""
}

// whyMissed says why m, one of the matches of r, may miss its user's tokens of kind k, in words that follow "some
// tokens" in a message. It returns "" if m matches them. s has the settings of their issuer.
func (t *issuerStats) whyMissed(k *tokenKind, p *Policy, s *Settings, m Match, r *Request) string {
	const advice = " (set --user-claim to a claim that all tokens have, or revoke those by the id that they have)"
	if name := k.lackedClaim(p, m, r); p.namesUser(m, name) {
		return "name no user in " + name + advice
	} else if name != "" {
		return "lack " + name + ", to which the credential is limited"
	}

	for _, c := range m.claims {
		switch {
		case c.name == tokenNoUser && k.hasIDClaim("sub"):
			return "name a user"
		case !p.namesUser(m, c.name):
		case c.name == "sub" && isRowIDClaim(k.User) && p.isForAllOfSub(m) && s.subOnly() && t.hasKindWithSub():
			return "have " + k.User + " in place of sub (if they are logins, start the nodes without --user-claim sub)"
		// A token has its user's id as the issuer writes it, so other formats are other people's, as SAML users are. An
		// id that was typed may be the wrong one, unless only a single user has had the other format.
		case !idFormatOf(c.value).canOccurIn(k.IDs[c.name]) &&
			(r.Token == nil && k.Shared != 0 || len(t.Roles[0].Used) > 1 || t.Users.Switched&k.IDs[c.name] != 0):
			return fmt.Sprintf("name the user by %s, and this id is %s%s", k.IDs[c.name], idFormatOf(c.value), advice)
		case c.name == "sub" && slices.Contains(t.Roles[0].Beside, k.User):
			return "name the user in " + k.User + ", and others by a different id" + advice
		}
	}
	return ""
}
