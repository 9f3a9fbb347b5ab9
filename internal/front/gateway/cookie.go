package gateway

import (
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"
)

// cookieValue returns what an application may take for the value of a cookie. pair is a part of the header between two
// semicolons.
//
// Applications read this header in many ways. Some accept commas and blanks between cookies, blanks around a name, or a
// name in capital letters. Many decode escaped characters. The result therefore has everything after the name, decoded.
func cookieValue(pair, name string) (value string, ok bool) {
	if strings.ContainsAny(pair, `%\`) {
		pair = unescape(pair)
	}
	for at := 0; at+len(name) <= len(pair); at++ {
		if !standsFor(pair[at:at+len(name)], name) || at > 0 && isName(pair[at-1:at]) {
			continue
		}
		between, value, ok := strings.Cut(pair[at+len(name):], "=")
		if ok && !strings.ContainsFunc(between, inCookieName) {
			return value, true
		}
	}
	return "", false
}

// standsFor reports whether an application may take a text for a name of the same length. PHP turns dots, blanks and
// brackets of a name into underscores.
func standsFor(text, name string) bool {
	for i := range len(name) {
		have, want := text[i], name[i]
		same := have == want || have|0x20 == want|0x20 && 'a' <= want|0x20 && want|0x20 <= 'z'
		if !same && (want != '_' || have != '.' && have != ' ' && have != '[') {
			return false
		}
	}
	return true
}

func inCookieName(r rune) bool { return r < utf8.RuneSelf && isName(string(r)) }

// escaped matches a character in the notation of URLs, of JSON, or of quoted cookies (RFC 2109).
var escaped = regexp.MustCompile(`%[0-9a-fA-F]{2}|\\u[0-9a-fA-F]{4}|\\[0-7]{3}|\\.`)

func unescape(text string) string {
	return escaped.ReplaceAllStringFunc(text, func(e string) string {
		var c uint64 // the expression has checked the digits
		switch {
		case e[0] == '%':
			c, _ = strconv.ParseUint(e[1:], 16, 8)
			return string([]byte{byte(c)})
		case e[1] == 'u' && len(e) > 2:
			c, _ = strconv.ParseUint(e[2:], 16, 16)
		case '0' <= e[1] && e[1] <= '7' && len(e) > 2:
			c, _ = strconv.ParseUint(e[1:], 8, 16)
		default:
			return e[1:]
		}
		return string(rune(c))
	})
}
