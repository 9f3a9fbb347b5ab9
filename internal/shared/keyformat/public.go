package keyformat

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"regexp"
	"slices"
)

const (
	publicInDER = "a public key in DER"
	publicInJWK = "a public key or another JWK"

	// maxSearchDepth limits the nested encodings of a key inside a document. Each level can multiply the work by five.
	maxSearchDepth = 3
)

// publicKeyMarkers lists byte strings that reveal a public key, each group with a description for error messages. Each
// string has at least five bytes, so a random secret is very unlikely to contain one. They have no zero bytes, because
// findPublicKey removes those from its input.
var publicKeyMarkers = []struct {
	what  string
	texts []string
}{
	{"a public key in XML", []string{"SAKeyValue", "ECKeyValue", "<Modulus>"}},
	{"a public key of OpenSSH", []string{"ssh-rsa", "ssh-dss", "ssh-ed25519", "ecdsa-sha2-", "SSH2 PUBLIC"}},
	{"a public key in PEM", []string{"PUBLIC KEY", "PUBLIC+KEY", "CERTIFICATE---"}},
	{"a public key as openssl, Java or Python print it", []string{
		"Public-Key:", "Modulus=", "Subject Public Key", "public exponent:", "public x coord:", "PublicNumbers(",
	}},
	{"a public key as a blob of Windows", []string{"\x06\x02\xa4RSA1", "\x06\x02\x24RSA1"}},
	{"a public key of Standard Webhooks or PASETO", []string{"whpk_", "k2.public.", "k3.public.", "k4.public."}},
	{"a discovery document, with the URL of the public keys", []string{`"jwks_uri"`}},
	{publicInJWK, []string{`"kty"`, `"AQAB"`, `'AQAB'`}},
	{publicInDER, []string{
		"\x2a\x86\x48\x86\xf7\x0d\x01", // the OIDs of RSA and PKCS
		"\x06\x07\x2a\x86\x48\xce",     // of ECDSA and DSA
		"\x30\x05\x06\x03\x2b\x65",     // of Ed25519 and Ed448
		// PKCS #1 has no OID. These are its headers for 1024, 2048, 3072 and 4096 bits.
		"\x30\x81\x89\x02\x81\x81", "\x30\x82\x01\x0a\x02\x82", "\x30\x82\x01\x8a\x02\x82", "\x30\x82\x02\x0a\x02\x82",
	}},
}

// looseJWKPattern matches a JWK in YAML, in source code, or with escaped quotes.
var looseJWKPattern = regexp.MustCompile(`kty\W{0,8}[:=]\W{0,8}(RSA|EC|OKP)\b`)

// findPublicKey searches b for a public key, and decodes up to depth nested encodings to find it. It returns a
// description such as "a public key in PEM", or "" if it finds none.
func findPublicKey(b []byte, depth int) string {
	for _, curve := range []elliptic.Curve{elliptic.P256(), elliptic.P384(), elliptic.P521()} {
		if _, err := ecdsa.ParseUncompressedPublicKey(curve, b); err == nil {
			return "a public key as a bare point of a curve"
		}
	}

	b = bytes.ReplaceAll(b, []byte{0}, nil) // turns ASCII text in UTF-16 into plain ASCII
	for _, m := range publicKeyMarkers {
		if slices.ContainsFunc(m.texts, func(text string) bool { return bytes.Contains(b, []byte(text)) }) {
			return m.what
		}
	}
	if looseJWKPattern.Match(b) {
		return publicInJWK
	}

	if depth <= 0 || len(b) < minEncodedKeyLen {
		return ""
	}
	for _, inner := range decodeEmbedded(b) {
		if what := findPublicKey(inner, depth-1); what != "" {
			return what
		}
	}
	return ""
}
