package revocation

import (
	"cmp"
	"hash/maphash"
	"math/bits"
	"slices"
)

// If an issuer's user ids have two formats, there are two possible causes. Either the application has changed its ids,
// and a logout misses the user's older tokens. Or different users have different formats, as SAML users do at Auth0,
// and a logout misses nothing. The formats alone do not tell which is the case, so this file observes who has them.

// userFormats describes the formats of an issuer's user ids. Each exported field is a set of formats, and is stored and
// sent as JSON.
type userFormats struct {
	// Any has the formats that at least one user had. A format that is in Any but not in Many belongs to a single user.
	// Statistics stored before 0.6 leave Any empty, so their formats are never taken for a single user's.
	Any      idFormat
	Many     idFormat // the formats that more than one user had
	Switched idFormat // the formats between which the user id changed within one session

	// These fields hold the hashes from which Many and Switched are derived. They are neither stored nor sent.
	firstUserHash [4]uint64          // for each format, the hash of the first user who had it
	sessions      [256]sessionFormat // recent sessions, indexed by the low byte of their hash
}

// sessionFormat is the hash of a recent session, and the format of its user's id.
type sessionFormat struct {
	sessionHash uint32
	userFormat  idFormat
}

// idHashSeed is the seed for the hashes of user and session ids in userFormats.
var idHashSeed = maphash.MakeSeed()

// recordUserFormat records the format of a token's user id in u.Any. It adds the format to u.Many if a different user
// had it before, and to u.Switched if this session had a user id of another format. The caller holds s.mu.
func (s *TokenStats) recordUserFormat(u *userFormats, user, session Value) {
	f := idFormatOf(user)
	if f == 0 {
		return
	}

	hash := hashID(textOf(user))
	first := &u.firstUserHash[bits.TrailingZeros8(uint8(f))]
	*first = cmp.Or(*first, hash)
	addBits(s, &u.Any, f)
	if *first != hash {
		addBits(s, &u.Many, f)
	}

	if !session.isID() {
		return
	}
	hash = maphash.Comparable(idHashSeed, session)
	current := sessionFormat{uint32(hash >> 32), f}
	previous := &u.sessions[uint8(hash)]
	if previous.sessionHash == current.sessionHash && previous.userFormat != f {
		addBits(s, &u.Switched, previous.userFormat|f)
	}
	*previous = current
}

// speakFor reports whether the tokens seen say what those of this user are like: they are the user's own, or those of
// several users. A single other token may be a mail link or a leftover. An empty user stands for any.
func (u *userFormats) speakFor(user string) bool {
	return u.Many != 0 || u.Any != 0 && (user == "" || slices.Contains(u.firstUserHash[:], hashID(user)))
}

// mayBeSameUser reports whether tokens with ids of the format f may belong to the user of r, whose id has another
// format.
func (t *issuerStats) mayBeSameUser(f idFormat, r *Request) bool {
	if t.Users.Switched&f != 0 || len(t.Roles[0].Used) > 1 {
		return true
	}

	// If r was made from a token, its id is the one that the issuer uses, so the ids of format f are other people's. An
	// id that the caller typed may be the wrong one, such as a row number. That is unlikely if only a single user has
	// had the format f.
	return r.Token == nil && f&t.Users.Any&^t.Users.Many == 0
}

// outrankedIDClaims are the fallback claims for sub that hold an id, but rank below email and username, because they
// were added later. So {userID} and {userID, email} are different users for the parser.
var outrankedIDClaims = slices.DeleteFunc(slices.Clone(fallbacks[placeUser].late), func(name string) bool {
	return profileClaimPattern.MatchString(name) || name == ginUserClaim
})

// SameUser returns further matches that r, a cutoff, needs to reach all tokens of a user whose id is in one of
// outrankedIDClaims. A request by id gets them once the tokens have shown such a claim beside a profile claim.
func (s *TokenStats) SameUser(p *Policy, r *Request) (also []Match) {
	iss, _ := r.Match.Get("iss")
	if !p.isForAllOfSub(r.Match) || p.settings(iss.s).UserClaim != "" {
		return nil
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	for _, name := range outrankedIDClaims {
		var id Value
		if c := r.Token; c == nil {
			outranked := func(k tokenKind) bool { return k.hasIDClaim(name) && profileClaimPattern.MatchString(k.User) }
			for _, t := range s.entriesFor(p, r.Match) {
				if slices.ContainsFunc(t.Kinds, outranked) {
					id, _ = r.Match.Get("sub")
				}
			}
		} else if source := c.sourceClaim(placeUser); source == name || profileClaimPattern.MatchString(source) {
			id = c.Lookup(name)
		}

		if id.isID() {
			others := slices.DeleteFunc(slices.Clone(r.Match.claims), func(c claim) bool { return c.name == "sub" })
			also = append(also, Match{claims: others}.withClaim(name, id))
		}
	}
	return also
}
