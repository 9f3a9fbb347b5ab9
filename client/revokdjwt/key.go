package revokdjwt

//lint:file-ignore SA1019 X and Y of an ECDSA key are compared for each request, and PublicKey.Equal allocates.

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rsa"
	"fmt"
	"hash/crc32"
	"math/big"
	"slices"

	"github.com/golang-jwt/jwt/v5"

	"github.com/revokd/revokd/internal/shared/keyformat"
)

// verifySignature verifies the signature of a token with keys, the key or key set that Config.Keys returned. It returns
// the key that verified it.
func verifySignature(t *jwt.Token, signed string, keys any) (signer any, err error) {
	set, ok := keys.(jwt.VerificationKeySet)
	switch {
	case !ok:
		signer = keys
		err = t.Method.Verify(signed, t.Signature, keys)
	case len(set.Keys) == 0:
		return nil, fmt.Errorf("%w: keyfunc returned empty verification key set", jwt.ErrTokenUnverifiable)
	}

	// Try each key of a set. For a single key, set is empty and err has the result already.
	for _, signer = range set.Keys {
		err = t.Method.Verify(signed, t.Signature, signer)
		if err == nil {
			break
		}
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", jwt.ErrTokenSignatureInvalid, err)
	}
	return signer, nil
}

// checkSecret returns an error if signer is an HMAC secret whose bytes are a public key. That happens if Config.Keys
// returns PEM without parsing it, because golang-jwt treats any []byte as a secret. Anybody who knows the public key
// could then sign tokens.
func (v *Verifier) checkSecret(signer any) error {
	secret, ok := signer.([]byte)
	if !ok {
		return nil
	}

	checked := &v.checkedSecrets[byte(crc32.ChecksumIEEE(secret))]
	if checked.Load().equals(signer) {
		return nil
	}

	if err := keyformat.CheckSigningSecret(secret); err != nil {
		return fmt.Errorf("%w: keyfunc returned no secret: %w", jwt.ErrTokenUnverifiable, err)
	}
	checked.Store(newKeyCopy(signer))
	return nil
}

// keyCopy is a copy of a verification key, compared by value. Comparing pointers would not do: applications change keys
// in place, and parse key sets again. Only the fields of one algorithm are set.
type keyCopy struct {
	secret     []byte            // HMAC
	ed25519Key ed25519.PublicKey // EdDSA
	curve      elliptic.Curve    // ECDSA
	x, y       *big.Int          // the ECDSA point
	n          *big.Int          // the RSA modulus
	e          int               // the RSA exponent
}

// newKeyCopy copies a key that has verified a signature. It returns nil for a type that it does not know.
func newKeyCopy(signer any) *keyCopy {
	switch k := signer.(type) {
	case []byte:
		return &keyCopy{secret: append([]byte{}, k...)}
	case ed25519.PublicKey:
		return &keyCopy{ed25519Key: slices.Clone(k)}
	case *ecdsa.PublicKey:
		if slices.Contains([]elliptic.Curve{elliptic.P256(), elliptic.P384(), elliptic.P521()}, k.Curve) {
			return &keyCopy{curve: k.Curve, x: new(big.Int).Set(k.X), y: new(big.Int).Set(k.Y)}
		}
	case *rsa.PublicKey:
		return &keyCopy{n: new(big.Int).Set(k.N), e: k.E}
	}
	return nil
}

// matchesAny reports whether k matches keys, a result of Config.Keys: either a single key or a jwt.VerificationKeySet.
func (k *keyCopy) matchesAny(keys any) bool {
	if set, ok := keys.(jwt.VerificationKeySet); ok {
		return slices.ContainsFunc(set.Keys, func(other jwt.VerificationKey) bool { return k.equals(other) })
	}
	return k.equals(keys)
}

// equals reports whether other has the type and the value of k. A nil k equals nothing.
func (k *keyCopy) equals(other any) bool {
	if k == nil {
		return false
	}
	switch o := other.(type) {
	case []byte:
		return k.secret != nil && bytes.Equal(k.secret, o)
	case ed25519.PublicKey:
		return k.ed25519Key != nil && bytes.Equal(k.ed25519Key, o)
	case *ecdsa.PublicKey:
		return o != nil && sameNumber(k.x, o.X) && sameNumber(k.y, o.Y) && k.curve == o.Curve
	case *rsa.PublicKey:
		return o != nil && sameNumber(k.n, o.N) && k.e == o.E
	}
	return false
}

func sameNumber(a, b *big.Int) bool { return a != nil && b != nil && a.Cmp(b) == 0 }

// size returns an upper bound on the memory of k, in bytes.
func (k *keyCopy) size() int {
	size := 128 + len(k.secret) + len(k.ed25519Key)
	for _, n := range []*big.Int{k.x, k.y, k.n} {
		if n != nil {
			size += 80 + n.BitLen()/8
		}
	}
	return size
}
