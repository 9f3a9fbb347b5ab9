package revokdjwt

import (
	"bytes"
	"encoding/json"
	"fmt"
	"hash/maphash"
	"sync/atomic"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/internal/recent"
	"github.com/revokd/revokd/revocation"
	"github.com/revokd/revokd/token"
)

// memory has the tokens that were accepted. A nil memory remembers nothing.
type memory struct {
	seed    maphash.Seed
	entries *recent.Map[entry]
	lastKey atomic.Pointer[key] // lets the tokens of one key share its copy
}

func newMemory(bytes int64) *memory {
	if bytes < 0 {
		return nil
	}
	return &memory{seed: maphash.MakeSeed(), entries: recent.New[entry](bytes)}
}

// find returns the entry of exactly this text, or nil. The texts are compared only if their seeded hashes are equal, so
// the time of the comparison says nothing about the token of somebody else.
func (m *memory) find(raw string) (hash uint64, e *entry) {
	if m == nil || len(raw) > token.MaxSize {
		return 0, nil
	}
	hash = maphash.String(m.seed, raw)
	if e = m.entries.Get(hash); e == nil || e.raw != raw {
		return hash, nil
	}
	return hash, e
}

func (m *memory) add(hash uint64, e *entry) { m.entries.Put(hash, e, e.size()) }

// copyKey returns a copy of a key that has verified a token. It returns nil if the token is not to be remembered.
func (m *memory) copyKey(signer any) *key {
	if m == nil {
		return nil
	}
	k := m.lastKey.Load()
	if !k.is(signer) {
		k = newKey(signer)
		m.lastKey.Store(k)
	}
	return k
}

// entry is a token that has been read. Once it is in the memory, only its atomic fields change.
type entry struct {
	raw string
	key atomic.Pointer[key] // has verified the signature; nil: none has
	// spare is the token that Keys saw last and left as it was. New maps would take most of the time of a request.
	// Only one request has it at a time, because Keys may write to it.
	spare  atomic.Pointer[jwt.Token]
	method jwt.SigningMethod
	valid  period
	token.Unverified
}

// token returns a new token, as golang-jwt hands it to Keys.
func (e *entry) token(newClaims func() jwt.Claims) (*jwt.Token, error) {
	t := &jwt.Token{Raw: e.raw, Method: e.method, Header: e.Header.Map(), Signature: bytes.Clone(e.Signature)}
	if newClaims == nil {
		t.Claims = jwt.MapClaims(e.Members.Map())
		return t, nil
	}
	claims := newClaims()
	t.Claims = claims
	var into any = &claims
	if m, ok := claims.(jwt.MapClaims); ok {
		into = &m
	}
	if err := json.Unmarshal(bytes.Clone(e.Payload), into); err != nil { // an UnmarshalJSON may keep or change its text
		return nil, fmt.Errorf("%w: could not JSON decode claim: %w", jwt.ErrTokenMalformed, err)
	}
	return t, nil
}

// sameSignature reports whether t has the signature of e, and a method whose answer depends only on text and key.
func (e *entry) sameSignature(t *jwt.Token) bool {
	switch e.method.(type) {
	case *jwt.SigningMethodHMAC, *jwt.SigningMethodECDSA, *jwt.SigningMethodRSA, *jwt.SigningMethodRSAPSS,
		*jwt.SigningMethodEd25519:
		return t.Method == e.method && bytes.Equal(t.Signature, e.Signature) && t.Raw == e.raw && !t.Valid
	}
	return false
}

// sameClaims reports whether Keys has left the claims alone. The claims of a spare token are only counted: Keys has
// left them alone before, and to compare them would make a request half again as slow.
func (e *entry) sameClaims(t *jwt.Token, spare bool) bool {
	m, _ := t.Claims.(jwt.MapClaims)
	if spare {
		return m != nil && len(m) == len(e.Members)
	}
	return e.Members.Equal(m)
}

// The most memory that the parts of an entry take, without their text. TestMemoryIsBounded compares them with the heap.
const (
	entrySize   = 1100 // with the claims of the check, the spare token, and the place in the memory
	actorSize   = 800
	objectSize  = 400
	memberSize  = 150
	elementSize = 130
)

func (e *entry) size() int {
	// The text is there as it came, decoded, and again in strings with escapes or as the payload.
	size := entrySize + 3*len(e.raw) + len(e.Payload) + e.key.Load().size() + sizeOf(e.Header, 0)
	claims := sizeOf(e.Members, 0)
	if e.Members == nil {
		claims = len(e.Payload) * memberSize
	}
	if actors := e.Claims.Actors(); actors > 0 { // their claims are there twice
		size += actors*actorSize + claims
	}
	return size + claims
}

// sizeOf returns the memory for a value. The claims of the check name a member by its path, of which above is the size.
func sizeOf(value any, above int) (size int) {
	switch value := value.(type) {
	case revocation.Object:
		size = objectSize
		for _, m := range value {
			path := min(above+2*len(m.Name)+1, revocation.MaxNameBytes)
			size += memberSize + path + sizeOf(m.Value, path)
		}
	case []any:
		for _, element := range value {
			size += elementSize + sizeOf(element, 0)
		}
	}
	return size
}
