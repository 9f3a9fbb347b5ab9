package revocation

import (
	"cmp"
	"hash/maphash"
	"math/bits"
)

// If an issuer's user ids have two formats, there are two possible causes. Either the application has changed its ids,
// and a logout misses the user's older tokens. Or different users have different formats, as SAML users do at Auth0,
// and a logout misses nothing. The formats alone do not tell which is the case, so this file observes who has them.

// userFormats describes the formats of an issuer's user ids. Each exported field is a set of formats, and is stored and
// sent as JSON.
type userFormats struct {
	// Any has the formats that some user had. A format that is in Any but not in Many is that of a single user.
	// Releases before 0.6 record nothing here, so the formats that they report never count as such.
	Any      idFormat
	Many     idFormat // the formats that more than one user had
	Switched idFormat // the formats that one session had besides another format

	// These hashes never leave the process.
	first    [4]uint64          // for each format, the hash of the first user who had it
	sessions [256]sessionFormat // recent sessions, indexed by the low byte of their hash
}

// sessionFormat is the hash of a recent session, and the format of its user's id.
type sessionFormat struct {
	hash uint32
	user idFormat
}

// idSeed is the seed for the hashes of user and session ids in userFormats.
var idSeed = maphash.MakeSeed()

// describeUserFormat records the format of a token's user id. It notices if another user has had the same format, or
// the same session another one. The caller holds s.mu.
func (s *Seen) describeUserFormat(u *userFormats, user, session Value) {
	f := idFormatOf(user)
	if f == 0 {
		return
	}

	hash := maphash.Comparable(idSeed, user)
	first := &u.first[bits.TrailingZeros8(uint8(f))]
	*first = cmp.Or(*first, hash)
	addBits(s, &u.Any, f)
	if *first != hash {
		addBits(s, &u.Many, f)
	}

	if !session.isID() {
		return
	}
	hash = maphash.Comparable(idSeed, session)
	current := sessionFormat{uint32(hash >> 32), f}
	previous := &u.sessions[uint8(hash)]
	if previous.hash == current.hash && previous.user != f {
		addBits(s, &u.Switched, previous.user|f)
	}
	*previous = current
}

// mayBeSameUser reports whether tokens with ids of the format f may belong to the user of r, whose id has another
// format.
func (t *seenTokens) mayBeSameUser(f idFormat, r *Request) bool {
	if t.Users.Switched&f != 0 || len(t.Roles[0].Used) > 1 {
		return true
	}

	// An id that was taken from a token is the one that the issuer uses. An id from a caller may be the wrong one, such
	// as a row number. That is unlikely if only a single user has had the format f.
	return r.Token == nil && f&t.Users.Any&^t.Users.Many == 0
}
