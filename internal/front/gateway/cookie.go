package gateway

import (
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// cookie is one occurrence, in the Cookie header, of a cookie that --gateway-cookie names. Frameworks split a large
// cookie into numbered chunks, such as session.0 and session.1, so it may be only a chunk.
type cookie struct {
	// If this is a chunk of a split cookie, suffix is the end of its name, such as ".0".
	suffix     string
	chunkIndex int // the number in suffix
	value      string
}

// readCookies appends to list the cookies in header that have this name. The chunks of a split cookie are joined, and
// get the suffix of the first chunk. ok is false if the chunks are ambiguous, as when two have the same number.
func readCookies(list []cookie, header, name string) (_ []cookie, ok bool) {
	var chunks []cookie
	appendedRest := false
	for header != "" {
		pair, rest, _ := strings.Cut(header, ";")
		c, found := readCookie(pair, name)
		header = rest
		switch {
		case !found:
		case hasAmbiguousChunk(c, name):
			return append(list[:0], c), false
		case c.suffix != "":
			chunks = append(chunks, c)
		default:
			// After an unbalanced quote, Python's cookie parser reads past the semicolon, so append the rest of the
			// header to the value. Do so only for the first such cookie, whose value then contains all later ones.
			if !appendedRest && (strings.Count(pair, `"`)-strings.Count(pair, `\"`))%2 == 1 {
				c.value = c.value + ";" + rest
				appendedRest = true
			}
			list = append(list, c)
		}
	}
	if len(chunks) == 0 {
		return list, true
	}

	// Join the chunks in the order of their numbers.
	slices.SortFunc(chunks, func(a, b cookie) int { return a.chunkIndex - b.chunkIndex })
	if chunks[0].chunkIndex == 1 && len(list) > 0 { // numbering starts at 1, so the unnumbered cookie is chunk 0
		chunks = slices.Insert(chunks, 0, list...)
		list = list[:0]
	}
	var joined strings.Builder
	for i, c := range chunks {
		if i > 0 && c.chunkIndex == chunks[i-1].chunkIndex {
			return chunks[i : i+1], false
		}
		joined.WriteString(strings.Trim(c.value, ` "`))
	}
	return append(list, cookie{suffix: chunks[0].suffix, value: joined.String()}), true
}

// hasAmbiguousChunk reports whether c's value contains another cookie of this name, and at least one of the two is a
// chunk, as in "session.0=a, session.1=b". That is ambiguous: an application that splits the header at commas sees two
// chunks, and any other sees one.
func hasAmbiguousChunk(c cookie, name string) bool {
	for range maxTokens {
		next, found := readCookie(c.value, name)
		if !found || c.suffix != "" || next.suffix != "" {
			return found
		}
		c = next
	}
	return true // too many nested cookies
}

// readCookie looks for the named cookie in pair, one semicolon-separated part of the Cookie header.
//
// Applications parse this header in many ways. Some accept commas and spaces between cookies, spaces around a name, or
// a name in upper case. Many decode escapes. The value is therefore everything after the name, unescaped.
func readCookie(pair, name string) (c cookie, ok bool) {
	pair = unescape(pair)
	last := strings.LastIndexByte(pair, '=')
	for at := 0; at+len(name) <= last; at++ {
		if !matchesCookieName(pair[at:at+len(name)], name) || at > 0 && isCookieNameChar(rune(pair[at-1])) {
			continue
		}

		between, value, _ := strings.Cut(pair[at+len(name):], "=")
		if number, ok := chunkNumber(strings.TrimSpace(between)); ok {
			return cookie{strings.TrimSpace(between), number, value}, true
		}
		if !strings.ContainsFunc(between, isCookieNameChar) {
			return cookie{value: value}, true
		}
	}
	return cookie{}, false
}

// chunkNumber returns the number in the name suffix of a cookie chunk, and whether suffix has such a form: ".0"
// (Supabase, Auth.js), "_0", "-1", or "C1" (ASP.NET).
func chunkNumber(suffix string) (int, bool) {
	if len(suffix) < 2 || len(suffix) > 4 || !strings.Contains("._-Cc", suffix[:1]) {
		return 0, false
	}
	n, err := strconv.ParseUint(suffix[1:], 10, 16)
	return int(n), err == nil
}

// matchesCookieName reports whether an application may read text as name, which has the same length. Case is ignored,
// and PHP turns dots, spaces and brackets in a name into underscores.
func matchesCookieName(text, name string) bool {
	for i := range len(name) {
		have, want := text[i], name[i]
		// Setting the bit 0x20 turns an ASCII letter into lower case.
		same := have == want || have|0x20 == want|0x20 && 'a' <= want|0x20 && want|0x20 <= 'z'
		if !same && (want != '_' || have != '.' && have != ' ' && have != '[') {
			return false
		}
	}
	return true
}

func isCookieNameChar(r rune) bool { return r < utf8.RuneSelf && isHeaderOrCookieName(string(r)) }
