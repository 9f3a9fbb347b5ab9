package revocation

import (
	"fmt"
	"slices"
	"strings"
)

// Who names tokens by the people and programs they belong to. A missing part is not compared. Tokens must fit all other parts.
type Who struct {
	Issuer                        Value // a string; "" means tokens without iss; missing: any issuer
	User, Session, Client, Tenant Value
	Match                         Match // further claims that the tokens must have
}

// Place has a [Match] for the claim in which the issuer's tokens name somebody, and other matches for tokens that use another claim. See [Request.Also].
type Place struct {
	Match Match
	Also  []Match
}

// roles returns the claims by which writes name the roles, in the order of the places.
func (s *Settings) roles() [4]string {
	names := [4]string{s.UserClaim, s.SessionClaim, s.ClientClaim, s.TenantClaim}
	for i, place := range rolePlaces {
		if names[i] == "" {
			names[i] = knownClaims[place]
		}
	}
	return names
}

var rolePlaces = [4]int{placeUser, placeSession, placeClient, placeTenant}

var actorRoles = [2]int{0, 2} // an actor is a user or a client

// Find returns the match for Who. Errors are *FieldError.
func (p *Policy) Find(w Who) (Place, error) {
	given := [4]Value{w.User, w.Session, w.Client, w.Tenant}
	if given == ([4]Value{}) {
		return Place{}, &FieldError{Field: "who", Kind: "missing", Limit: "a user, a session, a client or a tenant"}
	}
	for i, field := range []string{"who.user", "who.session", "who.client", "who.tenant"} {
		if v := given[i]; v.kind != KindMissing && !v.names() {
			return Place{}, &FieldError{Field: field, Kind: "malformed", ValueKind: v.kind.String(), Limit: "a text of 1 to 512 bytes, or an integer"}
		}
	}
	settings := []*Settings{&p.Default}
	if written, ok := w.Issuer.AsString(); ok {
		issuer, _ := p.KnownIssuer(written) // the settings are those of the issuer that the node will use
		settings[0] = p.settings(issuer)
	} else if names := p.IssuerNames(); len(names) > 0 { // issuers may name users in different claims
		settings = settings[:0]
		for _, name := range names {
			settings = append(settings, p.settings(name))
		}
	}
	var places [][4]string
	add := func(names [4]string) {
		for i := range names {
			if given[i].kind == KindMissing {
				names[i] = ""
			}
		}
		if !slices.Contains(places, names) {
			places = append(places, names)
		}
	}
	for _, s := range settings {
		add(s.roles())
		if s.ActorClaim != "" {
			for _, role := range actorRoles {
				names := s.roles()
				names[role] = s.ActorClaim
				add(names)
			}
		}
	}
	var found Place
	for i, names := range places {
		values := map[string]Value{}
		if w.Issuer.kind != KindMissing {
			values["iss"] = w.Issuer
		}
		for j, name := range names {
			if name != "" {
				values[name] = given[j]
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

// issuer returns the claim that names the issuer of a token, for a match. It is empty if all tokens belong together.
func (p *Policy) issuer(c *Claims) map[string]Value {
	if p.Together {
		return map[string]Value{}
	}
	return map[string]Value{"iss": *c.at(placeIssuer)}
}

// User returns the match for the user of a token. Errors are *FieldError.
func (p *Policy) User(c *Claims) (Match, error) { return p.role(c, 0) }

// Session returns the match of a token's session. Errors are *FieldError.
func (p *Policy) Session(c *Claims) (Match, error) { return p.role(c, 1) }

// OneSession reports whether a match names a session.
func (p *Policy) OneSession(m Match) bool {
	return slices.ContainsFunc(m.claims, func(c claim) bool { return p.namesSession(m, c.name) })
}

func (p *Policy) role(c *Claims, role int) (Match, error) {
	name := p.settings(c.Issuer()).roles()[role]
	n := newClaimName(name)
	v := *c.value(&n)
	if !v.names() { // the token may use the default claim
		name = knownClaims[rolePlaces[role]]
		v = *c.at(int8(rolePlaces[role]))
	}
	if !v.names() {
		kind, limit := "missing", "the token has no such claim to revoke by"
		if v.kind != KindMissing && !v.empty() {
			kind, limit = "malformed", "a string or an integer to revoke by"
		}
		return Match{}, &FieldError{Field: name, Kind: kind, ValueKind: v.kind.String(), Limit: limit}
	}
	values := p.issuer(c)
	values[name] = v
	return NewMatch(values)
}

// Token returns the match for a single token: by its jti or, without one, by its text. Checks without the text use the user and the times. Errors are
// *FieldError.
func (p *Policy) Token(c *Claims) (Place, error) {
	issuer := Match{}
	if !p.Together {
		issuer.claims = []claim{{"iss", *c.at(placeIssuer)}}
	}
	with := func(values map[string]Value) Match {
		m := Match{}
		for name, v := range values {
			m.claims = append(m.claims, claim{name, v})
		}
		return issuer.with(m)
	}
	if id := c.known[placeID]; id.names() {
		return Place{Match: with(map[string]Value{"jti": id})}, nil
	}
	if c.times.kind == KindMissing {
		return Place{}, &FieldError{Field: "token", Kind: "not_allowed", Limit: "the token has neither jti, iat nor exp, so the next login gets the same token: add exp to your tokens"}
	}
	claims := map[string]Value{tokenMaybe: c.times}
	for _, place := range []int{placeSession, placeUser} {
		if v := c.known[place]; v.names() {
			claims = map[string]Value{knownClaims[place]: v, tokenTimes: c.times}
		}
	}
	byClaims := with(claims)
	text := c.known[placeText]
	if text.kind == KindMissing {
		return Place{Match: byClaims}, nil
	}
	return Place{Match: with(map[string]Value{TokenSHA256: text}), Also: []Match{byClaims}}, nil
}

// Keep returns the matches that spare a token from a cutoff: its session if it has one, else the token itself. Errors are *FieldError.
func (p *Policy) Keep(c *Claims) ([]Match, error) {
	session, noSession := p.Session(c)
	if _, byPlace := session.Get(DefaultSessionClaim); noSession == nil && (!byPlace || c.namesEarly(placeSession)) {
		return []Match{session}, nil
	}
	token, err := p.Token(c)
	switch {
	case noSession != nil:
		return append(token.Also, token.Match), err
	case err != nil:
		return []Match{session}, nil
	}
	return []Match{token.Match, session}, nil // replicas that do not know the stand-in still spare the token
}

// KnownIssuer returns the name under which the policy knows an issuer. That can be the same name with or without a slash at its end. ok is false if the
// issuer is unknown.
func (p *Policy) KnownIssuer(written string) (name string, ok bool) {
	if len(p.byName) == 0 {
		return written, false
	}
	if _, ok := p.listed(written); ok {
		return written, true
	}
	other, had := strings.CutSuffix(written, "/")
	if !had {
		other += "/"
	}
	if _, ok := p.listed(other); ok {
		return other, true
	}
	return written, false
}

// Note is advice or a warning about a write. It contains no values of claims except names of configured issuers.
type Note struct{ Kind, Message string }

// The kinds of notes.
const (
	NoteIssuerTaken = "issuer_taken" // the given issuer was replaced by a known one that differs in a slash
	NoteIssuerNamed = "issuer_named" // the write names an issuer and does not concern tokens of others, though all belong together
	// NoteIssuerUnknown: the match names an issuer that is not configured.
	NoteIssuerUnknown = "issuer_unknown"
	// NoteNotBlocked: there was no block to lift.
	NoteNotBlocked = "not_blocked"
	// NoteStillBlocked: an unblock for one issuer leaves a block for all issuers in force, or another rule refuses the
	// logins after a cutoff.
	NoteStillBlocked = "still_blocked"
	// NoteClaimNotSeen: the match has a claim that no token seen by the node has.
	NoteClaimNotSeen = "claim_not_seen"
	// NoteFormNotSeen: a value has another form than in all tokens that the node has seen, such as an e-mail address in place of a number.
	NoteFormNotSeen = "form_not_seen"
	// NoteActorNotSeen: the match names a user or a client by a claim that the actors in act do not have.
	NoteActorNotSeen = "actor_not_seen"
	// NoteSeveralClaims: the tokens have several claims for the user, session, client or tenant, and one was matched.
	NoteSeveralClaims = "several_claims"
	// NoteNeedsIAT: the cutoff may also refuse later logins, if their tokens do not say when they were issued.
	NoteNeedsIAT = "needs_iat"
	// NoteNeedsVersion: the below rule may also refuse later logins, if their tokens lack the claim that it compares.
	NoteNeedsVersion = "needs_version"
	// NoteEarlierClient: a connected client replica is of an earlier release and may not find all these tokens.
	NoteEarlierClient = "earlier_client"
	// NoteKeepIgnored: a keep spares nothing, for example because its token has expired. The logout was carried out.
	NoteKeepIgnored = "keep_ignored"
	// NoteWithdrawn says which tokens pass again after a withdrawal.
	NoteWithdrawn = "withdrawn"
	// NoteHigherThreshold: a higher threshold of the same match stays in force.
	NoteHigherThreshold = "higher_threshold"
	// NoteKeyIDNeeded: a key is revoked, so checks must know the key id of their token.
	NoteKeyIDNeeded = "key_id_needed"
)

// correct replaces the issuer in a match by the known one.
func (p *Policy) correct(m Match) (Match, []Note, error) {
	iss, ok := m.Get("iss")
	written, isText := iss.AsString()
	if !ok || !isText {
		return m, nil, nil
	}
	if p.Together {
		return m, []Note{{NoteIssuerNamed, "this concerns only tokens with exactly this iss: leave the issuer out for all tokens of this node"}}, nil
	}
	name, known := p.KnownIssuer(written)
	if known && strings.Contains(name, "*") {
		return m, []Note{{NoteIssuerUnknown, "this issuer is a pattern, which no token has, so this matches nothing: name a single issuer"}}, nil
	}
	if known && name == written {
		return m, nil, nil
	}
	if !known {
		names := p.IssuerNames()
		if len(names) == 0 {
			return m, nil, nil
		}
		return m, []Note{{NoteIssuerUnknown, fmt.Sprintf("no issuer of this name is configured here, so this may match nothing. Known issuers: %q", names[:min(len(names), 12)])}}, nil
	}
	m, err := m.With("iss", String(name))
	return m, []Note{{NoteIssuerTaken, fmt.Sprintf("the known issuer %q was used", name)}}, err
}
