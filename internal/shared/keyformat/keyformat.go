// Package keyformat tells a public key from an HMAC secret, however it is encoded. Any bytes can be a secret, so a
// public key that goes unrecognized becomes one, and then anybody can sign with it. Everything that takes an HMAC
// secret from a user asks [Classify], [CheckSecret] or [CheckSigningSecret].
//
// A raw Ed25519 key, a compressed point and a bare RSA modulus look like random bytes, and are not recognized.
//
// The functions keep no state, and are safe for concurrent use.
package keyformat

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"encoding/json"
	"fmt"
)

// Format is a format of keys that revokd reads.
type Format int

// The formats.
const (
	None Format = iota // no known format; usable as an HMAC secret unless [Value.Public] is set
	PEM
	DER
	JWKSet
)

// Value is the classification of a key file or setting.
type Value struct {
	Format  Format
	Content []byte // the input without its outer encodings; a single JWK or an array of JWKs is wrapped in a JWK set
	// Public names the public key that the value contains, such as "a public key in XML", even if it is damaged or part
	// of a larger document. It is empty if the value may be used as a secret.
	Public string
}

// maxEncodingLayers limits nested encodings. The base64 of a PEM, quoted in a Kubernetes Secret, has three.
const maxEncodingLayers = 8

// Classify removes the encodings around b until it finds a known format.
func Classify(b []byte) Value {
	public := ""
	for n := 0; n <= maxEncodingLayers && len(b) > 0; n++ {
		v := detectFormat(b)
		if v.Format == PEM && v.Public == "" && bytes.Contains(b, []byte("PRIVATE KEY-----")) {
			return v // a private key contains its public key, but is secret, and some applications use it for HMAC
		}
		public = cmp.Or(v.Public, public, findPublicKey(b, maxSearchDepth-n))
		if v.Format != None {
			return Value{v.Format, v.Content, public}
		}
		b = decodeOuterLayer(b)
	}
	return Value{Public: public}
}

// CheckSecret returns an error if b must not be used as an HMAC secret.
func CheckSecret(b []byte) error {
	if public := Classify(b).Public; public != "" {
		return fmt.Errorf("this is %s, with which anybody could sign", public)
	}
	return nil
}

// detectFormat returns the format of b without removing any encoding. It sets Public only in the obvious cases, and
// leaves the search for embedded keys to Classify.
func detectFormat(b []byte) Value {
	has := func(s string) bool { return bytes.Contains(b, []byte(s)) }
	if has("-----BEGIN ") {
		return Value{PEM, b, findPublicKey(b, 0)}
	}
	if ParseDER(b) != nil {
		// findPublicKey detects DER keys mainly by the object identifier of their algorithm, which PKCS #1 lacks.
		if _, err := x509.ParsePKCS1PublicKey(b); err == nil {
			return Value{DER, b, publicInDER}
		}
		return Value{DER, b, ""}
	}

	var members map[string]json.RawMessage
	switch {
	case b[0] == '[' && has(`"kty"`):
		return Value{JWKSet, fmt.Appendf(nil, `{"keys":%s}`, b), publicInJWK}
	case b[0] != '{':
	case json.Unmarshal(b, &members) != nil && has(`"keys"`), members["keys"] != nil:
		return Value{JWKSet, b, publicInJWK}
	case members["kty"] != nil:
		return Value{JWKSet, fmt.Appendf(nil, `{"keys":[%s]}`, b), publicInJWK}
	}
	return Value{}
}

// ParseDER returns the public or private key in b, or the key of a certificate. It returns nil for anything else.
func ParseDER(b []byte) any {
	if len(b) == 0 || b[0] != 0x30 { // each of the formats below is an ASN.1 SEQUENCE, whose tag is 0x30
		return nil
	}
	if k, err := x509.ParsePKIXPublicKey(b); err == nil {
		return k
	}
	if c, err := x509.ParseCertificate(b); err == nil {
		return c.PublicKey
	}
	if k, err := x509.ParsePKCS1PublicKey(b); err == nil {
		return k
	}
	if k, err := x509.ParsePKCS8PrivateKey(b); err == nil {
		return k
	}
	if k, err := x509.ParsePKCS1PrivateKey(b); err == nil {
		return k
	}
	if k, err := x509.ParseECPrivateKey(b); err == nil {
		return k
	}
	return nil
}
