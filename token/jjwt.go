package token

import (
	"strings"
	"unicode/utf8"
)

// decodeAsJJWT returns the key that jjwt up to 0.9 makes of a secret that it gets as text, and how many characters
// other than = went into it. jjwt hands the text to the base64 decoder of JAXB, which refuses nothing in ASCII. The
// decoder skips characters outside its alphabet, and drops the last ones unless they make four.
func decodeAsJJWT(text []byte) (secret []byte, letters int) {
	const (
		alphabet = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/"
		padding  = 0x7f // the decoder takes = anywhere, and computes with this value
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

// addJJWT adds the key that jjwt makes of some letters of a secret with size characters. The node accepts that key
// also if the application does not use jjwt. So it must keep at least half of the secret, or be long enough by itself.
// Otherwise a good secret of mostly punctuation would open the node to a key of a few bytes.
func (s *keyring) addJJWT(secret []byte, letters, size int) {
	switch {
	case len(secret) == 0 || s.holds(secret):
	case 2*letters < size && letters*3/4 < minSecret:
		s.skip("the secret as jjwt up to 0.9 reads it, which is less than half of it. " +
			"If the application uses that jjwt, put only the letters, digits, +, / and = of the secret into the file")
	default:
		s.keys = append(s.keys, key{key: secret, cut: len(secret) < minSecret})
	}
}
