package revocation

import (
	"hash/maphash"
	"math/bits"
)

// An idTag tells ids apart in statistics that are stored and sent. Ids with different tags differ, and its 16 bits name
// nobody. The zero tag stands for no id.
type idTag uint16

// idTagOf returns the tag of an id, which is the same in every process.
func idTagOf(id string) idTag {
	return max(idTag(newSip(Key{}).hash([]*Value{{kind: KindString, s: id}}).Lo), 1)
}

// An issuerSet is a Bloom filter of issuers. It tells applications apart even if the policy treats all issuers as one.
// The zero set stands for unknown issuers.
type issuerSet uint64

// issuerSetOf returns the set with only iss.
func issuerSetOf(iss string) issuerSet {
	tag := idTagOf(iss)
	return 1<<(tag%32) | 1<<(32+tag/32%32)
}

// isExact reports whether s has so few issuers that it hardly ever contains another by chance.
func (s issuerSet) isExact() bool { return bits.OnesCount64(uint64(s)) <= 8 }

// excludes reports whether r is evidently for the tokens of another issuer than those in s.
func (s issuerSet) excludes(r *Request) bool {
	iss, named := r.issuer()
	return named && s != 0 && issuerSetOf(iss)&^s != 0
}

// issuer returns the issuer that r names, or that its token has.
func (r *Request) issuer() (iss string, ok bool) {
	if r.Token != nil {
		return r.Token.Issuer(), true
	}
	v, ok := r.Match.Get("iss")
	return v.s, ok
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
