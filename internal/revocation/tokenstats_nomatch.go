package revocation

import "slices"

// Lacking returns a "matches no token" note if the matches in place name a user, session, client or tenant by a claim
// that all tokens seen so far have lacked. It also does so for a user id that cannot occur in the tokens, such as a
// number where all users are e-mail addresses. It returns none until a token of the issuers concerned has been seen.
func (s *TokenStats) Lacking(p *Policy, place Place) Note {
	s.mu.Lock()
	defer s.mu.Unlock()

	entries := s.appendEntries(make([]*issuerStats, 0, maxStatsIssuers), p, place.Match)
	role, name := lackingRole(entries, p, place.Match)
	if role < 0 {
		return Note{}
	}

	for _, m := range place.Also { // no note if one of the alternative matches can match a token
		if !slices.ContainsFunc(m.claims, func(c claim) bool { return !anyTokenMayMatch(entries, c) }) {
			return Note{}
		}
	}

	// Say what is wrong.
	var formats idFormat
	for _, t := range entries {
		formats |= t.userFormatsIn(name) | t.Forms[name]
	}
	word := roleWords[role]
	text := "no token that this node has seen names a " + word + ", in " + name
	switch {
	case name == "sub" && slices.ContainsFunc(entries, (*issuerStats).usersOnlyInEmailClaim):
		text = "the tokens that this node has seen name a user only by email, and this id is no e-mail address"
	case role == userRole && formats != 0 && formats&formatText == 0:
		text = "in all tokens that this node has seen the user is " + formats.String() + ", and this id is not"
	case role == userRole && formats != 0 && entries[0].Users.Sole != 0:
		text = "in all tokens that this node has seen the user has one and the same id, which is not this one"
	case name == knownClaims[rolePlaces[role]]:
		text += " or in a claim that stands in for it"
	}
	text += ", so this matches none of them. "
	if names := claimNameList(entries); names != "" {
		text += "The tokens have " + names + ". "
	}

	// Say how to fix it.
	if formats != 0 {
		text += "Pass the id that they have. "
	}
	text += "If a claim holds the " + word + ", "
	member := "/" + knownClaims[rolePlaces[role]] + "/NAME"
	if p.Together && (rolePlaces[role] == placeUser || rolePlaces[role] == placeSession) {
		text += "start the node with --" + word + "-claim NAME"
		member = "--" + word + "-claim " + member
	} else {
		text += "set " + word + "_claim in the issuers file (--issuers)"
	}
	return Note{NoteVoidClaim, text + ", and repeat the call. A member of an object is named as in " + member}
}

// lackingRole looks for a claim of m that names a user, session, client or tenant, and that can match none of the
// tokens seen. It returns which of the four that is, as an index in rolePlaces, and the claim. role is -1 if there is
// no such claim.
func lackingRole(entries []*issuerStats, p *Policy, m Match) (role int, name string) {
	for _, c := range m.claims {
		nobodys := func(t *issuerStats) bool {
			return t.usersHaveOtherFormat(c) || t.usersShareOtherID(c) && !p.statesUserClaim(m)
		}
		switch role := p.roleOfClaim(m, c.name); {
		case len(entries) == 0:
		case role >= 0 && !anyTokenMayMatch(entries, c):
			return role, c.name
		case p.namesUser(m, c.name) && every(entries, nobodys):
			return userRole, c.name
		}
	}
	return -1, ""
}

// statesUserClaim reports whether an issuer that m covers has a configured user claim.
func (p *Policy) statesUserClaim(m Match) bool {
	iss, named := m.Get("iss")
	return p.settings(iss.s).UserClaim != "" ||
		!named && slices.ContainsFunc(p.IssuerNames(), func(n string) bool { return p.settings(n).UserClaim != "" })
}

// every reports whether f holds for all entries.
func every(entries []*issuerStats, f func(*issuerStats) bool) bool {
	return !slices.ContainsFunc(entries, func(t *issuerStats) bool { return !f(t) })
}

// userFormatsIn returns the formats that the ids of users have had in the named claim.
func (t *issuerStats) userFormatsIn(name string) (formats idFormat) {
	for _, k := range t.Kinds {
		formats |= k.IDs[name]
	}
	return formats
}

// usersHaveOtherFormat reports whether c has a number, a UUID or an e-mail address, and several users and no other
// token have had only others of these three. Any other string may be an account such as admin, which the sample lacks.
// Where users have such strings, they are names, which can look like anything.
func (t *issuerStats) usersHaveOtherFormat(c claim) bool {
	f, users := idFormatOf(c.value), t.userFormatsIn(c.name)
	return t.Users.Many != 0 && !t.Rounded && (f|users)&formatText == 0 && users != 0 &&
		!f.canOccurIn(users|t.Forms[c.name])
}

