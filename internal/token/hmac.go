package token

import (
	"crypto/hmac"
	"crypto/sha256"
	"crypto/sha512"
	"hash"
	"sync"
)

// hmacPools pools the HMAC states of one secret, by algorithm. Setting one up takes longer than hashing a token.
type hmacPools struct{ hs256, hs384, hs512 sync.Pool }

type hmacState struct {
	hash.Hash
	sum [sha512.Size]byte
}

// verify reports whether the token's signature was made with secret. p.alg must be HS256, HS384 or HS512.
func (m *hmacPools) verify(p *parsedToken, secret []byte) bool {
	pool, newHash := &m.hs256, sha256.New
	switch p.alg {
	case "HS384":
		pool, newHash = &m.hs384, sha512.New384
	case "HS512":
		pool, newHash = &m.hs512, sha512.New
	}

	h, _ := pool.Get().(*hmacState)
	if h == nil {
		h = &hmacState{Hash: hmac.New(newHash, secret)}
	}
	defer pool.Put(h)

	h.Reset()
	h.Write(unsafeBytes(p.signingInput))
	return hmac.Equal(h.Sum(h.sum[:0]), p.signature)
}
