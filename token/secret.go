package token

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/hex"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/revokd/revokd/internal/textfile"
)

// parseSecret parses a secret file. The file may contain text, bytes, base64 or hex, and does not say how the
// application decodes it, so each possible decoding becomes a key. If the file contains a public key, a certificate or
// JWKs, those are the keys. A public key must not count as a secret, because then anybody could sign tokens.
func parseSecret(b []byte) (s keyring, err error) {
	b = bytes.TrimPrefix(b, []byte("\ufeff"))
	// Windows also writes text as UTF-16. Random bytes do not become ASCII when they are decoded.
	if ascii, err := textfile.ReadAll(bytes.NewReader(b), maxKeySet); err == nil && !bytes.ContainsFunc(ascii, func(r rune) bool { return r >= utf8.RuneSelf }) {
		b = ascii
	}
	text := bytes.TrimSpace(b)
	switch {
	case len(text) == 0:
		return s, invalid("secret_file", "missing", "a secret, or a public key in PEM: the file is empty")
	case bytes.Contains(text, []byte("-----BEGIN ")):
		return parsePEM(text)
	case text[0] == '{' && bytes.Contains(text, []byte(`"keys"`)):
		s, err = parseKeySet(text)
		if err == nil {
			err = s.usable()
		}
		return s, err
	case text[0] == '{' && bytes.Contains(text, []byte(`"kty"`)):
		s.addJWK(text)
		return s, s.usable()
	}
	decoded := decodeBase64(text)
	for _, der := range [][]byte{b, decoded} {
		if k := parseDER(der); k != nil {
			s.add(key{key: k})
			return s, s.usable()
		}
	}
	loose := jjwtKeys(text)
	if publicText.Match(text) || publicBytes(b) || publicBytes(decoded) ||
		slices.ContainsFunc(loose[:], func(k jjwtKey) bool { return publicBytes(k.secret) }) {
		return s, invalid("secret_file", "malformed", "a secret, or a public key in PEM: the file has a public key in another format, or a part of one")
	}
	if isSettings(text) {
		return s, invalid("secret_file", "malformed", "a secret and nothing else: this file has settings like NAME=value, so put the value into its own file")
	}
	// The application may use the secret with the file's trailing newline, without it, or with all surrounding white
	// space trimmed.
	line := bytes.TrimRight(b, "\r\n")
	for _, secret := range [][]byte{line, text, b, decoded, decodeHex(text)} {
		if len(secret) > 0 && !s.holds(secret) {
			s.keys = append(s.keys, key{key: secret})
		}
	}
	s.short = len(line) < minSecret
	for _, k := range loose {
		s.addJJWT(k.secret, k.letters, len(text))
	}
	return s, nil
}

// bareKeys returns the keys of [Issuer.Secret] or, if that is nil, of [Issuer.PublicKey].
func bareKeys(secret []byte, public any) (s keyring, err error) {
	if secret != nil {
		if isPublic(secret) {
			return s, invalid("secret", "malformed", "a secret: this is a public key, with which anybody could sign")
		}
		s.add(key{key: bytes.Clone(secret)})
		return s, nil
	}
	switch k := public.(type) {
	case string:
		return parsePEM([]byte(k))
	case []byte:
		return parsePEM(k)
	case *rsa.PublicKey:
		if k != nil && k.N != nil {
			s.add(key{key: k})
		}
	case *ecdsa.PublicKey:
		if k != nil && k.Curve != nil {
			s.add(key{key: k})
		}
	case ed25519.PublicKey:
		if len(k) == ed25519.PublicKeySize {
			s.add(key{key: k})
		}
	default:
		s.skip("a value that is neither a public key of RSA, ECDSA or Ed25519 nor PEM")
	}
	return s, nil
}

// isPublic recognises a public key in PEM, DER, base64, a JWK or the format of OpenSSH.
func isPublic(b []byte) bool {
	text := bytes.TrimSpace(b)
	return publicText.Match(text) || bytes.Contains(text, []byte(`"kty"`)) || publicBytes(b) ||
		publicBytes(decodeBase64(text))
}

