package token

import (
	"bytes"
	"encoding/binary"
	"strings"
	"testing"
	"unicode/utf16"
)

// parseSecret decodes text that Windows has saved with a byte order mark or as UTF-16. A binary secret that only begins
// like UTF-16 stays as it is.
func TestParseSecretDecodesWindowsText(t *testing.T) {
	const secret = "correct horse battery staple 0123456789"
	asUTF16 := []byte{0xff, 0xfe} // the byte order mark of UTF-16LE
	for _, u := range utf16.Encode([]rune(secret + "\r\n")) {
		asUTF16 = binary.LittleEndian.AppendUint16(asUTF16, u)
	}
	// This binary secret begins with the same mark, but does not decode to ASCII text.
	random := append([]byte{0xff, 0xfe, 7, 0}, bytes.Repeat([]byte{0x41, 0x9c}, 14)...)

	for name, c := range map[string]struct{ saved, want []byte }{
		"UTF-8 with a byte order mark": {[]byte("\ufeff" + secret + "\r\n"), []byte(secret)},
		"UTF-16":                       {asUTF16, []byte(secret)},
		"binary secret":                {random, random},
	} {
		s, err := parseSecret(c.saved)
		if err != nil || !s.hasSecret(c.want) {
			t.Errorf("parseSecret(%s) = %v, %v, want the key %q among them", name, s.keys, err, c.want)
		}
	}
}

// UTF-16 without a byte order mark is refused, and not taken for a binary secret that verifies no token.
func TestParseSecretRefusesUTF16WithoutMark(t *testing.T) {
	for _, saved := range []string{"a\x00b\x00\n\x00", "\x00a\x00b\x00\n"} {
		if _, err := parseSecret([]byte(saved)); err == nil || !strings.Contains(err.Error(), "encoding UTF-8") {
			t.Errorf("parseSecret(%q) = %v, want an error that asks for UTF-8", saved, err)
		}
	}
}
