package revocation

import (
	"regexp"
	"slices"
	"strings"
)

// Many applications put the user's id, or a constant, into jti or sid. A deny of such an id alone would also revoke the
// tokens of other users and of later logins, and an exemption would also cover other devices. This file decides how far
// a logout relies on an id. It looks only at the token, so that every node decides alike.

// uniqueness says how likely a token id or session id is to be unique, judging by its value.
type uniqueness uint8

const (
	idUnique   uniqueness = iota // long enough to be random
	idShort                      // may be a unique row number, but may also be the user's id or a constant
	idConstant                   // a word, a placeholder, or the id of the token's client or tenant
	idOfUser                     // the id of the token's user
)

// repeats reports whether other logins evidently get the same id.
func (u uniqueness) repeats() bool { return u >= idConstant }

// minRandomIDBytes is the length from which an id counts as random.
const minRandomIDBytes = 16

var (
	// placeholderPattern matches ids that consist of words, zeros and 12345, such as "web", "mySessionID", "abc123"
	// and the nil UUID.
	placeholderPattern = regexp.MustCompile(`^(?:[A-Z]?[a-z]{2,}|ID|JWT|[-_.:/@ 0]|123(?:45?6?7?8?9?)?)*$`)
	// placeholderHintPattern matches the separators and typical words that distinguish a long placeholder from random
	// letters.
	placeholderHintPattern = regexp.MustCompile(`(?i)[-_.:@ ]|token|session|unique|00000000|12345678`)
	// constantSubjectPattern matches what applications put into sub in place of a user, such as "login" or
	// "JWTServiceAccessToken".
	constantSubjectPattern = regexp.MustCompile(
		`(?i)^[a-z _-]*(?:login|access|auth|token|user|subject|jwt|api)[a-z _-]*$`)
	// impersonalPattern narrows constantSubjectPattern to compounds and the bare words, which leaves out "author".
	impersonalPattern = regexp.MustCompile(
		`.[A-Z _-]|^(?i:login|access|auth|authentication|authorization|token|user|subject|jwt|api)$`)
)

// uniqueness classifies id, which is the token id or the session id of c.
func (p *Policy) uniqueness(c *Claims, id Value) uniqueness {
	text := textOf(id)
	settings := p.settings(c.Issuer())
	roles := settings.roleClaims()

	// Collect all values that may be the user's id.
	userIDs := []Value{c.idValue("sub", settings), c.idValue(roles[userRole], settings)}
	for _, o := range c.others {
		place, ok := placeOfAliasClaim(o.name)
		if o.name != settings.SessionClaim && (ok && place == placeUser || personIDClaimPattern.MatchString(o.name)) {
			userIDs = append(userIDs, o.value)
		}
	}

	isConstant := func(s string) bool {
		return placeholderPattern.MatchString(s) && (len(s) < minRandomIDBytes || placeholderHintPattern.MatchString(s))
	}

	// derivesFrom reports whether the id is just the id of owner, a user, client or tenant, with constant text around
	// it. "41" and "user-41" derive from the owner 41, but "410" does not.
	derivesFrom := func(owner Value) bool {
		before, after, found := strings.Cut(text, textOf(owner))
		return owner.isID() && found && !allDigits(before+after) && isConstant(before+after)
	}

	switch {
	case text == "1":
		return idConstant
	case slices.ContainsFunc(userIDs, derivesFrom):
		return idOfUser
	case isConstant(text),
		derivesFrom(c.idValue(roles[clientRole], settings)),
		derivesFrom(c.idValue(roles[tenantRole], settings)):
		return idConstant
	case len(text) < minRandomIDBytes:
		return idShort
	}
	return idUnique
}

// sessionAndUniqueness returns the match for the session of c, as [Policy.Session] does, and how likely the session id
// is to be unique.
func (p *Policy) sessionAndUniqueness(c *Claims) (Match, uniqueness, error) {
	m, err := p.Session(c)
	if err != nil {
		return m, 0, err
	}
	i := slices.IndexFunc(m.claims, func(c claim) bool { return c.name != "iss" })
	return m, p.uniqueness(c, m.claims[max(i, 0)].value), nil
}

