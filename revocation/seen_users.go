package revocation

import (
	"cmp"
	"hash/maphash"
	"math/bits"
)

// Two formats of user id have one of two causes. An application has changed its ids, and a logout misses the user's
// older tokens. Or different users have different ids, as SAML users do at Auth0, and it misses nothing. The formats do
// not tell which, so this file observes who has them.

// userForms describes the formats of an issuer's user ids.
type userForms struct {
	Any      idFormat // releases before 0.6 record nothing here, so their formats do not count as a single user's
	Many     idFormat // more than one user had it
	Switched idFormat // one session had both this and another format

	// These hashes never leave the process.
	first    [4]uint64 // of the first user with each format
	sessions [256]sessionForm
}

// sessionForm is the hash of a recent session, and the format of its user's id.
type sessionForm struct {
	hash uint32
	user idFormat
}

var idSeed = maphash.MakeSeed()

// describeUserForm records the user and the session of a token. The caller holds s.mu.
func (s *Seen) describeUserForm(u *userForms, user, session Value) {
	f := idFormatOf(user)
	if f == 0 {
		return
	}

	hash, first := maphash.Comparable(idSeed, user), &u.first[bits.TrailingZeros8(uint8(f))]
	*first = cmp.Or(*first, hash)
	include(s, &u.Any, f)
	if *first != hash {
		include(s, &u.Many, f)
	}

	if !session.names() {
		return
	}
	hash = maphash.Comparable(idSeed, session)
	now, before := sessionForm{uint32(hash >> 32), f}, &u.sessions[uint8(hash)]
	if before.hash == now.hash && before.user != f {
		include(s, &u.Switched, before.user|f)
	}
	*before = now
}

// mayBeSameUser reports whether tokens with ids of the format f may belong to the user of r, whose id has another.
func (t *seenTokens) mayBeSameUser(f idFormat, r *Request) bool {
	if t.Users.Switched&f != 0 || len(t.Roles[0].Used) > 1 {
		return true
	}
	// A token has the id that the issuer uses. A caller may pass another, such as a row number, unless the format of
	// the tokens is just one user's.
	return r.Token == nil && f&t.Users.Any&^t.Users.Many == 0
}
