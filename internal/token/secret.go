package token

import (
	"bytes"
	"cmp"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"encoding/hex"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/revokd/revokd/internal/shared/keyformat"
	"github.com/revokd/revokd/internal/shared/textfile"
)

// unmarkedUTF16 matches ASCII in UTF-16 without a byte-order mark. As a binary secret it would verify no token.
var unmarkedUTF16 = regexp.MustCompile(`^(?:(?:[\x01-\x7f]\x00)+|(?:\x00[\x01-\x7f])+)$`)

// parseSecret parses a secret file. The file may contain text, bytes, base64 or hex, and does not say how the
// application decodes it, so each possible decoding becomes a key. If the file contains a public key, a certificate or
// JWKs, those are the keys. A public key must not count as a secret, because then anybody could sign tokens.
func parseSecret(b []byte) (s keyring, err error) {
	b = bytes.TrimPrefix(b, []byte("\ufeff"))
	if unmarkedUTF16.Match(b) {
		return s, newFieldError("secret_file", "malformed", "the file is UTF-16 without a byte-order mark: "+
			"save it again with the encoding UTF-8")
	}
	// A binary secret may begin like the byte-order mark of UTF-16, so the decoded text counts only if it is ASCII.
	if ascii, err := textfile.Decode(b); err == nil &&
		!bytes.ContainsFunc(ascii, func(r rune) bool { return r >= utf8.RuneSelf }) {
		b = ascii
	}
	text := bytes.TrimSpace(b)
	if len(text) == 0 {
		return s, newFieldError("secret_file", "missing", "a secret, or a public key in PEM: the file is empty")
	}

	switch v := keyformat.Classify(b); {
	case v.Format == keyformat.PEM && v.Public == "" && !bytes.Contains(b, []byte("-----BEGIN ")):
		// This is a private key in PEM that was encoded once more, as in base64. The application may sign with the key,
		// or use the text as a secret, so accept both.
		s.addPEM(v.Content)
	case v.Format != keyformat.None:
		return parseKeys(v)
	case v.Public != "":
		return s, newFieldError("secret_file", "malformed", "the file has "+v.Public+
			", in a form that cannot be used or among other data. Save the whole key alone, as PEM")
	default:
		if err := keyformat.CheckSigningSecret(b); err != nil {
			return s, newFieldError("secret_file", "malformed", "the secret or the public key itself: "+err.Error()+
				". For keys at a URL, use --jwks-url or --issuer")
		}
	}

	// The application may use the secret with the file's trailing newline, without it, or with all surrounding white
	// space trimmed.
	line := bytes.TrimRight(b, "\r\n")
	for n, secret := range [][]byte{line, text, b, keyformat.DecodeBase64(text), decodeHex(text)} {
		if len(secret) > 0 && !s.hasSecret(secret) {
			s.keys = append(s.keys, key{key: secret, isSecretVariant: n > 0})
		}
	}
	s.hasShortSecret = len(line) < minSecretBytes

	for _, k := range jjwtKeys(text) {
		s.addJJWTKey(k.secret, k.letters, text)
	}
	return s, nil
}

// directKeys returns the keys of [Issuer.Secret] or, if that is nil, of [Issuer.PublicKey].
func directKeys(secret []byte, public any) (s keyring, err error) {
	if secret != nil {
		if err := keyformat.CheckSigningSecret(secret); err != nil {
			return s, newFieldError("secret", "malformed", "a secret: "+err.Error())
		}
		s.add(key{key: bytes.Clone(secret)})
		return s, nil
	}

	switch k := public.(type) {
	case string:
		return parsePublicKeys([]byte(k))
	case []byte:
		return parsePublicKeys(k)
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
		s.addSkipReason("a value that is neither a public key of RSA, ECDSA or Ed25519 nor PEM")
	}
	return s, nil
}

// parsePublicKeys parses the text of [Issuer.PublicKey]. It refuses JWKs, which have ids of their own and may be
// secrets.
func parsePublicKeys(b []byte) (s keyring, err error) {
	v := keyformat.Classify(b)
	if v.Format == keyformat.PEM || v.Format == keyformat.DER {
		return parseKeys(v)
	}
	s.addSkipReason(cmp.Or(v.Public, "a value") + " that is not a whole key in PEM or DER")
	return s, nil
}

// parseKeys returns the keys in a value that was classified as PEM, DER or a JWK set.
func parseKeys(v keyformat.Value) (s keyring, err error) {
	switch v.Format {
	case keyformat.PEM:
		s.addPEM(v.Content)
	case keyformat.DER:
		s.add(key{key: keyformat.ParseDER(v.Content)})
	case keyformat.JWKSet:
		s, err = parseKeySet(v.Content)
	}
	return s, cmp.Or(err, s.checkNotEmpty())
}

func (s *keyring) hasSecret(secret []byte) bool {
	for _, k := range s.keys {
		if held, ok := k.key.([]byte); ok && bytes.Equal(held, secret) {
			return true
		}
	}
	return false
}

// decodeHex decodes at least 16 bytes in the format of openssl rand -hex. It returns nil for anything else.
func decodeHex(text []byte) []byte {
	b, err := hex.DecodeString(string(text))
	if err != nil || len(b) < 16 {
		return nil
	}
	return b
}

// pemBlockPattern matches a block of PEM. Its line breaks may be missing or written as \n, which happens in environment
// variables.
var pemBlockPattern = regexp.MustCompile(`(?s)-----BEGIN ([A-Z0-9 ]+)-----(.*?)-----END ([A-Z0-9 ]+)-----`)

func (s *keyring) addPEM(text []byte) {
	blocks := pemBlockPattern.FindAllSubmatch(text, maxKeys)
	if blocks == nil {
		s.addSkipReason("a PEM block without its END line")
	}
	for _, m := range blocks {
		body := strings.NewReplacer(`\n`, "", `\r`, "").Replace(string(m[2]))
		der := keyformat.DecodeBase64([]byte(body))
		if k := keyformat.ParseDER(der); k != nil {
			s.multiTenant = s.multiTenant || bytes.Contains(der, []byte(firebaseSigner))
			s.add(key{key: k})
			continue
		}
		s.addSkipReason("a PEM block without a public key, a certificate or an unencrypted private key")
	}
}