func (s *keyring) holds(secret []byte) bool {
	for _, k := range s.keys {
		if held, ok := k.key.([]byte); ok && bytes.Equal(held, secret) {
			return true
		}
	}
	return false
}

// isSettings recognises a file of environment variables.
func isSettings(text []byte) bool {
	for line := range bytes.Lines(text) {
		line = bytes.TrimSpace(line)
		if len(line) > 0 && line[0] != '#' && !setting.Match(line) {
			return false
		}
	}
	return true
}

var setting = regexp.MustCompile(`^(export )?[A-Z][A-Z0-9_]{2,} ?= ?[^= ]`)

// decodeHex decodes at least 16 bytes in the format of openssl rand -hex. It returns nil for anything else.
func decodeHex(text []byte) []byte {
	b, err := hex.DecodeString(string(text))
	if err != nil || len(b) < 16 {
		return nil
	}
	return b
}

// decodeBase64 decodes both alphabets, with or without padding and line breaks. It returns nil for anything else.
func decodeBase64(text []byte) []byte {
	one := strings.Map(func(r rune) rune {
		switch r {
		case ' ', '\t', '\r', '\n', '=':
			return -1
		case '-':
			return '+'
		case '_':
			return '/'
		}
		return r
	}, string(text))
	b, err := base64.RawStdEncoding.DecodeString(one)
	if err != nil {
		// A truncated public key has no valid length. Decode it anyway, so that the caller can reject it.
		b, err = base64.RawStdEncoding.DecodeString(one[:len(one)-len(one)%4])
		if err != nil || !publicBytes(b) {
			return nil
		}
	}
	return b
}

// publicText recognises public keys in the formats of OpenSSH and others.
var publicText = regexp.MustCompile(`^(ssh-|ecdsa-sha2-|sk-)[a-z0-9@.-]+ AAAA|PUBLIC KEY|CERTIFICATE---`)

// publicBytes recognises a DER key, even a truncated one, by the OID of its algorithm: RSA, elliptic curves or Ed25519.
func publicBytes(b []byte) bool {
	if len(b) < 2 || b[0] != 0x30 {
		return false
	}
	head := b[:min(len(b), 512)]
	for _, oid := range []string{"\x2a\x86\x48\x86\xf7\x0d\x01\x01", "\x2a\x86\x48\xce\x3d\x02\x01", "\x06\x03\x2b\x65\x70"} {
		if bytes.Contains(head, []byte(oid)) {
			return true
		}
	}
	return false
}

// block matches a block of PEM. Its line breaks may be missing or written as \n, which happens in environment
// variables.
var block = regexp.MustCompile(`(?s)-----BEGIN ([A-Z0-9 ]+)-----(.*?)-----END ([A-Z0-9 ]+)-----`)

func parsePEM(text []byte) (s keyring, err error) {
	for _, m := range block.FindAllSubmatch(text, maxKeys) {
		body := strings.NewReplacer(`\n`, "", `\r`, "").Replace(string(m[2]))
		if k := parseDER(decodeBase64([]byte(body))); k != nil {
			s.add(key{key: k})
			continue
		}
		s.skip("a PEM block without a public key, a certificate or an unencrypted private key")
	}
	return s, s.usable()
}

// parseDER returns the public key in a public key, a certificate or a private key. It returns nil for anything else.
func parseDER(b []byte) any {
	if len(b) == 0 {
		return nil
	}
	if k, err := x509.ParsePKIXPublicKey(b); err == nil {
		return signing(k)
	}
	if c, err := x509.ParseCertificate(b); err == nil {
		return signing(c.PublicKey)
	}
	if k, err := x509.ParsePKCS1PublicKey(b); err == nil {
		return k
	}
	if k, err := x509.ParsePKCS8PrivateKey(b); err == nil {
		return signing(publicKey(k))
	}
	if k, err := x509.ParsePKCS1PrivateKey(b); err == nil {
		return &k.PublicKey
	}
	if k, err := x509.ParseECPrivateKey(b); err == nil {
		return &k.PublicKey
	}
	return nil
}

func signing(k any) any {
	switch k.(type) {
	case *rsa.PublicKey, *ecdsa.PublicKey, ed25519.PublicKey:
		return k
	}
	return nil
}
