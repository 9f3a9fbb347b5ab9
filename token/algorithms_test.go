package token

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"testing"
)

// The names are the constants *Signature of SecurityAlgorithms in Microsoft.IdentityModel.Tokens.
func TestAlgorithmsOfDotNet(t *testing.T) {
	t.Parallel()
	const old, pss = "http://www.w3.org/2001/04/xmldsig-more#", "http://www.w3.org/2007/05/xmldsig-more#"
	secret, private := []byte("a secret that has thirty-two bytes"), must(rsa.GenerateKey(rand.Reader, minRSABits))
	curves := map[string]elliptic.Curve{"256": elliptic.P256(), "384": elliptic.P384(), "512": elliptic.P521()}
	verify := func(i Issuer, s signer, alg string) error {
		i.Name = iss
		v := must(NewVerifier(Config{Issuers: []Issuer{i}}))
		_, err := v.Verify(t.Context(), s.sign(fmt.Sprintf(`{"alg":%q}`, alg), payload("")), now.UnixMilli())
		return err
	}
	for bits, curve := range curves {
		for uri, s := range map[string]signer{
			old + "hmac-sha" + bits:          newSigner("HS"+bits, "", secret),
			old + "rsa-sha" + bits:           newSigner("RS"+bits, "", private),
			pss + "sha" + bits + "-rsa-MGF1": newSigner("PS"+bits, "", private),
			old + "ecdsa-sha" + bits:         newSigner("ES"+bits, "", must(ecdsa.GenerateKey(curve, rand.Reader))),
		} {
			keys := must(json.Marshal(map[string]any{"keys": []any{s.jwk()}}))
			for _, listed := range []string{s.alg, uri} {
				if err := verify(Issuer{KeysJSON: keys, Algorithms: []string{listed}}, s, uri); err != nil {
					t.Errorf("%s, where %s is listed: %v", uri, listed, err)
				}
			}
			if err := verify(Issuer{KeysJSON: keys, Algorithms: []string{"EdDSA"}}, s, uri); !errors.Is(err, ErrAlgorithm) {
				t.Errorf("%s, which is not listed: %v", uri, err)
			}
			if err := verify(Issuer{KeysJSON: keys, Algorithms: []string{s.alg}}, s, uri+" "); !errors.Is(err, ErrAlgorithm) {
				t.Errorf("%s with a blank: %v", uri, err)
			}
		}
	}

	// The other name does not make a secret of a public key.
	der := must(x509.MarshalPKIXPublicKey(&private.PublicKey))
	file := pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der})
	v := must(together(t, string(file)))
	for _, known := range [][]byte{file, der} {
		forged := newSigner("HS256", "", known).sign(`{"alg":"`+old+`hmac-sha256"}`, payload(""))
		if _, err := v.Verify(t.Context(), forged, now.UnixMilli()); !errors.Is(err, ErrUnknownKey) {
			t.Errorf("signed with the public key: %v", err)
		}
	}
}
