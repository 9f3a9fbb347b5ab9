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

	"github.com/revokd/revokd/internal/revocation"
	"github.com/revokd/revokd/internal/testkit/alloctest"
)

// staticTransport is an HTTP transport that serves a document for each URL path.
type staticTransport map[string][]byte

func (p staticTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	b, ok := p[r.URL.Path]
	status := http.StatusOK
	if !ok {
		status = http.StatusNotFound
	}
	return &http.Response{StatusCode: status, Body: io.NopCloser(bytes.NewReader(b)), Request: r}, nil
}

// Any key set, inline or fetched, is either refused or yields only usable keys: no short RSA key and no empty secret.
//
//fuzz:executions 10000
func FuzzKeySet(f *testing.F) {
	for _, b := range [][]byte{
		keySet(signers...), keySet(ed), []byte(`{"keys":[]}`), []byte(`{"keys":[{},{"kty":"oct","k":"AAAA"},null]}`),
		[]byte("x"), bytes.Replace(keySet(rs), []byte(`"use":"sig"`), []byte(`"use":"enc"`), 1),
		slices.Concat([]byte(`{"keys":[{}`), bytes.Repeat([]byte(`,{}`), maxKeys), []byte(`]}`)),
	} {
		f.Add(b, false)
		f.Add(b, true)
	}

	f.Fuzz(func(t *testing.T, b []byte, fetched bool) {
		v := &Verifier{
			client: newNoRedirectClient(&http.Client{Transport: staticTransport{"/keys": b}}),
			log:    hclog.NewNullLogger(),
		}
		i := v.newIssuer(Issuer{Name: iss, KeysJSON: slices.Concat([]byte{' '}, b)})
		if fetched {
			i = v.newIssuer(Issuer{Name: iss, JWKSURL: iss + "/keys"})
		}

		var err error
		alloctest.AtMost(t, 40*len(b)+256<<10, func() { // the constant allows for decoding maxKeys keys
			i.keys.Store(nil)
			err = i.updateKeys(t.Context())
		})
		keys := i.keys.Load()
		if err != nil {
			if !errors.Is(err, revocation.ErrInvalid) || keys != nil {
				t.Fatalf("updateKeys() = %v with the keys %v, want ErrInvalid and no keys", err, keys)
			}
			return
		}

		if keys == nil || len(*keys) == 0 || len(*keys) > maxKeys {
			t.Fatalf("updateKeys accepted the keys %v, want 1 to %d keys", keys, maxKeys)
		}
		for _, k := range *keys {
			k.alg = ""
			if !slices.ContainsFunc(slices.Concat(asymmetricAlgorithms, hmacAlgorithms), k.supportsAlg) {
				t.Fatalf("updateKeys accepted a %T, want a key for a supported algorithm", k.key)
			}
			switch k := k.key.(type) {
			case *rsa.PublicKey:
				if k.N.BitLen() < minRSABits {
					t.Fatalf("updateKeys accepted an RSA key of %d bits, want at least %d", k.N.BitLen(), minRSABits)
				}
			case []byte:
				if len(k) == 0 {
					t.Fatal("updateKeys accepted an empty secret, want it skipped")
				}
			}
		}
	})
}

// For any discovery document, discoverJWKSURL uses bounded memory and returns only a URL that validateURL accepts.
func FuzzDiscovery(f *testing.F) {
	for _, seed := range []string{
		`{"issuer":"` + iss + `","jwks_uri":"` + iss + `/keys"}`, `{"issuer":"` + iss + `/","jwks_uri":"https://a/"}`,
		`{"issuer":"` + iss + `","jwks_uri":"http://id.example/keys"}`, `{}`, `x`,
	} {
		f.Add([]byte(seed))
	}

	f.Fuzz(func(t *testing.T, b []byte) {
		i := &issuer{
			resetCache: func() {}, Issuer: Issuer{Name: iss, Discovery: true},
			client: newNoRedirectClient(
				&http.Client{Transport: staticTransport{"/.well-known/openid-configuration": b}}),
		}
		const document = iss + "/.well-known/openid-configuration"
		var url string
		var err error
		alloctest.AtMost(t, 40*len(b)+64<<10, func() { url, err = i.discoverJWKSURL(t.Context(), document) })
		if err == nil && validateURL("jwks_uri", url) != nil {
			t.Fatalf("discoverJWKSURL() = %q, nil, want an error for that URL", url)
		}
	})
}

// Any secret file is either refused or yields keys. A file with a PEM block never yields an HMAC secret.
//
//fuzz:executions 10000
func FuzzSecret(f *testing.F) {
	public := pem.EncodeToMemory(&pem.Block{
		Type:  "PUBLIC KEY",
		Bytes: must(x509.MarshalPKIXPublicKey(publicKey(ed.key))),
	})
	for _, b := range [][]byte{
		[]byte("super-secret\n"), []byte("c3VwZXItc2VjcmV0"), []byte("{}"), []byte("A_B=c"), public, public[:40],
		keySet(oct), []byte("\xff\xfea\x00"),
	} {
		f.Add(b)
	}

	f.Fuzz(func(t *testing.T, b []byte) {
		set, err := parseSecret(b)
		if (err == nil) != (len(set.keys) > 0) {
			t.Fatalf("parseSecret() = %d keys, %v, want either keys or an error", len(set.keys), err)
		}
		if block, _ := pem.Decode(b); block == nil {
			return
		}
		for _, k := range set.keys {
			if _, secret := k.key.([]byte); secret {
				t.Fatal("parseSecret(PEM) returned an HMAC secret, want only public keys")
			}
		}
	})
}
