package token

import (
	"bytes"
	"slices"
	"strings"
	"unicode/utf8"
)

// alphanumeric is the part that both alphabets of base64 have in common.
const alphanumeric = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789"

// decodeAsJJWT returns the key that the Java library jjwt, up to version 0.9, derives from a secret given as a string.
// letters is the number of characters other than = that went into the key. jjwt passes the string to JAXB's base64
// decoder, which skips ASCII characters outside its alphabet, and drops an incomplete last group of four.
func decodeAsJJWT(text []byte) (secret []byte, letters int) {
	const (
		alphabet = alphanumeric + "+/"
		padding  = 0x7f // JAXB accepts = at any position, and decodes it as this value
	)

	values := make([]byte, 0, len(text))
	for _, c := range text {
		switch v := strings.IndexByte(alphabet, c); {
		case c >= utf8.RuneSelf:
			return nil, 0 // jjwt throws an exception
		case c == '=':
			values = append(values, padding)
		case v >= 0:
			values = append(values, byte(v))
		}
	}

	// Decode each complete group of four characters into up to three bytes.
	for ; len(values) >= 4; values = values[4:] {
		four := values[:4]
		secret = append(secret, four[0]<<2|four[1]>>4)
		if four[2] != padding {
			secret = append(secret, four[1]<<4|four[2]>>2)
		}
		if four[3] != padding {
			secret = append(secret, four[2]<<6|four[3])
		}
		for _, v := range four {
			if v != padding {
				letters++
			}
		}
	}
	return secret, letters
}

// decodeAsJJWT10 is like decodeAsJJWT for jjwt 0.10 and later. alphabet is that of base64 or of base64url. This decoder
// trims characters outside the alphabet from both ends, and fails on them elsewhere. It reads = as six zero bits, and
// drops one byte of the key for each trailing =, at most two. The result is nil if jjwt would fail, or would refuse the
// key as too short.
func decodeAsJJWT10(text []byte, alphabet string) (secret []byte, letters int) {
	text = bytes.TrimFunc(text, func(r rune) bool {
		return r <= 0xff && r != '=' && !strings.ContainsRune(alphabet, r)
	})

	var bits, n uint
	for _, c := range text {
		v := strings.IndexByte(alphabet, c)
		if v >= 0 {
			letters++
		} else if c != '=' {
			break
		}
		bits = bits<<6 | uint(max(v, 0))
		n = n + 6
		if n >= 8 {
			n -= 8
			secret = append(secret, byte(bits>>n))
		}
	}

	size := len(text)*6/8 - min(2, len(text)-len(bytes.TrimRight(text, "=")))
	if size < minSecretBytes || len(secret) < size {
		return nil, 0
	}
	return secret[:size], letters
}

// jjwtKey is a key that jjwt derives from a secret, and the number of characters other than = that went into it.
type jjwtKey struct {
	secret  []byte
	letters int
}

// jjwtKeys returns the keys that the versions of jjwt derive from a secret given as a string.
func jjwtKeys(text []byte) (keys [3]jjwtKey) {
	keys[0].secret, keys[0].letters = decodeAsJJWT(text)
	keys[1].secret, keys[1].letters = decodeAsJJWT10(text, alphanumeric+"+/")
	keys[2].secret, keys[2].letters = decodeAsJJWT10(text, alphanumeric+"-_")
	return keys
}

// Lower limits for accepting jjwt's decoding of a secret that consists mostly of = signs: see addJJWTKey.
const (
	minJJWTLetters       = 6 // decoded characters other than =
	minJJWTDistinctBytes = 5 // distinct byte values in the key; six letters decode to four, and the = signs add one
)

// addJJWTKey adds secret, a key that the Java library jjwt derives from text, unless it is much easier to guess than
// text. jjwt skips punctuation, so a strong text can yield a key of a few bytes, which the verifier would accept even
// if the application does not use jjwt. letters is the number of characters that jjwt used. They must make up half of
// text, or decode to at least minSecretBytes.
//
// There is one exception, for the secrets in Spring tutorials, which are a few words padded with many = signs. The
// padding adds no strength. So such a key is accepted if it uses three quarters of the other characters, and does not
// just repeat a few byte values.
func (s *keyring) addJJWTKey(secret []byte, letters int, text []byte) {
	unpadded := len(text) - bytes.Count(text, []byte("="))
	distinct := len(slices.Compact(slices.Sorted(slices.Values(secret))))
	switch {
	case len(secret) == 0 || s.hasSecret(secret):
	case 2*letters >= len(text) || letters*3/4 >= minSecretBytes:
		s.keys = append(s.keys, key{key: secret, isSecretVariant: true, isShortJJWTKey: len(secret) < minSecretBytes})
	case 4*letters >= 3*unpadded && letters >= minJJWTLetters && distinct >= minJJWTDistinctBytes:
		s.keys = append(s.keys, key{key: secret, isSecretVariant: true, isShortJJWTKey: true})
	default:
		s.addSkipReason("the secret as jjwt reads it, which is less than half of it. " +
			"If the application uses jjwt, save the bytes that jjwt decodes from the secret, as base64")
	}
}
