package revocation

import (
	"slices"
	"time"
)

// That refresh tokens of some kind are in use does not show who has them. So a node also remembers the latest ones, and
// tokens that are dated ahead, by hashes, which are neither stored nor sent.

const (
	// maxRecentTokens limits each list of [recentTokens]. A further token replaces the oldest.
	maxRecentTokens = 1024
	// issueTolerance is how many milliseconds may lie between a login or renewal and the iat of a token that it yields.
	issueTolerance = int64(5 * time.Second / time.Millisecond)
)

// recentTokens has the latest tokens, oldest first.
type recentTokens struct {
	access    []tokenIDs // those with a user and a session, from which a refresh token can learn whose it is
	witnesses []witnessToken
}

// tokenIDs has the hashes of a token's ids, or 0 for those that it lacks.
type tokenIDs struct{ user, session, client uint64 }

// witnessToken describes a refresh token that has been presented, or a token that was dated ahead. Its times are
// in Unix milliseconds.
type witnessToken struct {
	tokenIDs
	entry               *issuerStats
	kind                tokenKind
	bases               []Fingerprint // by which its revocations are found: see [Names]
	issued, used, until int64
	lifetime            int64 // a token that lives fewer milliseconds may be its access token
}

// tokenIDs returns the hashes of the ids of c.
func (s *Settings) tokenIDs(c *Claims) tokenIDs {
	user, _ := UserID(c, s.UserClaim)
	hash := func(role int) uint64 { return hashID(c.idText(c.idValue(s.roleClaims()[role], s))) }
	return tokenIDs{hashID(user), hash(sessionRole), hash(clientRole)}
}

// add records c, a token of kind k in the entry t. bases are its base fingerprints if it can be a witness.
func (l *recentTokens) add(s *Settings, c *Claims, t *issuerStats, k *tokenKind, bases []Fingerprint, now int64) {
	ids, issued := s.tokenIDs(c), s.issuedAt(c)
	if bases != nil {
		r := witnessToken{ids, t, *k, bases, issued, now, s.lastActive(c), s.lifetimeLeft(c, issued)}
		if IsRefresh(c) { // its type tells it from an access token that lives as long
			r.lifetime++
		}
		l.witnesses = appendRecent(slices.DeleteFunc(l.witnesses, func(o witnessToken) bool {
			return o.until == r.until && o.bases[0] == bases[0]
		}), r)
	} else if ids.user != 0 && ids.session != 0 && !slices.Contains(l.access, ids) {
		l.access = appendRecent(l.access, ids)
	}
}

// appendRecent appends v to a list of [recentTokens].
func appendRecent[T any](list []T, v T) []T {
	return append(list[max(len(list)-maxRecentTokens+1, 0):], v)
}

// refreshOf returns the refresh tokens in the entry t of the user with this hash, whom they name themselves, or an
// access token of their session does.
func (l *recentTokens) refreshOf(t *issuerStats, user uint64) (list []*witnessToken) {
	sessions := map[uint64]bool{}
	for _, a := range l.access {
		if a.user == user {
			sessions[a.session] = true
		}
	}
	for i := range l.witnesses {
		if r := &l.witnesses[i]; r.entry == t && r.kind.Refresh && user != 0 &&
			(r.user == user || r.user == 0 && sessions[r.session]) {
			list = append(list, r)
		}
	}
	return list
}

// mayHaveYielded reports whether the access token c may be from the same login as r: it is for the same client, lives
// shorter, and was issued while r was in use.
func (r *witnessToken) mayHaveYielded(s *Settings, c *Claims) bool {
	return (r.client == 0 || r.client == s.tokenIDs(c).client) && s.lifetimeLeft(c, s.issuedAt(c)) < r.lifetime &&
		(!c.hasIAT || r.issued <= c.iat+issueTolerance && c.iat <= r.used+issueTolerance)
}

// lifetimeLeft returns for how many milliseconds after the time from a token can be active.
func (s *Settings) lifetimeLeft(c *Claims, from int64) int64 {
	return min(s.lastActive(c)-max(from, 0), maxFiniteLifetime)
}
