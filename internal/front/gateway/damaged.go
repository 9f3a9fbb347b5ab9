package gateway

import (
	"regexp"
	"strings"
)

// algs are the forms of "alg" with its quotes in base64. The header of every token has one of them.
var algs = [...]string{"JhbGci", "ImFsZy", "iYWxnI"}

// dropped matches what applications and libraries are known to remove from a credential.
var dropped = regexp.MustCompile(`(?i:bearer|token|jwt)|\\[nrt]|[^A-Za-z0-9]+`)

// endOfString matches the end of a string in JSON.
var endOfString = regexp.MustCompile(`"[,:]`)

// apart is put between texts whose marks do not add up.
const apart = `",`

// damaged reports whether a text could become a JWT if something were removed from it. The text has no whole token.
//
// Applications remove blanks, quotes, or every "Bearer ", and no list of such fillers is complete. But removing keeps
// the order of the rest. So a text is damaged if it has the marks of a token in their order, whatever is between them.
// An opaque token has too few dots for that, or its parts are too short.
func damaged(text string) bool {
	for _, alg := range algs {
		if _, ok := behind(text, alg); !ok {
			continue
		}
		if strings.Contains(dropped.ReplaceAllString(text, ""), alg) { // a token in JSON (RFC 7515, 7.2) has no dots
			return true
		}
		for _, part := range endOfString.Split(text, -1) { // the strings of a long document have every mark somewhere
			if rest, ok := behind(part, alg+".e"); ok && hasPayloadAndSignature(rest) {
				return true
			}
		}
	}
	return false
}

// hasPayloadAndSignature looks for the marks that follow the first character of a payload.
func hasPayloadAndSignature(text string) bool {
	const shortestSignature = 43
	for _, second := range []byte("yw") {
		_, rest, _ := strings.Cut(text, string(second))
		third := strings.IndexFunc(rest, func(r rune) bool { return !notBase64(r) && opensObject(second, byte(r)) })
		if _, signature, _ := strings.Cut(rest[third+1:], "."); third >= 0 && len(signature) >= shortestSignature {
			return true
		}
	}
	return false
}

// behind returns the text that follows these characters, if the text has them in this order.
func behind(text, characters string) (rest string, ok bool) {
	for i := range len(characters) {
		at := strings.IndexByte(text, characters[i])
		if at < 0 {
			return "", false
		}
		text = text[at+1:]
	}
	return text, true
}
