package denylist

// Hazard is a way in which a node accepts a command, and yet does not do what Redis would. Its text says what would
// help, and has no data from the client. "revokd import --check" and the status of a node use the same texts.
type Hazard string

// The known hazards. Each text explains to the operator how revokd differs from Redis.
const (
	Sessions Hazard = "neither the key nor its value says that the token is revoked, so it may be a session. Never " +
		"keep sessions in revokd: the key of a forged token exists, with a value such as 1, which would be user 1. " +
		redisKeyAdvice
	SecondKey Hazard = "a token that the node cannot verify reads as revoked. If refresh tokens have a second secret " +
		"or issuer, all of them do: add that to the file of --issuers, or use their jti in the key"
	NoKey Hazard = "with --no-issuer, every key with a whole token reads as revoked: give the node a signing key, " +
		"or use the token's jti in the key"
	Deletion Hazard = "revokd ignores a deletion, and the key stays until it expires. If the application deletes the " +
		"key of a user at the next login, compare the time in the key with iat instead"

	persistIgnored Hazard = "revokd ignores PERSIST, so the key expires although the token may be alive: " +
		"SET it again without a time"
	userTTLShortened Hazard = "revokd never shortens the TTL of a user's key: state it once, with SET and EX"
	cutoffLowered    Hazard = "revokd never lowers a user's cutoff, so the key keeps its later value"
	ttlShortened     Hazard = "the token stays revoked for longer than in Redis, because revokd never " +
		"shortens a TTL, and keeps a whole token until its exp"
	ttlDiffers Hazard = "the TTL is that of the token, or the longest token lifetime, and not that of the " +
		"key in Redis"
	tokenExpired   Hazard = "a token that has expired reads as revoked"
	idSharedByKeys Hazard = "the id is revoked under another key, and in revokd all keys and sets with one id exist " +
		"together. If the ids are those of different tokens, make them unique"
	valueUnreadable Hazard = "a token that is revoked in another way, such as by support, gets the value 1, " +
		"which the cache library may take for a miss: start the node with --redis-value and an entry that it reads"
)

// Harmless reports whether the application can stay unchanged despite the hazard. That is so if the hazard only affects
// tokens that are revoked or expired anyway, or if a flag of the node fixes it.
func (h Hazard) Harmless() bool {
	return h == ttlShortened || h == ttlDiffers || h == tokenExpired || h == idSharedByKeys || h == valueUnreadable
}

// MaybeSession reports whether the key may belong to a session store rather than a denylist: it contains a JWT, and
// neither the key nor its value has a word such as "revoked". value is nil if it is not known.
func (n *Name) MaybeSession(value []byte) bool {
	return n.JWT && n.Neutral && classOf([]byte(decodeValue(value).text))&wordRevoked == 0
}
