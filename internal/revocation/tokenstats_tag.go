package revocation

import "hash/maphash"

// An idTag tells ids apart in statistics that are stored and sent. Ids with different tags differ, and its 16 bits name
// nobody. The zero tag stands for no id.
type idTag uint16

// severalIDs is the tag for ids that were not all the same.
const severalIDs idTag = 1

// idTagOf returns the tag of an id, which is the same in every process.
func idTagOf(id string) idTag {
	return max(idTag(newSip(Key{}).hash([]*Value{{kind: KindString, s: id}}).Lo), severalIDs+1)
}

// join returns the tag for the ids of both a and b.
func (a idTag) join(b idTag) idTag {
	if a != 0 && b != 0 && a != b {
		return severalIDs
	}
	return max(a, b)
}

// isOtherIssuer reports whether a is the tag of a single issuer, and m names another. That tells applications apart
// even if the policy treats all issuers as one.
func (a idTag) isOtherIssuer(m Match) bool {
	iss, named := m.Get("iss")
	return named && a > severalIDs && a != idTagOf(iss.s)
}

// idHashSeed is the seed of [hashID].
var idHashSeed = maphash.MakeSeed()

// hashID returns the hash of an id, or 0 if it is empty. Unlike an [idTag], it never leaves the process.
func hashID(id string) uint64 {
	if id == "" {
		return 0
	}
	return maphash.String(idHashSeed, id)
}