// SessionRepeats reports whether other logins evidently have the same session id as c.
func (p *Policy) SessionRepeats(c *Claims) bool {
	_, idKind, _ := p.sessionAndUniqueness(c)
	return idKind.repeats()
}

// TokenRepeats reports whether the user's next login would get a token that cannot be told from c, so that revoking c
// would revoke that one too. That is so if the policy accepts c without any time claim, and c has no token id or
// session id of its own.
func (p *Policy) TokenRepeats(c *Claims) bool {
	if c.hasExp || !p.settings(c.Issuer()).hasUnboundedAge(c) {
		return false
	}
	_, sessionIDKind, err := p.sessionAndUniqueness(c)
	id := c.known[placeJTI]
	return (err != nil || sessionIDKind.repeats()) && (!id.isID() || p.uniqueness(c, id).repeats())
}

// LogoutToken returns the matches with which a logout revokes the token c. place is the result of [Policy.Token]. If
// other tokens may have the same jti, LogoutToken narrows place so that they stay valid.
func (p *Policy) LogoutToken(c *Claims, place Place) Place {
	hash, timed, ok := p.narrowTokenMatches(c, place.Match)
	if !ok {
		return place
	}

	// Only a check of the raw token knows the hash, so other checks need further matches. The first is for checks that
	// pass nothing but the jti.
	id := c.known[placeJTI]
	given := *c.givenInputValue()
	also := []Match{place.Match.withClaim(tokenGivenInput, givenOnlyIDs)}

	// A check that passes claims is matched by jti, a time and the user. If the token has no user, the match names
	// tokenGivenInput instead, so that it does not apply to checks of raw tokens.
	user, userErr := p.User(c)
	if userErr != nil {
		timed = timed.withClaim(tokenGivenInput, given)
	}
	also = append(also, timed.merged(user))
	if issued, ok := p.withFirstTimeClaim(place.Match, c, IAT); ok && c.hasExp && userErr == nil {
		also = append(also, issued.merged(user))
	}

	// A check that lacks the user or exp is matched by jti alone, but only if the jti may well be unique.
	if given == givenFullClaims && p.uniqueness(c, id) == idShort {
		also = append(also, place.Match.withClaim(tokenGivenInput, givenSomeClaims))
	}

	// A check by id passes the jti as a string, so repeat each match with a numeric jti in that form.
	if id.kind == KindInt {
		for _, m := range also {
			also = append(also, m.withClaim("jti", String(textOf(id))))
		}
	}
	return Place{Match: hash, Also: also}
}

// LogoutJTI returns the match by which a lookup of the jti finds a token that a logout revokes by its session or user.
// It applies to no other check, because a jti that looks unique may be a constant. ok is false if the token has no jti
// of its own.
func (p *Policy) LogoutJTI(c *Claims) (_ Match, ok bool) {
	id := c.known[placeJTI]
	issuer, err := NewMatch(p.issuerValues(c))
	if err != nil || !id.isID() || p.uniqueness(c, id).repeats() {
		return Match{}, false
	}
	return issuer.withClaim("jti", String(textOf(id))).withClaim(tokenGivenInput, givenOnlyIDs), true
}

// narrowTokenMatches returns two narrower matches for a token whose jti is not evidently unique: one by its hash, and
// one by its jti and a time. byID is the match from [Policy.Token]. ok is false if the caller must use byID: the jti is
// unique, or the token lacks a jti, a hash or a time.
func (p *Policy) narrowTokenMatches(c *Claims, byID Match) (hash, timed Match, ok bool) {
	id, sum := c.known[placeJTI], c.known[placeSHA256]
	if !id.isID() || !sum.isID() || p.uniqueness(c, id) == idUnique {
		return hash, timed, false
	}
	issuer, err := NewMatch(p.issuerValues(c))
	timed, ok = p.withFirstTimeClaim(byID, c, "exp", IAT)
	return issuer.withClaim(TokenSHA256, sum), timed, ok && err == nil
}

// withFirstTimeClaim adds to m the first of the named time claims that c has. If c has none, it returns m and false.
func (p *Policy) withFirstTimeClaim(m Match, c *Claims, names ...string) (Match, bool) {
	for _, name := range names {
		if v := c.idValue(name, p.settings(c.Issuer())); v.isID() {
			return m.withClaim(name, v), true
		}
	}
	return m, false
}

