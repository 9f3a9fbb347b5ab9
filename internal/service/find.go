package service

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"strings"
)

// maxLookalikes is how many false beginnings of a header are examined. The next one counts as a token.
const maxLookalikes = 8

// find returns the first JWT in a text, and the rest of the text. Applications differ in where they look: some take the
// text behind a blank, and others all from the eighth character on. So find looks everywhere for the part that only the
// issuer can change: a header in base64 that is a JSON object with alg. An encrypted token cannot be judged, and does
// not count.
func find(text string) (raw, rest string, found bool) {
	lookalikes := 0
	for at := 0; at+3 <= len(text); at++ {
		if !opensObject(text[at : at+3]) {
			continue
		}
		if lookalikes++; lookalikes <= maxLookalikes && !isHeader(text[at:]) {
			continue
		}
		end := strings.IndexFunc(text[at:], func(r rune) bool { return r != '.' && notBase64(r) })
		if end < 0 {
			end = len(text) - at
		}
		return text[at : at+end], text[at+end:], true
	}
	return "", "", false
}

// notBase64 reports whether a character is in neither alphabet of base64.
func notBase64(r rune) bool {
	return !('a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || strings.ContainsRune("-_+/", r))
}

// opensObject reports whether three characters of base64 begin with a brace and a quote, or white space.
func opensObject(text string) bool {
	c := text[2]
	switch text[:2] {
	case "ey":
		return 'I' <= c && c <= 'L' || 'A' <= c && c <= 'D'
	case "ew":
		return 'k' <= c && c <= 'r' || '0' <= c && c <= '3'
	}
	return false
}

var urlAlphabet = strings.NewReplacer("+", "-", "/", "_")

// isHeader reports whether a text begins with the header of a signed token.
func isHeader(text string) bool {
	if end := strings.IndexFunc(text, notBase64); end >= 0 {
		text = text[:end]
	}
	b, err := base64.RawURLEncoding.DecodeString(urlAlphabet.Replace(text))
	if err != nil || !bytes.Contains(b, []byte("alg")) {
		return false
	}
	var header struct{ Alg, Enc json.RawMessage }
	return json.Unmarshal(b, &header) == nil && header.Alg != nil && header.Enc == nil
}
