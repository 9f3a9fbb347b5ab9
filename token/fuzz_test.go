package token

import (
	"bytes"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io"
	"net/http"
	"slices"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/revokd/revokd/internal/testkit/alloctest"
	"github.com/revokd/revokd/revocation"
)

// pages is a server with a document at each path.
type pages map[string][]byte

func (p pages) RoundTrip(r *http.Request) (*http.Response, error) {
	b, ok := p[r.URL.Path]
	status := http.StatusOK
	if !ok {
		status = http.StatusNotFound
	}
	return &http.Response{StatusCode: status, Body: io.NopCloser(bytes.NewReader(b)), Request: r}, nil
}

// FuzzKeySet: whatever a key set is, from a file or a server, it is refused or has keys that fit an
// algorithm; none is an RSA key that is too short, or empty.
func FuzzKeySet(f *testing.F) {
	for _, b := range [][]byte{
		keySet(signers...), keySet(ed), []byte(`{"keys":[]}`), []byte(`{"keys":[{},{"kty":"oct","k":"AAAA"},null]}`), []byte("x"), bytes.Replace(keySet(rs), []byte(`"use":"sig"`), []byte(`"use":"enc"`), 1),
		slices.Concat([]byte(`{"keys":[{}`), bytes.Repeat([]byte(`,{}`), maxKeys), []byte(`]}`)),
	} {
		f.Add(b, false)
		f.Add(b, true)
	}
	f.Fuzz(func(t *testing.T, b []byte, fetched bool) {
		v := &Verifier{client: keyClient(&http.Client{Transport: pages{"/keys": b}}), log: hclog.NewNullLogger()}
		i := v.newIssuer(Issuer{Name: iss, KeysJSON: slices.Concat([]byte{' '}, b)})
		if fetched {
			i = v.newIssuer(Issuer{Name: iss, JWKSURL: iss + "/keys"})
		}
		var err error
		alloctest.AtMost(t, 40*len(b)+256<<10, func() { // 200 keys of 400 bytes, twice
			i.keys.Store(nil)
			err = i.updateKeys(t.Context())
		})
		keys := i.keys.Load()
		if err != nil {
			if !errors.Is(err, revocation.ErrInvalid) || keys != nil {
				t.Fatalf("%v, %v", keys, err)
			}
			return
		}
		if keys == nil || len(*keys) == 0 || len(*keys) > maxKeys {
			t.Fatalf("accepted with %v", keys)
		}
		for _, k := range *keys {
			k.alg = ""
			if !slices.ContainsFunc(slices.Concat(asymmetricAlgorithms, hmacAlgorithms), k.supports) {
				t.Fatalf("a %T fits nothing", k.key)
			}
			switch k := k.key.(type) {
			case *rsa.PublicKey:
				if k.N.BitLen() < minRSABits {
					t.Fatalf("a key of %d bits", k.N.BitLen())
				}
			case []byte:
				if len(k) == 0 {
					t.Fatal("an empty secret")
				}
			}
		}
	})
}

// FuzzDiscovery: whatever an issuer answers, keys are read only from a safe URL that it has named for itself.
func FuzzDiscovery(f *testing.F) {
	for _, seed := range []string{
		`{"issuer":"` + iss + `","jwks_uri":"` + iss + `/keys"}`, `{"issuer":"` + iss + `/","jwks_uri":"https://a/"}`, `{"issuer":"` + iss + `","jwks_uri":"http://id.example/keys"}`, `{}`, `x`,
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		i := &issuer{resetCache: func() {}, Issuer: Issuer{Name: iss, Discovery: true}, client: keyClient(&http.Client{Transport: pages{"/.well-known/openid-configuration": b}})}
		const document = iss + "/.well-known/openid-configuration"
		var url string
		var err error
		alloctest.AtMost(t, 40*len(b)+64<<10, func() { url, err = i.discover(t.Context(), document) })
		if err == nil && validateURL("jwks_uri", url) != nil {
			t.Fatalf("%q", url)
		}
	})
}

// FuzzSecret: whatever a file of a secret is, it is refused or has keys, and with a public key in
// it none of them is a secret.
func FuzzSecret(f *testing.F) {
	public := pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: must(x509.MarshalPKIXPublicKey(publicKey(ed.key)))})
	for _, b := range [][]byte{[]byte("super-secret\n"), []byte("c3VwZXItc2VjcmV0"), []byte("{}"), []byte("A_B=c"), public, public[:40], keySet(oct), []byte("\xff\xfea\x00")} {
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		set, err := parseSecret(b)
		if (err == nil) != (len(set.keys) > 0) {
			t.Fatalf("%d keys, %v", len(set.keys), err)
		}
		if block, _ := pem.Decode(b); block == nil {
			return
		}
		for _, k := range set.keys {
			if _, secret := k.key.([]byte); secret {
				t.Fatal("PEM is a secret")
			}
		}
	})
}
