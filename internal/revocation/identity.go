package revocation

import (
	"fmt"
	"slices"
	"strings"
)

// Without its special cases, finding the user of a token is this:
//
//	while the token is parsed, if sub is missing or empty:
//	    sub = the first of user_id, userId, uid, ... that has an id // Claims.useFallback
//	name := the issuer's UserClaim, by default "sub"                // Settings.roleClaims
//	id := the claim name, or the id in it if it is an object        // Claims.idValue
//	if that is no id:                                               // Policy.roleMatch
//	    try again with name = "sub"
//	if UserClaim is set, and the id is from a fallback claim:       // Claims.hasFallbackUser
//	    forget it
//	if that is no id either:
//	    return an error
//	if the policy treats all issuers as one:                        // Policy.issuerValues
//	    return the match {name: id}
//	return the match {iss: the token's issuer, name: id}
//
// That is [Policy.User]. [Policy.Session] does the same with sid, the issuer's SessionClaim, and fallback claims such
// as session_id. An id is an integer or a string that is not empty.
//
// A logout everywhere writes a cutoff for the user's match. A logout of one session denies the session's match, or, if
// there is none, the token itself ([Policy.Token]).
//
// These invariants hold:
//
//  1. Logouts and checks use the same parser, so they choose the same fallback claim. The token {"user_id": 5} is
//     revoked as sub 5, and looked up as sub 5.
//  2. The order of the fallback claims never changes, and new ones go last. Otherwise stored revocations would miss
//     their tokens.
//  3. The match always has an id. Without one it would select all tokens of the issuer.
//  4. The match depends only on the token and the policy, not on the time, the table or the tokens seen so far. So
//     nodes with the same policy find the same match.
//
// Read in this order:
//
//  1. This file, from [Policy.User] to [Policy.Token]. [Policy.Find] is for a caller that has an id but no token.
//  2. identity_roles.go and identity_fallbacks.go: where the parser stores the ids, and the lists of fallback claims.
//  3. identity_unique.go and record_logout.go: how a logout narrows the match if other users or later logins may have
//     the same session id or jti, as with "sid": "web".
//  4. logout_plan.go and logout_session.go in internal/service, which turn the matches into write requests.
//
// These files handle special cases, and can be skipped at first:
//
//   - claims_readings.go finds the id in an object or a float, as in "sub": {"id": 5}.
//   - identity_equivalent.go lists the forms of one id, such as 5 and "5", each of which gets a record.
//   - identity_reserved.go defines the claims by which a match names a token that lacks a jti or a user.
//   - identity_refresh.go derives a session id for a refresh token that has none.
//   - identity_actors.go reads the further users and clients in the act claim.
//   - identity_names.go and identity_format.go guess what a claim holds, from its name and from its value.
//   - logout_user.go in internal/service lets the caller of a logout choose the user claim.

// Who selects tokens by user, session, client and tenant, whichever claims hold these. A token must match all fields
// that are set.
type Who struct {
	Issuer                        Value // a string; "" selects tokens without iss, and the zero Value any issuer
	User, Session, Client, Tenant Value // each an id (string or integer), or the zero Value for any
	Match                         Match // further claims that the tokens must have
}

// Place is the set of matches that together select the tokens of a user, session or other target, ready to be put into
// a [Request]. One match may not be enough, because tokens can have the same id in different claims.
type Place struct {
	Match Match   // the main match, for Request.Match
	Also  []Match // alternatives for tokens that use other claims, for Request.Also
}