// Keep returns the matches that exempt a token from a cutoff: its session if it has one, else the token itself. It
// ignores a session id that other logins evidently share. Errors are *FieldError.
func (p *Policy) Keep(c *Claims) ([]Match, error) { return p.exemptionMatches(c, false) }

// LogoutKeep is like [Policy.Keep], but stricter about a short session id, which may really be the user's id. Such an
// id exempts only the tokens that were issued together with c, and the refresh tokens that Rotate derives from the same
// login.
func (p *Policy) LogoutKeep(c *Claims) ([]Match, error) {
	matches, err := p.exemptionMatches(c, true)
	session, idKind, _ := p.sessionAndUniqueness(c)
	r, refreshErr := p.Refresh(c, func() []byte { return nil })
	if idKind == idShort && refreshErr == nil && r.loginTime >= 0 {
		matches = append(matches, session.withClaim(authTime, Int(r.loginTime)))
	}
	return matches, err
}

// exemptionMatches returns the matches that exempt the session of c from a cutoff, or else the token itself. If strict
// is set, as for [Policy.LogoutKeep], a short session id counts only together with one of the token's times.
func (p *Policy) exemptionMatches(c *Claims, strict bool) ([]Match, error) {
	session, idKind, sessionErr := p.sessionAndUniqueness(c)
	useSession := sessionErr == nil && !idKind.repeats()
	if idKind == idShort && strict {
		session, useSession = p.withFirstTimeClaim(session, c, IAT, origIAT, "exp")
		isFloat := func(m claim) bool { return c.Find(m.name).isFloat() } // exemptions do not compare floats
		useSession = useSession && !slices.ContainsFunc(session.claims, isFloat)
	}
	if _, bySID := session.Get(DefaultSessionClaim); useSession && (!bySID || c.known[placeSession].isID()) {
		return []Match{session}, nil
	}

	// Exempt the token itself, because the session is not enough. Either it has no usable id, or the id is read from
	// a value that exemptions do not compare, such as an object. In the second case exempt the session too.
	token, err := p.Token(c)
	if hash, timed, ok := p.narrowTokenMatches(c, token.Match); ok {
		token = Place{Match: hash, Also: []Match{timed.withClaim(tokenGivenInput, *c.givenInputValue())}}
	}
	switch {
	case !useSession:
		return append(token.Also, token.Match), err
	case err != nil:
		return []Match{session}, nil
	}
	return []Match{token.Match, session}, nil
}

// isImpersonal reports whether id, the user id of c, evidently names no person: it is a word such as "login", or the
// name of the token's issuer, audience or client.
func (c *Claims) isImpersonal(id string) bool {
	return constantSubjectPattern.MatchString(id) && impersonalPattern.MatchString(id) ||
		slices.Contains([]string{c.Issuer(), c.known[placeAudience].s, c.known[placeClient].s}, id)
}

// BetterUserClaim returns the claim that names the user of c, if its user id seems to be a constant: other has the same
// id and another value of that claim, or the id is a word such as "login". Otherwise it returns "". other may be c.
func (p *Policy) BetterUserClaim(c, other *Claims) (claim string) {
	user := p.Identify(c).User
	if user.Text == "" || user.Text != p.Identify(other).User.Text {
		return ""
	}

	for _, o := range c.others {
		place, known := placeOfAliasClaim(o.name)
		value, theirs := textOf(o.value), other.Lookup(o.name)
		if !known || place != placeUser || !o.value.isID() || !theirs.isID() || strings.Contains(value, user.Text) &&
			value == textOf(theirs) {
			continue
		}

		// Beside a real user id, a claim named id may be that of the token.
		differs := value != textOf(theirs) && (o.name != "id" || c.isImpersonal(user.Text))
		if (differs || user.Claim == "sub" && constantSubjectPattern.MatchString(user.Text)) &&
			(claim == "" || compareByIDLikelihood(o.name, claim) < 0) {
			claim = o.name
		}
	}
	return claim
}
