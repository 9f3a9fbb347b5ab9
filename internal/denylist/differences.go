package denylist

// Difference says how a key on a node differs from the same key in Redis after a command that both accept. In each,
// the node rejects a token that Redis would have forgotten or never known. "revokd import --check" prints the text.
type Difference string

const (
	cutoffLowered Difference = "revokd never lowers a user's cutoff, so the key keeps its later value"
	ttlShortened  Difference = "the key stays for longer than in Redis, because a later SET never " +
		"shortens a TTL, and a whole token stays until its exp"
	ttlDiffers     Difference = "the TTL is that of the token's longest revocation, and not that of the key in Redis"
	tokenExpired   Difference = "a token that has expired reads as revoked"
	idSharedByKeys Difference = "the id is revoked under another key, and in revokd all keys and sets with one id " +
		"exist together. If the ids are those of different tokens, make them unique"
	valueUnreadable Difference = "a token that is revoked in another way, such as by support, gets the value 1, " +
		"which the cache library may take for a miss: start the node with --redis-value and an entry that it reads"
)