// Find translates w into matches, using the claim names that each issuer is configured with. Errors are *FieldError.
func (p *Policy) Find(w Who) (Place, error) {
	ids := [4]Value{w.User, w.Session, w.Client, w.Tenant}
	if ids == ([4]Value{}) {
		return Place{}, &FieldError{Field: "who", Kind: "missing", Limit: "a user, a session, a client or a tenant"}
	}
	for i, field := range []string{"who.user", "who.session", "who.client", "who.tenant"} {
		if v := ids[i]; v.kind != KindMissing && !v.isID() {
			const limit = "a string of 1 to 512 bytes, or an integer"
			return Place{}, &FieldError{Field: field, Kind: "malformed", ValueKind: v.kind.String(), Limit: limit}
		}
	}

	// Collect the settings of the issuers that w selects.
	settings := []*Settings{&p.Default}
	if iss, ok := w.Issuer.AsString(); ok {
		issuer, _ := p.KnownIssuer(iss) // tolerate a missing or extra trailing slash, as Table.Plan does
		settings[0] = p.settings(issuer)
	} else if names := p.IssuerNames(); len(names) > 0 { // issuers may name users in different claims
		settings = settings[:0]
		for _, name := range names {
			settings = append(settings, p.settings(name))
		}
	}

	// Collect the distinct combinations of claim names that these issuers use for the ids in w. Each has the names for
	// user, session, client and tenant, with "" where w has no id.
	var claimSets [][4]string
	add := func(names [4]string) {
		for i := range names {
			if ids[i].kind == KindMissing {
				names[i] = ""
			}
		}
		if !slices.Contains(claimSets, names) {
			claimSets = append(claimSets, names)
		}
	}
	for _, s := range settings {
		add(s.roleClaims())
		if s.ActorClaim != "" { // the user or client may also be listed there, as an actor
			for _, role := range actorRoles {
				names := s.roleClaims()
				names[role] = s.ActorClaim
				add(names)
			}
		}
	}

	// Build one match for each set.
	var found Place
	for i, names := range claimSets {
		values := map[string]Value{}
		if w.Issuer.kind != KindMissing {
			values["iss"] = w.Issuer
		}
		for j, name := range names {
			if name != "" {
				values[name] = ids[j]
			}
		}
		for _, c := range w.Match.claims {
			if _, twice := values[c.name]; twice {
				return Place{}, &FieldError{Field: "who.match." + c.name, Kind: "conflict", Limit: "each claim once"}
			}
			values[c.name] = c.value
		}

		m, err := NewMatch(values)
		if err != nil {
			return Place{}, err
		}
		if i == 0 {
			found.Match = m
		} else {
			found.Also = append(found.Also, m)
		}
	}
	return found, nil
}

// User returns the match for the user of a token. Errors are *FieldError.
func (p *Policy) User(c *Claims) (Match, error) { return p.roleMatch(c, userRole) }

// Session returns the match for the session of a token. Errors are *FieldError.
func (p *Policy) Session(c *Claims) (Match, error) { return p.roleMatch(c, sessionRole) }

// roleMatch returns the match for the id that the token c has in a role, such as userRole.
func (p *Policy) roleMatch(c *Claims, role int) (Match, error) {
	settings := p.settings(c.Issuer())
	name := settings.roleClaims()[role]
	v := c.idValue(name, settings)
	if !v.isID() { // the configured claim has no id, so try the default claim
		name = knownClaims[rolePlaces[role]]
		v = c.idValue(name, settings)
	}
	if role == userRole && name == "sub" && settings.UserClaim != "" && c.hasFallbackUser() {
		name, v = settings.UserClaim, missingValue // a stated claim has no fallbacks
	}
	if !v.isID() {
		kind, limit := "missing", "the token has no such claim to revoke by"
		if v.kind != KindMissing && !v.isEmptyString() {
			kind, limit = "malformed", "a string or an integer to revoke by"
		}
		return Match{}, &FieldError{Field: name, Kind: kind, ValueKind: v.kind.String(), Limit: limit}
	}

	values := p.issuerValues(c)
	values[name] = v
	return NewMatch(values)
}

// issuerValues returns a new map for [NewMatch] that limits a match to the issuer of c. The map is empty if the policy
// treats all issuers as one (p.Together).
func (p *Policy) issuerValues(c *Claims) map[string]Value {
	if p.Together {
		return map[string]Value{}
	}
	return map[string]Value{"iss": *c.knownValue(placeIssuer)}
}

// idValue returns the value of the named claim. If that is an object or a float, it returns the id that checks would
// read from it, if there is one. Among several ids it prefers an integer, then a string, and last an e-mail address,
// because that can change.
func (c *Claims) idValue(name string, s *Settings) Value {
	n := newClaimName(name)
	v := *c.value(&n)
	if v.kind != KindUnusable {
		return v
	}

	r := c.readings(&n, s)
	if slices.Contains(r.possible, unusableValue) { // the id was rounded, so several users may share it
		return v
	}

	for _, fits := range []func(Value) bool{
		func(id Value) bool { return id.kind == KindInt },
		func(id Value) bool { return id.isID() && idFormatOf(id) != formatEmail },
		func(id Value) bool { return id.isID() },
	} {
		if i := slices.IndexFunc(r.certain, fits); i >= 0 {
			return r.certain[i]
		}
	}
	return v
}

