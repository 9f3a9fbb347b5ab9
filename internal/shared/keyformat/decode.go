package keyformat

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/revokd/revokd/internal/shared/textfile"
)

var (
	// toASCII removes byte-order marks and the zero bytes of UTF-16. That is enough, because keys are written in ASCII.
	toASCII       = strings.NewReplacer("\ufeff", "", "\xff\xfe", "", "\xfe\xff", "", "\x00", "")
	hexSeparators = strings.NewReplacer(" ", "", "\r", "", "\n", "", ":", "")
	toRawBase64   = strings.NewReplacer(" ", "", "\t", "", "\r", "", "\n", "", "=", "", "-", "+", "_", "/")
)

// decodeOuterLayer removes the outermost encoding of b, such as quotes, UTF-16, percent escapes, hex or base64. The
// result is empty if it recognizes none.
func decodeOuterLayer(b []byte) []byte {
	var quoted string
	if json.Unmarshal(b, &quoted) == nil {
		return []byte(quoted)
	}
	var realm struct { // Keycloak's answer at the URL of a realm
		PublicKey string `json:"public_key"`
	}
	if json.Unmarshal(b, &realm) == nil && realm.PublicKey != "" {
		return []byte(realm.PublicKey)
	}

	text := string(b)
	for _, clean := range []string{toASCII.Replace(text), textfile.Value(text)} {
		if clean != text {
			return []byte(clean)
		}
	}
	if strings.HasPrefix(text, "data:") {
		_, data, _ := strings.Cut(text, ",")
		return []byte(data)
	}

	if plain, err := url.PathUnescape(text); err == nil && plain != text {
		return []byte(plain)
	}
	if plain, err := hex.DecodeString(hexSeparators.Replace(text)); err == nil {
		return plain
	}
	return DecodeBase64(b)
}

// DecodeBase64 decodes standard or URL-safe base64, with or without padding and line breaks. It returns nil for
// anything else.
func DecodeBase64(text []byte) []byte {
	b, err := base64.RawStdEncoding.DecodeString(toRawBase64.Replace(string(text)))
	if err != nil {
		return nil
	}
	return b
}

const (
	base64Digits     = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/-_"
	hexDigits        = "0123456789abcdefABCDEF"
	minEncodedKeyLen = 24 // base64 or hex with fewer digits is too short to hold even the header of a key
)

// decodeEmbedded decodes the base64 and the hex anywhere in b, without knowing where they begin: it drops all other
// characters, and decodes the rest at each alignment. One of the results has the embedded bytes, amid garbage.
// It also decodes bytes as programs print them, with \x escapes or as a list of numbers.
func decodeEmbedded(b []byte) (all [][]byte) {
	digits := keepAlphabet(b, base64Digits, `\n`, `\r`)
	for n := 0; n < 4 && len(digits)-n >= minEncodedKeyLen; n++ {
		all = append(all, DecodeBase64(digits[n:][:(len(digits)-n)&^3]))
	}

	digits = keepAlphabet(b, hexDigits, "0x")
	for n := 0; n < 2 && len(digits)-n >= minEncodedKeyLen; n++ {
		plain, _ := hex.AppendDecode(nil, digits[n:]) // an odd last digit is the only possible error
		all = append(all, plain)
	}

	if bytes.Contains(b, []byte(`\x`)) {
		all = append(all, escapePattern.ReplaceAllFunc(b, func(e []byte) []byte {
			c, _, _, _ := strconv.UnquoteChar(string(e), 0) // the pattern admits only valid escapes
			return []byte{byte(c)}
		}))
	}

	var list []byte
	for number := range bytes.FieldsFuncSeq(b, func(r rune) bool { return r != '-' && !unicode.IsDigit(r) }) {
		n, _ := strconv.Atoi(string(number)) // Java prints bytes with a sign
		list = append(list, byte(n))
	}
	return append(all, list)
}

var escapePattern = regexp.MustCompile(`\\(x[[:xdigit:]]{2}|[abfnrtv\\])`)

// keepAlphabet returns the bytes of b that are in alphabet and not part of an escape.
func keepAlphabet(b []byte, alphabet string, escapes ...string) []byte {
	for _, e := range escapes {
		b = bytes.ReplaceAll(b, []byte(e), nil)
	}
	return slices.DeleteFunc(bytes.Clone(b), func(c byte) bool { return strings.IndexByte(alphabet, c) < 0 })
}
