package token

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/binary"
	"math"
	"sync"

	"github.com/revokd/revokd/internal/recent"
)

// memory remembers verified tokens, so that a token that comes with every request is verified once. It stores the claims of a token under a keyed hash of its
// text, so nobody can find two tokens with the same hash. An entry is valid while the issuers and keys are those that the token was verified with.
type memory struct {
	hash    cipher.AEAD
	buffers sync.Pool
	tokens  *recent.Map[remembered]
}

type digest [16]byte

func (d digest) short() uint64 { return binary.LittleEndian.Uint64(d[:]) }

// remembered is a verified token, with the issuer and keys that verified it.
type remembered struct {
	digest     digest
	token      *Token
	issuers    *issuers
	issuer     *issuer
	keys       *[]key
	from, ends int64 // Unix milliseconds; between these times the token neither begins nor ends
	size       int
}

// newMemory returns nil, which remembers nothing, if bytes is 0. It also does so in FIPS mode, which forbids this use of GCM.
func newMemory(bytes int64) *memory {
	var key [16]byte
	_, _ = rand.Read(key[:]) // never fails
	block, err := aes.NewCipher(key[:])
	if bytes <= 0 || err != nil {
		return nil
	}
	hash, err := cipher.NewGCM(block)
	if err != nil {
		return nil
	}
	return &memory{hash: hash, tokens: recent.New[remembered](bytes)}
}

// digest returns a keyed hash of a token: the tag that GCM computes for text that it only authenticates. With AES instructions it is ten times as fast as
// SHA-256. The nonce is always the same, which is safe only because nobody ever sees a digest.
func (m *memory) digest(raw string) (d digest) {
	b, _ := m.buffers.Get().(*buffer)
	if b == nil {
		b = new(buffer)
	}
	b.text = append(b.text[:0], raw...)
	copy(d[:], m.hash.Seal(b.sum[:0], b.nonce[:], nil, b.text))
	clear(b.text)
	m.buffers.Put(b)
	return d
}

// buffer keeps the arguments of the cipher, which would otherwise be allocated for each call.
type buffer struct {
	text  []byte
	nonce [12]byte
	sum   [16]byte
}

// find returns a token that need not be verified again, or nil.
func (m *memory) find(d digest, is *issuers, now int64) *Token {
	r := m.tokens.Get(d.short())
	switch {
	case r == nil || r.digest != d:
		return nil
	case r.issuers != is || r.issuer.keys.Load() != r.keys || now >= r.ends:
		m.tokens.Delete(d.short())
		return nil
	case now < r.from: // the clock went back
		return nil
	}
	return r.token
}

func (m *memory) add(d digest, r *remembered) {
	r.digest = d
	m.tokens.Put(d.short(), r, r.size)
}

// clear forgets all tokens.
func (m *memory) clear() {
	if m != nil {
		m.tokens.Clear()
	}
}

// The approximate memory for the claims of a token and of each actor, without their text.
const (
	claimsSize = 1500
	actorSize  = 800
)

// verified returns the entry for a token that was accepted at now. keys are those from before the verification.
func (p *parsed) verified(t *Token, is *issuers, i *issuer, keys *[]key, now int64) *remembered {
	r := &remembered{token: t, issuers: is, issuer: i, keys: keys, from: now, ends: math.MaxInt64, size: claimsSize + actorSize*t.Claims.Actors() + 2*len(p.payload)}
	if exp, ok := p.claims.ExpiresAt(); ok {
		r.ends = exp + i.Leeway.Milliseconds()
	}
	return r
}
