package gateway

import (
	"slices"
	"strings"
	"unicode"
)

// usualParameters are the names under which gateways and frameworks take a token from a URL, as [letters] gives them.
// Other parameters are left alone: id_token_hint, for one, has an expired token by design.
var usualParameters = []string{
	"accesstoken", "apitoken", "auth", "authorization", "authtoken", "bearer", "bearertoken", "idtoken", "jwt",
	"jwttoken", "token",
}

// letters appends the letters of a name, in lower case. Applications ignore case, and read access_token[] or
// access.token as access_token.
func letters(to []byte, name string) []byte {
	for _, r := range unescape(name) {
		if r = unicode.ToLower(unicode.ToUpper(r)); 'a' <= r && r <= 'z' {
			to = append(to, byte(r))
		}
	}
	return to
}

// parameterValue returns what an application may take for a token. pair is a part of a URL between two ampersands.
// Some applications begin a new parameter at a semicolon, and others do not end the value there.
func (g *Gateway) parameterValue(pair string) string {
	var room [32]byte
	for {
		name, value, ok := strings.Cut(pair, "=")
		if !ok {
			return ""
		}
		have := letters(room[:0], name[strings.LastIndexAny(name, "?;")+1:])
		if slices.ContainsFunc(g.parameters, func(want string) bool { return string(have) == want }) {
			return value
		}
		next := strings.IndexAny(value, "?;")
		if next < 0 {
			return ""
		}
		pair = value[next:]
	}
}