// anyTokenMayMatch reports whether any of the tokens seen may satisfy c, one condition of a match. It always returns
// true for iss and for the reserved claims, such as header.kid.
func anyTokenMayMatch(entries []*issuerStats, c claim) bool {
	place := knownIndex(c.name)
	if place == placeIssuer || place >= placeKID {
		return true
	}

	role := slices.Index(rolePlaces[:], place)
	return slices.ContainsFunc(entries, func(t *issuerStats) bool {
		switch {
		case role < 0 || !t.otherNamesValid: // state loaded from an earlier release lacks roleStats.Named
			return t.mayHaveClaim(c.name)
		case place == placeUser && t.usersOnlyInEmailClaim():
			return idFormatOf(c.value) == formatEmail
		case place == placeUser && t.allUsersAreEmails():
			// Rule out only numbers and UUIDs. A string may be an account such as admin, which the sample lacks.
			return idFormatOf(c.value)&(formatNumber|formatUUID) == 0
		}
		return t.Roles[role].Named || len(t.Roles[role].Used) > 0
	})
}

// allUsersAreEmails reports whether all user ids have been e-mail addresses. No service has one, so a single token
// is evidence enough, unlike in [issuerStats.usersHaveOtherFormat].
func (t *issuerStats) allUsersAreEmails() bool { return t.Forms["sub"] == formatEmail && !t.Rounded }

// usersOnlyInEmailClaim reports whether nothing but the claim email has named a user. An id of another format then
// matches nobody.
func (t *issuerStats) usersOnlyInEmailClaim() bool {
	return t.allUsersAreEmails() && slices.Equal(t.Roles[0].Used, []string{"email"}) && !slices.Contains(t.Names, "sub")
}

// roleOfClaim says what the claim of m with this name identifies: a user (0), a session (1), a client (2) or a tenant
// (3). The number is an index in rolePlaces. It returns -1 for any other claim.
func (p *Policy) roleOfClaim(m Match, name string) int {
	if role := slices.Index(rolePlaces[:], knownIndex(name)); role >= 0 {
		return role
	}

	// The claim may be one that is configured for m's issuer or, if m has no iss, for any issuer.
	roleIn := func(s *Settings) int {
		names := s.roleClaims()
		return slices.Index(names[:], name)
	}
	if iss, named := m.Get("iss"); named || len(p.settingsByName) == 0 {
		return roleIn(p.settings(iss.s))
	}
	for _, issuer := range p.IssuerNames() {
		if role := roleIn(p.settings(issuer)); role >= 0 {
			return role
		}
	}
	return -1
}

// Misprinted returns a note if an id in m has been converted to a floating-point number and may have lost digits,
// unless tokens have had such ids too. It also returns a note in the opposite case: the user ids in tokens are such
// numbers, and the id in m is not.
func (s *TokenStats) Misprinted(p *Policy, m Match) Note {
	for _, c := range m.claims {
		// The tokens have rounded ids, and the request may have the exact one.
		rounded := func(t *issuerStats, s *Settings) bool { return t.Rounded && c.name == s.roleClaims()[userRole] }
		if s.anyEntry(p, m, rounded) {
			if isExactFloatText(c.value) {
				continue
			}
			if _, large := largeFloat(c.value); large || !s.anyEntry(p, m, hasUnroundedUsers) {
				return Note{NoteVoidNumber, "in tokens that this node has seen the user is a floating-point " +
					"number that may have lost digits, and the value of " + c.name + " is no such number, " +
					"so this matches none of them. Log out by the token, or pass the number " +
					"as the token has it. Issue ids as strings or integers"}
			}
		}

		// The request may have a rounded id, and the tokens the exact one.
		if isInexactFloat(c.value) && (p.namesUserClientOrTenant(c.name) || p.roleOfClaim(m, c.name) >= 0) &&
			!s.anyEntry(p, m, hasInexactIDs) {
			return Note{NoteVoidNumber, "the value of " + c.name + " is a floating-point number that may have lost " +
				"digits, so it matches no token with an integer there. Pass the id with all its digits, as a string " +
				"or an integer, or log out by the token"}
		}
	}
	return Note{}
}

func hasUnroundedUsers(t *issuerStats, _ *Settings) bool { return t.Unrounded }

func hasInexactIDs(t *issuerStats, _ *Settings) bool { return t.Floats }
