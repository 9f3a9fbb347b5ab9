package revocation

import (
	"hash/maphash"
	"maps"
	"slices"
	"time"
)

// That refresh tokens of some kind are in use does not show who has them: it may be only guests, services or a mobile
// application. So a logout fails only for a refresh token that this process has seen of the very user who logs out.

const (
	// maxRecentTokens limits each list of [recentTokens]. A further token replaces the oldest.
	maxRecentTokens = 512
	// issueTolerance is how many milliseconds may lie between a login or renewal and the iat of a token that it yields.
	issueTolerance = int64(5 * time.Second / time.Millisecond)
)

// recentTokens has the latest tokens of an issuer, oldest first. It is neither stored nor sent.
type recentTokens struct {
	access  []tokenIDs // those with a user, from which a refresh token without one can learn whose it is
	refresh []refreshToken
}

// tokenIDs has the hashes of a token's ids, or 0 for those that it lacks.
type tokenIDs struct{ user, session, client uint64 }

// refreshToken describes a refresh token that has been presented. Its times are in Unix milliseconds.
type refreshToken struct {
	tokenIDs
	owner               uint64              // its user, or that of an access token of its login; 0 if unknown
	kind                map[string]idFormat // the IDs of its [tokenKind]
	issued, used, until int64               // issued is 0 without iat
	lifetime            int64               // a token that lives fewer milliseconds may be its access token
	loggedOut           bool
}

// tokenIDs returns the hashes of the ids of c.
func (s *Settings) tokenIDs(c *Claims) (ids tokenIDs) {
	user, _ := UserID(c, s.UserClaim)
	claims := s.roleClaims()
	ids.user = hashID(user)
	ids.session = hashID(c.idText(c.idValue(claims[sessionRole], s)))
	ids.client = hashID(c.idText(c.idValue(claims[clientRole], s)))
	return ids
}

// hashID returns the hash of an id, or 0 if it is empty.
func hashID(id string) uint64 {
	if id == "" {
		return 0
	}
	return maphash.Comparable(idHashSeed, id)
}

// learnOwner gives r the user of an access token that has the same session, if it has no user itself.
func (r *refreshToken) learnOwner(access tokenIDs) {
	if r.owner == 0 && r.session != 0 && r.session == access.session {
		r.owner = access.user
	}
}

// add records c. kind has the IDs of its [tokenKind].
func (l *recentTokens) add(s *Settings, c *Claims, use Use, kind map[string]idFormat, now int64) {
	ids, lifetime := s.tokenIDs(c), s.lifetimeLeft(c, s.issuedAt(c))
	refresh := use&AsRefresh != 0 || IsRefresh(c)
	for i := range l.refresh {
		r := &l.refresh[i]
		r.learnOwner(ids)
		if use&InLogout != 0 && r.tokenIDs == ids && (refresh || lifetime >= r.lifetime) {
			r.loggedOut = true
		}
	}
	if !refresh {
		if ids.user != 0 && !slices.Contains(l.access, ids) {
			l.access = appendRecent(l.access, ids)
		}
		return
	}

	r := refreshToken{
		tokenIDs: ids, owner: ids.user, kind: kind, used: now, until: s.lastActive(c), lifetime: lifetime,
		loggedOut: use&InLogout != 0,
	}
	if c.hasIAT {
		r.issued = c.iat
	}
	if IsRefresh(c) { // its type tells it from an access token that lives as long
		r.lifetime++
	}
	for _, access := range l.access {
		r.learnOwner(access)
	}

	same := func(o refreshToken) bool { return o.tokenIDs == ids && o.issued == r.issued && o.until == r.until }
	if i := slices.IndexFunc(l.refresh, same); i >= 0 {
		l.refresh[i].used = now
	} else {
		l.refresh = appendRecent(l.refresh, r)
	}
}

// appendRecent appends v to a list of [recentTokens].
func appendRecent[T any](list []T, v T) []T {
	if len(list) == maxRecentTokens {
		list = slices.Delete(list, 0, 1)
	}
	return append(list, v)
}

// hasRefresh reports whether the user with this hash has a live refresh token of kind k. If c is not nil, that token
// must also belong to the login of c: it is for the same client, outlives c, and was in use when c was issued.
func (l *recentTokens) hasRefresh(s *Settings, k *tokenKind, user uint64, c *Claims, now int64) bool {
	return user != 0 && slices.ContainsFunc(l.refresh, func(r refreshToken) bool {
		if r.owner != user || r.loggedOut || r.until < now || !maps.Equal(r.kind, k.IDs) {
			return false
		}
		if c == nil {
			return true
		}
		client := s.tokenIDs(c).client
		return (client == r.client || r.client == 0) && s.lifetimeLeft(c, s.issuedAt(c)) < r.lifetime &&
			(!c.hasIAT || r.issued-issueTolerance <= c.iat && c.iat <= r.used+issueTolerance)
	})
}
