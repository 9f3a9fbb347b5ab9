package cluster

import (
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
)

// Encrypted messages use memberlist's format 1: a version byte, a 12-byte nonce, and AES-GCM with a 16-byte tag.
const (
	sealedVersion  = 1
	sealedOverhead = 1 + 12 + 16
)

// With random nonces, an AES-GCM key can safely encrypt 2^32 messages, which the broadcasts of a busy cluster would
// reach within months. So each packet that has only broadcasts is encrypted with a one-time key, derived from the
// gossip key and a random salt. Such a packet begins with saltedVersion and the salt.
const (
	saltedVersion = 0x80
	saltSize      = 16
)

// seal encrypts plain with the primary key, authenticates the additional data, and appends the result to dst.
func (r *keyring) seal(dst, plain, data []byte) []byte {
	primary := r.all()[0]
	primary.sealCount.Add(1)
	return primary.aead.Seal(append(dst, sealedVersion), nil, plain, data)
}

// sealSalted is like seal, but encrypts with a one-time key derived from the primary key, so the message does not count
// towards that key's limit of 2^32.
func (r *keyring) sealSalted(plain, data []byte) []byte {
	b := make([]byte, 1+saltSize, saltSize+sealedOverhead+len(plain))
	b[0] = saltedVersion
	rand.Read(b[1:])
	return r.all()[0].derive(b[1:]).aead.Seal(b, nil, plain, data)
}

// derive returns a one-time key, derived from s and a packet's salt by HKDF.
func (s *gossipKey) derive(salt []byte) *gossipKey {
	key, _ := hkdf.Key(sha256.New, s.key, salt, "revokd gossip packet", 32) // neither call fails for this size
	derived, _ := newGossipKey(key)
	return derived
}

// open decrypts b into a new slice, and authenticates it together with the additional data. It returns nil if no key of
// the ring decrypts b.
func (r *keyring) open(b, data []byte) []byte {
	if len(b) <= sealedOverhead || b[0] != sealedVersion && b[0] != saltedVersion {
		return nil
	}

	for _, s := range r.all() {
		sealed := b[1:]
		if b[0] == saltedVersion {
			s = s.derive(sealed[:saltSize])
			sealed = sealed[saltSize:]
		}
		if plain, err := s.aead.Open(nil, nil, sealed, data); err == nil {
			return plain
		}
	}
	return nil
}