// Token returns the match for a single token: by its jti or, without one, by its hash (token.sha256). For checks that
// lack the raw token, it adds a match by the token's user or session and its times. Errors are *FieldError.
func (p *Policy) Token(c *Claims) (Place, error) {
	issuer := Match{}
	if !p.Together {
		issuer.claims = []claim{{"iss", *c.knownValue(placeIssuer)}}
	}
	withIssuer := func(values map[string]Value) Match {
		m := Match{}
		for name, v := range values {
			m.claims = append(m.claims, claim{name, v})
		}
		return issuer.merged(m)
	}

	if id := c.known[placeJTI]; id.isID() {
		return Place{Match: withIssuer(map[string]Value{"jti": id})}, nil
	}
	if c.packedTimes.kind == KindMissing && !p.settings(c.Issuer()).hasUnboundedAge(c) {
		const limit = "the token has neither jti, iat nor exp, so the next login gets the same token: " +
			"add exp to your tokens"
		return Place{}, &FieldError{Field: "token", Kind: "not_allowed", Limit: limit}
	}

	// Without jti, match the token by its times and its user, or else by its times and its session. If it has neither,
	// match it by its times alone (tokenAmbiguousTimes), which makes checks Unknown rather than Revoked.
	claims := map[string]Value{tokenAmbiguousTimes: *c.timesValue()}
	for _, place := range []int{placeSession, placeUser} {
		if v := c.known[place]; v.isID() {
			claims = map[string]Value{knownClaims[place]: v, tokenTimes: *c.timesValue()}
		}
	}
	byClaims := withIssuer(claims)

	hash := c.known[placeSHA256]
	if hash.kind == KindMissing {
		return Place{Match: byClaims}, nil
	}
	return Place{Match: withIssuer(map[string]Value{TokenSHA256: hash}), Also: []Match{byClaims}}, nil
}

// KnownIssuer returns the name under which the policy knows an issuer: the name as written, or that name with a
// trailing slash added or removed. ok is false if the issuer is unknown.
func (p *Policy) KnownIssuer(written string) (name string, ok bool) {
	if len(p.settingsByName) == 0 {
		return written, false
	}
	if _, ok := p.listedName(written); ok {
		return written, true
	}

	other, hadSlash := strings.CutSuffix(written, "/")
	if !hadSlash {
		other += "/"
	}
	if _, ok := p.listedName(other); ok {
		return other, true
	}
	return written, false
}

// correctIssuer replaces the iss of m by the configured issuer if they differ only in a trailing slash. Its notes
// report the replacement, or warn of an issuer that may match fewer tokens than intended, or none.
func (p *Policy) correctIssuer(m Match) (Match, []Note, error) {
	iss, ok := m.Get("iss")
	written, isText := iss.AsString()
	if !ok || !isText {
		return m, nil, nil
	}
	if p.Together {
		const message = "this concerns only tokens with exactly this iss: " +
			"leave the issuer out for all tokens of this node"
		return m, []Note{{NoteIssuerNamed, message}}, nil
	}

	name, known := p.KnownIssuer(written)
	if known && strings.Contains(name, "*") {
		return m, []Note{
			{NoteIssuerUnknown, "this issuer is a pattern, which no token has"},
			{NoteVoidIssuer, "a pattern as the issuer matches nothing: name a single issuer (--issuer)"},
		}, nil
	}
	if known && name == written {
		return m, nil, nil
	}
	if !known {
		names := p.IssuerNames()
		if len(names) == 0 {
			return m, nil, nil
		}
		const format = "no issuer of this name is configured here, so this may match nothing. Known issuers: %q"
		return m, []Note{{NoteIssuerUnknown, fmt.Sprintf(format, names[:min(len(names), 12)])}}, nil
	}

	m, err := m.With("iss", String(name))
	return m, []Note{{NoteIssuerTaken, fmt.Sprintf("the known issuer %q was used", name)}}, err
}

// OneSession reports whether m names a session id, and so is limited to one session.
func (p *Policy) OneSession(m Match) bool {
	return slices.ContainsFunc(m.claims, func(c claim) bool { return p.isSessionIDClaim(m, c.name) })
}

// Single reports whether m is limited to a single user, session or token. Other matches can revoke the tokens of many
// users: an issuer, a signing key, a tenant, a client, or a claim whose meaning the policy does not know.
func (p *Policy) Single(m Match) bool {
	settings := []*Settings{&p.Default}
	if iss, ok := m.Get("iss"); ok {
		issuer, _ := p.KnownIssuer(iss.s)
		settings[0] = p.settings(issuer)
	} else {
		for _, name := range p.IssuerNames() {
			settings = append(settings, p.settings(name))
		}
	}

	for _, c := range m.claims {
		if c.value.isID() && namesUserSessionOrToken(settings, c.name) {
			return true
		}
	}
	return false
}

// namesUserSessionOrToken reports whether the named claim identifies a user, a session or a token for at least one of
// the issuers with these settings, and is the client or tenant claim of none of them.
func namesUserSessionOrToken(settings []*Settings, name string) bool {
	place, rank := fallbackFor(name)
	if rank == 0 {
		place = knownIndex(name)
	}

	single := isTokenIDClaim(name) || place == placeUser || place == placeSession
	for _, s := range settings {
		if name == s.ClientClaim || name == s.TenantClaim {
			return false
		}
		single = single || name == s.UserClaim || name == s.SessionClaim
	}
	return single
}
