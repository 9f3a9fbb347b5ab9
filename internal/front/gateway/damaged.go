package gateway

import (
	"regexp"
	"strings"
)

// encodedAlgs are the ways in which `"alg"` appears in base64, which depend on its byte offset modulo 3. An encoded JWT
// header contains one of them, unless it spells that key with JSON escapes.
var encodedAlgs = [...]string{"JhbGci", "ImFsZy", "iYWxnI"}

// fillerPattern matches the substrings that applications and libraries are known to strip from a credential.
var fillerPattern = regexp.MustCompile(`(?i:bearer|token|jwt)|\\[nrt]|[^A-Za-z0-9]+`)

// jsonStringEnd matches the end of a JSON string that is followed by more JSON.
var jsonStringEnd = regexp.MustCompile(`"[,:]`)

// pieceSeparator is inserted between pieces of text so that [hasDamagedToken] does not combine characters from both
// into one token. It looks like the end of a JSON string (jsonStringEnd), where that function splits its input.
const pieceSeparator = `",`

// hasDamagedToken reports whether text, which contains no intact token, could become a JWT if characters were removed
// from it. An attacker could otherwise pad a revoked token so that only the application recognizes it.
//
// Applications strip spaces, quotes, or every "Bearer ", and no list of such fillers is complete. But stripping keeps
// the order of the remaining characters. So the function looks for the typical characters of a JWT as a subsequence: an
// encoded "alg", a dot, the start of a payload, a dot and a signature. An opaque token has too few dots for that, or
// its segments are too short.
func hasDamagedToken(text string) bool {
	for _, alg := range encodedAlgs {
		if _, ok := afterSubsequence(text, alg); !ok {
			continue
		}

		// A token in the JSON serialization (RFC 7515, section 7.2) has no dots. So it is enough that an encoded "alg"
		// appears once the known fillers are removed.
		if strings.Contains(fillerPattern.ReplaceAllString(text, ""), alg) {
			return true
		}

		// Search each JSON string separately. A long JSON document would contain the subsequence by chance.
		for _, part := range jsonStringEnd.Split(text, -1) {
			if rest, ok := afterSubsequence(part, alg+".e"); ok && hasPayloadAndSignature(rest) {
				return true
			}
		}
	}
	return false
}

// hasPayloadAndSignature reports whether text could be the rest of a JWT after the "e" with which its payload starts.
// For that, text must contain the next two characters of a base64 JSON object (such as "yJ"), a dot, and enough
// characters for a signature, in this order. Other characters may lie between them.
func hasPayloadAndSignature(text string) bool {
	const shortestSignature = 43
	for _, second := range []byte("yw") {
		_, rest, _ := strings.Cut(text, string(second))
		third := strings.IndexFunc(rest, func(r rune) bool {
			return !notBase64(r) && encodesJSONObjectStart(second, byte(r))
		})
		if _, signature, _ := strings.Cut(rest[third+1:], "."); third >= 0 && len(signature) >= shortestSignature {
			return true
		}
	}
	return false
}

// afterSubsequence matches characters as a subsequence of text, and returns the rest of text after the last one.
func afterSubsequence(text, characters string) (rest string, ok bool) {
	for i := range len(characters) {
		at := strings.IndexByte(text, characters[i])
		if at < 0 {
			return "", false
		}
		text = text[at+1:]
	}
	return text, true
}
