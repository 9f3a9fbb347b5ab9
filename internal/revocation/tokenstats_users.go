package revocation

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// userStats says how many users an issuer's tokens have had. It is stored and sent as JSON.
type userStats struct {
	Many idFormat `json:",omitempty"` // not 0 once there were two user ids; Sole and People are then empty
	Sole idTag    `json:",omitempty"` // the one id that all tokens have had
	// People has, for each other claim that names a user, the tags of up to minPeople of its values.
	People map[string][]idTag `json:",omitempty"`
	// Switched has the formats between which the user id has changed within one session, as after a migration.
	Switched idFormat `json:",omitempty"`

	sessions [256]sessionFormat // recent sessions, by the low byte of their hash; neither stored nor sent
}

// sessionFormat is the hash of a recent session, and the format of its user's id.
type sessionFormat struct {
	session uint32
	user    idFormat
}

// recordSwitch records the format of the user id in the session with this hash. The caller holds s.mu.
func (s *TokenStats) recordSwitch(u *userStats, user Value, session uint64) {
	held, seen := &u.sessions[uint8(session)], sessionFormat{uint32(session >> 32), idFormatOf(user)}
	if session != 0 && held.session == seen.session && held.user != seen.user {
		s.addUsers(u, &userStats{Switched: held.user | seen.user})
	}
	*held = seen
}

// minPeople is how many names the only user id must have had to count as a constant. One person may have had two.
const minPeople = 3

// recordUser records that c is a token of the user with this id. One user can have many names, and a row id may be
// that of the token, so these claims count only beside an id that is no person's. The caller holds s.mu.
func (s *TokenStats) recordUser(t *issuerStats, c *Claims, user string) {
	s.addUsers(&t.Users, &userStats{Sole: idTagOf(user)})
	for _, o := range c.others {
		if t.Users.Many == 0 && o.value.isID() && (c.isImpersonal(user) ||
			!profileClaimPattern.MatchString(o.name) && !isRowIDClaim(o.name)) {
			s.addPerson(&t.Users, o.name, idTagOf(textOf(o.value)))
		}
	}
}

// addUsers adds o, from a token or a report, to u. The caller holds s.mu.
func (s *TokenStats) addUsers(u, o *userStats) {
	s.changedIf(u.Many == 0 && (o.Many != 0 || o.Sole != 0 && o.Sole != u.Sole) || o.Switched&^u.Switched != 0)
	u.Sole, u.Switched = cmp.Or(u.Sole, o.Sole), u.Switched|o.Switched
	if u.Many|o.Many != 0 || o.Sole != 0 && o.Sole != u.Sole {
		u.Many, u.Sole, u.People = allFormats, 0, nil
	}
	for name, people := range o.People {
		for _, person := range people {
			s.addPerson(u, name, person)
		}
	}
}

// addPerson records a value of a claim that names a user. The caller holds s.mu.
func (s *TokenStats) addPerson(u *userStats, name string, person idTag) {
	place, known := placeOfAliasClaim(name)
	if people := u.People[name]; known && place == placeUser && u.Sole != 0 && len(people) < minPeople &&
		!slices.Contains(people, person) {
		if u.People == nil {
			u.People = map[string][]idTag{}
		}
		u.People[strings.Clone(name)] = append(people, person)
		s.changedIf(true)
	}
}

// speakFor reports whether the tokens seen say what those of this user are like: they are the user's own, or those of
// several users. A single other token may be a mail link or a leftover. An empty user stands for any.
func (u *userStats) speakFor(user string) bool {
	return u.Many != 0 || u.Sole != 0 && (user == "" || u.Sole == idTagOf(user))
}

// SharedID returns the claim that tells users apart, if m names a user by an id that all of them have. Otherwise it
// returns "".
func (s *TokenStats) SharedID(p *Policy, m Match) (claim string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for issuer, t := range s.entriesFor(p, m) {
		for name, people := range t.Users.People {
			if len(people) == minPeople && p.settings(issuer).UserClaim == "" && p.isForAllOfSub(m) &&
				idTagOf(userIn(m, p.settings(issuer))) == t.Users.Sole &&
				(claim == "" || compareByIDLikelihood(name, claim) < 0) {
				claim = name
			}
		}
	}
	return claim
}

// usersShareOtherID reports whether all users have had one id, and c has another in sub, such as the user's name.
func (t *issuerStats) usersShareOtherID(c claim) bool {
	return c.name == "sub" && idTagOf(textOf(c.value)) != t.Users.Sole &&
		slices.ContainsFunc(slices.Collect(maps.Values(t.Users.People)), func(people []idTag) bool {
			return len(people) == minPeople
		})
}

// userIn returns the id of the user that m names, or "".
func userIn(m Match, s *Settings) string {
	if v, ok := m.Get(s.roleClaims()[userRole]); ok && v.isID() {
		return textOf(v)
	}
	return ""
}

// outrankedIDClaims are the fallback claims for sub that hold an id, but rank below email and username, because they
// were added later. So {userID} and {userID, email} are different users for the parser.
var outrankedIDClaims = slices.DeleteFunc(slices.Clone(fallbacks[placeUser].late), func(name string) bool {
	return profileClaimPattern.MatchString(name) || name == ginUserClaim
})

// SameUser returns further matches that r needs to reach all tokens of a user whose id is in one of outrankedIDClaims.
// A request by id gets them once the tokens have shown such a claim beside a profile claim. An unblock also gets those
// that were blocked with its own match, whatever this node has seen.
func (s *TokenStats) SameUser(p *Policy, r *Request, blockedWith func(Match) bool) (also []Match) {
	iss, _ := r.Match.Get("iss")
	if !p.isForAllOfSub(r.Match) || p.settings(iss.s).UserClaim != "" {
		return nil
	}

	others := Match{
		claims: slices.DeleteFunc(slices.Clone(r.Match.claims), func(c claim) bool { return c.name == "sub" }),
	}
	for _, name := range outrankedIDClaims {
		id, _ := r.Match.Get("sub")
		hides := func(k tokenKind) bool { return k.hasIDClaim(name) && profileClaimPattern.MatchString(k.User) }
		outranked := (!r.Exact || r.Action == Revoke) && s.anyEntry(p, r.Match, func(t *issuerStats, _ *Settings) bool {
			return slices.ContainsFunc(t.Kinds, hides)
		})
		if c := r.Token; c != nil {
			source := c.sourceClaim(placeUser)
			id, outranked = c.Lookup(name), source == name || profileClaimPattern.MatchString(source)
		}

		if id.isID() && (outranked || r.Action == Unblock && blockedWith(others.withClaim(name, id))) {
			also = append(also, others.withClaim(name, id))
		}
	}
	return also
}
