package revocation

import (
	"encoding/base64"
	"encoding/json"
	"strings"
	"unicode"
)

// This file finds a token in pasted text, for [Clean].

// extractToken returns the token in text, which a terminal or a mail program may have broken into lines. several is
// true if text has more than one.
func extractToken(text string) (token string, several bool) {
	joined := trimQuotesAndBearer(strings.Join(strings.FieldsFunc(text, isSpaceOrInvisible), ""))
	if strings.HasPrefix(joined, "ey") && strings.Count(joined, ".") == 2 &&
		!strings.ContainsFunc(joined, func(r rune) bool { return !isTokenChar(r) }) {
		return joined, false // a JWT and nothing else
	}

	// Look for a JWT among other text, first as it is and then with its white space removed.
	for _, text := range [...]string{text, joined} {
		token, several = findJWT(text)
		if token != "" || several {
			return token, several
		}
	}
	return joined, false // an opaque token
}

// containsJWT reports whether a supposed id is or contains a JWT.
func containsJWT(id string) bool {
	found, several := findJWT(id)
	return found != "" || several
}

// findJWT finds a JWT within text, such as a header, a cookie, a URL or JSON. Its lines may be quoted with ">" as in an
// e-mail. found is empty if there is no token, or if there are several different ones.
func findJWT(text string) (found string, several bool) {
	text = strings.Map(undoTypography, text)
	for from := 0; ; {
		at := strings.Index(text[from:], "ey") // {" in base64, the start of a JSON header
		if at < 0 {
			return found, false
		}
		at += from

		// A token does not begin in the middle of a word, except after a percent escape, as in the cookie value
		// Bearer%20eyJ.
		afterEscape := at >= 3 && text[at-3] == '%'
		if at > 0 && isTokenChar(rune(text[at-1])) && !afterEscape {
			from = at + 2
			continue
		}

		token, size := leadingJWT(text[at:])
		from = at + size
		if token == "" {
			continue
		}
		if found != "" && found != token {
			return "", true
		}
		found = token
	}
}

// leadingJWT returns the JWT at the start of text, without any line breaks in it, or "" if there is none. size is the
// number of bytes that it has consumed, after which the caller can look for the next JWT.
func leadingJWT(text string) (token string, size int) {
	var b strings.Builder
	dots := 0
scan:
	for size < len(text) {
		rest := text[size:]
		switch c := rune(rest[0]); {
		case isTokenChar(c):
			if c == '.' {
				dots++
			}
			b.WriteByte(rest[0])
			size++
		case unicode.IsSpace(c) || (c == '=' || c == '\\') && len(rest) > 1 && (rest[1] == '\n' || rest[1] == '\r'):
			// The token may go on after a line break. Quoted-printable puts = before the break, and shells put \.
			next := strings.TrimLeft(rest[1:], " \t\r\n>")
			if dots >= 2 && strings.HasPrefix(next, "ey") || !strings.ContainsAny(rest[:len(rest)-len(next)], "\r\n") {
				break scan // another token follows, or other words
			}
			size = len(text) - len(next)
		default:
			break scan
		}
	}

	token = b.String()
	if dots == 3 || dots == 5 { // the last dot ends a sentence
		if trimmed, ok := strings.CutSuffix(token, "."); ok {
			token, dots = trimmed, dots-1
		}
	}

	// A JWT has a JSON header, and two dots if it is signed or four if it is encrypted.
	header, _, _ := strings.Cut(token, ".")
	if b, err := base64.RawURLEncoding.DecodeString(header); err != nil || !json.Valid(b) || dots != 2 && dots != 4 {
		return "", max(size, 2)
	}
	return token, size
}

// isTokenChar reports whether c can occur in a JWT: it is in the base64url alphabet, or a dot.
func isTokenChar(c rune) bool {
	return c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '-' || c == '_' || c == '.'
}
