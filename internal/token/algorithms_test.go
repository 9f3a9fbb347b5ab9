package token

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"testing"
)

// .NET writes the URIs of XML signatures into alg. Each is accepted exactly where its standard name is. The URIs are
// the *Signature constants of SecurityAlgorithms in Microsoft.IdentityModel.Tokens.
func TestDotNetAlgorithmNamesAreAliases(t *testing.T) {
	t.Parallel()
	const xmldsig, pss = "http://www.w3.org/2001/04/xmldsig-more#", "http://www.w3.org/2007/05/xmldsig-more#"
	secret := []byte("a secret that has thirty-two bytes")
	private := rs.key
	curves := map[string]elliptic.Curve{"256": elliptic.P256(), "384": elliptic.P384(), "512": elliptic.P521()}
	verify := func(i Issuer, s signer, alg string) error {
		i.Name = iss
		v := must(NewVerifier(Config{Issuers: []Issuer{i}}))
		_, err := v.Verify(t.Context(), s.sign(fmt.Sprintf(`{"alg":%q}`, alg), payload("")), atNow)
		return err
	}

	for bits, curve := range curves {
		for uri, s := range map[string]signer{
			xmldsig + "hmac-sha" + bits:      newSigner("HS"+bits, "", secret),
			xmldsig + "rsa-sha" + bits:       newSigner("RS"+bits, "", private),
			pss + "sha" + bits + "-rsa-MGF1": newSigner("PS"+bits, "", private),
			xmldsig + "ecdsa-sha" + bits:     newSigner("ES"+bits, "", must(ecdsa.GenerateKey(curve, rand.Reader))),
		} {
			keys := must(json.Marshal(map[string]any{"keys": []any{s.jwk()}}))
			for _, listed := range []string{s.alg, uri} {
				if err := verify(Issuer{KeysJSON: keys, Algorithms: []string{listed}}, s, uri); err != nil {
					t.Errorf("Verify(alg %s) with %s allowed = %v, want nil", uri, listed, err)
				}
			}
			err := verify(Issuer{KeysJSON: keys, Algorithms: []string{"EdDSA"}}, s, uri)
			if !errors.Is(err, ErrAlgorithm) {
				t.Errorf("Verify(alg %s) with only EdDSA allowed = %v, want ErrAlgorithm", uri, err)
			}
			err = verify(Issuer{KeysJSON: keys, Algorithms: []string{s.alg}}, s, uri+" ")
			if !errors.Is(err, ErrAlgorithm) {
				t.Errorf("Verify(alg %s with a trailing space) = %v, want ErrAlgorithm", uri, err)
			}
		}
	}
}

// The .NET name of HS256 does not let a forger use a public key as the HMAC secret.
func TestDotNetAlgorithmNameDoesNotMakePublicKeyASecret(t *testing.T) {
	const header = `{"alg":"http://www.w3.org/2001/04/xmldsig-more#hmac-sha256"}`
	der := must(x509.MarshalPKIXPublicKey(publicKey(rs.key)))
	file := pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der})
	v := must(secretFilesVerifier(t, string(file)))
	for _, known := range [][]byte{file, der} {
		forged := newSigner("HS256", "", known).sign(header, payload(""))
		expectVerify(t, v, "a token signed with the public key", forged, ErrUnknownKey)
	}
}
