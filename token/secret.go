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
	"strings"
	"unicode/utf8"

	"github.com/revokd/revokd/internal/textfile"
)

// parseSecret reads a file with a secret. The file may contain text, bytes, base64 or hex, and does not say how the application reads it. So each possible
// reading becomes a key. If the file contains a public key, a certificate or JWKs, those are the keys. A public key must not count as a secret, because then
// anybody could sign tokens.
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
		if s, err = parseKeySet(text); err == nil {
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
	loose, letters := decodeAsJJWT(text)
	if publicText.Match(text) || publicBytes(b) || publicBytes(decoded) || publicBytes(loose) {
		return s, invalid("secret_file", "malformed", "a secret, or a public key in PEM: the file has a public key in another format, or a part of one")
	}
	if isSettings(text) {
		return s, invalid("secret_file", "malformed", "a secret and nothing else: this file has settings like NAME=value, so put the value into its own file")
	}
	// The application may include the line end of its file, or remove all white space.
	line := bytes.TrimRight(b, "\r\n")
	for _, secret := range [][]byte{line, text, b, decoded, decodeHex(text)} {
		if len(secret) > 0 && !s.holds(secret) {
			s.keys = append(s.keys, key{key: secret})
		}
	}
	s.short = len(line) < minSecret
	s.addJJWT(loose, letters, len(text))
	return s, nil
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
		if line = bytes.TrimSpace(line); len(line) > 0 && line[0] != '#' && !setting.Match(line) {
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
		// This may be a part of a key that ends anywhere. publicBytes recognises it.
		if b, err = base64.RawStdEncoding.DecodeString(one[:len(one)-len(one)%4]); err != nil || !publicBytes(b) {
			return nil
		}
	}
	return b
}

// publicText recognises public keys in the formats of OpenSSH and others.
var publicText = regexp.MustCompile(`^(ssh-|ecdsa-sha2-|sk-)[a-z0-9@.-]+ AAAA|PUBLIC KEY|CERTIFICATE---`)

// publicBytes recognises a part of a key in DER by its algorithm: RSA, elliptic curves or Ed25519.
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

// block matches a block of PEM. Its line breaks may be missing or written as \n, which happens in environment variables.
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
