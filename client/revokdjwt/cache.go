package revokdjwt

import (
	"bytes"
	"encoding/json"
	"fmt"
	"hash/maphash"
	"sync/atomic"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/client/revokdjwt/internal/recent"
	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/token"
)

// tokenCache is the cache of verified tokens. A nil pointer is a cache that is turned off.
type tokenCache struct {
	seed    maphash.Seed
	entries *recent.Map[cacheEntry]
	lastKey atomic.Pointer[keyCopy] // the key copied last, so that tokens signed with the same key share one copy
}

func newTokenCache(bytes int64) *tokenCache {
	if bytes < 0 {
		return nil
	}
	return &tokenCache{seed: maphash.MakeSeed(), entries: recent.New[cacheEntry](bytes)}
}

// find returns the entry for exactly this raw token, or nil. Tokens are compared only if their seeded hashes are equal,
// so the timing of the comparison reveals nothing about another user's token.
func (m *tokenCache) find(raw string) (hash uint64, e *cacheEntry) {
	if m == nil || len(raw) > token.MaxSize {
		return 0, nil
	}

	hash = maphash.String(m.seed, raw)
	e = m.entries.Get(hash)
	if e == nil || e.raw != raw {
		return hash, nil
	}
	return hash, e
}

func (m *tokenCache) add(hash uint64, e *cacheEntry) { m.entries.Put(hash, e, e.size()) }

// copyKey returns a copy of signer, the key that has verified a token. It returns nil if the cache is off or the key's
// type is unknown; the token must then not be cached.
func (m *tokenCache) copyKey(signer any) *keyCopy {
	if m == nil {
		return nil
	}

	k := m.lastKey.Load()
	if !k.equals(signer) {
		k = newKeyCopy(signer)
		m.lastKey.Store(k)
	}
	return k
}

// cacheEntry is a parsed token. Once it is in the cache, only key changes.
type cacheEntry struct {
	raw      string
	key      atomic.Pointer[keyCopy] // the key that verified the signature; nil until it has been verified
	method   jwt.SigningMethod
	validity validityPeriod // zero if the claims must be validated for each request
	token.Unverified
}

// newToken builds a new jwt.Token, in the state in which golang-jwt passes it to Config.Keys.
func (e *cacheEntry) newToken(newClaims func() jwt.Claims) (*jwt.Token, error) {
	t := &jwt.Token{Raw: e.raw, Method: e.method, Header: e.Header.Map(), Signature: bytes.Clone(e.Signature)}
	if newClaims == nil {
		t.Claims = jwt.MapClaims(e.Members.Map())
		return t, nil
	}

	// Decode into the application's claims type, as golang-jwt does.
	claims := newClaims()
	t.Claims = claims
	var into any = &claims
	if m, ok := claims.(jwt.MapClaims); ok {
		into = &m
	}
	// Pass a copy of the payload, because a custom UnmarshalJSON may keep or change its input.
	if err := json.Unmarshal(bytes.Clone(e.Payload), into); err != nil {
		return nil, fmt.Errorf("%w: could not JSON decode claim: %w", jwt.ErrTokenMalformed, err)
	}
	return t, nil
}

// signatureUnchanged reports whether a signature check of t must give the same result as one of e. That requires that
// Config.Keys has not modified the token's signature or method, and that the method is one of golang-jwt's own. A
// custom method may answer differently each time.
func (e *cacheEntry) signatureUnchanged(t *jwt.Token) bool {
	switch e.method.(type) {
	case *jwt.SigningMethodHMAC, *jwt.SigningMethodECDSA, *jwt.SigningMethodRSA, *jwt.SigningMethodRSAPSS,
		*jwt.SigningMethodEd25519:
		return t.Method == e.method && bytes.Equal(t.Signature, e.Signature) && t.Raw == e.raw && !t.Valid
	}
	return false
}

// claimsUnchanged reports whether Config.Keys has left the claims of t unchanged.
func (e *cacheEntry) claimsUnchanged(t *jwt.Token) bool {
	m, _ := t.Claims.(jwt.MapClaims)
	return e.Members.Equal(m)
}

// Upper bounds in bytes on the memory of an entry's parts, without their strings. TestMemoryIsBounded compares them
// with the heap.
const (
	entrySize   = 1100 // includes the revocation.Claims and the cache's own overhead
	actorSize   = 800  // for each actor in the claim "act" (RFC 8693)
	objectSize  = 400  // for each JSON object
	memberSize  = 150  // for each member of a JSON object
	elementSize = 130  // for each element of a JSON array
)

// size returns an upper bound on the memory of e, in bytes.
func (e *cacheEntry) size() int {
	// The token is stored three times: raw, decoded, and again as unescaped strings or as the payload.
	size := entrySize + 3*len(e.raw) + len(e.Payload) + e.key.Load().size() + jsonSize(e.Header, 0)

	claims := jsonSize(e.Members, 0)
	if e.Members == nil {
		claims = len(e.Payload) * memberSize
	}
	if actors := e.Claims.Actors(); actors > 0 { // the claims nested in "act" (RFC 8693) are stored twice
		size += actors*actorSize + claims
	}
	return size + claims
}

// jsonSize returns an upper bound on the memory of a decoded JSON value, in bytes. revocation.Claims stores a nested
// member under its full path, such as /a/b, so paths count too. pathLen is the length of the path of value itself.
func jsonSize(value any, pathLen int) (size int) {
	switch value := value.(type) {
	case revocation.Object:
		size = objectSize
		for _, m := range value {
			path := min(pathLen+2*len(m.Name)+1, revocation.MaxNameBytes)
			size += memberSize + path + jsonSize(m.Value, path)
		}
	case []any:
		for _, element := range value {
			size += elementSize + jsonSize(element, 0)
		}
	}
	return size
}
