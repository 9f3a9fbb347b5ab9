package token

import (
	"crypto/hmac"
	"crypto/sha256"
	"crypto/sha512"
	"hash"
	"sync"
)

// macs pools the HMAC states of one secret, by algorithm. Setting one up takes longer than hashing a token.
type macs struct{ hs256, hs384, hs512 sync.Pool }

type mac struct {
	hash.Hash
	sum [sha512.Size]byte
}

// verify reports whether the signature of a token, whose algorithm is one of HMAC, was made with secret.
func (m *macs) verify(p *parsed, secret []byte) bool {
	pool, newHash := &m.hs256, sha256.New
	switch p.alg {
	case "HS384":
		pool, newHash = &m.hs384, sha512.New384
	case "HS512":
		pool, newHash = &m.hs512, sha512.New
	}

	h, _ := pool.Get().(*mac)
	if h == nil {
		h = &mac{Hash: hmac.New(newHash, secret)}
	}
	defer pool.Put(h)

	h.Reset()
	h.Write(readOnly(p.signed))
	return hmac.Equal(h.Sum(h.sum[:0]), p.signature)
}
