package gateway

import (
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

// cookie is a value that an application may read under a configured name.
type cookie struct {
	suffix string // of the name of a chunk
	number int    // of a chunk
	value  string
}

// readCookies appends the cookies that have a name. The chunks of a split cookie are joined, and get the suffix of the
// first one. ok is false if nobody knows how the application joins them, as when two have one number.
func readCookies(list []cookie, header, name string) (_ []cookie, ok bool) {
	var chunks []cookie
	readOn := false
	for header != "" {
		pair, rest, _ := strings.Cut(header, ";")
		c, found := readCookie(pair, name)
		switch header = rest; {
		case !found:
		case hidesChunk(c, name):
			return append(list[:0], c), false
		case c.suffix != "":
			chunks = append(chunks, c)
		default:
			// Python reads on to the closing quote. The first such value has all later ones in it.
			if !readOn && (strings.Count(pair, `"`)-strings.Count(pair, `\"`))%2 == 1 {
				c.value, readOn = c.value+";"+rest, true
			}
			list = append(list, c)
		}
	}
	if len(chunks) == 0 {
		return list, true
	}
	slices.SortFunc(chunks, func(a, b cookie) int { return a.number - b.number })
	if chunks[0].number == 1 && len(list) > 0 { // the first chunk has no number
		chunks = slices.Insert(chunks, 0, list...)
		list = list[:0]
	}
	var joined strings.Builder
	for i, c := range chunks {
		if i > 0 && c.number == chunks[i-1].number {
			return chunks[i : i+1], false
		}
		joined.WriteString(strings.Trim(c.value, ` "`))
	}
	return append(list, cookie{suffix: chunks[0].suffix, value: joined.String()}), true
}

// hidesChunk reports whether a cookie and a chunk, or two chunks, have no semicolon between them. Some applications
// also split at commas, and would join other values than the rest do.
func hidesChunk(c cookie, name string) bool {
	for range maxTokens {
		next, found := readCookie(c.value, name)
		if !found || c.suffix != "" || next.suffix != "" {
			return found
		}
		c = next
	}
	return true
}

// readCookie reads a part of the header between two semicolons.
//
// Applications read this header in many ways. Some accept commas and blanks between cookies, blanks around a name, or a
// name in capital letters. Many decode escaped characters. The value therefore has everything after the name, decoded.
func readCookie(pair, name string) (c cookie, ok bool) {
	pair = unescape(pair)
	last := strings.LastIndexByte(pair, '=')
	for at := 0; at+len(name) <= last; at++ {
		if !standsFor(pair[at:at+len(name)], name) || at > 0 && inCookieName(rune(pair[at-1])) {
			continue
		}
		between, value, _ := strings.Cut(pair[at+len(name):], "=")
		if number, ok := chunkNumber(strings.TrimSpace(between)); ok {
			return cookie{strings.TrimSpace(between), number, value}, true
		}
		if !strings.ContainsFunc(between, inCookieName) {
			return cookie{value: value}, true
		}
	}
	return cookie{}, false
}

// chunkNumber reads the suffix of a chunk: ".0" of Supabase and Auth.js, "_0", "-1", or "C1" of ASP.NET.
func chunkNumber(suffix string) (int, bool) {
	if len(suffix) < 2 || len(suffix) > 4 || !strings.Contains("._-Cc", suffix[:1]) {
		return 0, false
	}
	n, err := strconv.ParseUint(suffix[1:], 10, 16)
	return int(n), err == nil
}

// removal returns the value of Set-Cookie that removes a cookie.
func removal(name string) string {
	text := name + "=; Max-Age=0; Path=/"
	if lower := strings.ToLower(name); strings.HasPrefix(lower, "__host-") || strings.HasPrefix(lower, "__secure-") {
		text += "; Secure" // browsers ignore the header otherwise
	}
	return text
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
