package clustersecret

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/revokd/revokd/internal/shared/pki"
	"github.com/revokd/revokd/internal/shared/transport/bearer"
)

// derive returns 32 bytes of HKDF-SHA-256 (RFC 5869) of the seed, without a salt. The info is "revokd cluster secret 1"
// and the labels, joined by zero bytes. No label contains a zero byte, so different labels give independent keys.
func (s *secret) derive(labels ...string) []byte {
	info := "revokd cluster secret 1\x00" + strings.Join(labels, "\x00")
	key, _ := hkdf.Key(sha256.New, s.seed[:], nil, info, 32) // fails only for other sizes of seed or key
	return key
}

// deriveAuthority derives the cluster's certificate authority from the seed. With a probability of 2^-32, derived bytes
// are not a valid P-256 key, so it tries several candidates (rejection sampling, FIPS 186-5, A.2.2).
func (s *secret) deriveAuthority() (*pki.Authority, error) {
	for attempt := range 8 {
		if key, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), s.derive("ca", strconv.Itoa(attempt))); err == nil {
			return pki.Derive(key)
		}
	}
	return nil, errors.New("the secret yields no CA key")
}

// token derives the bearer token of a caller.
func (s *secret) token(c caller) string {
	return bearer.Prefix + base64.RawURLEncoding.EncodeToString(s.derive("token", string(c.kind), c.name, c.salt))
}

// Authorities returns the CA of each secret. The first one issues certificates.
func (f *File) Authorities() (list []*pki.Authority) {
	for _, s := range f.secrets {
		list = append(list, s.authority)
	}
	return list
}

// AuthoritiesPEM returns the CA certificates, which are public.
func (f *File) AuthoritiesPEM() (text []byte) {
	for _, s := range f.secrets {
		text = append(text, s.authority.PEM()...)
	}
	return text
}

// GossipKeys returns the AES-256 gossip key of each secret. Nodes encrypt with the first key, and decrypt with any.
func (f *File) GossipKeys() (keys [][]byte) {
	for _, s := range f.secrets {
		keys = append(keys, s.derive("gossip"))
	}
	return keys
}

// Token is a bearer token and its owner.
type Token struct {
	Name string
	Role pki.Role
	Text string
}

// Tokens returns the tokens that nodes accept: one for each caller under each secret.
func (f *File) Tokens() (list []Token) {
	for _, s := range f.secrets {
		for _, c := range f.callers {
			list = append(list, Token{c.name, roleByKind[c.kind], s.token(c)})
		}
	}
	return list
}

// Token returns the token to give to a caller. It is derived from the newest secret, so it stays valid when a rotation
// in progress is finished.
func (f *File) Token(name string) (string, error) {
	i := slices.IndexFunc(f.callers, func(c caller) bool { return c.name == name })
	if i < 0 {
		names := []string{}
		for _, c := range f.callers {
			names = append(names, c.name)
		}
		return "", fmt.Errorf("missing: the file has no caller with this name, only %v (see revokd secret add)", names)
	}
	return f.newest().token(f.callers[i]), nil
}
